/**
 * Generators for leases, locks, elections and barriers. A generator is a function that makes random calls and checks
 * their results. Each client uses its own lock and election names, and only {@link expiry} lets anything expire, so all
 * results are predictable. Contention is tested by the workloads in `features/`.
 *
 * @module
 */
import { Barrier } from "../../../kv/client/locks/barrier.ts";
import { expectAnswer } from "../../../kv/client/results.ts";
import { Lock } from "../../../kv/client/locks/lock.ts";
import { maxLeaseMs, maxPageLeases, maxTtlMs, minLeaseMs, minTtlMs } from "../../../kv/limits.ts";
import type { LeaseState } from "../../../kv/operations/answers.ts";
import type { Client } from "./client.ts";
import { codeOf } from "./error_code.ts";
import { expectSame } from "./model.ts";
import { drawLease, execute, resultOf } from "./writes.ts";

/** A lease duration that is longer than any run. */
const longMs = maxLeaseMs;

/** Grants a lease that lasts until {@link revokeLease} revokes it. */
export function grantLease(client: Client): Promise<void> {
  const ttlMs = client.args.integer([longMs, maxTtlMs]);
  client.args.needsAllKeys();
  return client.call(() => client.clerk.grantLease(ttlMs), (lease) => void client.model.leases.add(lease));
}

export function keepLeaseAlive(client: Client): Promise<void> {
  const lease = drawLease(client);
  client.args.needsAllKeys();
  return client.call(() => client.clerk.keepLeaseAlive(lease), () => {
    expectSame(client.model.leases.has(lease), true, "whether the renewed lease exists", "lease");
  }, client.model.leases.has(lease) ? [] : ["unknownLease"]);
}

export function revokeLease(client: Client): Promise<void> {
  const lease = drawLease(client);
  client.args.needsAllKeys();
  return client.write({ kind: "revokeLease", lease }, () => client.clerk.revokeLease(lease));
}

/**
 * Compares the client's leases in `found` with the model's leases. Only model leases that pass `isWanted` are expected.
 */
function checkLeases({ model }: Client, found: readonly LeaseState[], isWanted: (lease: number) => boolean): void {
  const keysOf = (id: number): number =>
    model.keys({ prefix: "" }).filter((key) => model.entry(key)?.lease === id).length;
  const own = found.filter(({ id }) => model.leases.has(id)).map(({ id, keys }) => [id, keys]);
  expectSame(own, [...model.leases].filter(isWanted).map((id) => [id, keysOf(id)]), "the list of leases", "lease");
}

export function timeToLive(client: Client): Promise<void> {
  const lease = drawLease(client);
  client.args.needsAllKeys();
  return client.call(() => client.clerk.timeToLive(lease), (state) => {
    checkLeases(client, state === null ? [] : [state], (id) => id === lease);
  });
}

export function leases(client: Client): Promise<void> {
  client.args.needsAllKeys();
  return client.call(() => Array.fromAsync(client.clerk.leases()), (found) => checkLeases(client, found, () => true));
}

/** Tests the query `leases`, starting at a random id and with a random page size. */
export function leasesQuery(client: Client): Promise<void> {
  const [after, limit] = [client.random.pick([0, drawLease(client)]), client.args.integer([1, 2, maxPageLeases])];
  client.args.needsAllKeys();
  return client.call(() => client.service.read({ kind: "leases", after, limit }), (answer) => {
    const { leases } = expectAnswer("leases", answer);
    const last = leases.length < limit ? Infinity : leases[limit - 1]?.id ?? 0;
    checkLeases(client, leases, (id) => id > after && id <= last);
  });
}

/** Tests `Clerk.lease` and `HeldLease`. */
export function heldLease(client: Client): Promise<void> {
  client.args.needsAllKeys();
  return client.call(() => client.clerk.lease({ ttlMs: longMs }), async (granted) => {
    await using lease = granted;
    client.model.leases.add(lease.id);
    await execute(client, { kind: "putWithLease", key: client.args.key(), value: "", lease: lease.id });
    client.model.apply({ kind: "revokeLease", lease: lease.id });
    expectSame([lease.isHeld, await lease.release(), lease.isHeld], [true, true, false], "the lease", "lease");
  });
}

/** Lets a lock and several leases with attached keys expire at about the same time. */
export async function expiry(client: Client): Promise<void> {
  const { args, clerk, model, service } = client;
  await clerk.acquireLock(client.prefix + client.unique(), minLeaseMs);
  args.needsAllKeys();
  const grant = (): Promise<number[]> => Promise.all([1, 2, 3].map(() => clerk.grantLease(2 * minTtlMs)));
  await client.call(grant, async (leases) => {
    const prefix = client.prefix + client.unique();
    const put = (lease: number, at: number): Promise<unknown> => clerk.put(prefix + at, "", { lease }).catch(codeOf);
    for (const code of await Promise.all([...leases, ...leases].map(put))) {
      if (code !== undefined) expectSame(code, "unknownLease", "the error code of a put with a lease", "lease");
    }
    // Normally only the leader proposes `expireLeases`. Check that it does no harm when a client sends it.
    await service.execute({ kind: "expireLeases" });
    while (await clerk.count({ prefix }) > 0) await client.world.simulation.sleep(100);
    model.observe(await Array.fromAsync(clerk.scan({ prefix: client.prefix })), model.keys({ prefix: "" }));
  });
}

/** Tests the Clerk's low-level lock methods. */
export function lockCalls(client: Client): Promise<void> {
  const { args, clerk } = client;
  const [name, leaseMs] = [args.key(), args.integer([longMs])];
  return client.call(() => clerk.acquireLock(name, leaseMs), async (result) => {
    const token = result.kind === "acquired" ? result.token : 0;
    const found = [
      (await clerk.acquireLock(name, leaseMs)).kind,
      (await clerk.lockState(name)).token,
      await clerk.renewLock(name, token + 1),
      await clerk.renewLock(name, token),
      await clerk.releaseLock(name, token + 1),
      await clerk.releaseLock(name, token),
      await clerk.lockState(name),
    ];
    const expected = ["held", token, false, true, false, true, { token: 0, remainingMs: 0 }];
    expectSame(found, expected, "the list of results of the lock calls", "mutual-exclusion");
  });
}

/** Tests the lock operations and the lock query on locks that nobody holds. */
export function freeLock(client: Client): Promise<void> {
  const { args, random, service } = client;
  const name = args.key();
  if (random.chance(0.3)) {
    return client.call(() => service.read({ kind: "lock", name }), (answer) => {
      expectSame(expectAnswer("lock", answer).token, 0, "the token of a free lock", "mutual-exclusion");
    });
  }
  const operation = {
    kind: random.pick(["renewLock", "releaseLock"] as const),
    name,
    token: args.integer([1, 2 ** 48]),
  };
  return client.call(() => service.execute(operation), (outcome) => {
    expectSame(resultOf(outcome), "lockNotHeld", `the result of ${operation.kind}`, "mutual-exclusion");
  });
}

/** Tests the operations and the query of a lock's queue, and transactions that compare the lock's fencing token. */
export function lockQueue(client: Client): Promise<void> {
  const { args, clerk, model, service } = client;
  const [name, leaseMs] = [args.key(), args.integer([longMs])];
  const enqueue = (): Promise<number> => service.execute({ kind: "enqueueLock", name, leaseMs }).then(Number);
  const send = (kind: "renewLockWaiter" | "dequeueLock", ticket: number): Promise<unknown> =>
    service.execute({ kind, name, ticket }).then(resultOf);
  const tokenOf = async (ticket: number): Promise<number> =>
    expectAnswer("lock", await service.read({ kind: "lockGrant", name, ticket })).token;
  return client.call(enqueue, async (first) => {
    const [second, third] = [await enqueue(), await enqueue()];
    const found = [await tokenOf(first), await send("renewLockWaiter", third), await send("dequeueLock", second)];
    found.push(await clerk.releaseLock(name, first), await tokenOf(second), await send("renewLockWaiter", second));
    const token = await tokenOf(third);
    model.locks.set(name, token);
    const comparisons = [{ kind: "lock", lock: name, token: client.random.pick([first, token]) }] as const;
    const then = [{ kind: "put", key: name, value: "fenced" }] as const;
    await execute(client, { kind: "transaction", comparisons, then, else: [] });
    model.locks.delete(name);
    found.push(token > third, await send("renewLockWaiter", third), await send("dequeueLock", third));
    const expected = [first, 0, 0, true, 0, "lockNotHeld", true, token, 0];
    expectSame(found, expected, "the list of results of the queue's calls", "mutual-exclusion");
  });
}

/** Tests `Lock` and `HeldLock`. */
export function lock(client: Client): Promise<void> {
  const lock = new Lock(client.clerk, client.args.key(), { leaseMs: longMs });
  return client.call(() => client.clerk.lock(lock.name, { leaseMs: longMs }), async (acquired) => {
    await using first = acquired;
    const found = [await lock.tryAcquire(), await first.release()];
    await using second = await lock.tryAcquire();
    found.push((second?.token ?? 0) > first.token);
    expectSame(found, [null, true, true], "the list of results of the lock calls", "mutual-exclusion");
  });
}

/** Tests `Election` and `Leadership`. */
export function election(client: Client): Promise<void> {
  const { args, clerk, random } = client;
  const election = clerk.election(client.prefix + random.pick(["", "📁\0"]), { leaseMs: longMs });
  return client.call(() => election.campaign(""), async (won) => {
    await using leadership = won;
    const [{ token }, value] = [leadership, args.string()];
    await client.call(() => leadership.proclaim(value), async () => {
      for await (const leader of election.observe()) {
        return expectSame(leader, { value, token }, "the leader", "mutual-exclusion");
      }
    });
    const found = [
      await leadership.resign(),
      await election.leader(),
      await election.lead((lead) => lead.token > token),
    ];
    expectSame(found, [true, null, true], "the list of results of resign, leader and lead", "mutual-exclusion");
    const stop = new AbortController();
    await election.run((lead) => {
      expectSame(lead.token > token, true, "whether run has a later token", "mutual-exclusion");
      stop.abort();
    }, { signal: stop.signal });
  });
}

/** Tests `Barrier`. */
export function barrier(client: Client): Promise<void> {
  const barriers = [1, 2].map(() => new Barrier(client.clerk, client.prefix, 2));
  client.args.needsAllKeys();
  return client.call(() => barriers[0]?.clear() ?? Promise.resolve(), async () => {
    const count = (): Promise<number> => client.clerk.count({ prefix: `barrier/${client.prefix}/` });
    await Promise.all(barriers.map((barrier) => barrier.enter()));
    const inside = await count();
    await Promise.all(barriers.map((barrier) => barrier.leave()));
    expectSame([inside, await count()], [3, 0], "the number of a barrier's keys");
  });
}
