/**
 * Tests the confirmation rounds of linearizable reads.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { RaftEvent } from "../../../../raft/core/message.ts";
import { Reads } from "../../../../raft/node/pending/reads.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { slow } from "../../../support/slow.ts";

Deno.test("each round has a unique context, even after a restart", () => {
  const contexts = new Set<number>();
  const random = new SeededRandom(3);
  for (let process = 0; process < 20; process++) {
    const reads = new Reads(random, 100);
    for (let round = 0; round < 1_000; round++) {
      reads.add(() => {}, 0, Infinity);
      reads.stepAll((event: RaftEvent) => event.type === "readIndex" && contexts.add(event.context), 0);
    }
  }
  assertEquals(contexts.size, 20_000);
  for (const context of contexts) assert(Number.isSafeInteger(context) && context > 0 && context <= 2 ** 52);
});

Deno.test("a reply answers its own round and earlier ones, even after a retry, but no later round", () => {
  const reads = new Reads(new SeededRandom(1), 100);
  const contexts: number[] = [];
  const served: string[] = [];
  const start = (nowMs: number, name?: string) => {
    if (name !== undefined) reads.add(() => served.push(name), nowMs, Infinity);
    reads.expire(nowMs);
    reads.stepAll((event) => event.type === "readIndex" && contexts.push(event.context), nowMs);
  };
  const reply = (context: number) => {
    reads.answer({ kind: "ready", context, index: 1 }, null);
    reads.serve(1);
    return served.splice(0);
  };
  start(0, "a");
  start(100, "b");
  start(199);
  assertEquals(contexts.length, 2);
  start(200);
  start(210, "c");
  const [first = NaN, , retry = NaN, last = NaN] = contexts;
  assertEquals([reply(last + 1), reply(first - 1)], [[], []], "contexts of another process");
  assertEquals([reply(first), reply(retry), reply(retry), reply(last)], [["a"], ["b"], [], ["c"]]);
});

slow.test("more reads than a call can have arguments are retried, after a timeout and for a new leader", () => {
  const reads = new Reads(new SeededRandom(1), 100);
  let served = 0;
  for (let count = 0; count < 200_000; count++) {
    reads.add(({ kind }) => served += Number(kind === "ready"), 0, Infinity);
  }
  reads.stepAll(() => {}, 0);
  reads.expire(100);
  reads.stepAll(() => {}, 100);
  reads.restart();
  reads.stepAll((event) => {
    if (event.type === "readIndex") reads.answer({ kind: "ready", context: event.context, index: 1 }, null);
  }, 100);
  reads.serve(1);
  assertEquals(served, 200_000);
});

Deno.test("each read is reported for the metrics once, when it is served", () => {
  const reported: number[] = [];
  const reads = new Reads(new SeededRandom(1), 100, (readers) => {
    for (const { requestedMs } of readers) reported.push(requestedMs);
  });
  reads.add(() => {}, 3, Infinity);
  reads.add(() => {}, 5, Infinity);
  let context = 0;
  reads.stepAll((event) => {
    if (event.type === "readIndex") context = event.context;
  }, 5);
  reads.answer({ kind: "ready", context, index: 2 }, null);
  reads.serve(1);
  assertEquals(reported, []);
  reads.serve(2);
  reads.serve(3);
  assertEquals(reported, [3, 5]);
});
