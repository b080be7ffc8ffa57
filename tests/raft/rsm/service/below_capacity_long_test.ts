/** Flow control must not harm a cluster that can carry its load. A call that fails rejects, and so fails its test. */
import { assertEquals, assertLess } from "@std/assert";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import { unordered } from "../../../support/unordered.ts";
import { simulatedTests } from "../../../support/simulate.ts";

const names = ["n1", "n2", "n3"];
const large = new Uint8Array(100_000);

const times = <Out>(count: number, call: (n: number) => Promise<Out>): Promise<Out[]> =>
  Promise.all(Array.from({ length: count }, (_, n) => call(n)));

function setFsync(simulation: Simulation, ms: number): void {
  for (const { disk } of names.map((name) => simulation.process(name))) {
    disk.profile = { ...disk.profile, sync: { minMs: ms, maxMs: ms } };
  }
}

function setBandwidth({ network }: Simulation, bytesPerSecond: number): void {
  for (const from of names) for (const to of names) network.setLinkBandwidth(from, to, bytesPerSecond);
}

/** Delays what the nodes send to `receivers`. */
function setLatency({ network }: Simulation, receivers: readonly string[], ms: number): void {
  for (const from of names) for (const to of receivers) network.setLinkLatency(from, to, { minMs: ms, maxMs: ms });
}

const test = simulatedTests({
  topic: "below capacity",
  network: { fragmentProbability: 0 },
  prepare: (cluster) => cluster.client().put("k", ""),
});

test("no put fails when the disks take most of its timeout", async (cluster, simulation) => {
  const clerk = unordered(cluster.client("client", { timeoutMs: 1_000 }));
  await clerk.put("k", "");
  setFsync(simulation, 400);
  await times(600, (n) => simulation.sleep(10 * n).then(() => clerk.put("k", large.subarray(0, 8_000))));
});

test("no put fails when the disks slow down while the leader is never idle", async (cluster, simulation) => {
  const clerk = unordered(cluster.client("client", { timeoutMs: 1_000 }));
  await clerk.put("k", "");
  setFsync(simulation, 20);
  simulation.clock.after(1_500, () => setFsync(simulation, 200));
  await times(400, (n) => simulation.sleep(20 * n).then(() => clerk.put("k", large.subarray(0, 80_000))));
});

test("no backlog builds up when the disks become so slow that the window fills", async (cluster, simulation) => {
  const clerk = unordered(cluster.client());
  setFsync(simulation, 40);
  simulation.clock.after(1_000, () => setFsync(simulation, 450));
  await times(300, async (n) => {
    await simulation.sleep(20 * n);
    const startedMs = simulation.nowMs;
    await clerk.put("k", large.subarray(0, 48_000));
    assertLess(simulation.nowMs - startedMs, 2_000);
  });
});

test("a stall neither blocks a writer's reads, nor reorders another client's writes", async (cluster, simulation) => {
  const [importer, clerk] = [unordered(cluster.client()), unordered(cluster.client())];
  await Promise.all([importer.put("k", ""), clerk.put("k", "")]);
  setFsync(simulation, 1_500);
  const puts = times(12, () => importer.put("large", large));
  await simulation.sleep(20);
  setFsync(simulation, 1);
  await importer.get("k", { timeoutMs: 100 });
  await Promise.all([puts, times(10, (n) => simulation.sleep(140 * n).then(() => clerk.append("k", `${n}`)))]);
  assertEquals(await clerk.get("k"), "0123456789");
});

test("the failures of a worker pool end soon after a stall", async (cluster, simulation) => {
  const clerk = unordered(cluster.client("client", { timeoutMs: 2_000 }));
  setBandwidth(simulation, 500_000);
  let [failures, isOver] = [0, false];
  const pool = times(100, async () => {
    while (!isOver) await clerk.put("k", large.subarray(0, 4_000)).catch(() => failures++);
  });
  for (const [fsyncMs, forMs] of [[1, 6_000], [1_800, 900], [1, 10_000]] as const) {
    setFsync(simulation, fsyncMs);
    await simulation.sleep(forMs);
  }
  const before = failures;
  await simulation.sleep(3_000);
  isOver = true;
  await pool;
  assertEquals([before > 0, failures], [true, before]);
});

test("clients that wait for their turn for many seconds upload their puts once", async (cluster, simulation) => {
  // Only queued requests get progress notices, so the first window must take less than the 2 s of silence allowed.
  setBandwidth(simulation, 1_000_000);
  const clerks = Array.from({ length: 200 }, () => unordered(cluster.client()));
  await Promise.all(clerks.map((clerk) => clerk.put("k", "")));
  const before = simulation.network.counters.bytes;
  await Promise.all(clerks.map((clerk) => clerk.put("k", large.subarray(0, 32_000))));
  // Two copies go to the followers.
  assertLess((simulation.network.counters.bytes - before) / (200 * 32_000) - 2, 1.3);
});

test("a distant client's burst succeeds soon after one late reply", async (cluster, simulation) => {
  const clerk = unordered(cluster.client("client", { timeoutMs: 1_000 }));
  await clerk.put("k", "");
  await times(100, async (n) => {
    await simulation.sleep(20 * n);
    setLatency(simulation, ["client"], n === 20 ? 800 : 200);
    await clerk.put("k", "");
  });
  await times(20, () => clerk.put("k", large));
});

test("between distant nodes, a stale read does not make a hurried read fail", async (cluster, simulation) => {
  const clerk = unordered(cluster.client("client", { timeoutMs: 1_000 }));
  await clerk.put("k", "");
  setLatency(simulation, names, 100);
  await Promise.all([
    clerk.get("k", { consistency: "stale" }),
    clerk.get("k"),
    // This burst is in flight when the read above is answered.
    simulation.sleep(190).then(() => times(500, () => clerk.get("k"))),
    simulation.sleep(220).then(() => clerk.get("k", { timeoutMs: 300 })),
  ]);
});

test("a put with a short timeout gets its turn among imports", async (cluster, simulation) => {
  const clerk = unordered(cluster.client());
  const importers = Array.from({ length: 6 }, () => unordered(cluster.client()));
  setFsync(simulation, 40);
  await Promise.all([clerk, ...importers].map((client) => client.put("k", "")));
  await Promise.all([
    ...importers.map((importer) => times(30, () => importer.put("k", large))),
    simulation.sleep(20).then(() => clerk.put("k", large.subarray(0, 8_000), { timeoutMs: 200 })),
  ]);
});
