/** A store that starts from its spare snapshot, with the default thresholds. */
import { assert, assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { type Clerk, KvServer } from "../../../kv/mod.ts";
import type { NodeEvent } from "../../../raft/mod.ts";
import { verifyFirstName } from "../../../raft/storage/file_names.ts";
import { entryPlaces } from "../../support/entry_damage.ts";
import { simulatedTests, startKvCluster } from "../../support/simulate.ts";
import { dataDir, type KvCluster } from "../../support/simulated_cluster.ts";
import { slow } from "../../support/slow.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { inWorld, numberOf } from "../shards/in_world.ts";
import { flipBit } from "../../support/simulated_disks.ts";

const writes = 40;

interface Context {
  readonly cluster: KvCluster;
  readonly clerk: Clerk;
  readonly events: NodeEvent[];
}

const test = simulatedTests({
  topic: "resumed start",
  disk: { isShared: true },
  async start(simulation, options: object): Promise<Context> {
    const events: NodeEvent[] = [];
    const cluster = await startKvCluster(simulation, { ...options, onEvent: (event) => void events.push(event) });
    return { cluster, clerk: cluster.client(), events };
  },
});

async function age(clerk: Pick<Clerk, "put">): Promise<void> {
  for (let at = 0; at < writes; at++) await clerk.put("key", `${at}`.padEnd(4_000));
}

const diskOf = ({ simulation }: KvCluster) => simulation.process("n1").disk;
const filesOf = (cluster: KvCluster, suffix: string) =>
  diskOf(cluster).list(dataDir).filter((name) => name.endsWith(suffix));

/** Counts the operations that all stores apply. */
function countApplied(): Disposable & { count: number } {
  const { apply } = KvMachine.prototype;
  const stubbed = stub(KvMachine.prototype, "apply", function (this: KvMachine, ...args: Parameters<typeof apply>) {
    counter.count++;
    return apply.call(this, ...args);
  });
  const counter = { count: 0, [Symbol.dispose]: () => stubbed[Symbol.dispose]() };
  return counter;
}

/** Restarts all nodes, and returns whether they have applied the writes again. */
async function restartReplays({ cluster, clerk }: Context): Promise<boolean> {
  await cluster.stopAll();
  using apply = countApplied();
  await cluster.startAll();
  assertEquals(Number(await clerk.get("key")), writes - 1);
  return apply.count >= writes;
}

async function expectAges(watch: AsyncIterator<object>, count: number): Promise<void> {
  for (let at = 0; at < count * writes; at++) assertEquals(Number((await watch.next()).value.value), at % writes);
}

for (const size of [1, 3]) {
  slow(test)(`${size} replay nothing after a close, or a kill some seconds later`, { size }, async (context) => {
    const { cluster, clerk } = context;
    await age(clerk);
    assertEquals(await restartReplays(context), false);
    await age(clerk);
    await cluster.simulation.sleep(10_000);
    for (const id of cluster.ids) cluster.kill(id);
    assertEquals(await restartReplays(context), false);
  });

  slow(test)(`a slow watch misses nothing when ${size} restart`, { size }, async (context) => {
    using _thresholds = setThresholds({ "snapshot.defaultLogBytes": 450_000 });
    await context.cluster.stopAll();
    await context.cluster.startAll();
    for (let round = 0; round < size; round++) await age(context.clerk);
    // The history is rebuilt from a regular snapshot, or else from the first entry.
    if (size === 3) await context.cluster.until("a snapshot", () => filesOf(context.cluster, ".snap").length === 1);
    await using watch = context.clerk.watch({ key: "key" });
    await watch.started;
    await age(context.clerk);
    assertEquals(await restartReplays(context), false);
    await age(context.clerk);
    await expectAges(watch, 2);
  });
}

test("an explicit maxRaftState replays the log", { size: 1, maxRaftState: 2 ** 25 }, async (context) => {
  await age(context.clerk);
  assertEquals(await restartReplays(context), true);
});

slow(test)(
  "a deploy with another quota and update function gives what a replay gives",
  { size: 1 },
  async (context) => {
    const { cluster, clerk } = context;
    const deposit = (fee: number) => clerk.update("total", (total) => String(Number(total ?? 0) + 10 - fee));
    const deploy = async (): Promise<object> => {
      await cluster.stop("n1");
      using apply = countApplied();
      // This quota would have refused the second of the large values.
      await cluster.start("n1", { quotaBytes: 1024 * 1024 });
      return { keys: await clerk.count(), total: await clerk.get("total"), hasReplayed: apply.count >= writes };
    };
    await deposit(0);
    await age(clerk);
    for (const key of ["first", "second"]) await clerk.put(key, "x".repeat(600_000));
    await deploy();
    await deposit(1);
    assertEquals(await deploy(), { keys: 4, total: "19", hasReplayed: false });
    await cluster.stop("n1");
    for (const name of filesOf(cluster, ".spare")) diskOf(cluster).directory(dataDir).remove(name);
    assertEquals(await deploy(), { keys: 4, total: "19", hasReplayed: true });
  },
);

slow(test)(
  "a snapshot() that blocks its node lengthens the pause before the next spare",
  { size: 1 },
  async (context) => {
    const { cluster, clerk } = context;
    await cluster.stop("n1");
    cluster.kill("n1");
    const platform = cluster.simulation.process("n1").start();
    const { snapshot } = KvMachine.prototype;
    let snapshots = 0;
    using _snapshot = stub(KvMachine.prototype, "snapshot", function (this: KvMachine) {
      snapshots++;
      return snapshot.call(this);
    });
    const monotonicMs = platform.clock.monotonicMs.bind(platform.clock);
    using _blocked = stub(platform.clock, "monotonicMs", () => monotonicMs() + snapshots * 150);
    const { peers } = cluster;
    await using _server = await KvServer.start({ id: "n1", listen: cluster.address("n1"), peers, dataDir, platform });
    await age(clerk);
    await cluster.until("the spare", () => filesOf(cluster, ".spare").length === 1);
    await age(clerk);
    await cluster.simulation.sleep(20_000);
    assertEquals(snapshots, 1);
    await cluster.until("the next spare", () => snapshots === 2, 60_000);
  },
);

slow(test)("a follower that was down gets the skipped entries from the log", { size: 3 }, async (context) => {
  const { cluster, clerk, events } = context;
  await clerk.put("key", "");
  await cluster.until("n1 to join", () => cluster.server("n1").status().keys === 1);
  await cluster.stop("n1");
  await age(clerk);
  await restartReplays(context);
  await cluster.until("n1", () => cluster.server("n1").status().lastApplied > writes);
  assertEquals(events.filter(({ event }) => event === "catchUpStarted"), []);
});

test("a spare that cannot be restored costs one replay", { size: 1 }, async (context) => {
  await age(context.clerk);
  {
    using _restoring = stub(KvMachine.prototype, "restoring", () => {
      throw new Error("wrong contents");
    });
    assertEquals(await restartReplays(context), true);
  }
  assert(context.events.some(({ message }) => message.includes("wrong contents")));
  assertEquals(await restartReplays(context), false);
});

/** Restarts n1, whose machine rejects the spare. */
async function restartWithWrongSpare(cluster: KvCluster): Promise<void> {
  await cluster.stop("n1");
  using _restoring = stub(KvMachine.prototype, "restoring", () => {
    throw new Error("wrong contents");
  });
  await cluster.start("n1");
}

/** Leaves n1 as an idle follower, with a wrong spare of its whole log. */
async function idleWithWrongSpare({ cluster, clerk }: Context): Promise<void> {
  await age(clerk);
  await cluster.stop("n1");
  await age(clerk);
  await cluster.start("n1");
  await age(clerk);
  await cluster.simulation.sleep(1_000);
  await restartWithWrongSpare(cluster);
  await cluster.simulation.sleep(2_000);
}

test("a sole voter replaces a wrong spare, although its replay is short", { size: 1 }, async ({ cluster, clerk }) => {
  // These keys take far more memory than log.
  using _thresholds = setThresholds({ "spare.replayBytes": 1_000 });
  await Promise.all(Array.from({ length: 1_000 }, (_, at) => clerk.put(`${at}`, "")));
  await cluster.stop("n1");
  const wrong = filesOf(cluster, ".spare");
  await restartWithWrongSpare(cluster);
  await clerk.get("0");
  await cluster.stop("n1");
  assertEquals(filesOf(cluster, ".spare").map((name) => wrong.includes(name)), [false]);
});

slow(test)("an idle follower with a wrong spare does not save it over and over", { size: 3 }, async (context) => {
  const { cluster } = context;
  await idleWithWrongSpare(context);
  await cluster.simulation.sleep(10_000);
  let snapshots = 0;
  using _snapshot = stub(KvMachine.prototype, "snapshot", () => {
    snapshots++;
    return [];
  });
  await cluster.simulation.sleep(10_000);
  assertEquals(snapshots, 0);
});

slow(test)("a member repairs its log from the others, not from a wrong spare", { size: 3 }, async (context) => {
  const { cluster, events } = context;
  await idleWithWrongSpare(context);
  await cluster.stop("n1");
  const place = entryPlaces(diskOf(cluster).image(dataDir)).get(writes / 2);
  assert(place !== undefined);
  flipBit(diskOf(cluster), dataDir, place.file, place.offset, 1);
  await restartWithWrongSpare(cluster);
  assert(events.some(({ message }) => message.includes("repaired with copies")));
});

async function failMachine({ cluster, clerk, events }: Context): Promise<void> {
  using _apply = stub(KvMachine.prototype, "apply", () => {
    throw new Error("corrupt state");
  });
  await clerk.put("other", "", { timeoutMs: 500 }).catch(() => {});
  await cluster.until("the failure", () => events.some(({ event }) => event === "failed"));
}

test("a failure leaves no marker if the log is too short to be skipped", { size: 1 }, async (context) => {
  const { cluster, clerk } = context;
  await clerk.put("key", "");
  await failMachine(context);
  await cluster.stopAll();
  assertEquals(filesOf(cluster, verifyFirstName), []);
});

test("after a failure, the spare stays, but the state comes from the log", { size: 1 }, async (context) => {
  const { cluster, clerk } = context;
  await age(clerk);
  await restartReplays(context);
  await failMachine(context);
  assertEquals(filesOf(cluster, ".spare").length, 1);
  assertEquals(await restartReplays(context), true);
  assertEquals(await restartReplays(context), false);
});

slow(test)("the loss of skipped entries causes a regular snapshot", { size: 1 }, async (context) => {
  const { cluster, clerk } = context;
  await clerk.put("key", "");
  await cluster.stopAll();
  const platform = { ...cluster.simulation.process("n1").start(), walLimits: { segmentBytes: 50_000 } };
  {
    await using _server = await KvServer.start({
      id: "n1",
      listen: cluster.address("n1"),
      peers: cluster.peers,
      dataDir,
      platform,
    });
    await age(clerk);
  }
  cluster.kill("n1");
  assertEquals(await restartReplays(context), false);
  diskOf(cluster).directory(dataDir).remove(filesOf(cluster, ".log").sort()[0] ?? "");
  await cluster.until("the snapshot", () => filesOf(cluster, ".snap").length === 1);
});

slow.test("resumed start: a slow watch of a shard misses nothing", async () => {
  await inWorld({ groups: [1], maxRaftState: null }, async (world, simulation) => {
    await world.settled(numberOf(await world.controller().join(world.groups(1))), [1]);
    const clerk = world.clerk();
    await using watch = clerk.watch({ key: "key" });
    await watch.started;
    await age(clerk);
    await simulation.sleep(10_000);
    for (const name of world.namesOf(1)) world.kill(name);
    using apply = countApplied();
    for (const name of world.namesOf(1)) world.start(name);
    await clerk.get("key");
    assert(apply.count < writes);
    await age(clerk);
    await expectAges(watch, 2);
  });
});

slow.test("resumed start: a slow watch misses nothing if its shard moves afterwards", async () => {
  await inWorld({ groups: [1, 2], maxRaftState: null }, async (world, simulation) => {
    await world.settled(numberOf(await world.controller().join(world.groups(1))), [1]);
    const clerk = world.clerk();
    await using watch = clerk.watch({ key: "key" });
    await watch.started;
    await age(clerk);
    await simulation.sleep(10_000);
    for (const name of world.namesOf(1)) world.kill(name);
    for (const name of world.namesOf(1)) world.start(name);
    await world.controller().join(world.groups(2));
    await world.settled(numberOf(await world.controller().leave([1])), [1, 2]);
    // This watch takes the slow one to the new owner.
    await using fast = clerk.watch({ key: "key" });
    await fast.started;
    await expectAges(watch, 1);
  });
});
