/** The nodes and clients of releases before cluster version 12 are refused, so their clusters upgrade all at once. */
import { assertEquals, assertGreater, assertRejects } from "@std/assert";
import { minWireVersion } from "../../../raft/core/version.ts";
import type { Bundle } from "../../releases/bundle.ts";
import { needingHistory, sourcesOf } from "../../releases/history.ts";
import { InProcessCluster } from "../../support/in_process_cluster.ts";
import type { ProcessCluster } from "../../support/process_cluster.ts";
import { now, RollingUpgrade } from "./rolling_upgrade.ts";
import { olderAdvice } from "../../../raft/wire/hello.ts";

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

// The oldest and the newest version that need a migration, and one between them.
for (const release of ["0.1.0-early", "0.4.0", "0.16.0"]) {
  const { test } = needingHistory(release);

  test(`a cluster of ${release} loses nothing when all its nodes are upgraded at once`, async () => {
    await using cluster = new RollingUpgrade();
    const { clerk, nodes } = cluster;
    await writeDirectories(release, nodes);
    await cluster.startAll({ release: now, setup });
    await cluster.untilAll("the migration", (status) => status.clusterVersion === minWireVersion);
    const { version: keyVersion } = await clerk.getWithVersion("recreated");
    await clerk.delete("recreated");
    await clerk.put("recreated", "d");
    assertGreater((await clerk.getWithVersion("recreated")).version, keyVersion, "key versions must be monotonic");
    for (const id of nodes.ids) {
      await using reader = nodes.client(id);
      const entries = await Array.fromAsync(reader.scan({ prefix: "old/", consistency: "stale" }));
      assertEquals(entries.map(({ key, value }) => [key, value] as const), stored, id);
    }
  });
}

for (const release of ["0.4.0", "0.16.0"]) {
  needingHistory(release).test(`a client of ${release} is refused with the advice, and changes nothing`, async () => {
    await using cluster = await InProcessCluster.start(1, { onEvent() {} });
    const { Clerk }: Bundle = await import(`${sourcesOf(release, cluster.directory)}/mod.ts`);
    await using old = new Clerk(cluster.addresses, { timeoutMs: 3_000 });
    await assertRejects(() => old.put("key", "value"), Error, olderAdvice);
    await using clerk = cluster.servers.get("n1")!.clerk();
    assertEquals(await clerk.count(), 0);
  });
}
