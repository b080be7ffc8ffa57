/** Before cluster version 12, a store must equal that of release 0.16.0, whose members may run beside it. */
import { assert } from "@std/assert";
import { Buffer } from "node:buffer";
import { KvMachine } from "../../kv/machine/machine.ts";
import { compactSince } from "../../kv/version.ts";
import { SeededRandom } from "../../raft/testing/seeded_random.ts";
import { setThresholds } from "../support/thresholds.ts";
import { drawVariedWrite } from "../support/varied_writes.ts";
import { alike, importRelease } from "./released_machine.ts";

Deno.test("legacy ledger: refusals, digests, sizes and snapshots equal those of 0.16.0", async () => {
  const release = await importRelease("0.16.0");
  for (const [seed, countsMemory] of [true, true, false, false].entries()) {
    using _ = setThresholds({ "kvEntry.smallStoreKeys": seed % 2 * 1_000, "kvPackedMap.leafSize": 4 });
    const random = new SeededRandom(seed);
    const machines = [KvMachine, release.KvMachine].map((Machine) => new Machine({ maxBytes: 20_000 }));
    for (const machine of machines) {
      machine.usesVersion(compactSince - 1);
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
