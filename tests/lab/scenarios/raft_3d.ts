/**
 * Lab 3D of MIT 6.5840: log compaction and InstallSnapshot.
 *
 * @module
 */
import type { LabCase } from "../harness/lab_test_case.ts";
import type { RaftCluster } from "../harness/raft_cluster.ts";
import { snapshotInterval, withoutPinnedEntries } from "../harness/raft_server.ts";
import { demand } from "../harness/world.ts";
import { raftCase } from "./raft_case.ts";

/** The maximum size of a server's Raft state in each round of {@link snapshots}, in bytes. */
const maxRaftStateBytes = 2_000;

/** The fault that each round of {@link snapshots} injects into one server, the victim. */
type Fault = "none" | "disconnect" | "crash";

/** Commits `count` commands on all servers. */
async function agree(cluster: RaftCluster, count: number): Promise<void> {
  for (let done = 0; done < count; done++) await cluster.one(cluster.command(), cluster.size, true);
}

/** Runs thirty rounds in which a server may fall so far behind that it needs a snapshot. */
async function snapshots(cluster: RaftCluster, fault: Fault): Promise<void> {
  using _thresholds = withoutPinnedEntries();
  const { random } = cluster.world;
  await agree(cluster, 1);
  let leader = await cluster.checkOneLeader();
  for (let round = 0; round < 30; round++) {
    const next = (leader + 1) % 3;
    const [victim, sender] = round % 3 === 1 ? [leader, next] : [next, leader];
    if (fault === "disconnect") cluster.disconnect(victim);
    if (fault === "crash") await cluster.crash(victim);
    const present = fault === "none" ? 3 : 2;
    if (fault !== "none") await cluster.one(cluster.command(), present, true);

    const commands = snapshotInterval / 2 + random.integer(snapshotInterval);
    for (let count = 0; count < commands; count++) await cluster.start(sender, cluster.command());
    await cluster.one(cluster.command(), present, true);
    await cluster.refresh();
    const bytes = cluster.raftStateBytes;
    demand(bytes < maxRaftStateBytes, `the Raft state is too large: ${bytes} bytes, in round ${round}`);

    if (fault === "none") continue;
    if (fault === "crash") await cluster.restart(victim);
    else cluster.connect(victim);
    await agree(cluster, 1);
    leader = await cluster.checkOneLeader();
  }
}

function snapshotCase(name: string, fault: Fault, isReliable: boolean): LabCase {
  return raftCase(name, 3, (cluster) => snapshots(cluster, fault), { takesSnapshots: true, isReliable, seeds: 2 });
}

/**
 * Defines a test in which all servers crash. The 2024 edition of the lab runs these tests on the reliable network, and
 * later editions run them on the unreliable network. Here even seeds use the reliable network and odd seeds use the
 * unreliable network.
 */
function allCrashCase(name: string, scenario: (cluster: RaftCluster) => Promise<void>): LabCase {
  return raftCase(name, 3, async (cluster) => {
    cluster.world.setReliable(cluster.world.seed % 2 === 0);
    await scenario(cluster);
  }, { takesSnapshots: true });
}

/** The tests of part 3D. */
export const raft3D: readonly LabCase[] = [
  snapshotCase("TestSnapshotBasic3D", "none", true),
  snapshotCase("TestSnapshotInstall3D", "disconnect", true),
  snapshotCase("TestSnapshotInstallUnreliable3D", "disconnect", false),
  snapshotCase("TestSnapshotInstallCrash3D", "crash", true),
  snapshotCase("TestSnapshotInstallUnCrash3D", "crash", false),
  allCrashCase("TestSnapshotAllCrash3D", async (cluster) => {
    await agree(cluster, 1);
    for (let round = 0; round < 5; round++) {
      await agree(cluster, snapshotInterval / 2 + cluster.world.random.integer(snapshotInterval));
      const before = await cluster.one(cluster.command(), 3, true);
      await cluster.restartAll();
      const after = await cluster.one(cluster.command(), 3, true);
      demand(after > before, `the index went from ${before} to ${after} across a restart of all servers`);
    }
  }),
  allCrashCase("TestSnapshotInit3D", async (cluster) => {
    // Commit enough commands to trigger one snapshot.
    await agree(cluster, 2 + snapshotInterval);
    await cluster.restartAll();
    // A write after the restart must not cause the snapshot to be lost.
    await agree(cluster, 1);
    await cluster.restartAll();
    await agree(cluster, 1);
  }),
];
