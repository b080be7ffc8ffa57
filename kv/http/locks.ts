/**
 * The routes of locks and elections. The API never renews a lock for its client.
 *
 * @module
 */
import { asStream, type Call } from "./call.ts";
import { json, noContent, Problem, problem, type Reply } from "./replies.ts";
import { invalid } from "./request.ts";
import { electionKey, proclamation } from "../client/locks/election.ts";
import { coreOf } from "../client/core.ts";
import { ClerkError } from "../client/errors.ts";
import { unlessKeyReused } from "../client/idempotency.ts";
import { defaultTtlMs } from "../client/options.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";
import { sleep } from "../../raft/common/ports/clock.ts";

/** The pause before a waiter that is not in the lock's queue tries again, in milliseconds. */
const retryMs = 100;

/** The parts of an idempotency key in each round: an attempt, two for the queue, and one that {@link proclaim} uses. */
const partsPerRound = 4;

/** A lock that a request has acquired. */
interface Grant {
  readonly token: number;
  /** The lease lasts at least until then, in monotonic milliseconds; null for a stored grant, which may be old. */
  readonly expiresMs: number | null;
}

/**
 * Acquires a lock; returns null if another client still holds it after the request's `wait`. Every attempt has the
 * normal timeout, and `wait` limits only the time in the queue. So however short it is, the outcome is known.
 *
 * With an idempotency key, all copies of the request get the same fencing token, or none does, whatever their `wait`.
 * So only a stored result ends their wait, and no copy releases the lock.
 */
async function acquire(call: Call, name: string): Promise<Grant | null> {
  const { clerk, once, query: { ttl: leaseMs = defaultTtlMs, wait = 0 } } = call;
  const { clock } = clerk;
  const deadlineMs = clock.monotonicMs() + wait;
  const signal = wait === 0 ? new AbortController().signal : call.request.signal();
  const { idempotencyKey } = once;
  for (let idempotencyPart = 0;; idempotencyPart += partsPerRound) {
    const keyed = idempotencyKey === undefined ? undefined : { idempotencyKey, idempotencyPart };
    if (!keyed && signal.aborted) return null;
    const sentAtMs = clock.monotonicMs();
    let isReplayed = false;
    const onReplay = (): void => {
      isReplayed = true;
      once.onReplay?.();
    };
    const result = await clerk.acquireLock(name, leaseMs, { ...keyed, onReplay });
    if (result.kind === "acquired") {
      if (isReplayed) return { token: result.token, expiresMs: null };
      if (keyed || !signal.aborted) return { token: result.token, expiresMs: sentAtMs + leaseMs };
      // The client has disconnected, so nobody would learn the token.
      await release(call, name, result.token);
    }
    if (!keyed && clock.monotonicMs() >= deadlineMs) return null;
    if (keyed && wait === 0 && await coreOf(clerk).lockQueue.decline(name, keyed)) return null;
    // After the queue, one more attempt shows whether the lock is held or the cluster is unavailable.
    const outcome = await asStream(call, () => coreOf(clerk).lockQueue.wait(name, leaseMs, deadlineMs, signal, keyed));
    if (outcome.kind === "granted") {
      return { token: outcome.token, expiresMs: keyed ? null : outcome.sentAtMs + leaseMs };
    }
    if (keyed && outcome.kind !== "expired") return null;
    await sleep(clock, Math.max(0, Math.min(retryMs, deadlineMs - clock.monotonicMs())));
  }
}

/** Returns when a stored grant expires. A renewal shows whether it still holds, and needs no right to read. */
async function confirm({ clerk, query: { ttl = defaultTtlMs } }: Call, name: string, token: number): Promise<number> {
  const sentAtMs = clerk.clock.monotonicMs();
  const isHeld = await clerk.renewLock(name, token).catch((error) => {
    throw unfinished(name, error);
  });
  return isHeld ? sentAtMs + ttl : sentAtMs;
}

function unfinished(name: string, { message }: Error): Problem {
  return new Problem("unknown", `Lock ${quote(name)} may be held until its ttl ends. ${message}`);
}

/** Releases a lock that the client will not get. Throws "unknown" if the lock may still be held. */
async function release({ clerk }: Call, name: string, token: number): Promise<void> {
  await clerk.releaseLock(name, token).catch((error) => {
    throw unfinished(name, error);
  });
}

async function granted(call: Call, name: string, grant: Grant): Promise<Reply> {
  const { token } = grant;
  const expiresMs = grant.expiresMs ?? await confirm(call, name, token);
  return json({ token, remainingMs: Math.max(0, Math.floor(expiresMs - call.clerk.clock.monotonicMs())) });
}

/** Acquires the lock in the path. */
export async function acquireLock(call: Call): Promise<Reply> {
  const grant = await acquire(call, call.name);
  if (grant !== null) return await granted(call, call.name, grant);
  return problem("lockHeld", `Cannot acquire lock ${quote(call.name)}: another client holds it; retry with ?wait=30s`);
}

/** Renews or releases the lock `name` under the request's fencing token. */
export async function asHolder(call: Call, method: "renewLock" | "releaseLock", name: string): Promise<Reply> {
  const { token = 0 } = call.query;
  return await call.clerk[method](name, token, call.once) ? noContent : notHeld(name, token);
}

function notHeld(name: string, token: number): Reply {
  return problem("lockNotHeld", `Lock ${quote(name)} is not held under token ${token}`);
}

/** Acquires an election's lock and proclaims the body, as `Election.campaign` does. */
export async function campaign(call: Call): Promise<Reply> {
  const { name, body } = call;
  if (typeof body !== "string") throw invalid("the body is binary; proclaim text in UTF-8");
  const key = electionKey(name);
  const grant = await acquire(call, key);
  if (grant === null) {
    return problem("lockHeld", `Cannot lead election ${quote(name)}: another client leads; retry with ?wait=30s`);
  }
  // A stored grant is renewed only afterwards, or the repeats of a failing campaign would hold the lock for ever.
  return await proclaim(call, key, grant.token, body) ? await granted(call, key, grant) : notHeld(key, grant.token);
}

/**
 * Writes the leader's value, and returns whether the lock was still held. If that fails, it releases the lock, unless a
 * copy of the request could lead with it.
 */
async function proclaim(call: Call, key: string, token: number, value: string): Promise<boolean> {
  const { clerk, once } = call;
  const options = { ...once, idempotencyPart: 3 };
  const then = [{ kind: "put", key, value: proclamation({ token, value }) }] as const;
  const write = (): Promise<boolean> => clerk.transaction({ compare: [{ lock: key, token }], then }, options);
  try {
    return await write();
  } catch (error) {
    if (!(error instanceof ClerkError)) throw error;
    if (once.idempotencyKey === undefined || error.code === "invalid") {
      await release(call, key, token);
      throw error;
    }
    if (error.code !== "storeFull" && error.code !== "idempotencyKeyReused") throw unfinished(key, error);
  }
  // The release has the same part of the idempotency key as the write, so the cluster accepts only one of the two.
  const released = await unlessKeyReused(clerk.releaseLock(key, token, options)).catch((error) => {
    throw unfinished(key, error);
  });
  if (released !== "reused") {
    const cause = "the store was full, or idempotency records had used up their share of it (see balsa status)";
    const advice = "free some space and use a new Idempotency-Key, or omit it";
    throw new ClerkError("storeFull", `Cannot lead election ${quote(call.name)}: ${cause}; ${advice}`);
  }
  // A copy has proclaimed. Fetch its result, which fails if its value was another.
  return await write().catch((error) => {
    throw error.code === "idempotencyKeyReused" ? error : unfinished(key, error);
  });
}

/** Reads the leader of an election. */
export async function getLeader({ clerk, name }: Call): Promise<Reply> {
  const leader = await clerk.election(name).leader();
  return leader === null ? problem("noLeader", `Election ${quote(name)} has no leader`) : json(leader);
}
