/**
 * Sends operations that have an idempotency key; see `kv/operations/idempotent.ts` for the cluster's side.
 *
 * @module
 */
import { ClerkError } from "./errors.ts";
import type { ClerkOptions, InternalWriteOptions, WriteOptions } from "./options.ts";
import type { ToResult } from "./results.ts";
import { defaultRetentionMs } from "../limits.ts";
import { type Idempotent, retentionMs as retentionLimits } from "../operations/idempotent.ts";
import { type BareOperation, type Operation, operations, operationText, stepsOf } from "../operations/mod.ts";
import { outcomeShape } from "../state/outcome_encoding.ts";
import { CborError } from "../../raft/common/encoding/cbor.ts";
import { CborWriter } from "../../raft/common/encoding/cbor_writer.ts";
import { integerProblem, ShapeError } from "../../raft/common/encoding/fields.ts";
import { trimToken } from "../../raft/common/encoding/token_text.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";
import { fingerprintOf, keyProblem, resultIn } from "../../raft/rsm/service/idempotency.ts";

/** An operation that has an idempotency key. */
type KeyedOperation = Idempotent<BareOperation>;

/** Executes a {@link KeyedOperation}. */
type Send = <Result>(keyed: KeyedOperation, options: WriteOptions, toResult: ToResult<Result>) => Promise<Result>;

/** Returns whether a call has an idempotency key. */
export function hasKey({ idempotencyKey }: WriteOptions): boolean {
  return idempotencyKey !== undefined && idempotencyKey !== null;
}

/** Returns the options for a request that must not use the idempotency key of its call. */
export function withoutKey<Options extends WriteOptions>(options: Options): Options {
  return hasKey(options) ? { ...options, idempotencyKey: undefined } : options;
}

/** Returns a call's result, or "reused" if another operation has taken its part of the idempotency key. */
export function unlessKeyReused<Result>(call: Promise<Result>): Promise<Result | "reused"> {
  return call.catch((error) => {
    if (error instanceof ClerkError && error.code === "idempotencyKeyReused") return "reused";
    throw error;
  });
}

/** Attaches idempotency keys to the operations of one Clerk. */
export class IdempotencyKeys {
  readonly #owner: string;
  readonly #retentionMs: number;

  /** Throws a {@link ClerkError} if the retention time is invalid. */
  constructor({ token, idempotency }: Pick<ClerkOptions, "token" | "idempotency">) {
    this.#owner = /^([\w-]{1,64})\./.exec(trimToken(token ?? ""))?.[1] ?? "";
    this.#retentionMs = idempotency?.retentionMs ?? defaultRetentionMs;
    const problem = integerProblem(this.#retentionMs, retentionLimits);
    if (problem !== null) throw new ClerkError("invalid", `Cannot create a Clerk: ${problem}`);
  }

  /** Executes an operation under the key in `options`. A repeat converts the stored outcome with `toResult`. */
  async execute<Result>(
    operation: Operation,
    options: WriteOptions,
    toResult: ToResult<Result>,
    send: Send,
  ): Promise<Result> {
    const outcome = await send(this.#keyed(operation, options), withoutKey(options), (outcome) => outcome);
    if (typeof outcome === "number") return toResult(outcome, operation, false);
    if (outcome.kind === "idempotencyKeyReused") {
      const key = quote(options.idempotencyKey ?? "");
      const problem = `the idempotency key ${key} was used for another request; use a new key for each request`;
      throw new ClerkError("idempotencyKeyReused", `Cannot ${operationText(operation)}: ${problem}`);
    }
    if (outcome.kind === "failed" && outcome.reason === "storeFull") {
      throw new ClerkError("storeFull", `Cannot ${operationText(operation)}: ${whyFull(operation)}`);
    }
    if (outcome.kind !== "replayed") return toResult(outcome, operation, false);
    options.onReplay?.();
    return toResult(resultIn(outcome.record, outcomeShape), operation, false);
  }

  #keyed(
    operation: Operation,
    { idempotencyKey, idempotencyPart = 0, attemptOf }: InternalWriteOptions,
  ): KeyedOperation {
    const invalid = (problem: string): ClerkError =>
      new ClerkError("invalid", `Cannot ${operationText(operation)}: ${problem}`);
    const problem = operation.kind === "idempotent" ? "it has one already" : keyProblem(idempotencyKey);
    if (problem !== null || operation.kind === "idempotent") {
      throw invalid(`the idempotency key is invalid: ${problem}`);
    }
    const encoded = new CborWriter(128);
    try {
      operations.write(encoded, operation);
    } catch (error) {
      throw error instanceof ShapeError || error instanceof CborError ? invalid(error.message) : error;
    }
    return {
      kind: "idempotent",
      owner: this.#owner,
      id: fingerprintOf(`${idempotencyPart} ${idempotencyKey}`),
      fingerprint: fingerprintOf(attemptOf ?? encoded.view()),
      retentionMs: this.#retentionMs,
      usesReserve: hasOnly(cleanupKinds, operation),
      isAttempt: attemptOf !== undefined,
      operations: [operation],
    };
  }
}

/** Explains "storeFull". The outcome does not say whether the record or the write itself found no space. */
function whyFull(operation: Operation): string {
  if (hasOnly(deletions, operation)) return "the store is too full to record the idempotency key; delete without one";
  return "the store is full, or idempotency records have used up their share of it (see balsa status); omit the " +
    "idempotency key, shorten idempotency.retentionMs (--api-retention), free some space, or raise the quota";
}

const deletions: ReadonlySet<string> = new Set<Operation["kind"]>(["delete", "deletePrefix", "revokeLease"]);

/** The operations that must work in a full store, because clients use them to make space. */
const cleanupKinds: ReadonlySet<string> = new Set<Operation["kind"]>([
  ...["delete", "deletePrefix", "expire", "persist", "grantLease", "keepLeaseAlive", "revokeLease"] as const,
  ...["acquireLock", "renewLock", "releaseLock", "enqueueLock", "renewLockWaiter", "dequeueLock"] as const,
]);

/** Returns whether an operation, or each step of a transaction, is of one of these kinds. */
function hasOnly(kinds: ReadonlySet<string>, operation: Operation): boolean {
  const steps = stepsOf(operation);
  return (steps.length > 0 ? steps : [operation]).every(({ kind }) => kinds.has(kind));
}
