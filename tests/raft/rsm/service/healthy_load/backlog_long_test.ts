/** Clients whose calls wait for seconds behind the disks. All use the default timeout. */
import { assert, assertEquals, assertLess } from "@std/assert";
import { simulatedTests, startKvCluster } from "../../../../support/simulate.ts";
import type { Disks } from "./cells.ts";
import { applyConditions } from "./run.ts";
import { unordered } from "../../../../support/unordered.ts";

const test = simulatedTests({
  network: { framing: false, fragmentProbability: 0 },
  limitMs: 120_000,
  async start(simulation, { disks }: { disks: Disks }) {
    simulation.trace.mixBytes = () => {}; // Nothing compares traces, and hashing every byte is slow.
    const cluster = await startKvCluster(simulation, { onEvent() {} });
    await cluster.client().put("key", "");
    applyConditions(cluster, { seed: "1", disks, sparesLeader: false, peerLink: Infinity });
    return cluster;
  },
});

test("backlog: a new client's first write succeeds although each commit outlasts its attempt timeout", {
  disks: { kind: "steady", ms: 2_300 },
}, async (cluster) => {
  for (let number = 0; number < 4; number++) {
    const earlier = cluster.client("earlier").put("key", "");
    await cluster.simulation.sleep(400);
    await Promise.all([earlier, cluster.client().put("key", "")]);
  }
});

for (const bytesPerMs of [400, 2_000]) {
  test(`backlog: disks of ${bytesPerMs} kB/s keep their throughput and a lock at three times that load`, {
    disks: { kind: "throttled", ms: 10, bytesPerMs },
  }, async (cluster) => {
    const { simulation } = cluster;
    const clerks = Array.from({ length: 8 }, () => unordered(cluster.client()));
    await Promise.all(clerks.map((clerk) => clerk.put("key", "")));
    const lock = await cluster.client("holder").lock("lock");
    const value = new Uint8Array(40_000);
    const durationMs = 30_000;
    const endMs = simulation.nowMs + durationMs;
    let writtenBytes = 0;
    let unknownCount = 0;
    for (let number = 0; simulation.nowMs < endMs; number++) {
      clerks[number % clerks.length]!.put("key", value).then(
        () => writtenBytes += value.length,
        ({ code }) => unknownCount += code === "unknown" ? 1 : 0,
      );
      await simulation.sleep(value.length / (3 * bytesPerMs));
    }
    assert(lock.isHeld, "the lock was lost");
    assertLess(0.85, writtenBytes / (bytesPerMs * durationMs));
    assertEquals(unknownCount, 0);
  });
}

const bursts = [
  { name: "a sudden burst", clients: 1, isOrdered: false },
  // The puts of each client wait for their key, and then join into requests of over 1 MB.
  { name: "a burst of eight clients on one key", clients: 8, isOrdered: true },
];

for (const { name, clients, isOrdered } of bursts) {
  for (const [bytesPerMs, leaseMs] of [[400, 10_000], [1_000, 5_000], [2_000, 3_000]] as const) {
    test(`backlog: ${name} on disks of ${bytesPerMs} kB/s keeps a lock of ${leaseMs} ms`, {
      disks: { kind: "throttled", ms: 10, bytesPerMs },
    }, async (cluster) => {
      const { simulation } = cluster;
      const clerks = Array.from({ length: clients }, () => isOrdered ? cluster.client() : unordered(cluster.client()));
      await Promise.all(clerks.map((clerk) => clerk.put("key", "")));
      const lock = await cluster.client("holder").lock("lock", { leaseMs });
      const value = new Uint8Array(50_000);
      const durationMs = 6 * leaseMs;
      const endMs = simulation.nowMs + durationMs;
      let writtenBytes = 0;
      const work = async (worker: number): Promise<void> => {
        const clerk = clerks[worker % clients]!;
        while (simulation.nowMs < endMs) {
          await clerk.put("key", value).then(() => writtenBytes += value.length, () => simulation.sleep(10));
        }
      };
      for (let worker = 0; worker < 200; worker++) void work(worker);
      await simulation.sleep(durationMs);
      assert(lock.isHeld, "the lock was lost");
      assertLess(0.7, writtenBytes / (bytesPerMs * durationMs));
    });
  }
}
