/** A replica that replays the log and one that often restores it agree, before and after the switch to a compact store. */
import { assert, assertEquals } from "@std/assert";
import { Buffer } from "node:buffer";
import type { Operation } from "../../../kv/operations/mod.ts";
import { firstVersions } from "../../../kv/legacy/versions.ts";
import { SeededRandom } from "../../../raft/testing/seeded_random.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { drawVariedCommand } from "../../support/varied_commands.ts";
import { Driver } from "../state/collections/driver.ts";

const quotaBytes = 15_000;

const snapshotOf = ({ machine }: Driver) => Buffer.concat(Array.from(machine.snapshot(), (slice) => slice.slice()));

/** Catalogs and the progress of builds are written even in a full store, and a result may exceed its reserve. */
const mayExceedQuota = ({ kind }: Operation) => ["buildIndexes", "declareIndexes", "idempotent"].includes(kind);

Deno.test("compact store: replay and restore agree on every table, and no write exceeds the quota", () => {
  for (let seed = 0; seed < 2; seed++) {
    using _ = setThresholds({
      "kvEntry.smallStoreKeys": seed % 2 * 40,
      "kvPackedMap.leafSize": 4,
      "kvStems.minCachedStems": 2,
      "kvWork.step": 30,
    });
    const random = new SeededRandom(seed);
    const replaying = new Driver(firstVersions.isCompact - 1, { maxBytes: quotaBytes });
    let restoring = replaying.restarted();
    const leases = [1];
    let refusals = 0;
    const apply = (operation: Operation): void => {
      const bytesBefore = replaying.store.bytes;
      const outcome = replaying.apply(operation);
      const where = `seed ${seed}, command ${replaying.sequence}: ${operation.kind}`;
      assertEquals(restoring.apply(operation), outcome, where);
      assertEquals(restoring.machine.statistics(), replaying.machine.statistics(), where);
      assertEquals(restoring.machine.newerDigest(), replaying.machine.newerDigest(), where);
      assert(mayExceedQuota(operation) || replaying.store.bytes <= Math.max(bytesBefore, quotaBytes), where);
      if (operation.kind === "grantLease") leases.splice(0, leases.length - 2, replaying.sequence);
      if (typeof outcome !== "object" || !("reason" in outcome) || outcome.reason !== "storeFull") return;
      assert(!operation.kind.startsWith("delete"), where);
      if (replaying.store.accounting.format.isCompact) refusals++;
    };
    for (let step = 1; step <= 800; step++) {
      restoring.nowMs = replaying.nowMs += 3;
      apply(drawVariedCommand(random, leases));
      if (step % 20 === 0) replaying.machine.expiryOperations(replaying.nowMs).forEach(apply);
      if (step === 220) {
        const legacyBytes = replaying.store.bytes;
        for (const driver of [replaying, restoring]) driver.switchTo(currentVersion);
        assert(replaying.store.bytes < legacyBytes);
      }
      if (step % 50 !== 0) continue;
      const snapshot = snapshotOf(replaying);
      assert(snapshot.equals(snapshotOf(restoring)), `seed ${seed}, step ${step}`);
      assert(snapshot.length <= replaying.store.bytes);
      restoring = restoring.restarted();
    }
    assert(refusals > 0);
  }
});
