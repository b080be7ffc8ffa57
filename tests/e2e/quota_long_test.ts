/** A full store fits into a small heap: while it writes snapshots, while a follower catches up, and after a restart. */
import { type DataKindName, dataKinds } from "../support/data_kinds.ts";
import { runQuotaCycle } from "../support/quota_cycle.ts";

// `tests/kv/state/memory_long_test.ts` covers the memory of all kinds, without processes.
const runs: readonly (readonly [DataKindName, isSharded: boolean])[] = [
  ["ASCII", false],
  ["Latin-1", false],
  ["wide text", false],
  ["wide keys", false],
  ["appended lines", false],
  ["bytes", false],
  ["tiny keys", false],
  ["leased keys", false],
  ["expiring Deno KV", false],
  ["wide text", true],
];

for (const [name, isSharded] of runs) {
  Deno.test(`quota: a ${isSharded ? "shard group" : "store"} that is full of ${name} catches up and restarts`, () =>
    runQuotaCycle({ kind: dataKinds[name], isSharded, heapMebibytes: 64, maxRaftState: 2 ** 20, timeoutMs: 60_000 }));
}
