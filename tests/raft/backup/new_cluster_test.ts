/** Imports and restores, on both lower layers. */
import { assertEquals, assertGreater, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { KvServer, RaftServer, ReplicatedStateMachine } from "../../../mod.ts";
import { BackupError, restoreBackup, salvageDataDirectory, StorageError } from "../../../raft/mod.ts";
import { snapshotLine, testLayer, testLayers } from "../../support/layers.ts";
import { slow } from "../../support/slow.ts";
import { crashesAt, Database, fetchBackup } from "./support.ts";
import { flipBit } from "../../support/simulated_disks.ts";

const alone = { size: 1 };
const lines = ["a", snapshotLine];
const importing = { dataDir: "/new", imports: {} };

async function backupOf({ cluster, leader }) {
  for (const line of lines) await leader.add(line);
  await cluster.until("a snapshot", () => leader.status().snapshot.last.index > 0);
  return await fetchBackup(cluster);
}

function freshNode(cluster, dataDir) {
  cluster.kill("n1");
  return { id: "n1", peers: cluster.peers, dataDir, platform: cluster.simulation.process("n1").start() };
}

slow(testLayers)(
  "an import reaches all nodes, and a repeated one changes nothing",
  { forward: true },
  async ({ cluster }) => {
    await cluster.stopAll();
    const database = new Database(["old"]);
    const others = [await cluster.start("n2", { dataDir: "/new" }), await cluster.start("n3", { dataDir: "/new" })];
    const first = await database.start(cluster, "n1", importing);
    await first.add("new");
    await cluster.until("three voters", () => first.status().configuration.voters.length === 3);
    for (const program of [await database.start(cluster, "n1", importing), ...others]) {
      assertEquals(await program.read(), ["old", "new"]);
    }
    assertEquals(database.resets, [true]);
  },
);

slow(testLayers)("an import replaces no log, and is only for the first node", {}, async ({ cluster, leader }) => {
  await leader.add("a");
  const database = new Database(["old"]);
  await assertRejects(() => database.start(cluster, "n1", { imports: {} }), BackupError, "it has the log of");
  await assertRejects(() => database.start(cluster, "n2", importing), BackupError, "only n1");
  await assertRejects(() => database.start(cluster, "n4", { ...importing, join: cluster.addresses }), Error, "`peers`");
  cluster.kill("n1");
  assertEquals([await (await cluster.start("n1")).read(), database.lines], [["a"], ["old"]]);
});

testLayers("the state of a lost cluster is imported on request, after a refused start", alone, async ({ cluster }) => {
  const database = new Database();
  database.isGuarded = true;
  const index = await (await database.start(cluster, "n1")).add("a");
  await assertRejects(() => database.start(cluster, "n1", { dataDir: "/new" }), Error, "call `importState`");
  await assertRejects(() => database.start(cluster, "n1", importing), BackupError, "replacesCluster");
  const program = await database.start(cluster, "n1", { ...importing, imports: { replacesCluster: true } });
  assertGreater(await program.add("b"), index);
  assertEquals(await program.read(), ["a", "b"]);
});

testLayers("a node whose log is lost advises the import of its state", alone, async ({ cluster, simulation }) => {
  const database = new Database();
  const program = await database.start(cluster, "n1");
  await program.add("first");
  await program.add("second");
  await program.read();
  cluster.kill("n1");
  const { disk } = simulation.process("n1");
  const segment = disk.list("/data").find((name) => name.startsWith("wal-"));
  flipBit(disk, "/data", segment, new TextDecoder("latin1").decode(disk.bytes("/data", segment)).indexOf("first"), 1);
  const refusal = await assertRejects(() => database.start(cluster, "n1"), StorageError);
  assertMatch(refusal.message, /`importState` with `replacesCluster`.*disk recover/);
  const salvage = () => salvageDataDirectory("/data", freshNode(cluster, "/data").platform);
  assertMatch((await assertRejects(salvage, StorageError)).message, /no state is left.*`importState`.*a backup/);
  const imported = await database.start(cluster, "n1", { ...importing, imports: { replacesCluster: true } });
  assertEquals(await imported.read(), ["first", "second"]);
});

testLayers("an import to a full disk does not promise to resume", alone, async ({ cluster, simulation }) => {
  const database = new Database(["old"]);
  simulation.process("n1").disk.inject({ operation: "write", effect: "error", name: /^snapshot-/, code: "ENOSPC" });
  const { message } = await assertRejects(() => database.start(cluster, "n1", importing), BackupError);
  assertMatch(message, /Free some space$/);
  assertEquals(await (await database.start(cluster, "n1", importing)).read(), ["old"]);
});

testLayer("ReplicatedStateMachine", "a failed import can be repeated", alone, async ({ cluster }) => {
  const database = new Database(["old"]);
  const snapshotOf = () => Promise.reject(new Error("busy"));
  await assertRejects(() => database.start(cluster, "n1", { ...importing, snapshotOf }), BackupError, "busy");
  assertEquals(await (await database.start(cluster, "n1", importing)).read(), ["old"]);
});

for (const kind of ["process", "power"]) {
  slow(testLayers)(`an import survives a ${kind} failure at every step`, alone, async ({ cluster }) => {
    for (let step = 0;; step++) {
      const database = new Database(lines);
      database.isGuarded = true;
      const dataDir = `/import-${step}`;
      const run = async (imports) => await (await database.start(cluster, "n1", { dataDir, imports })).read();
      if (!await crashesAt(cluster, step, kind, () => run({}))) return assertGreater(step, 50);
      // A supervisor may start the node before anybody repeats the import.
      if (step % 2 === 0) assertEquals(await run(undefined).catch(() => database.lines), lines, `step ${step}`);
      assertEquals(await run({}), lines, `step ${step}`);
    }
  });

  slow(testLayers)(`a restore survives a ${kind} failure at every step`, alone, async (context) => {
    const { cluster } = context;
    const backup = await backupOf(context);
    for (let step = 0;; step++) {
      const database = new Database();
      const dataDir = `/restore-${step}`;
      const restore = () => restoreBackup(backup, freshNode(cluster, dataDir));
      const read = async () => await (await database.start(cluster, "n1", { dataDir })).read();
      if (!await crashesAt(cluster, step, kind, () => restore().then(read))) return assertGreater(step, 50);
      await restore().catch((error) => assertStringIncludes(error.message, "not empty"));
      assertEquals(await read(), lines, `step ${step}`);
    }
  });
}

testLayers("a backup is refused by the other layers, before any reset", alone, async (context) => {
  const { cluster, layer } = context;
  const nodeAt = (dataDir) => ({ ...freshNode(cluster, dataDir), listen: cluster.address("n1") });
  const machine = { apply() {}, snapshot() {}, async restore() {} };
  await restoreBackup(await backupOf(context), freshNode(cluster, "/own"));
  await assertRejects(() => KvServer.start(nodeAt("/own")), StorageError, "Start the owner");
  const other = layer === "RaftServer"
    ? ReplicatedStateMachine.start({ ...nodeAt("/own"), machine })
    : RaftServer.start({ ...nodeAt("/own"), apply() {} });
  await assertRejects(() => other, StorageError, "Start the owner");

  const store = await KvServer.start(nodeAt("/store"));
  await cluster.until("a leader", () => store.status().role === "leader");
  await restoreBackup(await fetchBackup(cluster), freshNode(cluster, "/keys"));
  const database = new Database(["old"]);
  await assertRejects(() => database.start(cluster, "n1", { dataDir: "/keys" }), StorageError, "Start the owner");
  assertEquals(database.resets, []);
});
