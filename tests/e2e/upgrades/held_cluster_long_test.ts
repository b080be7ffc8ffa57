/**
 * 0.15.0 was the last release to serve below cluster version 10, if `upgradeAfterMs` held it there. Tests the rolling
 * upgrade of such a cluster, which the first leader of this code migrates. An old release only writes the directories.
 */
import { assertEquals, assertGreater, assertMatch, assertRejects } from "@std/assert";
import { firstVersions } from "../../../kv/legacy/versions.ts";
import { minWireVersion } from "../../../raft/core/version.ts";
import { type Bundle, unpackBundle } from "../../releases/bundle.ts";
import { needingHistory, sourcesOf } from "../../releases/history.ts";
import { oldestPeer } from "../../releases/releases.ts";
import { InProcessCluster } from "../../support/in_process_cluster.ts";
import type { ProcessCluster } from "../../support/process_cluster.ts";
import { now, RollingUpgrade } from "./rolling_upgrade.ts";

/** What `--upgrade-after never` sets. */
const setup = "options.upgradeAfterMs = Infinity;";

const stored = Array.from({ length: 500 }, (_, at) => [`old/${1_000 + at}`, `value ${at} é 漢字 😀`] as const);

/** Runs the nodes' cluster with an old release, in this process, and stops it. */
async function writeDirectories(release: string, nodes: ProcessCluster): Promise<void> {
  const { Clerk, KvServer }: Bundle = await import(`${sourcesOf(release, nodes.directory)}/mod.ts`);
  const { peers } = nodes;
  await using stack = new AsyncDisposableStack();
  for (const [id, listen] of Object.entries(peers)) {
    const options = { id, listen, peers, dataDir: nodes.dataDir(id), maxRaftState: 10_000, onEvent() {} };
    stack.use(await KvServer.start(options));
  }
  await using clerk = new Clerk(nodes.addresses, { timeoutMs: 30_000 });
  await Promise.all(stored.map(([key, value]) => clerk.put(key, value)));
  for (const value of ["a", "b", "c"]) await clerk.put("recreated", value);
}

// The oldest and the newest version that need a migration.
for (const [release, clusterVersion] of [["0.1.0-early", 3], ["0.4.0", 9]] as const) {
  const name = `a cluster that 0.15.0 held at version ${clusterVersion} loses nothing in a rolling upgrade`;
  needingHistory(release).test(name, async () => {
    await using cluster = new RollingUpgrade();
    const { clerk, nodes } = cluster;
    const versions = async () => new Set((await cluster.statuses()).map((status) => status.clusterVersion));
    await writeDirectories(release, nodes);
    const earlier = { release: await unpackBundle(nodes.directory, oldestPeer), setup };
    const current = { release: now, setup };
    await cluster.startAll(earlier);
    await cluster.lead("n3");
    // Only clients of 0.15.0 can poll for a lock, as the oldest clusters require.
    await cluster.startClients(earlier.release, { locksSince: firstVersions.hasLockQueues });
    assertEquals(await versions(), new Set([clusterVersion]));
    const { version: keyVersion } = await clerk.getWithVersion("recreated");

    // The new node first follows a leader of 0.15.0, and then migrates the cluster with two followers of 0.15.0.
    await cluster.deploy(current, "n1");
    await cluster.lead("n1");
    await cluster.untilAll("the migration", (status) => status.clusterVersion === minWireVersion);
    await clerk.delete("recreated");
    await clerk.put("recreated", "d");
    assertGreater((await clerk.getWithVersion("recreated")).version, keyVersion, "key versions must be monotonic");
    await cluster.untilEachHasLocked();
    await cluster.startStreams(earlier.release);
    await cluster.deploy(current, "n2", "n3", "n1");

    assertEquals(await versions(), new Set([minWireVersion]));
    await cluster.finish();
    for (const id of nodes.ids) {
      await using reader = nodes.client(id);
      const entries = await Array.fromAsync(reader.scan({ prefix: "old/", consistency: "stale" }));
      assertEquals(entries.map(({ key, value }) => [key, value] as const), stored, id);
    }
  });
}

needingHistory("0.4.0").test("a client of 0.4.0 is refused with the reason, and changes nothing", async () => {
  await using cluster = await InProcessCluster.start(1, { onEvent() {} });
  const { Clerk }: Bundle = await import(`${sourcesOf("0.4.0", cluster.directory)}/mod.ts`);
  await using old = new Clerk(cluster.addresses, { timeoutMs: 3_000 });
  const { message } = await assertRejects(() => old.put("key", "value"), Error);
  assertMatch(message, /refused: it speaks version 9 .* requires \d+ or later/);
  await using clerk = cluster.servers.get("n1")!.clerk();
  assertEquals(await clerk.count(), 0);
});
