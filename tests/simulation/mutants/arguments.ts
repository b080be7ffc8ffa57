/**
 * The command line of `deno task sim:mutants`.
 *
 * @module
 */
import { CommandLine, UsageError } from "../../support/command_line.ts";
import { type Shard, shardFlag, shardIn } from "../../support/test_shard.ts";

/** Settings of a run. */
export interface MutantsArguments {
  /** Only mutants whose name contains one of these substrings are run. Empty for all mutants. */
  readonly filter: readonly string[];
  /** The first seed. */
  readonly seed: number;
  /** Maximum number of seeds per mutant. */
  readonly seeds: number;
  /** Wall-clock time limit per mutant, in seconds. */
  readonly seconds: number;
  /** Number of mutants that run concurrently. */
  readonly workers: number;
  /** The part of the run that this job does. */
  readonly part: Shard;
  /** Whether to list the mutants instead of running them. */
  readonly list: boolean;
  /** Whether to run only the mutants of the sharded store. */
  readonly shards: boolean;
  /** Whether to run a mutant again for each check in its `provokes` list, with only that check enabled. */
  readonly checks: boolean;
  /** Whether to ignore the record of which runs caught the mutants last time. */
  readonly afresh: boolean;
  /** Whether to record the runs that catch mutants, for next time. */
  readonly remember: boolean;
}

/** The help text. */
export const usage =
  `deno task sim:mutants [--filter NAME,…] [--seeds N] [--seed S] [--seconds T] [--workers W] [--shards]
                   [--shard=K/N] [--list] [--no-checks] [--afresh] [--remember]

  --filter NAME,…   run only mutants whose name contains one of the given strings
  --seeds N         try at most N seeds per mutant (default: 1000)
  --seed S          start with seed S (default: 1)
  --seconds T       spend at most T seconds per mutant (default: 900)
  --workers W       number of mutants to run concurrently (default: 2)
  --shards          run only mutants of the sharded store
  --shard=K/N       do only the Kth of N parts of the run
  --list            list the mutants without running them
  --no-checks       skip the runs that test whether a check alone catches the mutants written for it
  --afresh          do not start with the run that last caught each mutant (last_catches.json)
  --remember        record which runs caught the mutants
`;

/** Parses the command line; throws a `UsageError` if it is invalid. */
export function parseArguments(args: readonly string[]): MutantsArguments {
  const line = new CommandLine(args, {
    options: ["filter", "seeds", "seed", "seconds", "workers", "shard"],
    switches: ["list", "no-checks", "shards", "afresh", "remember"],
  });
  const part = shardIn([`${shardFlag}=${line.string("shard") ?? "1/1"}`]);
  if (part === null) {
    throw new UsageError("Cannot select a shard: write it as --shard=2/3, for the second of three parts");
  }
  return {
    filter: (line.string("filter") ?? "").split(",").filter((part) => part !== ""),
    seed: line.integer("seed", 0) ?? 1,
    seeds: line.integer("seeds", 1) ?? 1000,
    seconds: line.integer("seconds", 1) ?? 900,
    workers: line.integer("workers", 1) ?? 2,
    part,
    list: line.has("list"),
    shards: line.has("shards"),
    checks: !line.has("no-checks"),
    afresh: line.has("afresh"),
    remember: line.has("remember"),
  };
}
