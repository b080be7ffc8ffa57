/** A deletion is an expiry exactly if the key's lifetime has run out, also if a client's command comes first. */
import { assert, assertEquals } from "@std/assert";
import type { Operation } from "../../../kv/operations/mod.ts";
import type { WriteStep } from "../../../kv/operations/steps.ts";
import { isExpiryMark } from "../../../kv/values.ts";
import { firstVersions, rulesOf } from "../../../kv/legacy/versions.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { currentVersion } from "../../../raft/core/version.ts";

const key = "k";
const ttlMs = 5_000;
const put = { kind: "put", key, value: "" } as const;
const remove = { kind: "delete", key } as const;
const transaction = (...then: WriteStep[]): Operation => ({ kind: "transaction", comparisons: [], then, else: [] });

const puts: Record<string, Operation> = {
  TTL: { ...put, kind: "putWithTtl", ttlMs },
  lease: { ...put, kind: "putWithLease", lease: 1 },
};

const removals: Record<string, readonly Operation[]> = {
  "delete": [remove],
  "deletePrefix": [{ kind: "deletePrefix", prefix: "", limit: 10 }],
  "rename": [{ kind: "rename", key, to: "other" }],
  "a transaction": [transaction(remove)],
  "a transaction that writes the key twice": [transaction(put, remove)],
  "a failed transaction": [transaction(remove, { ...put, kind: "putWithLease", lease: 99 }), remove],
  "revokeLease": [{ kind: "revokeLease", lease: 1 }, remove],
  "the leader's cleanup": [{ kind: "expireKeys", limit: 10 }, { kind: "expireLeases" }, remove],
};

/** Returns, for each deletion of the key, whether it is marked as an expiry. */
function marksOf(version: number, write: Operation, elapsedMs: number, removal: readonly Operation[]): boolean[] {
  // With so short a history, some changes are read from the archive.
  const machine = new KvMachine({
    maxEvents: 1,
    cluster: { rules: () => rulesOf(version), quotaBytes: () => 2 ** 30 },
  });
  let sequence = 0;
  const run = (operation: Operation, atMs: number) =>
    machine.apply(operation, { sequence: ++sequence, clusterTimeMs: 1_000_000 + atMs });
  run({ kind: "grantLease", ttlMs }, 0);
  run(write, 0);
  for (const operation of [...removal, { ...put, key: "last" }]) run(operation, elapsedMs);
  const selection = { isPrefix: false, key, reportsExpiry: true };
  const reading = machine.history.read(selection, { index: 1, offset: 0 }, Infinity);
  assert(reading.kind === "changes");
  return reading.changes.filter((change) => change.version === 0).map(({ value }) => isExpiryMark(value));
}

for (const [name, removal] of Object.entries(removals)) {
  Deno.test(`expiry reports: ${name}`, () => {
    for (const version of [firstVersions.hidesExpiredKeys - 1, currentVersion]) {
      assertEquals(marksOf(version, put, ttlMs, removal), [false]);
      for (const [lifetime, write] of Object.entries(puts)) {
        const marks = [ttlMs - 1, ttlMs].map((elapsedMs) => marksOf(version, write, elapsedMs, removal));
        assertEquals(marks, [[false], [true]], `${lifetime}, cluster version ${version}`);
      }
    }
  });
}
