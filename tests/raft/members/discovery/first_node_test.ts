/** The later life of a node that began with the single node's defaults: growth, a lost disk, copies and restores. */
import {
  assert,
  assertAlmostEquals,
  assertEquals,
  assertMatch,
  assertNotEquals,
  assertRejects,
  assertStringIncludes,
} from "@std/assert";
import { MembersClient, type NodeEvent } from "../../../../mod.ts";
import { StorageError } from "../../../../raft/common/ports/file_system.ts";
import { openSnapshot } from "../../../../raft/common/encoding/snapshot_header.ts";
import { type Backup, restoreBackup } from "../../../../raft/rsm/admin/backup.ts";
import { recoverDataDirectory } from "../../../../raft/rsm/admin/disk.ts";
import { fetchView } from "../../../../raft/rsm/service/client/view_fetch.ts";
import { singleNodeAt } from "../../../../raft/server/single_node.ts";
import { syncMarkerName } from "../../../../raft/storage/file_names.ts";
import type { DirectoryImage } from "../../../../raft/testing/mod.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import { dataDir, KvCluster } from "../../../support/simulated_cluster.ts";
import { entryPlaces } from "../../../support/entry_damage.ts";
import { slow } from "../../../support/slow.ts";
import { flipBit } from "../../../support/simulated_disks.ts";

const others = ["n2", "n3"];

class World extends KvCluster {
  readonly events: NodeEvent[] = [];

  async startSingle(machine = "n1", listen = this.address(machine)): Promise<void> {
    await this.start(machine, { ...singleNodeAt(listen), onEvent: (event) => this.events.push(event) });
  }

  async startOthers(folder = dataDir): Promise<void> {
    for (const id of others) await this.start(id, { join: [this.server("n1").address], dataDir: folder });
  }

  async grow(folder = dataDir): Promise<void> {
    await this.startOthers(folder);
    const members = new MembersClient([this.server("n1").address], this.platform());
    for (const id of others) await members.add(id, this.address(id));
  }

  killAll(): void {
    for (const id of this.ids) this.kill(id);
  }

  image(machine = "n1"): DirectoryImage {
    return this.simulation.process(machine).disk.image(dataDir);
  }

  /** Stops a machine, and gives it a copied directory, or an empty one. */
  replaceDisk(machine: string, image: DirectoryImage = new Map()): void {
    this.kill(machine);
    this.simulation.process(machine).disk.restore(dataDir, image, true);
  }

  messages(name: NodeEvent["event"]): string[] {
    return this.events.filter(({ event }) => event === name).map(({ message }) => message);
  }

  waiting(machine: string): string {
    return this.server(machine).status().waiting;
  }

  async append(machine: string, text: string): Promise<string> {
    await using clerk = this.client("client", {}, [this.server(machine).address]);
    await clerk.append("log", text);
    return await clerk.get("log");
  }

  async backup(): Promise<Backup> {
    const view = await fetchView(this.addresses, this.platform());
    const saved = await Array.fromAsync(view.chunks, (chunk) => chunk.slice());
    async function* chunks() {
      yield* saved;
    }
    const { header: { applied: last, clusterTimeMs } } = await openSnapshot(chunks());
    return { info: { ...view.node, last, clusterTimeMs, bytes: 0 }, chunks };
  }

  /** Restores n1 as a single node, and starts it. */
  async restore(backup: Backup, clockErrorMs = 0, folder = dataDir): Promise<void> {
    this.kill("n1");
    if (folder === dataDir) this.replaceDisk("n1");
    const machine = this.simulation.process("n1").start();
    const clock = {
      wallMs: () => machine.clock.wallMs() + clockErrorMs,
      monotonicMs: () => machine.clock.monotonicMs(),
      after: machine.clock.after.bind(machine.clock),
    };
    const platform = { ...machine, clock: { ...machine.clock, ...clock } };
    await restoreBackup(backup, { id: "n1", peers: { n1: this.address("n1") }, dataDir: folder, platform });
    this.kill("n1");
    const onEvent = (event: NodeEvent): void => void this.events.push(event);
    await this.start("n1", { ...singleNodeAt(this.address("n1")), dataDir: folder, onEvent });
  }

  async untilOthersYield(): Promise<void> {
    await this.until("n2 and n3 to wait", () => others.every((id) => this.waiting(id).includes("has been replaced")));
  }
}

const test = slow(simulatedTests({
  topic: "first node",
  async start(simulation, { listen }: { listen?: string }) {
    const world = new World(simulation, { maxRaftState: 50_000 });
    await world.startSingle("n1", listen);
    await world.append("n1", "a");
    return world;
  },
}));

for (const listen of ["127.0.0.1:7001", "127.0.0.1:0"]) {
  test(`it restarts unchanged on ${listen} after the cluster has grown`, { listen }, async (world) => {
    await world.grow();
    world.kill("n1");
    await world.startSingle("n1", listen);
    world.kill("n3");
    assertEquals(await world.append("n1", "b"), "ab");
  });
}

test("it warns once of its settings, and the advised ones survive a lost disk", async (world, simulation) => {
  await simulation.sleep(2_000);
  assertEquals(world.messages("peersOutgrown"), []);
  await world.grow();
  await simulation.sleep(2_000);
  const [warning = "", ...repeats] = world.messages("peersOutgrown");
  assertEquals(repeats, []);
  const [, id = "", listen = "", join = ""] = /--id (\S+) --listen (\S+) --join (\S+)$/.exec(warning) ?? [];
  world.replaceDisk("n1");
  await world.start("n1", { id, listen, join: join.split(",") });
  assertEquals(await world.append("n1", "b"), "ab");
});

test("a new node at its former address waits only until the cluster knows that it has moved", async (world) => {
  await world.grow();
  world.kill("n1");
  await world.startSingle("n4", world.address("n1"));
  await world.until("the new node to be called", () => world.waiting("n4").includes("expects n1"));
  const listen = "127.0.0.1:7009";
  await world.start("n1", { listen, join: [world.address("n2")] });
  await new MembersClient([world.address("n2")], world.platform()).move("n1", listen);
  assertEquals(await world.append("n4", "new"), "new");
  assertEquals(await world.append("n2", "b"), "ab");
});

test("on an empty disk, it keeps waiting while the survivor is recovered", async (world, simulation) => {
  await world.grow();
  world.kill("n2");
  world.replaceDisk("n1");
  await world.startSingle();
  await world.until("n1 to be called", () => world.waiting("n1").includes("expects n1"));
  world.kill("n3");
  await simulation.sleep(10_000);
  await recoverDataDirectory(dataDir, simulation.process("n3").start());
  world.kill("n3");
  await world.start("n3");
  await simulation.sleep(10_000);
  assertMatch(world.waiting("n1"), /restart n1 while that cluster is down.*--join/);

  world.killAll();
  await world.startSingle();
  assertEquals(await world.append("n1", "new"), "new");
});

test("its Clerk's snapshot() waits for a majority as long as other calls", async (world, simulation) => {
  await world.grow();
  for (const id of others) world.kill(id);
  await simulation.sleep(2_000);
  const keysWithin = (timeoutMs: number) =>
    Array.fromAsync(world.client("reader", { timeoutMs }).snapshot(), ({ key }) => key);
  const patient = keysWithin(30_000);
  const startedMs = simulation.nowMs;
  await assertRejects(() => keysWithin(5_000), Error, "A majority of the voters must be running");
  assertAlmostEquals(simulation.nowMs - startedMs, 5_500, 501);
  await world.startOthers();
  assertEquals(await patient, ["log"]);
});

test("its Clerk's snapshot() does not wait if the request is invalid", async (world, simulation) => {
  await world.grow();
  const entries = world.client("reader", { timeoutMs: 30_000 }).snapshot({ prefix: "x".repeat(5_000) });
  const startedMs = simulation.nowMs;
  await assertRejects(() => Array.fromAsync(entries), Error, "use at most 4096");
  assertAlmostEquals(simulation.nowMs, startedMs, 1_000);
});

test("it joins its cluster again after it has set a damaged log aside", async (world, simulation) => {
  await world.append("n1", "ultramarine");
  await world.grow();
  world.kill("n1");
  // The others compact the entry that n1 loses.
  for (let count = 0; count < 8; count++) await world.client().put("padding", "x".repeat(40_000));
  const image = world.image();
  for (const bytes of image.values()) {
    const offset = new TextDecoder("latin1").decode(bytes).indexOf("ultramarine");
    if (offset >= 0) bytes[offset] = 0;
  }
  simulation.process("n1").disk.restore(dataDir, image, false);
  await world.startSingle();
  assertStringIncludes(world.messages("damageFound").join(), "starts with an empty directory");
  assertEquals(await world.append("n1", "b"), "aultramarineb");
});

test("it asks the others before it drops a last write that it may have acknowledged", async (world, simulation) => {
  await world.grow();
  await simulation.sleep(2_000);
  const { disk } = simulation.process("n1");
  const marker = disk.bytes(dataDir, syncMarkerName).slice();
  await world.client().put("last", "write");
  await simulation.sleep(100);
  world.kill("n1");
  const { file, offset } = [...entryPlaces(world.image()).values()].at(-1)!;
  disk.overwrite(dataDir, syncMarkerName, marker);
  flipBit(disk, dataDir, file, offset, 0);
  await world.startSingle();
  assertMatch(world.messages("damageFound").join(), /perhaps the last write.*repaired with copies/);
  assertMatch(world.messages("damageFound")[0] ?? "", /Asking n2, n3$/);
});

test("member add names its loopback address, which another machine cannot reach", async (world) => {
  const listen = "10.0.0.2:7002";
  await world.start("n2", { listen, insecure: true, join: ["10.0.0.1:7009"] });
  const progress: string[] = [];
  const options = { ...world.platform(), timeoutMs: 5_000, onProgress: (text: string) => void progress.push(text) };
  await assertRejects(() => new MembersClient([world.address("n1")], options).add("n2", listen));
  assertMatch(progress.join(), /leader n1 at 127.0.0.1:7001.*--advertise/);
});

test("a copy warns once, and runs beside its grown original", async (world) => {
  world.replaceDisk("copy", world.image());
  await world.grow();
  await world.startSingle("copy");
  assertEquals(await world.append("copy", "x"), "ax");
  world.kill("copy", "power");
  await world.startSingle("copy");
  assertEquals([await world.append("copy", "y"), await world.append("n1", "b")], ["axy", "ab"]);
  assertNotEquals(world.server("copy").status().clusterId, world.server("n1").status().clusterId);
  assertEquals(world.messages("directoryCopied").length, 1);
});

test("a copy is refused, unchanged, at the address of its grown original", async (world) => {
  const early = world.image();
  await world.grow();
  world.replaceDisk("n1", early);
  await assertRejects(() => world.startSingle(), StorageError, "give another address in `listen`");
  assertEquals(world.image(), early);
  world.kill("n1");
  await world.startSingle("n1", "127.0.0.1:7011");
  assertEquals([await world.append("n1", "x"), await world.append("n2", "b")], ["ax", "ab"]);
});

test("a copy gives way when the members of its original come back", async (world) => {
  const early = world.image();
  await world.grow();
  world.killAll();
  world.replaceDisk("n1", early);
  await world.startSingle();
  await using clerk = world.client("user of the copy", { timeoutMs: 2_000 }, [world.address("n1")]);
  await clerk.append("log", "x");
  await world.startOthers();
  assertEquals(await world.append("n2", "b"), "ab");
  assertStringIncludes(world.waiting("n1"), "it is a copy");
  await assertRejects(() => clerk.append("log", "y"));
  assertEquals(await world.client("newcomer").get("log"), "ab");
  await world.simulation.sleep(70_000);
  assertEquals(world.messages("twoClusters").length, 1);
});

test("a copy is refused if it has had other members, even after a recovery", async (world, simulation) => {
  const assertRefused = async (): Promise<void> => {
    world.replaceDisk("copy", world.image());
    const error = await assertRejects(() => world.startSingle("copy"), StorageError, "adoptDataDirectory()");
    assertEquals(error.code, "copied");
  };
  await world.grow();
  await assertRefused();
  world.killAll();
  await recoverDataDirectory(dataDir, simulation.process("n1").start());
  world.kill("n1");
  await world.startSingle();
  for (let count = 0; count < 3; count++) await world.append("n1", "x".repeat(40_000));
  await assertRefused();
});

test("after a series of restores, the members of every replaced cluster wait", async (world) => {
  const oldest = await world.backup();
  for (const folder of ["/first", "/second", "/third"]) {
    await world.grow(folder);
    const backup = folder === "/third" ? oldest : await world.backup();
    world.killAll();
    await world.restore(backup);
  }
  for (const folder of ["/first", "/second", "/third"]) {
    await world.append("n1", "b");
    await world.startOthers(folder);
    await world.untilOthersYield();
    for (const id of others) world.kill(id);
  }
  assertEquals(await world.append("n1", "c"), "abbbc");
});

test("a stale member does not stop a cluster that was restored with a slow clock", async (world, simulation) => {
  const backup = await world.backup();
  await world.restore(backup);
  await world.grow("/stale");
  world.killAll();
  await world.restore(backup, -3_600_000);
  await world.grow();
  world.kill("n3");
  await world.start("n3", { dataDir: "/stale" });
  await simulation.sleep(5_000);
  assertEquals(await world.append("n1", "b"), "ab");
});

test("a cluster that has given way because of a slow clock serves again after a restart", async (world, simulation) => {
  const backup = await world.backup();
  await world.restore(backup);
  await world.append("n1", "stale");
  await world.restore(backup, -3_600_000, "/right");
  await world.grow();
  await world.append("n1", "b");
  world.kill("n1");
  await world.startSingle();
  await world.untilOthersYield();

  // The other cluster may only be restarting.
  world.kill("n1");
  await simulation.sleep(5_000);
  await assertRejects(() => world.client("reader", {}, [world.address("n2")]).get("log", { consistency: "stale" }));
  const advice = world.waiting("n2");
  world.killAll();
  for (const id of others) await world.start(id);
  assertEquals(await world.append("n2", "c"), "abc");
  assertMatch(advice, /judging by the clocks.*stop the new cluster, then restart n2/);
});

test("a cluster that has given way because of the clocks remembers a proven successor", async (world) => {
  const backup = await world.backup();
  await world.restore(backup);
  await world.append("n1", "stale");
  await world.restore(backup, -3_600_000, "/slow");
  await world.grow();
  const ownBackup = await world.backup();
  world.kill("n1");
  await world.startSingle();
  await world.untilOthersYield();

  await world.restore(ownBackup);
  await world.append("n1", "b");
  const { clusterId } = world.server("n1").status();
  await world.until(
    "n2 and n3 to find the successor",
    () => others.every((id) => world.waiting(id).includes(clusterId)),
  );
  world.killAll();
  for (const id of others) await world.start(id);
  const reason = `was succeeded by cluster ${clusterId}`;
  await world.until("n2 and n3 to wait for it", () => others.every((id) => world.waiting(id).includes(reason)));
});

test("the restored backup of an unrelated cluster waits, and stops nobody else", async (world, simulation) => {
  const backup = await world.backup();
  await world.grow();
  await world.restore({ ...backup, info: { ...backup.info, clusterId: "unrelated" } });
  await simulation.sleep(5_000);
  assertEquals(others.map((id) => world.waiting(id)), ["", ""]);
  assertMatch(world.waiting("n1"), /has other data.*stop the nodes of cluster.*only copy.*--join/);
  assertEquals(world.messages("twoClusters").length, 1);
});

test("a backup that is restored with the defaults waits while the grown cluster works", async (world, simulation) => {
  const backup = await world.backup();
  await world.grow();
  world.kill("n1");
  await world.append("n2", "b");
  await world.restore(backup);
  await simulation.sleep(5_000);
  assert(world.waiting("n1").includes("is still running"), world.waiting("n1"));
  assertEquals(await world.append("n2", "c"), "abc");
  for (const id of others) world.kill(id);
  assertEquals(await world.append("n1", "x"), "ax");
});
