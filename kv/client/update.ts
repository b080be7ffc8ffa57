/**
 * Read-modify-write of one key: read it, compute the new value, write it if the key's version is unchanged, and
 * otherwise start again.
 *
 * At most one attempt succeeds. The next attempt starts only after the cluster has answered that the previous one
 * changed nothing, and an unknown outcome ends the call.
 *
 * With an idempotency key, the cluster stores the result of the successful attempt, which includes the written value.
 * The reads then carry the key too, so a repeated call gets that result before the caller's function could run again.
 *
 * @module
 */
import { ClerkError } from "./errors.ts";
import { hasKey } from "./idempotency.ts";
import type { CallOptions, GetOptions, Transaction, TransactionStep, TtlOptions, WriteOptions } from "./options.ts";
import { poll, sharedDeadline } from "./shared_time.ts";
import { keepsTtl } from "./ttl.ts";
import type { Turns } from "./turns.ts";
import type { TransactionResult } from "../state/results.ts";
import type { ReadResult } from "../state/store.ts";
import type { Value } from "../values.ts";
import { maxCounter } from "../../raft/encoding/fields.ts";
import { quote } from "../../raft/encoding/truncate.ts";
import type { Clock, Random } from "../../raft/ports/clock.ts";

/** The parts of a Clerk that {@link update} uses. */
interface UpdateClerk {
  readonly clock: Clock;
  readonly random: Random;
  getValue(key: string, options: GetOptions): Promise<ReadResult>;
  txn(transaction: Transaction<TransactionStep>, options: WriteOptions): Promise<TransactionResult>;
}

/** Computes a key's new value from its current value and version. Null deletes the key. */
type Change = (current: ReadResult) => Promise<Value | null>;

/**
 * How long a caller's function may hold up the Clerk's other updates of the key, in milliseconds. The function may
 * hang, or wait for one of those updates.
 */
const maxChangeMs = 100;

/** Updates a key, and returns the value that was written, or null if the key was deleted. */
export async function update(
  clerk: UpdateClerk,
  turns: Turns,
  key: string,
  change: Change,
  options: TtlOptions,
): Promise<Value | null> {
  const limits = sharedDeadline(options, clerk.clock);
  const endTurn = await turns.take(key, clerk.clock, limits);
  const timedChange: Change = (current) => {
    const timer = clerk.clock.after(maxChangeMs, endTurn);
    return change(current).finally(() => timer.cancel());
  };
  return await retryUntilWritten(clerk, key, timedChange, limits).finally(endTurn);
}

async function retryUntilWritten(
  clerk: UpdateClerk,
  key: string,
  change: Change,
  { ttlMs, keepTtl, idempotencyKey, onReplay, ...options }: TtlOptions,
): Promise<Value | null> {
  const isKeyed = hasKey({ idempotencyKey });
  // Only the removal of a TTL is marked, so that other updates keep the fingerprints of release 0.3.
  const removesTtl = ttlMs === undefined && keepTtl === false;
  const keyed = { idempotencyKey, onReplay, attemptOf: JSON.stringify(["update", key, removesTtl ? false : ttlMs]) };
  const get = { kind: "get", key } as const;

  /** Runs the steps if the key has this version. With an idempotency key, both branches end by reading the key. */
  const attempt = (version: number, steps: TransactionStep[], limits: CallOptions): Promise<TransactionResult> => {
    const compare = [{ key, version }];
    if (!isKeyed) return clerk.txn({ compare, then: steps }, limits);
    return clerk.txn({ compare, then: [...steps, get], else: [get] }, { ...limits, ...keyed });
  };

  const timeoutReason = "other clients keep changing it; allow more time with timeoutMs";
  return await poll(clerk, { ...options, attempt: `update ${quote(key)}`, timeoutReason }, async (limits) => {
    // No key has the version `maxCounter`, so that attempt succeeds only if it is answered with a stored result.
    const probe = isKeyed ? await attempt(maxCounter, [], limits) : null;
    if (probe?.succeeded) return valueOrNull(lastRead(probe));
    const current = probe === null
      ? await clerk.getValue(key, { ...limits, consistency: "linearizable" })
      : lastRead(probe);
    const value = await change(current);
    const lifetime = { ttlMs, keepTtl: ttlMs === undefined ? !removesTtl : keepsTtl({ ttlMs, keepTtl }) };
    const write: TransactionStep = value === null ? { kind: "delete", key } : { kind: "put", key, value, ...lifetime };
    const result = await attempt(current.version, [write], limits);
    if (!result.succeeded) return undefined;
    return isKeyed ? valueOrNull(lastRead(result)) : value;
  });
}

function lastRead({ results }: TransactionResult): ReadResult {
  const last = results.at(-1);
  if (last?.kind === "get") return last;
  throw new ClerkError("invalid", "Cannot update the key: the server returned no value");
}

function valueOrNull({ value, version }: ReadResult): Value | null {
  return version === 0 ? null : value;
}
