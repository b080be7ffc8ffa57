/**
 * The model of a lock: it has at most one holder, and each holder's fencing token is greater than all earlier tokens
 * (Kleppmann 2016, "How to do distributed locking").
 *
 * | function | argument | result |
 * |---|---|---|
 * | `acquire` | the holder's name | the fencing token, a whole number; null if the lock was held |
 * | `renew` | the fencing token | true if the lock was held under that token, false if not; nothing changes |
 * | `release` | the fencing token | null or true if the call released the lock; false if the lock was not held under that token |
 *
 * @module
 */
import type { Operation } from "./history.ts";
import { keyOf, type Model, ModelError, type Specification, specificationOf } from "./model.ts";

/** The holder of a lock, and what is known about its fencing tokens. */
export interface LockState {
  /** The holder's name; undefined if the lock is free. */
  readonly holder: string | undefined;
  /**
   * The most recently issued fencing token, or a lower bound on it if `isExact` is false. All future tokens are greater
   * than this value.
   */
  readonly token: number;
  /** False while the holder's token is unknown because its `acquire` never returned; `token` is then a lower bound. */
  readonly isExact: boolean;
  /**
   * The values above `token` that have been ruled out as the holder's token, in ascending order. A value is ruled out
   * when a `renew` or `release` with that value is refused. The list is empty if `isExact` is true.
   */
  readonly refused: readonly number[];
}

/** A call on a lock. */
export type LockInput =
  | { readonly kind: "acquire"; readonly holder: string }
  | { readonly kind: "release" | "renew"; readonly token: number };

/** The result of a call on a lock. */
export interface LockOutput {
  /**
   * Whether the call succeeded: it acquired the lock, released the lock, or (for `renew`) found the lock held under the
   * given token.
   */
  readonly isDone: boolean;
  /** The token that `acquire` returned; undefined for other calls. */
  readonly token?: number;
}

/** Options of {@linkcode lockModel}. */
export interface LockModelOptions {
  /**
   * Whether leases can expire, so that a held lock may pass to another holder without a release. The model then
   * requires only that each new holder has a greater token than the previous holder. Default: false.
   */
  readonly leasesExpire?: boolean;
}

/** Returns the model of one lock, which is initially free and has issued no token. */
export function lockModel(options: LockModelOptions = {}): Model<LockState, LockInput, LockOutput> {
  const { leasesExpire = false } = options;
  return {
    name: "lock",
    partitionKey: keyOf,
    input: readInput,
    output: readOutput,
    initial: () => ({ holder: undefined, token: 0, isExact: true, refused: [] }),
    step: (state, input, output) =>
      input.kind === "acquire"
        ? acquire(state, input.holder, output, leasesExpire)
        : renewOrRelease(state, input, output, leasesExpire),
    stateKey: (state) => JSON.stringify([state.holder ?? null, state.token, state.isExact, state.refused]),
    // A refused renewal or release is not read-only, because it can change the model's state. If the holder's token is
    // unknown, the refusal rules out one possible value. A refusal can also show that the lease has expired.
    isReadOnly: (input, output) => output?.isDone === false && input.kind === "acquire",
    describe(input, output) {
      const argument = input.kind === "acquire" ? JSON.stringify(input.holder) : `token ${input.token}`;
      const answer = output === undefined ? "" : !output.isDone ? " -> refused" : ` -> ${output.token ?? "done"}`;
      return `${input.kind}(${argument})${answer}`;
    },
    describeState,
  };
}

function describeState({ holder, token, isExact, refused }: LockState): string {
  if (holder === undefined) return `free, last token ${token}`;
  const more = isExact ? "" : refused.length === 0 ? " or more" : ` or more, except ${refused.join(", ")}`;
  return `held by ${JSON.stringify(holder)} under token ${token}${more}`;
}

/** Returns {@linkcode lockModel} as a specification for the checker. */
export function lockSpecification(options: LockModelOptions = {}): Specification {
  return specificationOf(lockModel(options));
}

function acquire(
  state: LockState,
  holder: string,
  output: LockOutput | undefined,
  leasesExpire: boolean,
): readonly LockState[] {
  const isFree = state.holder === undefined || leasesExpire;
  if (output?.isDone === false) return state.holder === undefined ? [] : [state];
  // An acquire whose outcome is unknown may have found the lock held, and changed nothing.
  if (!isFree) return output === undefined ? [state] : [];
  const token = output?.token;
  if (token === undefined) return [{ holder, token: state.token + 1, isExact: false, refused: [] }];
  return token > state.token ? [{ holder, token, isExact: true, refused: [] }] : [];
}

/** Applies a renewal or a release. */
function renewOrRelease(
  state: LockState,
  { kind, token }: Extract<LockInput, { readonly token: number }>,
  output: LockOutput | undefined,
  leasesExpire: boolean,
): readonly LockState[] {
  const mayBeHolders = state.isExact ? state.token === token : token >= state.token && !state.refused.includes(token);
  const isHeld = state.holder !== undefined && mayBeHolders;
  const holder = kind === "renew" ? state.holder : undefined;
  const after: LockState = { holder, token: Math.max(state.token, token), isExact: true, refused: [] };
  if (output === undefined) return isHeld && kind === "release" ? [after] : [state];
  if (output.isDone) return isHeld ? [after] : [];
  if (!isHeld) return [state];
  const others = state.isExact ? [] : [withRefused(state, token)];
  // If leases expire, the refusal has another explanation: the token was the holder's, but the lease had expired. An
  // expired lease stays expired, so the lock is free in that case.
  return leasesExpire ? [...others, { ...after, holder: undefined }] : others;
}

/** Returns the state in which `token` is ruled out as the holder's token. Used while the holder's token is unknown. */
function withRefused(state: LockState, token: number): LockState {
  const refused = [...state.refused, token].sort((left, right) => left - right);
  let lowest = state.token;
  while (refused[0] === lowest) {
    refused.shift();
    lowest++;
  }
  return { ...state, token: lowest, refused };
}

function readInput(operation: Operation): LockInput {
  const { f, value } = operation;
  if (f === "acquire") {
    if (typeof value === "string") return { kind: "acquire", holder: value };
    throw refusal(operation, `its argument must be the holder's name: found ${JSON.stringify(value)}`);
  }
  if (f === "release" || f === "renew") {
    if (isToken(value)) return { kind: f, token: value };
    throw refusal(operation, `its argument must be a fencing token, a whole number: found ${JSON.stringify(value)}`);
  }
  throw refusal(operation, "the model's functions are acquire, renew and release");
}

function readOutput(operation: Operation): LockOutput {
  const { f, result } = operation;
  if (f !== "acquire" && (result === null || typeof result === "boolean")) return { isDone: result !== false };
  if (f === "acquire" && result === null) return { isDone: false };
  if (f === "acquire" && isToken(result)) return { isDone: true, token: result };
  throw refusal(
    operation,
    `its answer must be ${f === "acquire" ? "a fencing token or null" : "null, true or false"}: found ${
      JSON.stringify(result)
    }`,
  );
}

function isToken(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}

function refusal(operation: Operation, reason: string): ModelError {
  return new ModelError("lock", operation, reason);
}
