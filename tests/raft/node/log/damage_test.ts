/** A running node whose state is the only intact copy. */
import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { type NodeEvent, salvageDataDirectory, StorageError } from "../../../../raft/mod.ts";
import { entryPlaces } from "../../../support/entry_damage.ts";
import { type LayerContext, type Program, snapshotLine, testLayer, testLayers } from "../../../support/layers.ts";
import { dataDir } from "../../../support/simulated_cluster.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { Database } from "../../backup/support.ts";
import { slow } from "../../../support/slow.ts";
import { flipBit } from "../../../support/simulated_disks.ts";

const alone = { size: 1 };
const lines = Array.from({ length: 40 }, (_, at) => `line ${at}`);
const firstSegment = "wal-000000000001.log";

/** Restarts a node, and returns the list that collects its reports of damage. */
async function restart({ cluster }: LayerContext, id: string, options = {}): Promise<string[]> {
  const reports: string[] = [];
  const onEvent = ({ event, message }: NodeEvent): void => void (event === "damageFound" && reports.push(message));
  await cluster.stop(id);
  await cluster.start(id, { onEvent, ...options });
  return reports;
}

function flipEntry({ simulation }: LayerContext, id = "n1"): void {
  const { disk } = simulation.process(id);
  const place = entryPlaces(disk.image(dataDir)).get(10);
  assert(place !== undefined);
  flipBit(disk, dataDir, place.file, place.offset, 1);
}

function failReads({ simulation }: LayerContext, name: string, times = Infinity): void {
  simulation.process("n1").disk.inject({ operation: "read", effect: "error", name: new RegExp(`^${name}`), times });
}

async function takeSnapshot({ cluster, simulation }: LayerContext): Promise<string> {
  const index = await cluster.server("n1").add(snapshotLine);
  await cluster.until("a snapshot", () => cluster.server("n1").status().snapshot.last.index >= index);
  return simulation.process("n1").disk.list(dataDir).findLast((name) => name.endsWith(".snap")) ?? "";
}

async function flipSnapshot(context: LayerContext): Promise<void> {
  const name = await takeSnapshot(context);
  const { disk } = context.simulation.process("n1");
  flipBit(disk, dataDir, name, disk.bytes(dataDir, name).length - 100, 1);
}

const faults: Record<string, (context: LayerContext) => void | Promise<void>> = {
  "a flipped entry": flipEntry,
  "an unreadable segment": (context) => failReads(context, firstSegment),
  "a flipped snapshot": flipSnapshot,
  "an unreadable snapshot": async (context) => failReads(context, await takeSnapshot(context)),
};

for (const [fault, inject] of Object.entries(faults)) {
  testLayers(`a single node survives ${fault}, serves a new member, and restarts alone`, alone, async (context) => {
    const { cluster, layer } = context;
    using _tiny = setThresholds({ "log.cachedBytes": 1024 });
    const reports = await restart(context, "n1");
    const first = cluster.server("n1");
    for (const line of lines) await first.add(line);
    await inject(context);
    const second = await cluster.start("n2", { join: cluster.addresses });
    const added = cluster.client().add("n2", cluster.address("n2"));
    await cluster.until("the report", () => reports.length > 0);
    if (layer === "RaftServer") await takeSnapshot(context);
    await added;
    await first.add("last");
    assertEquals(await second.read(), first.lines);
    await cluster.until("the second report", () => reports.length > 1);
    assertMatch(reports.join("\n"), /^Cannot read .*\nThe snapshot .* is saved.*$/);

    await cluster.stopAll();
    await cluster.start("n1");
    await cluster.start("n2", { join: cluster.addresses });
    assertEquals(await cluster.server("n1").read(), first.lines);
  });
}

slow(testLayer)("RaftServer", "a catch-up continues after a transient read error", alone, async (context) => {
  const { cluster } = context;
  using _tiny = setThresholds({ "log.cachedBytes": 1024 });
  const reports = await restart(context, "n1");
  for (const line of lines) await cluster.server("n1").add(line);
  failReads(context, firstSegment, 2);
  const second = await cluster.start("n2", { join: cluster.addresses });
  await cluster.client().add("n2", cluster.address("n2"));
  assertEquals([await second.read(), reports.length], [lines, 1]);
});

testLayer("ReplicatedStateMachine", "a follower that meets damage saves a snapshot", {}, async (context) => {
  const { cluster, leader, followers } = context;
  using _tiny = setThresholds({ "log.cachedBytes": 1024 });
  const id = followers[0]?.options.id ?? "";
  const reports = await restart(context, id);
  for (const line of lines) await leader.add(line);
  await cluster.server(id).read();
  flipEntry(context, id);
  assertEquals(await cluster.server(id).node.readEvicted(10), []);
  await cluster.until("the snapshot", () => reports.length === 2);
  await cluster.stopAll();
  assertEquals((await cluster.start(id)).lines, lines);
});

testLayer(
  "ReplicatedStateMachine",
  "damage that the background check finds causes a snapshot",
  alone,
  async (context) => {
    const { cluster } = context;
    let file = { position: null as Uint8Array | null, lines: [] as string[] };
    const durableOf = (program: Program): unknown => {
      program.lines = [...file.lines];
      return {
        position: () => file.position,
        commit: (position: Uint8Array) => void (file = { position, lines: [...program.lines] }),
        reset: () => {},
      };
    };
    await restart(context, "n1", { durableOf });
    for (const line of lines) await cluster.server("n1").add(line);
    await flipSnapshot(context);
    await cluster.server("n1").add("last");
    flipEntry(context);
    const reports = await restart(context, "n1", { durableOf });
    await cluster.until("the snapshot", () => reports.length === 2);
    await restart(context, "n1");
    assertEquals(await cluster.server("n1").read(), [...lines, snapshotLine, "last"]);
  },
);

testLayer("RaftServer", "read errors at the start never cost a write", alone, async (context) => {
  const { cluster, simulation, leader } = context;
  for (const line of lines) await leader.add(line);
  failReads(context, firstSegment);
  const error = await assertRejects(() => restart(context, "n1"), StorageError, "--accept-loss");
  assertEquals(error.code, "io");
  simulation.process("n1").disk.faults.clear();
  await restart(context, "n1");
  assertEquals(await cluster.server("n1").read(), lines);
});

testLayer("RaftServer", "a read error at the start that does not recur changes no file", alone, async (context) => {
  const { cluster, simulation, leader } = context;
  const { disk } = simulation.process("n1");
  for (const line of lines) await leader.add(line);
  await cluster.stop("n1");
  const names = disk.list(dataDir);
  const log = disk.bytes(dataDir, firstSegment).slice();
  failReads(context, firstSegment, 1);
  const error = await assertRejects(() => cluster.start("n1"), StorageError, "Input/output error");
  assertEquals([error.code, error.message.includes("--accept-loss")], ["io", false]);
  assertEquals([disk.list(dataDir), disk.bytes(dataDir, firstSegment)], [names, log]);
  await restart(context, "n1");
  assertEquals(await cluster.server("n1").read(), lines);
});

/** Lets a single node meet damage, and closes it at once. Its snapshot awaits `pause` before each byte. */
async function closeAfterDamage(context: LayerContext, pause: () => Promise<void>): Promise<string[]> {
  const { cluster } = context;
  using _tiny = setThresholds({ "log.cachedBytes": 1024 });
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (const byte of new TextEncoder().encode(JSON.stringify(lines))) yield pause().then(() => Uint8Array.of(byte));
  }
  const reports = await restart(context, "n1", { snapshotOf: () => ({ chunks, release() {} }) });
  for (const line of lines) await cluster.server("n1").add(line);
  flipEntry(context);
  await cluster.server("n1").node.readEvicted(10);
  await cluster.server("n1").server.close();
  return reports;
}

slow(testLayer)("ReplicatedStateMachine", "close() waits for a slow snapshot over damage", alone, async (context) => {
  const reports = await closeAfterDamage(context, () => context.simulation.sleep(200));
  await restart(context, "n1");
  assertEquals(await context.cluster.server("n1").read(), lines);
  assertMatch(reports.at(-1) ?? "", /Nothing is lost/);
});

testLayer("ReplicatedStateMachine", "close() gives up a stalled snapshot, and says so", alone, async (context) => {
  const reports = await closeAfterDamage(context, () => new Promise(() => {}));
  assertMatch(reports.at(-1) ?? "", /stops before a snapshot/);
});

testLayers("a state that is ahead of a salvaged log is saved, or left alone", alone, async (context) => {
  const { cluster, simulation, layer } = context;
  const database = new Database();
  const program = await database.start(cluster, "n1");
  for (const line of lines) await program.add(line);
  await cluster.stopAll();
  flipEntry(context);
  const process = simulation.process("n1");
  await salvageDataDirectory(dataDir, process.start());
  process.kill();
  if (layer === "RaftServer") {
    await assertRejects(() => database.start(cluster, "n1"), Error, "Move its files aside");
    const imported = await database.start(cluster, "n1", { dataDir: "/new", imports: { replacesCluster: true } });
    assertEquals(await imported.read(), lines);
  } else {
    await database.start(cluster, "n1");
    const backup = process.disk.list(dataDir).find((name) => name.endsWith(".backup")) ?? "";
    assertMatch(new TextDecoder().decode(process.disk.bytes(dataDir, backup)), /line 39/);
  }
  const kept = await (await new Database().start(cluster, "n1")).read();
  assertEquals(kept, lines.slice(0, Math.max(1, kept.length)));
});
