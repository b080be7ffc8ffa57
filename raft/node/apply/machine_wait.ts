/**
 * A call of the state machine that has returned a promise.
 *
 * @module
 */
import type { LogIndex } from "../../core/types.ts";
import type { NodeContext } from "../contracts/context.ts";

/** A call is reported as stuck once it has taken this long, in milliseconds. */
export const stuckMs = 5_000;

/** Whether `await` would wait for `value`. Query builders and the promises of another realm are no `Promise`. */
export function isThenable<Value>(value: Value | PromiseLike<Value>): value is PromiseLike<Value> {
  return typeof value === "object" && value !== null && "then" in value && typeof value.then === "function";
}

/** Waits for one call. Its settlement only wakes the node, which acts on it in a turn, if it still runs. */
export class MachineWait {
  /** Resolves when the call has settled. If it has rejected, the node has failed. */
  readonly settled: Promise<void>;
  readonly #node: NodeContext;
  readonly #name: string;
  readonly #index: LogIndex;
  readonly #startedMs: number;
  #finish: (() => void) | null = null;
  #isReported = false;

  /** `call` resolves to the rest of the work. `name` and `index` identify it in events. */
  constructor(node: NodeContext, name: string, index: LogIndex, call: PromiseLike<() => void>) {
    this.#node = node;
    this.#name = name;
    this.#index = index;
    this.#startedMs = node.clock.monotonicMs();
    this.settled = Promise.resolve(call).then((finish) => {
      this.#finish = finish;
      node.wake();
    }, node.fail);
  }

  /** Whether {@link finish} may be called. */
  get isResolved(): boolean {
    return this.#finish !== null;
  }

  /** The time since the call, in milliseconds. */
  get elapsedMs(): number {
    return this.#node.clock.monotonicMs() - this.#startedMs;
  }

  /** Whether the call has taken {@link stuckMs}. */
  get isStuck(): boolean {
    return this.elapsedMs >= stuckMs;
  }

  /** Does the rest of the work. */
  finish(): void {
    if (this.#isReported) this.#node.emit?.("applyContinued", this.#describe("has settled"));
    this.#finish?.();
  }

  /** Reports that the call is stuck, once. */
  report(): void {
    if (this.#isReported) return;
    this.#isReported = true;
    this.#node.emit?.(
      "applyStuck",
      `${this.#describe("has not settled")}, and all later commands and reads wait for it. Check what it awaits: ` +
        "that must not be a command or a read. To give a promise to the caller, return { promise }",
    );
  }

  #describe(state: string): string {
    return `\`${this.#name}\` at index ${this.#index} ${state} after ${(this.elapsedMs / 1000).toFixed(1)} s`;
  }
}
