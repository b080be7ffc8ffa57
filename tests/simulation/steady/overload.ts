/**
 * Clients ask for more than the cluster can do: it must go on working at full speed, and retries must not add load.
 *
 * @module
 */
import { type Clerk, ClerkError } from "../../../kv/mod.ts";
import { Violation } from "../checks/violation.ts";
import type { SteadyCase, SteadyWorld } from "./world.ts";
import { unordered } from "../../support/unordered.ts";

const value = "x".repeat(8_000);
/** The puts per second that the links between the nodes can carry. */
const capacity = 1_000_000 / value.length;

/** A few clients with long queues: each must limit what it sends. */
export const overload: SteadyCase = {
  name: "overload",
  thresholds: { "window.initial": 128 * 1024, "client.bytesPerBatch": 16 * 1024 },
  async run(world) {
    // A burst that takes three quarters of its timeout succeeds.
    const importer = unordered(world.cluster.client("importer", { timeoutMs: 2_000 }));
    const burst = Array.from({ length: 1.5 * capacity }, (_, n) => importer.put(`import/${n % 10}`, value));
    const failed = (await Promise.allSettled(burst)).filter(({ status }) => status === "rejected").length;
    if (failed > 0) throw new Violation("cost", `${failed} calls of a burst that fits its timeout have failed`);
    await offerTooMuch(world, 3, 1.35);
  },
};

/** So many clients that even one batch of each is too much: the leader must refuse requests. */
export const manyOverloadingClients: SteadyCase = {
  name: "overload by many clients",
  thresholds: { "window.initial": 128 * 1024 },
  run: (world) => offerTooMuch(world, 150, 5.5),
};

/** `maxTraffic` is how many bytes the clients may send for each byte that is written. */
async function offerTooMuch(world: SteadyWorld, clerks: number, maxTraffic: number): Promise<void> {
  const { cluster, simulation, random } = world;
  const leader = await world.leader();
  const codes = new Map<string, number>();
  const leases = new Map<Clerk, ReturnType<Clerk["lease"]>>();
  const call = async (clerk: Clerk, n: number): Promise<void> => {
    if (n === 0) leases.set(clerk, clerk.lease({ ttlMs: 900, timeoutMs: 5_000 }));
    await clerk.put(`load/${n}`, value).catch((error) => {
      if (error instanceof ClerkError) codes.set(error.code, (codes.get(error.code) ?? 0) + 1);
      throw error;
    });
  };
  const load = world.startLoad({ perSecond: capacity / 2, clerks, timeoutMs: 1_000, call });
  await simulation.sleep(500);
  const { term } = cluster;
  load.perSecond = random.between(3, 5) * capacity;
  await simulation.sleep(1_500);
  const [doneBefore, sentBefore] = [load.done, world.bytesSent("load1", leader)];
  await simulation.sleep(3_000);
  const [done, sent] = [load.done - doneBefore, world.bytesSent("load1", leader) - sentBefore];
  load.perSecond = capacity / 4;
  const found = `${done} calls completed in 3 s; failures: ${JSON.stringify(Object.fromEntries(codes))}`;
  if (done < 0.8 * 3 * capacity || cluster.term !== term) {
    throw new Violation("backlog", `${found}; ${cluster.term - term} elections`);
  }
  if (sent > maxTraffic * done * value.length) throw new Violation("cost", `${found}; ${sent} bytes were sent`);
  if ((codes.get("overloaded") ?? 0) < 0.9 * load.failed) {
    throw new Violation("cost", `failures are not early: ${found}`);
  }
  for (const lease of leases.values()) {
    if (!(await lease).isHeld) throw new Violation("backlog", "an overloaded client has lost its lease");
  }
  await world.drains({ name: "calls after the overload", size: () => load.inFlight, tolerated: 10, withinMs: 2_000 });
  // Only a call that succeeded, or whose outcome is unknown or pending, may have been executed.
  const keys = await cluster.client("counter").count({ prefix: "load/" });
  const maxKeys = load.done + load.inFlight + (codes.get("unknown") ?? 0);
  if (keys > maxKeys) throw new Violation("exactly-once", `${keys} calls were executed, but at most ${maxKeys} may be`);
}

/** Reads that need a second of the leader's processor arrive at the same moment. Its heartbeats must not wait. */
export const burstOfReads: SteadyCase = {
  name: "burst of reads",
  thresholds: { "window.initial": 128 * 1024 },
  cost: { unitMs: 0.05 },
  async run(world) {
    const { cluster } = world;
    world.startLoad({ perSecond: 20, call: (clerk, n) => clerk.put("k", `${n}`) });
    const leader = [cluster.address(await world.leader())];
    const readers = Array.from({ length: 100 }, () => cluster.client("readers", {}, leader));
    await Promise.all(readers.map((clerk) => clerk.get("k")));
    const { term } = cluster;
    const options = { consistency: world.random.pick(["stale", "linearizable"] as const) };
    await Promise.all(readers.flatMap((clerk) => Array.from({ length: 200 }, () => clerk.get("k", options))));
    if (cluster.term !== term) throw new Violation("backlog", "a burst of reads has caused an election");
  },
};

/**
 * The leader dies under idle clients with leases. Then one survivor is too busy to answer a handshake for a while, so
 * there is no leader either. However long that takes, a client needs only one connection to each node.
 */
export const reconnectStorm: SteadyCase = {
  name: "reconnect storm",
  async run(world) {
    const { cluster, simulation, random } = world;
    const clerks = Array.from({ length: 60 }, () => cluster.client("holders"));
    const leases = await Promise.all(clerks.map((clerk) => clerk.lease({ ttlMs: 10_000 })));
    await simulation.sleep(random.between(2_500, 3_300));
    const leader = await world.leader();
    const slow = simulation.process(random.pick(world.names.filter((name) => name !== leader)));
    const before = simulation.network.counters.connections;
    cluster.kill(leader);
    slow.pause();
    await simulation.sleep(random.between(3_800, 4_500));
    slow.resume();
    world.startLoad({ perSecond: 20, call: (clerk, n) => clerk.put("k", `${n}`) });
    await simulation.sleep(7_000);
    const lost = leases.filter(({ isHeld }) => !isHeld).length;
    const each = (simulation.network.counters.connections - before) / clerks.length;
    if (lost > 0 || each > 3) {
      throw new Violation("cost", `${lost} leases were lost, and each client opened ${each.toFixed(1)} connections`);
    }
  },
};
