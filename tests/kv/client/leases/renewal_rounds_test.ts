/** Renewals share timers and log entries. The invariants are those of `kv/client/leases/renewal_rounds.ts`. */
import { assert, assertEquals, assertLessOrEqual } from "@std/assert";
import { RenewalRounds } from "../../../../kv/client/leases/renewal_rounds.ts";
import { sendRenewal } from "../../../../kv/client/leases/renewals.ts";
import { shardIn } from "../../../../kv/shards/config.ts";
import type { Clerk, ShardClerk } from "../../../../mod.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";
import { slow } from "../../../support/slow.ts";
import { inWorld } from "../../shards/in_world.ts";

Deno.test("renewal rounds: a member runs once within its tolerance, unless it has left", () => {
  using simulation = new Simulation({ seed: 1 });
  const { random } = simulation.process("client").start();
  const below = (limit: number): number => Math.floor(random.next() * limit);
  const clock = new ManualClock();
  const rounds = new RenewalRounds(clock);
  const waiting = new Set<number>();
  const timers = [];
  for (let id = 0; id < 3_000; id++) {
    const delayMs = 1 + below(10 ** below(5));
    const schedule = { dueMs: clock.monotonicMs() + delayMs, toleranceMs: delayMs / 3 };
    waiting.add(id);
    timers.push(rounds.join(schedule, () => {
      const earlyMs = schedule.dueMs - clock.monotonicMs();
      assert(earlyMs >= 0 && earlyMs < schedule.toleranceMs, `${earlyMs} of ${delayMs} ms early`);
      assert(waiting.delete(id));
    }));
    const leaving = id - below(200);
    timers[leaving]?.cancel();
    waiting.delete(leaving);
    clock.advanceNow(below(3));
  }
  clock.advanceNow(10_000);
  assertEquals([waiting.size, clock.pendingTimers], [0, 0]);
});

Deno.test("renewal rounds: 256 members of one shard share a timer, which ends with the last of them", () => {
  const clock = new ManualClock();
  const rounds = new RenewalRounds(clock, Number);
  const locks = [...Array(257).fill("0"), "1"];
  const timers = locks.map((lock) => rounds.join({ dueMs: 5_000, toleranceMs: 100, lock }, () => {}));
  assertEquals(clock.pendingTimers, 3);
  for (const timer of timers) timer.cancel();
  assertEquals(clock.pendingTimers, 0);
});

Deno.test("renewal rounds: late renewals take the urgent connection together", async () => {
  const clock = new ManualClock();
  const client = { clock, renewalRounds: new RenewalRounds(clock) };
  const stuck = () => new Promise<number>(() => {});
  const sendTimes = Array.from({ length: 20 }, () => {
    clock.stall(0.1);
    return sendRenewal(client, {}, stuck, () => Promise.resolve(clock.monotonicMs()), () => true);
  });
  await clock.advance(250);
  assertEquals([new Set(await Promise.all(sendTimes)).size, clock.pendingTimers], [1, 0]);
});

/** Takes 40 locks, waiters and leases at different times. Checks that they last, and what their renewals cost. */
async function assertShared(clerk: Clerk | ShardClerk, simulation: Simulation, index: () => number): Promise<void> {
  const holders = [];
  for (let at = 0; at < 40; at++) {
    const lock = await clerk.lock(`job/${at}`);
    const lease = await clerk.lease({ ttlMs: 10_000 });
    await clerk.put(`worker/${at}`, "", { lease: lease.id });
    holders.push({ lock, lease, next: clerk.lock(lock.name) });
    await simulation.sleep(50);
  }
  const firstIndex = index();
  await simulation.sleep(10_000);
  assertLessOrEqual(index() - firstIndex, 60, `${index() - firstIndex} entries for 360 renewals`);
  for (const { lock, lease, next } of holders) {
    assertEquals([lease.isHeld, await lock.release(), (await next).isHeld], [true, true, true]);
  }
}

slow.test("renewal rounds: the locks, leases and waiters of a Clerk share log entries", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation, { size: 1 });
    await cluster.startAll();
    await assertShared(cluster.client(), simulation, () => cluster.server("n1").status().commitIndex);
  });
});

slow.test("renewal rounds: the locks, leases and waiters of a ShardClerk share log entries", () =>
  inWorld({ groups: [1], servers: 1, shardCount: 2 }, async (world, simulation) => {
    await world.controller().join(world.groups(1));
    await assertShared(world.clerk(), simulation, () => world.servers[0]!.node.appliedIndex);
  }));

slow.test("renewal rounds: a group that is down costs only its own locks, and their signals are not late", () =>
  inWorld({ groups: [1, 2], servers: 1, shardCount: 4 }, async (world, simulation) => {
    await world.controller().join(world.groups(1, 2));
    const clerk = world.clerk();
    await clerk.count();
    const configuration = await clerk.configuration();
    const locks = await Promise.all(Array.from({ length: 20 }, (_, at) => clerk.lock(`job/${at}`, { leaseMs: 300 })));
    const isCutOff = locks.map(({ name }) => configuration.shards[shardIn(configuration, name)] === 2);
    assertEquals(new Set(isCutOff).size, 2);
    await simulation.sleep(1_000);
    world.turnOff(2);
    for (const delayMs of [300, 1_000]) {
      await simulation.sleep(delayMs);
      assertEquals(locks.map(({ signal }) => signal.aborted), isCutOff);
    }
  }));
