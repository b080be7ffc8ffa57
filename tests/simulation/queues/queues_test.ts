/** One seed of the queue scenario for each kind of store. The swarms run more. */
import { assert, assertEquals } from "@std/assert";
import { slow } from "../../support/slow.ts";
import { runQueues } from "./queues.ts";

async function check(isSharded: boolean): Promise<void> {
  const { violation, counts } = await runQueues(1, {}, isSharded);
  assertEquals(violation, null, `replay: deno task sim --seed 1 --trace --focus queues${isSharded ? " --shards" : ""}`);
  assert(counts["job taken from a dead worker"]);
}

slow.test("under faults, each job of a queue ends once", () => check(false));
slow.test("under faults and shard moves, each job of a queue ends once", () => check(true));
