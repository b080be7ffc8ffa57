/**
 * The command line of `deno task mutants`.
 *
 * @module
 */
import { CommandLine } from "../../support/command_line.ts";

/** Settings of a run. */
export interface MutantsArguments {
  /** Parts of names; a mutant is tried when its name contains one of them. Empty for all. */
  readonly filter: readonly string[];
  /** The first seed. */
  readonly seed: number;
  /** Seeds for each mutant. */
  readonly seeds: number;
  /** Real time for each mutant, in seconds. */
  readonly seconds: number;
  /** Mutants tried at the same time. */
  readonly workers: number;
  /** Whether mutants are only listed. */
  readonly list: boolean;
  /** Whether only those of the sharded store are tried. */
  readonly shards: boolean;
  /** Whether checks are tried alone on the mutants made for them. */
  readonly checks: boolean;
  /** Whether the runs that have caught mutants before are not tried first. */
  readonly afresh: boolean;
  /** Whether those that catch them now are written down for the next time. */
  readonly remember: boolean;
}

/** How to call it. */
export const usage = `deno task mutants [--filter NAME,…] [--seeds N] [--seed S] [--seconds T] [--workers W] [--shards]
                   [--list] [--no-checks] [--afresh] [--remember]

  --filter NAME,…   only mutants whose name contains one of these
  --seeds N         at most N seeds for each mutant, 1000 unless given
  --seed S          begin with seed S, 1 unless given
  --seconds T       at most T seconds for each mutant, 900 unless given
  --workers W       mutants tried at a time, 2 unless given
  --shards          only mutants of the sharded store
  --list            say what there is, and try nothing
  --no-checks       do not try single checks on the mutants made for them
  --afresh          do not begin with the run that has caught a mutant before (last_catches.json)
  --remember        write down which runs have caught mutants
`;

/** Parses the command line; throws a `UsageError` if it is invalid. */
export function parseArguments(args: readonly string[]): MutantsArguments {
  const line = new CommandLine(args, {
    options: ["filter", "seeds", "seed", "seconds", "workers"],
    switches: ["list", "no-checks", "shards", "afresh", "remember"],
  });
  return {
    filter: (line.string("filter") ?? "").split(",").filter((part) => part !== ""),
    seed: line.integer("seed", 0) ?? 1,
    seeds: line.integer("seeds", 1) ?? 1000,
    seconds: line.integer("seconds", 1) ?? 900,
    workers: line.integer("workers", 1) ?? 2,
    list: line.has("list"),
    shards: line.has("shards"),
    checks: !line.has("no-checks"),
    afresh: line.has("afresh"),
    remember: line.has("remember"),
  };
}
