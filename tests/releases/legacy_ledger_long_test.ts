/** Before cluster version 12, a store must equal that of release 0.16.0, whose logs it replays. */
import { assert } from "@std/assert";
import { Buffer } from "node:buffer";
import { KvMachine } from "../../kv/machine/machine.ts";
import type { Operation } from "../../kv/operations/mod.ts";
import { firstVersions } from "../../kv/legacy/versions.ts";
import { overrideThresholds } from "../../raft/common/hooks/thresholds.ts";
import { SeededRandom } from "../../raft/testing/seeded_random.ts";
import { setThresholds } from "../support/thresholds.ts";
import { drawVariedCommand } from "../support/varied_commands.ts";
import { drawVariedWrite } from "../support/varied_writes.ts";
import { alike, importRelease } from "./released_machine.ts";

Deno.test("legacy ledger: refusals, digests, sizes and snapshots equal those of 0.16.0", async () => {
  const release = await importRelease("0.16.0");
  for (const [seed, countsMemory] of [true, true, false, false].entries()) {
    using _ = setThresholds({ "kvEntry.smallStoreKeys": seed % 2 * 1_000, "kvPackedMap.leafSize": 4 });
    const random = new SeededRandom(seed);
    const machines = [KvMachine, release.KvMachine].map((Machine) => new Machine({ maxBytes: 20_000 }));
    for (const machine of machines) {
      machine.usesVersion(firstVersions.isCompact - 1);
      if (countsMemory) machine.bootstrapped(0);
      machine.apply({ kind: "put", key: "text", value: "no number" }, { sequence: 1, clusterTimeMs: 1 });
    }
    let isRefused = false;
    for (let sequence = 2; sequence < 600; sequence++) {
      const write = drawVariedWrite(random);
      const outcome = alike(machines, (machine) => machine.apply(write, { sequence, clusterTimeMs: sequence }));
      isRefused ||= typeof outcome === "object" && "reason" in outcome && outcome.reason === "storeFull";
      alike(machines, (machine) => [machine.digest(), machine.newerDigest(), machine.statistics()]);
      if (sequence % 100 !== 0) continue;
      alike(machines, (machine) => machine.query({ kind: "sizes", prefix: "", separators: "/", cursor: null }));
      const snapshot = alike(
        machines,
        (machine) => Buffer.concat(Array.from(machine.snapshot(), (one) => one.slice())),
      );
      const restoring = machines[0].restoring();
      restoring.push(new Uint8Array(snapshot));
      restoring.end();
    }
    assert(isRefused);
  }
});

Deno.test("legacy ledger: collections, TTLs, leases and idempotency keys equal those of 0.16.0", async () => {
  const release = await importRelease("0.16.0");
  const outcomes = new Set<string>();
  for (let seed = 0; seed < 4; seed++) {
    const thresholds: Record<string, number> = {
      "kvEntry.smallStoreKeys": seed % 2 * 1_000,
      "kvPackedMap.leafSize": 4,
      "kvWork.step": seed % 4 < 2 ? 30 : 3_000,
    };
    using _ours = overrideThresholds((name) => thresholds[name]);
    using _theirs = release.overrideThresholds((name) => thresholds[name]);
    const random = new SeededRandom(seed);
    const machines = [KvMachine, release.KvMachine].map((Machine) => new Machine({ maxBytes: 40_000 }));
    for (const machine of machines) {
      machine.usesVersion(firstVersions.isCompact - 1);
      machine.bootstrapped(0);
    }
    const leases = [1];
    let sequence = 0;
    const apply = (operation: Operation): void => {
      const context = { sequence: ++sequence, clusterTimeMs: 3 * sequence };
      const outcome = alike(machines, (machine) => machine.apply(operation, context));
      if (operation.kind === "grantLease") leases.splice(0, leases.length - 2, sequence);
      outcomes.add(JSON.stringify(outcome));
      alike(machines, (machine) => [machine.digest(), machine.newerDigest(), machine.statistics()]);
    };
    apply({ kind: "keepVersions", above: 0 });
    for (let step = 1; step <= 1_000; step++) {
      apply(drawVariedCommand(random, leases));
      // Either may lead. They build collections in different orders.
      if (step % 20 === 0) random.pick(machines).expiryOperations(3 * sequence).forEach(apply);
      if (step % 100 !== 0) continue;
      alike(machines, (machine) => Buffer.concat(Array.from(machine.snapshot(), (one) => one.slice())));
    }
  }
  for (const word of ["storeFull", "replayed", "taken"]) {
    assert(outcomes.values().some((one) => one.includes(word)), word);
  }
});
