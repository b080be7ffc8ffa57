/** Snapshots of 100 MB on slow disks, while a client writes and holds a lock. */
import { assert } from "@std/assert";
import { simulatedTests, startKvCluster } from "../../support/simulate.ts";
import type { KvCluster } from "../../support/simulated_cluster.ts";
import { throttleDisk } from "../../support/throttled_disk.ts";

const value = new Uint8Array(1_000_000);
const keyCount = 100;

/** By default, the log could grow to 120 MB first, which takes minutes at one put for each slow sync. */
const maxRaftState = 32 * 2 ** 20;

const test = simulatedTests({
  network: { framing: false, fragmentProbability: 0 },
  limitMs: 600_000,
  onEvent() {},
  start(simulation, options) {
    simulation.trace.mixBytes = () => {}; // Nothing compares traces, and hashing every byte is slow.
    return startKvCluster(simulation, options);
  },
  prepare: (cluster) => cluster.client().put("key0", ""),
});

async function fill(cluster: KvCluster): Promise<void> {
  const clerk = cluster.client();
  for (let key = 0; key < keyCount; key++) await clerk.put(`key${key}`, value);
}

/** Overwrites keys until n1 has saved a snapshot that began after this call. Rejects if a put fails. */
async function writeUntilSnapshot(cluster: KvCluster, withinMs: number): Promise<void> {
  const { simulation } = cluster;
  const clerk = cluster.client();
  const server = cluster.server("n1");
  const { commitIndex } = server.status();
  const endMs = simulation.nowMs + withinMs;
  for (let count = 0; server.status().snapshotIndex <= commitIndex; count++) {
    assert(simulation.nowMs < endMs, `no snapshot within ${withinMs} ms`);
    await clerk.put(`key${count % keyCount}`, value);
  }
}

test(
  "stepped sync: a snapshot on a disk of 20 MB/s costs neither a put nor a lock of 3 s",
  { size: 1 },
  async (cluster) => {
    const { simulation } = cluster;
    await fill(cluster);
    let busyUntilMs = 0;
    throttleDisk(simulation.process("n1").disk, (bytes) => {
      busyUntilMs = Math.max(busyUntilMs, simulation.nowMs) + bytes / 20_000;
      return busyUntilMs - simulation.nowMs + 10;
    });
    const lock = await cluster.client("holder").lock("lock", { leaseMs: 3_000 });
    await writeUntilSnapshot(cluster, 30_000);
    assert(lock.isHeld, "the lock was lost");
  },
);

test(
  "stepped sync: a snapshot completes under writes although each sync takes 2 s",
  { size: 1, maxRaftState },
  async (cluster) => {
    await fill(cluster);
    throttleDisk(cluster.simulation.process("n1").disk, () => 2_000);
    await writeUntilSnapshot(cluster, 90_000);
  },
);

test(
  "stepped sync: a follower receives a snapshot although each of its syncs takes 2 s",
  { size: 3, maxRaftState },
  async (cluster) => {
    await cluster.stop("n3");
    await fill(cluster);
    await writeUntilSnapshot(cluster, 30_000);
    const { commitIndex } = cluster.server("n1").status();
    const follower = await cluster.start("n3");
    throttleDisk(cluster.simulation.process("n3").disk, () => 2_000);
    await cluster.until("n3 has caught up", () => follower.status().commitIndex >= commitIndex, 45_000);
  },
);
