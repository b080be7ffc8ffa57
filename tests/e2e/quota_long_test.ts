/** A full store fits into a small heap: while it writes snapshots, while a follower catches up, and after a restart. */
import { type DataKindName, dataKinds } from "../support/data_kinds.ts";
import { runQuotaCycle } from "../support/quota_cycle.ts";

// Each run takes most of a minute, so only the extremes run here: two bytes per character, and memory outside the heap.
// `tests/kv/state/memory_long_test.ts` covers the memory of all kinds, and `deno task bench:memory` their whole cycle.
const runs: readonly (readonly [DataKindName, isSharded: boolean])[] = [
  ["wide text", false],
  ["bytes", false],
  ["wide text", true],
];

for (const [name, isSharded] of runs) {
  Deno.test(`quota: a ${isSharded ? "shard group" : "store"} that is full of ${name} catches up and restarts`, () =>
    runQuotaCycle({ kind: dataKinds[name], isSharded, heapMebibytes: 64, maxRaftState: 2 ** 20, timeoutMs: 60_000 }));
}
