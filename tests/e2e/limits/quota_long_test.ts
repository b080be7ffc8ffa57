/** A full store fits into a small heap: while it writes snapshots, while a follower catches up, and after a restart. */
import { type DataKindName, dataKinds } from "../../support/data_kinds.ts";
import { runQuotaCycle } from "../../support/quota_cycle.ts";

// Each run takes most of a minute, so only two extreme kinds of data are tested here: "wide text" takes two bytes per
// character, and "bytes" are stored outside the heap. `tests/kv/state/memory_long_test.ts` checks the memory usage of
// all kinds. `deno task bench:memory` can run this test's steps for any kind.
const runs: readonly (readonly [DataKindName, isSharded: boolean])[] = [
  ["wide text", false],
  ["bytes", false],
  ["wide text", true],
];

for (const [name, isSharded] of runs) {
  Deno.test(`quota: a ${isSharded ? "shard group" : "store"} that is full of ${name} catches up and restarts`, () =>
    runQuotaCycle({ kind: dataKinds[name], isSharded, heapMebibytes: 64, maxRaftState: 2 ** 20, timeoutMs: 60_000 }));
}
