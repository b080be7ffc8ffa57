/**
 * The routes of locks and elections. The API never renews a lock for its client.
 *
 * @module
 */
import { asStream, type Call } from "./call.ts";
import { json, noContent, Problem, problem, type Reply } from "./replies.ts";
import { invalid } from "./request.ts";
import { electionKey, proclamation } from "../client/election.ts";
import { ClerkError } from "../client/errors.ts";
import { defaultTtlMs } from "../client/options.ts";
import { quote } from "../../raft/encoding/truncate.ts";
import { sleep } from "../../raft/ports/clock.ts";

/** The pause before a waiter that is not in the lock's queue tries again, in milliseconds. */
const retryMs = 100;

/** The parts of an idempotency key in each round: an attempt, two for the queue, and one that {@link campaign} uses. */
const partsPerRound = 4;

/** A lock that a request has acquired. Its lease lasts at least until `expiresMs`, in monotonic milliseconds. */
interface Grant {
  readonly token: number;
  readonly expiresMs: number;
}

/**
 * Acquires a lock; returns null if another client still holds it after the request's `wait`. Every attempt has the
 * normal timeout, and `wait` limits only the time in the queue. So however short it is, the outcome is known.
 *
 * With an idempotency key, all copies of the request get the same fencing token, or none does. So only a stored result
 * ends their wait, and no copy releases the lock.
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
      if (isReplayed) return await confirm(call, name, result.token, leaseMs);
      if (keyed || !signal.aborted) return { token: result.token, expiresMs: sentAtMs + leaseMs };
      // The client has disconnected, so nobody would learn the token.
      await release(call, name, result.token);
    }
    if (keyed ? wait === 0 : clock.monotonicMs() >= deadlineMs) return null;
    // After the queue, one more attempt shows whether the lock is held or the cluster is unavailable.
    const outcome = await asStream(call, () => clerk.lockQueue.wait(name, leaseMs, deadlineMs, signal, keyed));
    if (outcome.kind === "granted") {
      const { token } = outcome;
      return keyed ? await confirm(call, name, token, leaseMs) : { token, expiresMs: outcome.sentAtMs + leaseMs };
    }
    if (keyed && outcome.kind !== "expired") return null;
    await sleep(clock, Math.max(0, Math.min(retryMs, deadlineMs - clock.monotonicMs())));
  }
}

/** A stored grant may be old. A renewal shows whether it still holds, and needs no right to read. */
async function confirm({ clerk }: Call, name: string, token: number, leaseMs: number): Promise<Grant> {
  const sentAtMs = clerk.clock.monotonicMs();
  const isHeld = await clerk.renewLock(name, token).catch((error) => {
    throw unfinished(name, error);
  });
  return { token, expiresMs: isHeld ? sentAtMs + leaseMs : sentAtMs };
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

function granted({ clerk }: Call, { token, expiresMs }: Grant): Reply {
  return json({ token, remainingMs: Math.max(0, Math.floor(expiresMs - clerk.clock.monotonicMs())) });
}

/** Acquires the lock in the path. */
export async function acquireLock(call: Call): Promise<Reply> {
  const grant = await acquire(call, call.name);
  if (grant !== null) return granted(call, grant);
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
  const { clerk, name, body, once } = call;
  if (typeof body !== "string") throw invalid("the body is binary; proclaim text in UTF-8");
  const key = electionKey(name);
  const grant = await acquire(call, key);
  if (grant === null) {
    return problem("lockHeld", `Cannot lead election ${quote(name)}: another client leads; retry with ?wait=30s`);
  }
  const { token } = grant;
  const then = [{ kind: "put", key, value: proclamation({ token, value: body }) }] as const;
  try {
    const isHeld = await clerk.transaction({ compare: [{ lock: key, token }], then }, { ...once, idempotencyPart: 3 });
    return isHeld ? granted(call, grant) : notHeld(key, token);
  } catch (error) {
    if (!(error instanceof ClerkError) || error.code === "idempotencyKeyReused") throw error;
    // A repeat of the request may have succeeded, unless the value itself is invalid.
    if (once.idempotencyKey !== undefined && error.code !== "invalid") throw unfinished(key, error);
    await release(call, key, token);
    throw error;
  }
}

/** Reads the leader of an election. */
export async function getLeader({ clerk, name }: Call): Promise<Reply> {
  const leader = await clerk.election(name).leader();
  return leader === null ? problem("noLeader", `Election ${quote(name)} has no leader`) : json(leader);
}
