/**
 * The limits of locks and their waiters. With shards, all locks of a trial are in one shard.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { setTimeout as sleep } from "node:timers/promises";
import { coreOf } from "../../../../kv/client/core.ts";
import { until } from "../../../support/until.ts";
import { clerkOf, scaled } from "../target.ts";
import { assertRefused, stores, times, type Trial } from "../trial.ts";

/** The trials stay at their limit for this long, because a lock that is not renewed survives any shorter time. */
const defaultLeaseMs = 10_000;
const longLeaseMs = 600_000;

/** The hash tag puts a lock into the shard of the bystander's lock, which therefore counts in both kinds of store. */
const nameOf = (at: number): string => `{bystander}/${at}`;

export const lockTrials: readonly Trial[] = [{
  name: "locks/held",
  row: "Locks",
  layers: stores,
  ownCluster: {},
  async run(target) {
    const clerk = clerkOf(target);
    const leaseOf = (at: number): number => at < 5_000 ? defaultLeaseMs : longLeaseMs;
    const locks = await times(99_999, 256, (at) => clerk.lock(nameOf(at), { leaseMs: leaseOf(at) }));
    await assertRefused("storeFull", clerk.lock(nameOf(100_000)));
    await sleep(defaultLeaseMs);
    assertEquals(locks.filter(({ isHeld }) => !isHeld).length, 0, "lost locks");
    return "one client holds 100,000 locks: 5,000 with the default lease, the others with 10 minutes";
  },
}, {
  name: "locks/renewed",
  row: "Locks",
  layers: stores,
  ownCluster: {},
  killsLeader: true,
  async run(target) {
    const clerk = clerkOf(target);
    const locks = await times(scaled(target, 30_000), 256, (at) => clerk.lock(nameOf(at)));
    const lostCount = (): number => locks.filter(({ isHeld }) => !isHeld).length;
    await sleep(scaled(target, 60_000));
    assertEquals(lostCount(), 0, "locks lost before the failover");
    Deno.kill(target.leaderPid, "SIGKILL");
    await clerk.put("failover", "done");
    await sleep(scaled(target, defaultLeaseMs));
    assertEquals(lostCount(), 0, "locks lost in the failover");
    await times(locks.length, 256, async (at) => assert(await locks[at]?.release(), "the store has dropped a lock"));
    return "one client holds 30,000 default locks for a minute, and through a kill of the leader";
  },
}, {
  name: "locks/queue",
  row: "Waiters for one lock",
  layers: stores,
  ownCluster: {},
  async run(target) {
    const first = await clerkOf(target).lock(nameOf(0));
    const clerks = Array.from({ length: 10 }, () => clerkOf(target));
    const errors: unknown[] = [];
    let turns = 0;
    for (let at = 0; at < 10_001; at++) {
      clerks[at % clerks.length]?.lock(nameOf(0))
        .then((lock) => lock.release())
        .then(() => turns++, (error) => errors.push(error));
    }
    await until("a refusal", () => errors.length > 0);
    await assertRefused("storeFull", Promise.reject(errors[0]));
    await sleep(defaultLeaseMs);
    assert(await first.release(), "the holder has kept its lock");
    await until("500 turns", () => turns >= 500);
    assertEquals(errors.length, 1);
    return "10,000 calls of lock() wait, and 500 take their turns";
  },
}, {
  name: "locks/waiters",
  row: "Waiters for all locks",
  layers: stores,
  ownCluster: {},
  async run(target) {
    const clerk = clerkOf(target);
    await times(20, 20, (at) => clerk.acquireLock(nameOf(at), longLeaseMs));
    // Only the places in the queues: `lock()` would also poll for each.
    await times(100_000, 256, (at) => {
      const operation = { kind: "enqueueLock", name: nameOf(at % 20), leaseMs: longLeaseMs } as const;
      return coreOf(clerk).execute(operation, {}, (ticket) => assertEquals(typeof ticket, "number"));
    });
    await assertRefused("storeFull", clerk.lock(nameOf(0)));
    return "100,000 places in 20 queues, without clients that poll";
  },
}];
