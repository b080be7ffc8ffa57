/** Tests when an upgraded cluster switches to the newest version, and the operator's control over that moment. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { MembersClient, MembersError } from "../../../../mod.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";
import { slow } from "../../../support/slow.ts";

const nextVersion = currentVersion + 1;

interface Upgraded {
  readonly cluster: KvCluster;
  readonly members: MembersClient;
  /** Returns the versions that the running nodes use, without duplicates. */
  readonly inUse: () => number[];
}

/** Runs `test` on a cluster whose nodes have just been restarted with the next version. */
const test = simulatedTests({
  limitMs: 300_000,
  async start(simulation, options: { upgradeAfterMs?: number }): Promise<Upgraded> {
    const cluster = new KvCluster(simulation, { ...options, version: nextVersion });
    await cluster.startAll({ version: currentVersion });
    await cluster.client().put("k", "old");
    await cluster.stopAll();
    await cluster.startAll();
    await cluster.client().put("k", "new");
    const inUse = () => [...new Set([...cluster.servers.values()].map((server) => server.status().clusterVersion))];
    return { cluster, members: new MembersClient(cluster.addresses, cluster.platform()), inUse };
  },
});

slow(test)(
  "upgrade: a cluster switches by itself after the delay, and not before",
  { upgradeAfterMs: 30_000 },
  async ({ cluster, members, inUse }) => {
    await cluster.simulation.sleep(25_000);
    const { remainingMs, isManual, clusterVersion } = await members.upgradeStatus();
    assertEquals([inUse(), clusterVersion, isManual], [[currentVersion], currentVersion, false]);
    assert(remainingMs !== null && remainingMs > 3_000 && remainingMs <= 10_000, `${remainingMs} ms are left`);
    await cluster.simulation.sleep(remainingMs - 500);
    assertEquals(inUse(), [currentVersion]);
    await cluster.until("the switch", () => inUse().join() === `${nextVersion}`, 7_000);
    assertEquals((await members.upgradeStatus()).remainingMs, null);
  },
);

test(
  "upgrade: without a delay of its own, a cluster waits for ten minutes",
  { upgradeAfterMs: undefined },
  async ({ cluster, members, inUse }) => {
    await cluster.simulation.sleep(2_000);
    const { remainingMs } = await members.upgradeStatus();
    assertEquals([inUse(), Math.ceil((remainingMs ?? 0) / 60_000)], [[currentVersion], 10]);
  },
);

slow(test)("upgrade: with an infinite delay, only finishUpgrade switches, and only if all members are upgraded", {
  upgradeAfterMs: Infinity,
}, async ({ cluster, members, inUse }) => {
  await cluster.simulation.sleep(12_000);
  assertEquals([inUse(), (await members.upgradeStatus()).isManual], [[currentVersion], true]);
  const refusal = async () => (await assertRejects(() => members.finishUpgrade(), MembersError)).message;

  await cluster.stop("n3");
  assertEquals((await members.upgradeStatus()).members.find(({ name }) => name === "n3")?.version, null);
  assertStringIncludes(await refusal(), "n3 does not answer");
  await cluster.start("n3", { version: currentVersion });
  await cluster.until("n3 to follow", () => cluster.server("n3").status().leader !== null);
  for (const leader of ["n1", "n3"]) {
    await members.lead(leader);
    assertStringIncludes(await refusal(), `n3 runs version ${currentVersion}`);
  }
  assertEquals(inUse(), [currentVersion]);

  await cluster.stop("n3");
  await cluster.start("n3");
  await cluster.until("n3 to follow", () => cluster.server("n3").status().leader !== null);
  assertEquals([await members.finishUpgrade(), await members.finishUpgrade()], [nextVersion, nextVersion]);
  await cluster.until("the switch", () => inUse().join() === `${nextVersion}`);
});
