/**
 * Batch jobs come and go. The memory that their sessions use returns to its level, or stays within its limit if they
 * crash. The keys that they import take the memory that they are charged, in any order.
 *
 * @module
 */
import type { Clerk } from "../../../kv/mod.ts";
import { OrderedMap } from "../../../raft/common/containers/ordered_map.ts";
import { Violation } from "../checks/violation.ts";
import type { SteadyCase, SteadyWorld } from "./world.ts";

const maxBytes = 100_000;

export const departingClients: SteadyCase = {
  name: "departing clients",
  thresholds: { "sessions.maxBytes": maxBytes },
  async run(world) {
    const { cluster, random } = world;
    world.startLoad({ perSecond: 20, call: (clerk, n) => clerk.put("k", `${n}`) });
    await world.disturb();
    await world.drains({ name: "entries that a replica lacks", size: () => world.lag, tolerated: 10, withinMs: 5_000 });
    const runJobs = async (machine: string, count: number): Promise<Clerk[]> => {
      const clerks = Array.from({ length: count }, () => cluster.client(machine));
      for (const clerk of clerks) {
        await Promise.all(Array.from({ length: random.between(150, 250) }, () => clerk.delete("missing")));
      }
      return clerks;
    };
    const size = (): number => sessionBytes(world);
    // The load's own session varies by a few results.
    const level = size() + 300;

    const idle = await runJobs("idle", 10);
    await world.drains({ name: "bytes of idle sessions", size, tolerated: level + 10 * 200, withinMs: 3_000 });
    await Promise.all([...idle, ...await runJobs("closing", 10)].map((clerk) => clerk.close()));
    await world.drains({ name: "bytes of closed sessions", size, tolerated: level, withinMs: 500 });

    for (let job = 0; job < 40; job++) {
      await runJobs("crashing", 1);
      cluster.kill("crashing");
    }
    await world.drains({ name: "bytes of abandoned sessions", size, tolerated: maxBytes + 300, withinMs: 500 });
    await importKeys(world);
  },
};

/** The time after which an idle session expires. */
const hourMs = 3_600_000;

/**
 * A fleet of clients crashes, and then more clients crash all the time, while the wall clock runs at an hour a second.
 * The fleet is larger than the budget of a turn.
 */
export const abandonedSessions: SteadyCase = {
  name: "abandoned sessions",
  thresholds: { "sessions.expiredAtOnce": 2 },
  // A node with peers would distrust a clock that jumps.
  servers: { size: 1 },
  cost: { maxTurnUnits: 100 },
  async run(world) {
    const { cluster, simulation } = world;
    const { time } = simulation.process(await world.leader());
    const runAndCrash = async (count: number): Promise<void> => {
      for (let n = 0; n < count; n++) await cluster.client("crashing").delete("missing");
      cluster.kill("crashing");
    };
    const before = sessionBytes(world);
    const fleet = 130 + world.random.integer(30);
    await runAndCrash(fleet);
    const bytesEach = (sessionBytes(world) - before) / fleet;
    time.jumpWall(hourMs);
    const perHour = 20;
    let isOver = false;
    const crashing = async (): Promise<void> => {
      while (!isOver) {
        await Promise.all([runAndCrash(1), simulation.sleep(1_000 / perHour)]);
        time.jumpWall(hourMs / perHour);
      }
    };
    const backlog = { name: "bytes of abandoned sessions", size: () => sessionBytes(world), withinMs: 5_000 };
    await Promise.all([
      crashing(),
      world.drains({ ...backlog, tolerated: 1.5 * perHour * bytesEach }).finally(() => isOver = true),
    ]);
  },
};

/** A key's charge assumes that the nodes of each tree are half full, that is, hold about this many keys. */
const minKeysPerNode = 30;
const keysPerLeaf = 64;

/** Imports keys in ascending order, and then in descending order. Checks every tree that the servers wrote to. */
async function importKeys({ cluster }: SteadyWorld): Promise<void> {
  const trees = new Set<OrderedMap<unknown>>();
  const { set } = OrderedMap.prototype;
  OrderedMap.prototype.set = function (key, value) {
    trees.add(this);
    return set.call(this, key, value);
  };
  using _spy = { [Symbol.dispose]: () => void (OrderedMap.prototype.set = set) };
  const clerk = cluster.client("importer");
  // The ascending keys fill the store's only leaf, and each descending key sorts directly after them.
  const ascending = Array.from({ length: keysPerLeaf - await clerk.count({ prefix: "" }) }, (_, at) => `x/${100 + at}`);
  const descending = Array.from({ length: 300 }, (_, at) => `y/${999 - at}`);
  for (const keys of [ascending, descending]) await Promise.all(keys.map((key) => clerk.put(key, "")));
  for (const tree of trees) {
    if (tree.nodeCount() <= 2 + tree.size / minKeysPerNode) continue;
    throw new Violation("cost", `${tree.size} keys take ${tree.nodeCount()} nodes of a tree`);
  }
}

/** Returns the highest memory use of sessions that any server reports. */
function sessionBytes({ cluster }: SteadyWorld): number {
  const metrics = [...cluster.servers.values()].flatMap(({ service }) => service.metrics?.read() ?? []);
  const gauges = metrics.filter(({ name }) => name === "balsa_sessions_size_bytes");
  const values = gauges.flatMap((gauge) => "samples" in gauge ? gauge.samples.map(({ value }) => value) : []);
  if (values.length === 0) throw new Error("No server reports balsa_sessions_size_bytes");
  return Math.max(...values);
}
