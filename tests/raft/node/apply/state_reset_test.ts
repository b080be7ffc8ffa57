/** A reset does not destroy the only copy of a state. */
import { assert, assertEquals, assertGreater, assertRejects, assertStringIncludes } from "@std/assert";
import { ReplicatedStateMachine, restoreBackup } from "../../../../raft/mod.ts";
import { decodePosition, encodePosition } from "../../../../raft/node/apply/position.ts";
import { singleNodeAt } from "../../../../raft/server/single_node.ts";
import { dataDir } from "../../../support/simulated_cluster.ts";
import { sourceOf } from "../../../../raft/rsm/machine/state_machine.ts";
import { testLayer, testLayers } from "../../../support/layers.ts";
import { slow } from "../../../support/slow.ts";
import { crashesAt, Database, fetchBackup } from "../../backup/support.ts";

const alone = { size: 1 };
const empty = { dataDir: "/empty" };
const testMachine = (name, body) => testLayer("ReplicatedStateMachine", name, alone, body);

/** Returns the database of n1, with the line "a". */
async function usedDatabase({ cluster, leader }) {
  await leader.add("a");
  const database = new Database();
  await (await database.start(cluster, "n1")).read();
  database.resets.length = 0;
  return database;
}

/** Returns the lines of each backup in a directory of n1. */
function rescued({ simulation }, directory) {
  const { disk } = simulation.process("n1");
  return disk.list(directory).filter((name) => name.endsWith(".backup")).map((name) => {
    const text = new TextDecoder().decode(disk.bytes(directory, name).subarray(0, -32));
    return JSON.parse(text.slice(text.lastIndexOf("[")));
  });
}

testLayers("a state is kept while its node waits, and rebuilt when it rejoins", {}, async (context) => {
  const { cluster, simulation } = context;
  const database = await usedDatabase(context);
  await cluster.stopAll();
  const program = await database.start(cluster, "n1", empty);
  await simulation.sleep(10_000);
  assertEquals([database.lines, database.resets], [["a"], []]);
  await Promise.all([cluster.start("n2"), cluster.start("n3")]);
  assertEquals([await program.read(), database.resets, rescued(context, "/empty")], [["a"], [true], []]);
});

testLayers("a state can refuse a new, empty cluster at every start", {}, async (context) => {
  const { cluster, layer } = context;
  const database = await usedDatabase(context);
  database.isGuarded = true;
  await cluster.stopAll();
  await Promise.all([cluster.start("n2", empty), cluster.start("n3", empty)]);
  for (let start = 0; start < 2; start++) {
    const stopped = Promise.withResolvers();
    await database.start(cluster, "n1", { ...empty, onStopped: stopped.resolve });
    assertStringIncludes((await stopped.promise).message, "correct `dataDir`");
    await cluster.server("n2").read();
  }
  assertEquals([database.lines, database.resets], [["a"], [false, false]]);
  assertEquals(rescued(context, "/empty"), layer === "RaftServer" ? [] : [["a"]]);
});

testLayers("data without a position cannot be rebuilt, even by a running cluster", {}, async ({ cluster }) => {
  const database = new Database(["old"]);
  database.isGuarded = true;
  await assertRejects(() => database.start(cluster, "n1", empty), Error, "it has data");
});

testLayers("a single node that starts afresh is reset during start, with a warning", alone, async (context) => {
  const database = await usedDatabase(context);
  await database.start(context.cluster, "n1", empty);
  assertEquals([database.lines, database.resets], [[], [false]]);
  assertStringIncludes(database.warnings.at(-1), context.layer === "RaftServer" ? "cannot save" : "/empty/state-");
  assertStringIncludes(database.warnings.at(-1), "This cluster is new and empty");
});

testLayers("the state of a copied project is rebuilt once, with all its data", alone, async (context) => {
  const { cluster, simulation } = context;
  const database = await usedDatabase(context);
  database.isGuarded = true;
  await cluster.stopAll();
  const { disk } = simulation.process("n1");
  disk.restore("/copy", disk.image(dataDir), true);
  const copy = { ...singleNodeAt(cluster.address("n1")), dataDir: "/copy" };
  await (await database.start(cluster, "n1", copy)).add("b");
  assertEquals(await (await database.start(cluster, "n1", copy)).read(), ["a", "b"]);
  assertEquals([database.resets, rescued(context, "/copy")], [[true], []]);
});

testMachine("a state whose backup fails is not reset", async (context) => {
  const { cluster, simulation } = context;
  const database = await usedDatabase(context);
  simulation.process("n1").disk.faults.add({ operation: "write", effect: "error", name: /^state-/, code: "ENOSPC" });
  await assertRejects(() => database.start(cluster, "n1", empty), Error, "No space left");
  const snapshotOf = () => Promise.reject(new Error("busy"));
  await assertRejects(() => database.start(cluster, "n1", { ...empty, snapshotOf }), Error, "its backup failed");
  assertEquals([database.resets, rescued(context, "/empty")], [[], []]);
});

testMachine("a half reset state does not overwrite its backup", async (context) => {
  const database = await usedDatabase(context);
  database.isGuarded = true;
  await assertRejects(() => database.start(context.cluster, "n1", empty), Error, "it has data");
  database.lines = [];
  await database.start(context.cluster, "n1", empty);
  assertEquals(rescued(context, "/empty"), [["a"]]);
});

testMachine("a state that is newer than a restored backup is saved", async (context) => {
  const { cluster, simulation } = context;
  const database = await usedDatabase(context);
  const backup = await fetchBackup(cluster);
  await cluster.server("n1").add("b");
  await cluster.stopAll();
  await restoreBackup(backup, { ...empty, id: "n1", peers: cluster.peers, platform: simulation.process("n1").start() });
  assertEquals(await (await database.start(cluster, "n1", empty)).read(), ["a"]);
  assertEquals(rescued(context, "/empty"), [["a", "b"]]);
});

testMachine("a state that is ahead of the only voter's log is saved", async (context) => {
  const database = await usedDatabase(context);
  database.lines.push("b");
  database.position = encodePosition({ ...decodePosition(database.position), index: 100 });
  await database.start(context.cluster, "n1");
  assertEquals(rescued(context, "/data"), [["a", "b"]]);
});

/** Imports the line "a" into the empty directory of n1, without starting the node. */
async function importLine({ cluster, simulation }) {
  cluster.kill("n1");
  const node = { ...empty, id: "n1", peers: cluster.peers, listen: cluster.address("n1") };
  const machine = { snapshot: () => sourceOf([new TextEncoder().encode('["a"]')]), restore() {} };
  await ReplicatedStateMachine.importState({ ...node, machine, platform: simulation.process("n1").start() });
}

testMachine("a state that has changed since its import is saved", async (context) => {
  await importLine(context);
  const database = new Database(["a", "b"]);
  assertEquals(await (await database.start(context.cluster, "n1", empty)).read(), ["a"]);
  assertEquals(rescued(context, "/empty"), [["a", "b"]]);
  assertStringIncludes(database.warnings.at(-1), "/empty/state-unknown-");
});

for (const [name, lines] of [["unchanged", ["a"]], ["emptied by an earlier reset", []]]) {
  testMachine(`an imported state that is ${name} leaves no backup`, async (context) => {
    await importLine(context);
    const database = new Database(lines);
    const program = await database.start(context.cluster, "n1", empty);
    assertEquals([await program.read(), rescued(context, "/empty")], [["a"], []]);
    assertEquals(database.warnings.filter((warning) => warning.includes(".backup")), []);
  });
}

testMachine("each database that is imported after a rehearsal is saved", async (context) => {
  const importing = { ...empty, imports: {} };
  await (await new Database(["sample"]).start(context.cluster, "n1", importing)).add("b");
  for (const line of ["real", "other", "real"]) await new Database([line]).start(context.cluster, "n1", importing);
  assertEquals(rescued(context, "/empty").sort(), [["other"], ["real"]]);
});

for (const [directory, log] of [["/data", "a used log"], ["/empty", "an empty log"]]) {
  for (const [kind, position] of [["missing", null], ["damaged", new Uint8Array(3)]]) {
    testMachine(`a state whose position is ${kind} is saved beside ${log}, unless it is empty`, async (context) => {
      await context.leader.add("a");
      for (const lines of [[], ["old"]]) {
        const database = Object.assign(new Database(lines), { position });
        const dataDir = directory === "/data" ? directory : directory + lines.length;
        await database.start(context.cluster, "n1", { dataDir });
        assertEquals(rescued(context, dataDir).flat(), lines);
        assertEquals(rescued(context, dataDir).length, lines.length);
        assertEquals(database.warnings.filter((warning) => warning.includes(".backup")).length, lines.length);
      }
    });
  }
}

testMachine("repeated refusals save a state once, even if each of its snapshots has a time", async (context) => {
  let time = 100;
  const snapshotOf = ({ lines }) => sourceOf([new TextEncoder().encode(time++ + JSON.stringify(lines))]);
  for (const line of ["old", "old", "old", "longer", "longer"]) {
    const database = Object.assign(new Database([line]), { isGuarded: true });
    await assertRejects(() => database.start(context.cluster, "n1", { ...empty, snapshotOf }), Error, "it has data");
  }
  assertEquals(rescued(context, "/empty").sort(), [["longer"], ["old"]]);
});

testMachine("a refused start keeps the backup that an earlier start has named", async (context) => {
  for (const line of ["one", "two"]) {
    const database = Object.assign(new Database([line]), { position: new Uint8Array(3) });
    await (await database.start(context.cluster, "n1", empty)).read();
  }
  context.cluster.kill("n1");
  const durableOf = (program) => {
    program.lines = ["two"];
    return { position: () => null, commit() {}, reset: () => Promise.reject(new Error("it has data")) };
  };
  await assertRejects(() => context.cluster.start("n1", { ...empty, durableOf }), Error, "it has data");
  assertEquals(rescued(context, "/empty").sort(), [["one"], ["two"]]);
});

testMachine("a state that a failing reset has emptied keeps its backup", async (context) => {
  for (const line of ["one", "two"]) {
    context.cluster.kill("n1");
    const durableOf = (program) => {
      program.lines = [line];
      const reset = () => {
        program.lines = [];
        throw new Error("disk error");
      };
      return { position: () => null, commit() {}, reset };
    };
    await assertRejects(() => context.cluster.start("n1", { ...empty, durableOf }), Error, "disk error");
  }
  assertEquals(rescued(context, "/empty").sort(), [["one"], ["two"]]);
});

testMachine("a state without a position is not reset if the disk has no space for it", async (context) => {
  await context.leader.add("a");
  const fault = { operation: "write", effect: "error", name: /^state-/, code: "ENOSPC" };
  context.simulation.process("n1").disk.faults.add(fault);
  const database = new Database(["old"]);
  await assertRejects(() => database.start(context.cluster, "n1"), Error, "its backup failed");
  assertEquals([database.lines, database.resets], [["old"], []]);
});

testMachine("a state without a position that cannot be read is left to its program", async (context) => {
  await importLine(context);
  const options = { ...empty, snapshotOf: () => Promise.reject(new Error("no table")) };
  const database = Object.assign(new Database(["old"]), { isGuarded: true });
  await assertRejects(() => database.start(context.cluster, "n1", options), Error, "move the state's files aside");
  assertStringIncludes(database.warnings.at(-1), "no table");
  assertEquals(database.lines, ["old"]);
  database.lines = [];
  assertEquals(await (await database.start(context.cluster, "n1", options)).read(), ["a"]);
});

slow(testMachine)("a power failure at any step leaves a state without a position, or its backup", async (context) => {
  const { cluster } = context;
  for (let step = 0;; step++) {
    const database = new Database(["old"]);
    const dataDir = `/empty-${step}`;
    const run = async () => await (await database.start(cluster, "n1", { dataDir })).read();
    if (!await crashesAt(cluster, step, "power", run)) return assertGreater(step, 50);
    await run();
    assert(rescued(context, dataDir).flat().includes("old"), `step ${step}`);
  }
});

slow(testMachine)("a power failure at any step leaves the state or its backup", async (context) => {
  const { cluster } = context;
  const { position } = await usedDatabase(context);
  for (let step = 0;; step++) {
    const database = Object.assign(new Database(["a"]), { position });
    const dataDir = `/empty-${step}`;
    const run = async () => await (await database.start(cluster, "n1", { dataDir })).read();
    if (!await crashesAt(cluster, step, "power", run)) return assertGreater(step, 50);
    assert(database.lines.length === 1 || rescued(context, dataDir).length === 1, `step ${step}`);
    await run();
    assertEquals(rescued(context, dataDir), [["a"]], `step ${step}`);
  }
});
