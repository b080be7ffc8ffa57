/**
 * The command line of `deno task sim`.
 *
 * @module
 */
import { CommandLine, UsageError } from "../support/command_line.ts";
import { type FocusName, focusNames } from "./plans/focused_plans.ts";
import { shardFocusNames } from "./shards/shard_focuses.ts";
import type { SwarmSettings } from "./swarm_runner.ts";

/** The parsed command line. */
export interface SimulationArguments extends SwarmSettings {
  /** Whether to print the trace of one seed. */
  readonly trace: boolean;
  /** The HTML file that receives the replay of one seed's trace, or null to write no replay. */
  readonly replayFile: string | null;
}

/** The help text. */
export const usage = `deno task sim [--seeds N] [--seed S] [--trace] [--workers W] [--json] [--stop-on-first]
             [--only CHECK,…] [--chaos MILLISECONDS] [--focus NAME] [--shards]
             [--non-voters] [--film FILE]

  --seeds N         run N seeds (default 100, or 1 with --seed)
  --seed S          start at seed S (default 1); without --seeds, run only that seed
  --trace           print a trace of all events
  --film FILE       with --seed S: write an HTML page that replays the last seconds of the run
  --workers W       number of worker processes (default 2); 0 runs the seeds in this process
  --json            print only one JSON line per failing seed: {"seed","check","message"}
  --stop-on-first   stop at the first failing seed
  --only CHECK,…    count only violations of these checks
  --shards          instead of a single cluster, simulate a sharded store with shard migrations
  --non-voters      give every seed non-voters; of the scenarios, run only distances and crossings
  --chaos MS        average duration of the fault phase, in virtual milliseconds
  --focus NAME      concentrate every run on one family of faults: ${focusNames.join(", ")};
                    with --shards: ${shardFocusNames.join(", ")}
`;

/** Parses the command line; throws a `UsageError` if it is invalid. */
export function parseArguments(args: readonly string[]): SimulationArguments {
  const line = new CommandLine(args, {
    options: ["seeds", "seed", "workers", "only", "chaos", "focus", "film"],
    switches: ["trace", "json", "stop-on-first", "shards", "non-voters"],
  });
  const focusName = line.string("focus");
  const choices: readonly FocusName[] = line.has("shards") ? shardFocusNames : focusNames;
  const focus = choices.find((name) => name === focusName) ?? null;
  if (focusName !== undefined && focus === null) {
    const where = line.has("shards") ? " with --shards" : "";
    throw new UsageError(`Cannot use --focus ${focusName}${where}: choose one of ${choices.join(", ")}`);
  }
  const seed = line.integer("seed", 0);
  const seeds = line.integer("seeds", 1);
  const replayFile = line.string("film") ?? null;
  if (replayFile !== null && (seed === undefined || seeds !== undefined || line.has("shards"))) {
    throw new UsageError("Cannot use --film here: it replays one seed. Give --seed S, and omit --seeds and --shards");
  }
  return {
    seed: seed ?? 1,
    seeds: seeds ?? (seed === undefined ? 100 : 1),
    trace: line.has("trace"),
    replayFile,
    workers: line.integer("workers", 0) ?? 2,
    json: line.has("json"),
    stopOnFirst: line.has("stop-on-first"),
    only: line.string("only")?.split(",") ?? null,
    chaosMs: line.integer("chaos", 1) ?? null,
    focus,
    shards: line.has("shards"),
    hasNonVoters: line.has("non-voters"),
  };
}
