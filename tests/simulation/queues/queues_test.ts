/** One seed of the queue scenario for each kind of store. The swarms run more. */
import { assertEquals, assertGreater } from "@std/assert";
import { slow } from "../../support/slow.ts";
import { runQueues } from "./queues.ts";

async function check(isSharded: boolean): Promise<void> {
  const { violation, counts } = await runQueues(1, {}, isSharded);
  assertEquals(violation, null, `replay: deno task sim --seed 1 --trace --focus queues${isSharded ? " --shards" : ""}`);
  const events = Object.keys(counts).filter((name) => /^job (?!crashed)/.test(name));
  assertEquals([events.length, events.filter((name) => counts[name] === 0)], [6, []]);
  assertGreater(counts["failure committed with writes"], 0);
}

slow.test("under faults, each job of a queue ends once", () => check(false));
slow.test("under faults and shard moves, each job of a queue ends once", () => check(true));
