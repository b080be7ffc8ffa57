/** The flags of `deno task sim`. */
import { assertEquals, assertThrows } from "@std/assert";
import { parseArguments } from "./arguments.ts";

Deno.test("the command line is parsed, and invalid arguments are rejected with a reason", () => {
  assertEquals(parseArguments([]).seeds, 100);
  assertEquals(parseArguments(["--seed", "12"]).seeds, 1);
  assertEquals(parseArguments(["--seeds=5", "--seed=12", "--only", "liveness,log-matching"]), {
    ...parseArguments([]),
    seeds: 5,
    seed: 12,
    only: ["liveness", "log-matching"],
  });
  assertEquals(parseArguments(["--non-voters"]).hasNonVoters, true);
  assertEquals(parseArguments(["--focus", "disks"]).focus, "disks");
  assertThrows(
    () => parseArguments(["--focus", "discs"]),
    RangeError,
    "Cannot use --focus discs: choose one of coups,",
  );
  assertEquals(parseArguments(["--shards", "--focus", "moves"]).focus, "moves");
  assertThrows(() => parseArguments(["--focus", "moves"]), RangeError, "Cannot use --focus moves: choose");
  assertThrows(() => parseArguments(["--shards", "--focus", "disks"]), RangeError, "--shards: choose one of moves,");
  assertThrows(() => parseArguments(["--seeds", "0"]), RangeError, "Cannot use --seeds 0");
  assertThrows(() => parseArguments(["--seeds"]), RangeError, "Cannot use --seeds without a value");
  assertThrows(() => parseArguments(["--sneed"]), RangeError, "Unknown argument: --sneed");
});
