/** The backup of a `RaftServer` has every acknowledged command. */
import { assertEquals, assertGreater, assertRejects } from "@std/assert";
import { saveFile } from "../../../raft/backup/file.ts";
import { logBackup } from "../../../raft/backup/log_backup.ts";
import { encodeSnapshotHeader } from "../../../raft/common/encoding/snapshot_header.ts";
import { BackupError, restoreBackup } from "../../../raft/mod.ts";
import { fetchView } from "../../../raft/rsm/service/client/view_fetch.ts";
import { snapshotLine, testLayer } from "../../support/layers.ts";
import { slow } from "../../support/slow.ts";
import { TemporaryFolder } from "./files.ts";
import { backupOf, Database, fetchBackup } from "./support.ts";

const dataDir = "/restored";

/** Replaces the cluster with one that is restored from the backup, and returns its nodes. */
async function restore({ cluster, simulation }, backup, start = (id, options) => cluster.start(id, options)) {
  for (const id of cluster.ids) cluster.kill(id);
  await restoreBackup(backup, { id: "n1", peers: cluster.peers, dataDir, platform: simulation.process("n1").start() });
  cluster.kill("n1");
  const join = [cluster.address("n1")];
  return await Promise.all(cluster.ids.map((id) => start(id, id === "n1" ? { dataDir } : { dataDir, join })));
}

const histories = {
  "no command": [],
  "no snapshot": ["a", "b"],
  "a snapshot at its end": ["a", snapshotLine],
  "commands after its snapshot": ["a", snapshotLine, "b", "c"],
};

for (const [name, lines] of Object.entries(histories)) {
  testLayer("RaftServer", `all nodes of a restored cluster get a log with ${name}`, {}, async (context) => {
    for (const line of lines) await context.leader.add(line);
    await context.simulation.sleep(100);
    const nodes = await restore(context, await fetchBackup(context.cluster));
    await context.cluster.until("three voters", () => nodes[0].status().configuration.voters.length === 3);
    await context.cluster.server(context.cluster.leader()).add("new");
    for (const node of nodes) assertEquals(await node.read(), [...lines, "new"]);
  });
}

testLayer(
  "RaftServer",
  "a backup spans terms and changes of the members, and restores no member",
  {},
  async (context) => {
    const { cluster, leader, followers: [next, removed] } = context;
    await leader.add("a");
    await cluster.client().lead(next.options.id);
    await next.add("b");
    await cluster.client().remove(removed.options.id);
    await next.add("c");
    cluster.kill(removed.options.id);
    const nodes = await restore(context, await fetchBackup(cluster));
    for (const node of nodes) assertEquals(await node.read(), ["a", "b", "c"]);
  },
);

testLayer("RaftServer", "a restored log without a snapshot rebuilds a state on disk", { size: 1 }, async (context) => {
  const database = Object.assign(new Database(), { isGuarded: true });
  const start = (id, options) => database.start(context.cluster, id, options);
  const first = await start("n1", {});
  await first.add("a");
  const backup = await fetchBackup(context.cluster);
  await first.add("lost");
  const [node] = await restore(context, backup, start);
  assertEquals(await node.read(), ["a"]);
});

slow(testLayer)(
  "RaftServer",
  "a slow backup keeps its entries while later snapshots replace them",
  { size: 1 },
  async (context) => {
    const { cluster, leader, simulation } = context;
    const lines = Array.from({ length: 6 }, (_, at) => `${at}`.repeat(600_000));
    for (const line of lines) await leader.add(line);
    const view = await fetchView(cluster.addresses, cluster.platform());
    const snapshot = async () => {
      const index = await leader.add("later");
      await leader.server.snapshot(index, new TextEncoder().encode("[]"));
    };
    const segments = () => simulation.process("n1").disk.list("/data").filter((name) => name.startsWith("wal-"));
    for (let round = 0; round < 4; round++) await snapshot();
    const held = segments();
    const backup = await backupOf(view);
    await snapshot();
    assertGreater(held.length, segments().length, "the log is released");
    const [node] = await restore(context, backup);
    assertEquals((await node.read()).map((line) => line[0] + line.length), lines.map((line) => line[0] + line.length));
  },
);

const oldHeader = encodeSnapshotHeader({
  applied: { index: 5, term: 2 },
  clusterTimeMs: 0,
  replicaDigest: null,
  machineDigest: null,
  isOfLog: true,
});

/** What a node of 0.17.0 sends. */
async function* oldBackup() {
  yield oldHeader;
  yield new TextEncoder().encode('["old"]');
}

testLayer("RaftServer", "a backup of 0.17.0 is still restored", { size: 1 }, async (context) => {
  const [node] = await restore(context, await backupOf({ node: { clusterId: "old" }, chunks: oldBackup() }));
  assertEquals(await node.read(), ["old"]);
});

Deno.test("a save from a RaftServer of 0.17.0 is refused, because it would lack commands", async () => {
  using folder = new TemporaryFolder();
  const open = () => Promise.resolve({ clusterName: "balsa", clusterId: "old", chunks: oldBackup() });
  await assertRejects(() => saveFile(`${folder.path}/backup`, open, {}), BackupError, "upgrade all nodes");
  assertEquals(Array.from(Deno.readDirSync(folder.path)), []);
});

/** A node with a snapshot at index 5, whose entry 6 is unreadable. */
function damagedNode() {
  const open = new Set();
  const storage = {
    newestSnapshot: { index: 5, term: 1 },
    readEntries: () => Promise.resolve(null),
    holdLogAfter() {
      open.add("log");
      return { [Symbol.dispose]: () => open.delete("log") };
    },
    async *readSnapshot() {
      open.add("snapshot");
      try {
        yield new Uint8Array(1);
      } finally {
        open.delete("snapshot");
      }
    },
  };
  return { open, chunks: logBackup(storage, { handedOut: 6, lastToLoad: () => ({ index: 6, term: 1 }) }) };
}

Deno.test("a backup that is abandoned after its header releases the snapshot and the log", async () => {
  const { open, chunks } = damagedNode();
  await chunks.next();
  assertEquals(open.size, 2);
  await chunks.return(null);
  assertEquals(open.size, 0);
});

Deno.test("a backup fails if an entry is unreadable", async () => {
  const { open, chunks } = damagedNode();
  await assertRejects(() => Array.fromAsync(chunks), Error, "entries 6 to 6 can no longer be read");
  assertEquals(open.size, 0);
});
