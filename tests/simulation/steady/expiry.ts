/**
 * Clients keep creating keys with a TTL, leases and locks, and never remove them. The cleanup must keep pace, in
 * bounded turns and bounded memory, and must count downtime for keys only.
 *
 * @module
 */
import { type Clerk, ClerkError } from "../../../kv/mod.ts";
import { leaseMemory } from "../../../kv/state/memory.ts";
import { Violation } from "../checks/violation.ts";
import { timersKeepPace, timerThresholds } from "./timers.ts";
import type { SteadyCase, SteadyWorld } from "./world.ts";

export const expiryUnderLoad: SteadyCase = {
  name: "expiry",
  thresholds: { "kvExpiry.keys": 1, "kvExpiry.itemsPerMs": 0, "kvLeases.expiryBatch": 2, ...timerThresholds },
  async run(world) {
    const { random, simulation, names } = world;
    // One item for each round trip would be 50 a second.
    for (const from of names) {
      for (const to of names) simulation.network.setLinkLatency(from, to, { minMs: 9, maxMs: 11 });
    }
    const ttlMs = random.pick([100, 400]);
    const emptyBytes = highest(world, "storeBytes");
    const produce = random.pick<(clerk: Clerk, n: number) => Promise<unknown>>([
      (clerk, n) => clerk.put(`k${n}`, "", { ttlMs }),
      async (clerk, n) => {
        const lease = await clerk.grantLease(ttlMs);
        await clerk.put(`k${n}`, "", { lease }).catch(ignoring("unknownLease"));
      },
      (clerk, n) => Promise.all([clerk.put(`k${n}`, "", { ttlMs }), clerk.acquireLock(`l${n}`, ttlMs)]),
    ]);
    const load = world.startLoad({ perSecond: 150, call: produce });
    await world.disturb();
    await world.drains({ name: "calls in flight", size: () => load.inFlight, tolerated: 50, withinMs: 10_000 });
    const overdueMs = (): number => highest(world, "overdueMs");
    await world.drains({ name: "ms by which expiry is overdue", size: overdueMs, tolerated: 400, withinMs: 5_000 });
    load.stop();
    const clerk = world.cluster.client("keyed", { idempotency: { retentionMs: 1_000 } });
    for (let n = 0; n < 10; n++) await clerk.delete("missing", { idempotencyKey: `${n}` });
    const size = (): number => highest(world, "storeBytes") - emptyBytes + highest(world, "overdueItems");
    await world.drains({ name: "bytes and items that outlast their clients", size, tolerated: 0, withinMs: 10_000 });
    await timersKeepPace(world);
  },
};

const [leaseCount, callsPerLease, putsPerCall] = [8, 2, 100];

export const revocationsUnderLoad: SteadyCase = {
  name: "revocations",
  thresholds: { "batchEntries.cost": 100 },
  cost: { unitMs: 0.05, maxTurnUnits: 1_000 },
  async run(world) {
    world.startLoad({ perSecond: 50, call: (clerk) => clerk.put("other", "") });
    const clerk = world.cluster.client("revoker");
    const leases = await Promise.all(Array.from({ length: leaseCount }, () => clerk.grantLease(60_000)));
    for (let call = 0; call < leaseCount * callsPerLease; call++) {
      const lease = leases[call % leaseCount] ?? 0;
      const put = { kind: "putWithLease", value: "", lease } as const;
      await clerk.transaction({
        then: Array.from({ length: putsPerCall }, (_, at) => ({ ...put, key: `k/${lease}/${call}/${at}` })),
      });
    }
    // The Clerk sends the calls of one turn as one batch.
    const remove = world.random.pick<(lease: number) => Promise<unknown>>([
      (lease) => clerk.revokeLease(lease),
      (lease) => clerk.deletePrefix(`k/${lease}/`),
    ]);
    await Promise.all(leases.map(remove));
    const left = await clerk.count({ prefix: "k/" });
    if (left > 0) throw new Violation("lease", `${left} keys are left after their leases or prefixes were removed`);
  },
};

export const abandonedLocks: SteadyCase = {
  name: "abandoned locks",
  // The smallest quota, 1 MiB.
  servers: { heapLimitBytes: 1 },
  async run(world) {
    const nameBytes = world.random.pick([1_000, 4_000]);
    const nameOf = (n: number): string => String(n).padEnd(nameBytes, "x");
    let [granted, refused] = [0, 0];
    const load = world.startLoad({
      perSecond: 60,
      call: (clerk, n) =>
        clerk.acquireLock(nameOf(n), 3_000).then(() => granted++, (error) => {
          ignoring("storeFull")(error);
          refused++;
        }),
    });
    for (let round = 0; round < 8; round++) {
      await world.simulation.sleep(500);
      const [locks, quotaBytes] = [highest(world, "locks"), highest(world, "quotaBytes")];
      if (locks * nameBytes <= quotaBytes / 8) continue;
      throw new Violation("cost", `${locks} locks of ${nameBytes} bytes are held under a quota of ${quotaBytes}`);
    }
    load.stop();
    if (refused === 0 || granted <= highest(world, "locks")) {
      throw new Violation("liveness", `expired locks made no space: ${granted} granted, ${refused} refused`);
    }
    const size = (): number => highest(world, "locks") + highest(world, "overdueItems");
    await world.drains({ name: "locks that outlast their clients", size, tolerated: 0, withinMs: 5_000 });

    const clerk = world.cluster.client("leases");
    await Promise.all(Array.from({ length: 300 }, () => clerk.grantLease(60_000).catch(ignoring("storeFull"))));
    const [leases, quotaBytes] = [highest(world, "leases"), highest(world, "quotaBytes")];
    if (!(leases > 0 && leases * leaseMemory <= quotaBytes / 16)) {
      throw new Violation("cost", `${leases} leases are held under a quota of ${quotaBytes}`);
    }
  },
};

export const expiryAcrossRestarts: SteadyCase = {
  name: "restarts",
  thresholds: { "kvExpiry.keys": 1, "kvExpiry.itemsPerMs": 0 },
  async run(world) {
    const { cluster, simulation, random, names } = world;
    const clerk = cluster.client("user");
    const isGraceful = random.chance(0.5);
    const stop = async (name: string): Promise<void> => isGraceful ? await cluster.stop(name) : cluster.kill(name);
    const keys = Array.from({ length: 40 }, (_, at) => `codes/${at}`);
    const [shortMs, longMs, downMs] = [2_000, 60_000, random.between(3_000, 20_000)];
    await Promise.all(keys.map((key) => clerk.put(key, "1", { ttlMs: shortMs })));
    await Promise.all([clerk.put("long", "", { ttlMs: longMs }), clerk.acquireLock("paused", shortMs)]);
    const putMs = simulation.nowMs;
    await Promise.all(names.map(stop));
    await simulation.sleep(downMs);
    await cluster.startAll();
    // The last key is deleted last.
    const key = keys.toSorted().at(-1) ?? "";
    const [isVisible, { token }] = await Promise.all([
      random.pick<() => Promise<boolean>>([
        async () => await clerk.get(key) !== "",
        async () => await clerk.count({ prefix: "codes/" }) > 0,
        async () => await clerk.increment(key) > 1,
        () => clerk.transaction({ compare: [{ key, value: "1" }] }),
      ])(),
      cluster.client("holder").lockState("paused"),
    ]);
    if (isVisible) throw new Violation("lease", `a key is visible after its TTL ended during a downtime`);
    if (token === 0) throw new Violation("lease", "a lock expired during a downtime");
    const remainingMs = await clerk.ttl("long") ?? 0;
    const errorMs = Math.round(remainingMs - (putMs + longMs - simulation.nowMs));
    if (Math.abs(errorMs) > 100) throw new Violation("lease", `after a downtime, ttl() is off by ${errorMs} ms`);

    await clerk.delete("long");
    const leaseMs = 20_000;
    await clerk.acquireLock("dead", leaseMs);
    const endMs = simulation.nowMs + leaseMs;
    const leader = await world.leader();
    for (const name of [...names.filter((name) => name !== leader), leader]) {
      await simulation.sleep(4_000);
      await stop(name);
      await cluster.start(name);
    }
    // A leader that crashes and is elected again cannot know how long it ran after its last entry: up to a second.
    await simulation.sleep(endMs + (isGraceful ? 300 : 1_300) - simulation.nowMs);
    const state = await clerk.lockState("dead");
    if (state.token !== 0) throw new Violation("lease", `a rolling restart extended a lock: ${JSON.stringify(state)}`);

    // A rolling restart often elects a node that has kept the time. After a crash of all nodes, only the log has it.
    await clerk.acquireLock("dead", 5_000);
    await simulation.sleep(4_000);
    for (const name of names) cluster.kill(name);
    await cluster.startAll();
    await clerk.lockState("dead");
    await simulation.sleep(1_000 + 1_300);
    const later = await clerk.lockState("dead");
    if (later.token !== 0) {
      throw new Violation("lease", `a crash of all nodes extended a lock: ${JSON.stringify(later)}`);
    }
  },
};

/** Returns the highest value that a running server reports for a statistic. */
function highest({ cluster }: SteadyWorld, name: string): number {
  return Math.max(...[...cluster.servers.values()].map(({ service }) => Number(service.status().figures[name])));
}

function ignoring(code: ClerkError["code"]): (error: unknown) => void {
  return (error) => {
    if (!(error instanceof ClerkError && error.code === code)) throw error;
  };
}
