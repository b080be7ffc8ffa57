/**
 * One consumer of a view.
 *
 * @module
 */
import { viewOf } from "./feed.ts";
import type { RecordStore } from "./store.ts";
import type { View, ViewListener, ViewResult } from "./view.ts";
import { ClerkError } from "../../client/errors.ts";
import type { LiveReader } from "../../client/watches/live_controls.ts";
import type { Plan } from "../../state/query/plan.ts";
import { offAbort, onAbort } from "../../../raft/common/runtime/abort_listeners.ts";

/** See {@link LiveReader}. */
export class Reader implements LiveReader, ViewListener {
  readonly #store: RecordStore;
  readonly #plan: Plan;
  readonly #signal: AbortSignal | undefined;
  /** The calls of {@link next} that wait. */
  readonly #calls: PromiseWithResolvers<ViewResult | null>[] = [];
  #view: View | null = null;
  #latest: ViewResult | null = null;
  #delivered: ViewResult | null = null;
  #hasEnded = false;
  /** Set until a call has reported it. */
  #failure: { readonly error: unknown } | null = null;

  constructor(store: RecordStore, plan: Plan, signal: AbortSignal | undefined) {
    this.#store = store;
    this.#plan = plan;
    this.#signal = signal;
  }

  dueMs(): number {
    return this.#view?.dueMsOf(this) ?? Infinity;
  }

  next(): Promise<ViewResult | null> {
    if (this.#view === null && !this.#hasEnded) this.#start();
    const call = Promise.withResolvers<ViewResult | null>();
    this.#calls.push(call);
    this.#answer();
    return call.promise;
  }

  close(): void {
    this.#end(null);
  }

  onResult(result: ViewResult): void {
    this.#latest = result;
    this.#answer();
  }

  onError(error: unknown): void {
    this.#end({ error });
  }

  #start(): void {
    if (this.#signal?.aborted) return this.#abort();
    this.#view = viewOf(this.#store, this.#plan);
    this.#view.join(this);
    onAbort(this.#signal, this.#abort);
  }

  readonly #abort = (): void => {
    const cause = this.#signal?.reason;
    this.onError(new ClerkError("aborted", "Cannot continue the live query: its signal was aborted", { cause }));
  };

  #end(failure: { readonly error: unknown } | null): void {
    this.#hasEnded = true;
    this.#failure = failure;
    offAbort(this.#signal, this.#abort);
    this.#view?.leave(this);
    this.#view = null;
    this.#latest = null;
    this.#delivered = null;
    this.#answer();
  }

  #answer(): void {
    if (this.#hasEnded) return this.#answerEnd();
    // A result may have changed back while the consumer was busy.
    if (this.#calls.length === 0 || this.#latest?.json === this.#delivered?.json) return;
    this.#delivered = this.#latest;
    this.#calls.shift()?.resolve(this.#latest);
  }

  #answerEnd(): void {
    for (const { resolve, reject } of this.#calls.splice(0)) {
      if (this.#failure === null) resolve(null);
      else reject(this.#failure.error);
      this.#failure = null;
    }
  }
}
