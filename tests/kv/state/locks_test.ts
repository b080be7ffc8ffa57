import { assert, assertEquals } from "@std/assert";
import { maxWaitersPerLock } from "../../../kv/limits.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import { LockTable } from "../../../kv/state/locks.ts";
import type { Outcome } from "../../../kv/state/store.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { firstVersions, rulesOf } from "../../../kv/legacy/versions.ts";
import { seededRandom } from "../../support/seeded_random.ts";
import { restore, restored, snapshotOf } from "../snapshots.ts";
import { slow } from "../../support/slow.ts";

const full = { kind: "failed", reason: "storeFull" } as const;
const notHeld = { kind: "lockNotHeld" } as const;
const cluster = { rules: rulesOf, quotaBytes: () => 1024 * 1024 };

Deno.test("LockTable: a lock has one holder at a time, and tokens are the sequence numbers of the commands", () => {
  const locks = new LockTable();
  assertEquals(locks.acquire("a", 1000, 5, 0), 5);
  assertEquals(locks.acquire("a", 1000, 6, 10), { kind: "lockHeld", remainingMs: 990 });
  assertEquals(locks.acquire("b", 1000, 7, 10), 7);
  assertEquals(locks.release("a", 6, 99, 20), notHeld);
  assertEquals(locks.release("a", 5, 99, 20), 0);
  assertEquals(locks.release("a", 5, 99, 20), notHeld);
  assertEquals(locks.acquire("a", 1000, 8, 20), 8);
  assertEquals([locks.held("a", 20)?.token, locks.held("b", 20)?.token, locks.held("c", 20)], [8, 7, null]);
});

Deno.test("LockTable: a lease expires at the exact millisecond of cluster time, and can be renewed until then", () => {
  const locks = new LockTable();
  locks.acquire("a", 1000, 1, 0);
  assertEquals(locks.renew("a", 1, 999), 0);
  assertEquals(locks.renew("a", 2, 999), notHeld);
  assertEquals(locks.acquire("a", 500, 2, 1998), { kind: "lockHeld", remainingMs: 1 });
  assertEquals(locks.held("a", 1999), null);
  assertEquals(locks.renew("a", 1, 1999), notHeld);
  assertEquals(locks.release("a", 1, 99, 1999), notHeld);
  assertEquals(locks.acquire("a", 500, 3, 1999), 3);
  assertEquals(locks.renew("a", 1, 2000), notHeld);
  assertEquals(locks.held("a", 2498)?.token, 3);
  assertEquals(locks.held("a", 2499), null);
});

Deno.test("LockTable: a full table rejects new locks until existing locks expire", () => {
  const locks = new LockTable({ maxLocks: 100 });
  for (let n = 1; n <= 100; n++) assertEquals(locks.acquire(`l${n}`, n <= 50 ? 100 : 1000, n, 0), n);
  assertEquals(locks.acquire("more", 100, 101, 99), full);
  assertEquals(locks.acquire("l1", 100, 101, 99), { kind: "lockHeld", remainingMs: 1 });
  for (let n = 1; n <= 50; n++) assertEquals(locks.acquire(`m${n}`, 1000, 100 + n, 100), 100 + n);
  assertEquals(locks.acquire("more", 100, 200, 100), full);
  assertEquals(locks.acquire("more", 100, 200, 999), full);
  assertEquals([...locks.freeze(100)].length, 100);
  assertEquals([...locks.freeze(1000)].map(({ name }) => name), [...locks.freeze(1000)].map(({ name }) => name).sort());
  assertEquals([...locks.freeze(1000)].length, 50);
  assertEquals(locks.acquire("more", 1000, 201, 1000), 201);
});

Deno.test("LockTable: sweeping expired locks has no visible effect", () => {
  const busy = new LockTable();
  for (let n = 1; n <= 1000; n++) busy.acquire(`l${n}`, 100, n, n);
  const reloaded = new LockTable();
  for (const lock of busy.freeze(1000)) reloaded.load(lock);
  assertEquals([...busy.freeze(1000)], [...reloaded.freeze(1000)]);
  assert([...busy.freeze(1000)].length === 100);
  for (let n = 1; n <= 1000; n++) {
    assertEquals(busy.acquire(`l${n}`, 100, 1000 + n, 1040), reloaded.acquire(`l${n}`, 100, 1000 + n, 1040), `l${n}`);
  }
});

Deno.test("LockTable: a grant skips expired waiters, keeps the waiter's expiry, and is never overtaken", () => {
  const locks = new LockTable();
  locks.acquire("a", 1000, 1, 0);
  assertEquals(
    [locks.enqueue("a", 500, 2, 0), locks.enqueue("a", 2000, 3, 0), locks.enqueue("a", 2000, 4, 0)],
    [2, 3, 4],
  );
  assertEquals([locks.grant("a", 5, 999), locks.renewWaiter("a", 2, 6, 999)], [0, notHeld]);
  assertEquals(locks.acquire("a", 100, 7, 1000), { kind: "lockHeld", remainingMs: 1000 });
  assertEquals([...locks.grantable(1000)], ["a"]);
  assertEquals([locks.grant("a", 8, 1000), locks.grant("a", 9, 1000)], [8, 0]);
  assertEquals(locks.held("a", 1000), { name: "a", token: 8, ticket: 3, leaseMs: 2000, expiresAtMs: 2000 });
  assertEquals([locks.renewWaiter("a", 3, 10, 1500), locks.renewWaiter("a", 4, 11, 1500)], [8, 0]);
  assertEquals([locks.dequeue("a", 3, 12, 3000), locks.held("a", 3000)?.token], [0, 12]);
  assertEquals([locks.release("a", 12, 13, 3000), locks.size], [0, 0]);
});

Deno.test("LockTable: only live waiters count towards the limit of a lock, and a full queue fits into a snapshot", () => {
  const machine = new KvMachine();
  let sequence = 0;
  const enqueue = (target: KvMachine, leaseMs: number, clusterTimeMs: number): Outcome =>
    target.apply({ kind: "enqueueLock", name: "a", leaseMs }, { sequence: ++sequence, clusterTimeMs });
  for (let count = 0; count <= maxWaitersPerLock; count++) enqueue(machine, count === 5 ? 100 : 1000, 1);
  for (const target of [restored(snapshotOf(machine)), machine]) {
    assertEquals(enqueue(target, 100, 100), { kind: "refused", message: "the lock already has 10000 waiters" });
    assertEquals(enqueue(target, 100, 101), sequence);
  }
});

Deno.test("LockTable: a jump in cluster time postpones the expiry of waiters too, so they keep their place and their lease", () => {
  const locks = new LockTable();
  locks.acquire("a", 1000, 1, 0);
  locks.enqueue("a", 500, 2, 0);
  locks.postpone(60_000);
  assertEquals(locks.release("a", 1, 3, 60_100), 0);
  assertEquals([locks.held("a", 60_499)?.ticket, locks.held("a", 60_500)], [2, null]);
});

Deno.test("LockTable: a snapshot after a jump in cluster time has the postponed holders and waiters", () => {
  const [locks, copy] = [new LockTable(), new LockTable()];
  locks.acquire("a", 1000, 1, 0);
  locks.enqueue("a", 500, 2, 0);
  locks.postpone(60_000);
  for (const lock of locks.freeze(60_100)) copy.load(lock);
  assertEquals(copy.held("a", 60_100)?.expiresAtMs, 61_000);
  copy.release("a", 1, 3, 60_100);
  assertEquals([copy.held("a", 60_499)?.ticket, copy.held("a", 60_500)], [2, null]);
});

slow.test("LockTable: a replica that is restored before each random command behaves like one that never is", () => {
  const options = { maxLocks: 3, maxLockWaiters: 5, cluster };
  const random = seededRandom(1);
  const pick = (count: number): number => Math.floor(random() * count);
  const machine = new KvMachine(options);
  const outcomes = new Set<string>();
  for (let [sequence, clusterTimeMs] = [1, 1]; sequence < 3000; sequence++, clusterTimeMs += pick(30)) {
    const [name, leaseMs, recent] = [`l${pick(4)}`, 100 + pick(400), Math.max(1, sequence - pick(15))];
    const operations: Operation[] = [
      { kind: "acquireLock", name, leaseMs },
      { kind: "pollLock", name, leaseMs },
      { kind: "enqueueLock", name, leaseMs },
      { kind: "enqueueLock", name, leaseMs },
      { kind: "releaseLock", name, token: recent },
      { kind: "renewLockWaiter", name, ticket: recent },
      { kind: "dequeueLock", name, ticket: recent },
      { kind: "grantLock", name },
    ];
    const operation = operations[pick(operations.length)] ?? { kind: "expireLeases" };
    const copy = new KvMachine(options);
    restore(copy, snapshotOf(machine));
    const outcome = machine.apply(operation, { sequence, clusterTimeMs });
    assertEquals(copy.apply(operation, { sequence, clusterTimeMs }), outcome, `command ${sequence}`);
    assertEquals(snapshotOf(copy), snapshotOf(machine), `command ${sequence}`);
    if (typeof outcome === "object") outcomes.add(outcome.kind);
  }
  assertEquals([...outcomes].sort(), ["failed", "lockHeld", "lockNotHeld", "refused"]);
});

Deno.test("LockTable: polling clients get a turn in the queue, during which the lock looks free", () => {
  const locks = new LockTable({ cluster });
  locks.acquire("a", 1000, 1, 0);
  assertEquals(locks.poll("a", 1000, 2, 0), { kind: "lockHeld", remainingMs: 1000 });
  locks.enqueue("a", 9000, 3, 0);
  assertEquals([locks.release("a", 1, 4, 100), locks.held("a", 100)], [0, null]);
  assertEquals(locks.acquire("a", 1000, 5, 200), { kind: "lockHeld", remainingMs: 400 });
  assertEquals([locks.poll("a", 1000, 6, 300), locks.held("a", 300)?.token], [6, 6]);
  assertEquals([locks.release("a", 6, 7, 400), locks.held("a", 400)?.ticket], [0, 3]);
  locks.enqueue("a", 9000, 8, 400);
  locks.release("a", 7, 9, 500);
  assertEquals([locks.grant("a", 10, 999), locks.grant("a", 11, 1000)], [0, 11], "an unused turn ends");
});

Deno.test("LockTable: a turn keeps nobody from a lock that has no other waiters", () => {
  const locks = new LockTable({ cluster });
  locks.acquire("a", 1000, 1, 0);
  locks.poll("a", 1000, 2, 0);
  locks.release("a", 1, 3, 100);
  assertEquals([locks.acquire("a", 1000, 4, 100), locks.poll("a", 1000, 5, 1100)], [4, 5]);
});

Deno.test("from cluster version 8, locks, waiters and leases fit into a share of the quota, even in a full store", () => {
  const cases: readonly (readonly [(at: number) => Operation, number])[] = [
    [(at) => ({ kind: "acquireLock", name: `lock ${1000 + at}`, leaseMs: 100 }), 448],
    [() => ({ kind: "enqueueLock", name: "a", leaseMs: 100 }), 256],
    [() => ({ kind: "grantLease", ttlMs: 100 }), 170],
  ];
  for (const [operationOf, fitting] of cases) {
    const granted = [firstVersions.limitsCoordination - 1, currentVersion].map((version) => {
      const machine = new KvMachine({ maxBytes: 1024 * 1024 });
      machine.usesVersion(version);
      let sequence = 0;
      const run = (operation: Operation, clusterTimeMs = 1): Outcome =>
        machine.apply(operation, { sequence: ++sequence, clusterTimeMs });
      assertEquals(run({ kind: "put", key: "k", value: "x".repeat(1024 * 1024 - 200) }), 1);
      const failures = Array.from({ length: 500 }, (_, at) => run(operationOf(at))).filter((one) =>
        typeof one !== "number"
      );
      for (const failure of failures) assertEquals(failure, full);
      run({ kind: "expireLeases" }, 101);
      assertEquals([machine.state.locks.memoryBytes, machine.state.leases.size], [0, 0]);
      return 500 - failures.length;
    });
    assertEquals(granted, [500, fitting]);
  }
});

Deno.test("LockTable: a command at a limit does not sweep the expired entries that are not in its way", () => {
  const backlog = 1_000;
  /** Returns a table in which the waiters of many locks expire at time 100. */
  const tableOf = (maxLocks: number): LockTable => {
    const locks = new LockTable({ maxLocks });
    for (let at = 0; at < backlog; at++) {
      locks.acquire(`${at}`, 1_000, 2 * at + 1, 0);
      locks.enqueue(`${at}`, 100, 2 * at + 2, 0);
    }
    return locks;
  };
  const [allLive, oneExpired, longQueue] = [tableOf(backlog), tableOf(backlog + 1), tableOf(backlog + 1)];
  assertEquals(allLive.acquire("new", 1_000, 5_000, 200), full);
  oneExpired.acquire("old", 150, 4_000, 0);
  assertEquals(oneExpired.acquire("new", 1_000, 5_000, 200), 5_000);
  for (let at = 0; at <= maxWaitersPerLock; at++) longQueue.enqueue("hot", at === 7 ? 150 : 1_000, 4_000 + at, 0);
  const tickets = [20_000, 20_001].map((ticket) => longQueue.enqueue("hot", 1_000, ticket, 200));
  assertEquals(tickets.map((outcome) => typeof outcome === "number"), [true, false]);
  for (const locks of [allLive, oneExpired, longQueue]) assert(locks.counts(200).expired > backlog - 10);
});

Deno.test("LockTable: forgetting the queues removes all waiters and tickets, and keeps the holders", () => {
  const [locks, plain] = [new LockTable(), new LockTable()];
  for (const [name, token] of [["a", 10], ["b", 20]] as const) {
    plain.acquire(name, 1000, token, 0);
    for (const ticket of [token, token + 1, token + 2]) assertEquals(locks.enqueue(name, 1000, ticket, 0), ticket);
  }
  locks.forgetQueues();
  const stateOf = (table: LockTable): unknown[] => [[...table.freeze(0)], table.counts(0), table.memoryBytes];
  assertEquals(stateOf(locks), stateOf(plain));
  assertEquals(locks.renewWaiter("a", 11, 30, 0), notHeld);
  assertEquals([locks.release("a", 10, 31, 0), locks.held("a", 0)], [0, null]);
});
