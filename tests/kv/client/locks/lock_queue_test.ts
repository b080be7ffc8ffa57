/** Waiting for locks on a simulated cluster. The scenario in `tests/simulation/locks/` adds faults. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { ClerkError, Election, Lock } from "../../../../kv/mod.ts";
import { addToken } from "../../../simulation/operations/administration.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import { assertCode } from "../../assert_code.ts";
import { FakeCluster, operationsIn, type Seen, withClerks } from "../../fake_cluster.ts";
import { slow } from "../../../support/slow.ts";

const test = simulatedTests({ limitMs: 300_000 });

slow(test)(
  "lock queue: eight contenders take turns in a fixed order, across a failover",
  async (cluster, simulation) => {
    const first = await new Lock(cluster.client(), "l").acquire();
    const turns: number[] = [];
    const contenders: Promise<void>[] = [];
    for (let number = 0; number < 8; number++) {
      const lock = new Lock(cluster.client(`client${number}`), "l");
      contenders.push((async () => {
        for (let round = 0; round < 3; round++) {
          await using _held = await lock.acquire();
          turns.push(number);
          await simulation.sleep(100);
        }
      })());
      await simulation.sleep(500);
    }
    cluster.kill(cluster.leader() ?? "");
    await simulation.sleep(15_000);
    await first.release();
    await Promise.all(contenders);
    assertEquals(turns.join(""), "01234567".repeat(3));
  },
);

test(
  "lock queue: a handover does not wait for a heartbeat, whichever node the waiter knows",
  async (cluster, simulation) => {
    const lock = new Lock(cluster.client(), "l");
    for (const [id, address] of Object.entries(cluster.peers)) {
      const held = await lock.acquire();
      const waiting = new Lock(cluster.client(`client of ${id}`, {}, [address]), "l").acquire();
      await simulation.sleep(517);
      const releasedMs = simulation.nowMs;
      const [next] = await Promise.all([waiting, held.release()]);
      assert(simulation.nowMs - releasedMs < 5, `${simulation.nowMs - releasedMs} ms of virtual time through ${id}`);
      await next.release();
    }
  },
);

test("lock queue: a read-only observer of an election sees a dead leader's lock expire, although no client writes", {
  size: 1,
}, async (cluster, simulation) => {
  const [{ addresses }, ports] = [cluster, { ...cluster.platform(), token: undefined, timeoutMs: 10_000 }];
  const rights = { read: true, write: true, admin: true, prefix: null };
  const admin = await addToken(addresses, ports, { ...rights, name: "admin" });
  const readOnly = { ...rights, name: "observer", write: false, admin: false };
  const observer = cluster.client("observer", {
    token: await addToken(addresses, { ...ports, token: admin }, readOnly),
  });
  await new Election(cluster.client("leader", { token: admin }), "e", { leaseMs: 2_000 }).campaign("a");
  simulation.process("leader").kill();
  await simulation.sleep(1_000);
  const { remainingMs } = await observer.lockState("election/e");
  assert(remainingMs > 0 && remainingMs <= 1_000, `${remainingMs} ms are left`);
  const leaders = new Election(observer, "e").observe();
  assertEquals((await leaders.next()).value?.value, "a");
  assertEquals((await leaders.next()).value, null);
});

Deno.test("lock queue: a transaction writes only while the lock is held under its token", () =>
  withClerks(async (cluster, first) => {
    const write = (token: number, value: string): Promise<boolean> =>
      first.transaction({ compare: [{ lock: "l", token }], then: [{ kind: "put", key: "k", value }] });
    const result = await first.acquireLock("l", 1_000);
    assert(result.kind === "acquired");
    assertEquals([await write(result.token, "held"), await write(result.token + 1, "other token")], [true, false]);
    await cluster.clock.advance(1_000);
    assertEquals([await write(result.token, "expired"), await first.get("k")], [false, "held"]);
    await assertCode(write(0, ""), "invalid");
    const mixed = { key: "k", lock: "l", token: 1 };
    await assertRejects(() => first.transaction({ compare: [mixed] }), ClerkError, "as a separate comparison");
  }));

Deno.test("lock queue: a waiter sends only its renewals, and one that times out has left the queue", () =>
  withClerks(async (cluster, first, second) => {
    await first.acquireLock("l", 60_000);
    const before = cluster.seen.length;
    await assertCode(cluster.after(9_100, new Lock(second, "l").acquire({ timeoutMs: 9_000 })), "timeout");
    const seen = cluster.seen.slice(before);
    assertEquals(
      seen.flatMap(operationsIn).map(({ kind }) => kind),
      ["acquireLock", "enqueueLock", "renewLockWaiter", "renewLockWaiter", "dequeueLock"],
    );
    assertEquals(seen.filter(({ request }) => request.kind === "read"), []);
  }));

Deno.test("lock queue: a waiter whose long-poll queries are refused still gets the lock", () =>
  withClerks(async (cluster, first, second) => {
    const reply = { kind: "tooManyWaiting", message: "" } as const;
    cluster.script = ({ request }) => request.kind === "wait" ? { kind: "refuse", reply } : { kind: "serve" };
    const held = await new Lock(first, "l").acquire();
    const waiting = new Lock(second, "l", { leaseMs: 3_000 }).acquire();
    await cluster.clock.advance(500);
    await held.release();
    const next = await cluster.after(1_000, waiting);
    assertEquals(await next.release(), true);
  }));

Deno.test("lock queue: when a waiter gets the lock, its lease counts from when it sent its last renewal", () =>
  withClerks(async (cluster, first, second) => {
    const held = await new Lock(first, "l").acquire();
    const isRenewal = (seen: Seen): boolean => operationsIn(seen).some(({ kind }) => kind === "renewLockWaiter");
    cluster.script = (seen) => isRenewal(seen) ? { kind: "serveAfter", delayMs: 200 } : { kind: "serve" };
    const waiting = new Lock(second, "l", { leaseMs: 3_000 }).acquire();
    while (!cluster.seen.some(isRenewal)) await cluster.clock.advance(10);
    await cluster.clock.advance(500);
    await held.release();
    const next = await waiting;
    assert(next.remainingMs <= 2_500, `${next.remainingMs} ms remain`);
    await next.release();
  }));

Deno.test("lock queue: each limit on locks, waiters and leases is reported by its name", async () => {
  await using cluster = await FakeCluster.start(1);
  cluster.machine = cluster.newMachine({ maxLocks: 1, maxLockWaiters: 0, maxLeases: 0 });
  await using clerk = cluster.clerk();
  await clerk.acquireLock("l", 60_000);
  const calls = [
    [() => new Lock(clerk, "other").acquire(), /quota allows no more.*already has \d+ locks;/],
    [() => new Lock(clerk, "l").acquire(), /already has \d+ waiters for locks;/],
    [() => clerk.grantLease(1_000), /quota allows no more.*already has \d+ leases;/],
  ] as const;
  for (const [call, pattern] of calls) {
    const { code, message } = await assertRejects(call, ClerkError);
    assert(code === "storeFull" && pattern.test(message), `${code}: ${message}`);
  }
});
