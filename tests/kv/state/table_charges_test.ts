/** Tests the compact charges of TTLs, leased keys, idempotency records and Deno KV's entries. */
import { assert, assertEquals } from "@std/assert";
import { attachmentCharge, idempotencyCharge, openKvCharge, ttlCharge } from "../../../kv/state/table_charges.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { firstVersions } from "../../../kv/legacy/versions.ts";
import { dataKinds } from "../../support/data_kinds.ts";
import { Replica } from "../replica.ts";

Deno.test("table charges: they never change, because they are replicated", () => {
  const charges = [
    [ttlCharge("k"), 194, 66],
    [ttlCharge("abc€"), 208, 76],
    [attachmentCharge("k"), 97, 66],
    [attachmentCharge("k".repeat(100)), 196, 196],
    [idempotencyCharge("k".repeat(16), 20), 308, 148],
    [openKvCharge("k\xff", 10, false), 476, 69],
    [openKvCharge("k\xff", 10, true), 576, 104],
    [openKvCharge("\xff".repeat(2_000), 0, false), 2_464, 2_464],
  ] as const;
  for (const [charge, legacy, compact] of charges) assertEquals(charge, { legacy, compact });
});

for (const name of ["expiring keys", "leased keys", "idempotency keys", "Deno KV", "expiring Deno KV"] as const) {
  Deno.test(`table charges: the switch frees quota for ${name}, which then fill it exactly`, () => {
    const quotaBytes = 20_000;
    const replica = Replica.at(
      firstVersions.isCompact - 1,
      { kind: "grantLease", ttlMs: 60_000 },
      { kind: "countMemory" },
    );
    const { store } = replica.machine.state;
    const leases = Array(1_000).fill(1);
    replica.run({ kind: "setQuota", bytes: quotaBytes });
    let count = 0;
    const fill = (): number => {
      while (typeof replica.run(dataKinds[name](count, leases)) === "number") count++;
      return count;
    };
    const legacyCount = fill();
    replica.switchTo(currentVersion);
    assert(legacyCount > 0 && fill() > 1.8 * legacyCount, `${legacyCount} before, ${count} after`);
    const bytesOfOne = store.bytes / count;
    // Records leave a fifth of the space to other writes.
    const usableBytes = name === "idempotency keys" ? 0.8 * quotaBytes : quotaBytes;
    assert(store.bytes <= quotaBytes && store.bytes > usableBytes - 2.5 * bytesOfOne, `${store.bytes} bytes`);
  });
}
