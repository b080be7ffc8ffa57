/**
 * Refuses a call that lacks `{ tx }` while a transaction's function runs. The transaction then fails too.
 *
 * The async context decides nothing else. It cannot tell whose call that is, because limiters and loaders run one
 * request's task in the context of another. For the same reason a scope must end: a busy limiter keeps its context.
 *
 * @module
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { invalid } from "./errors.ts";
import type { Clock } from "../../raft/common/ports/clock.ts";

/** Each copy of this library that a program has loaded reads this, so its shape must stay. */
interface Scope {
  isActive(): boolean;
  /** Receives the error of each call that is refused in it. */
  readonly refusals: { add(error: Error): void };
  /** In a schema or in the function of an update: the state of the attempt whose write waits for that code. */
  readonly waiter?: object;
}

/** All that the async context knows of an attempt, so that a timer keeps no records in memory. */
export class AttemptStatus {
  #isOpen = true;
  #refusal: Error | null = null;

  /** Whether the attempt accepts calls. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** The error of the first call that lacked `{ tx }`, in any scope of the attempt. */
  get refusal(): Error | null {
    return this.#refusal;
  }

  readonly refusals: Scope["refusals"] = {
    add: (error) => {
      this.#refusal ??= error;
    },
  };

  close(): void {
    this.#isOpen = false;
  }
}

/**
 * A function with a refused call has forgotten `{ tx }`. The rest of its `Promise.all` must not commit half of the
 * transaction, so its scope lasts for this many more milliseconds.
 */
const leftoversMs = 10_000;

/** The storage is created on first use, because it slows all promises of some runtimes. */
const scopes = Symbol.for("balsa.transact");
const shared = globalThis as { [scopes]?: AsyncLocalStorage<Scope> };

function runIn<Result>(scope: Scope, run: () => Result): Result {
  shared[scopes] ??= new AsyncLocalStorage();
  return shared[scopes].run(scope, run);
}

function activeScope(): Scope | undefined {
  const scope = shared[scopes]?.getStore();
  return scope?.isActive() ? scope : undefined;
}

/** Runs the function of a transaction, or of a `transact` within it. */
export async function runFunction<Result>(
  status: AttemptStatus,
  clock: Clock,
  run: () => Result | Promise<Result>,
): Promise<Result> {
  let endedMs: number | null = null;
  function isActive(): boolean {
    if (endedMs === null) return true;
    return status.refusal !== null && clock.monotonicMs() < endedMs + leftoversMs;
  }
  try {
    return await runIn({ isActive, refusals: status.refusals }, run);
  } finally {
    endedMs = clock.monotonicMs();
  }
}

/** Runs a schema or the function of an update, for a write of the attempt with this state. */
export function runForWrite<Result>(waiter: AttemptStatus, run: () => Result): Result {
  return runIn({ isActive: () => waiter.isOpen, refusals: waiter.refusals, waiter }, run);
}

/** Whether a write of the attempt with this state waits for the calling code. */
export const isAwaitedBy = (waiter: object): boolean => activeScope()?.waiter === waiter;

/** Throws if a transaction's function seems to make a call that has no option `tx`. */
export function refuseInScope(name: string): void {
  const scope = activeScope();
  if (scope === undefined) return;
  const advice = scope.waiter === undefined
    ? "give it that option. If it is no part of the transaction, such as another request's task in a shared limiter"
    : "move it from the schema or update() into the transaction's function. If the commit need not check it";
  const error = invalid(`Cannot call ${name} within transact() without { tx }; ${advice}, give it { tx: null }`);
  scope.refusals.add(error);
  throw error;
}

/** Whether a transaction's function seems to make the current call. */
export const isInScope = (): boolean => activeScope() !== undefined;
