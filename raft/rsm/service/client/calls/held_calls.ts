/**
 * The calls that wait for earlier calls on their keys (`../order/call_order.ts`).
 *
 * @module
 */
import { LinkedList } from "../../../../common/containers/linked_list.ts";
import { Batch, type BatchKind, type Call } from "./calls.ts";

/** The held calls of one client. They are encoded into batches that are never sent. */
export class HeldCalls {
  readonly #calls = new LinkedList<Call>();
  #batches: { [Kind in BatchKind]?: Batch } = {};

  /** Returns the batch that keeps the bytes of the next call. */
  batchFor(kind: BatchKind): Batch {
    const current = this.#batches[kind];
    if (current?.hasSpace) return current;
    const batch = new Batch(kind);
    this.#batches[kind] = batch;
    return batch;
  }

  add(call: Call): void {
    this.#calls.add(call);
  }

  remove(call: Call): void {
    this.#calls.remove(call);
    if (this.#calls.oldest === null) this.#batches = {};
  }

  /** Returns the calls, oldest first. */
  calls(): Call[] {
    const calls: Call[] = [];
    for (let call = this.#calls.oldest; call !== null; call = call.next) calls.push(call);
    return calls;
  }
}
