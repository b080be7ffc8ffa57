/**
 * A client's queue of unsent batches. It groups calls into batches and reuses their buffers.
 *
 * @module
 */
import type { CborWriter } from "../../encoding/cbor_writer.ts";
import { Batch, type BatchKind } from "./calls.ts";
import { LinkedList } from "../../collections/linked_list.ts";
import { clientLimits } from "./options.ts";

/** How many buffers are kept for later batches. */
const maxWriters = 16;

/** Batches that are not in flight. */
export class BatchQueue {
  readonly #toRetry = new LinkedList<Batch>();
  readonly #unsent = new LinkedList<Batch>();
  /** In send order: batches to retry, then batches that were never sent. */
  readonly lists: readonly LinkedList<Batch>[] = [this.#toRetry, this.#unsent];
  /**
   * For each kind, the batch that still accepts calls. This is a plain object, because constantly adding and deleting
   * Map entries would slow down garbage collection; see {@link LinkedList}.
   */
  readonly #collecting: { [Kind in BatchKind]?: Batch | undefined } = {};
  readonly #writers: CborWriter[] = [];

  /** Returns the batch for the next call of a kind. With `isAlone`, the call gets a separate batch. */
  batchFor(kind: BatchKind, isAlone: boolean): Batch {
    const { callsPerBatch, bytesPerBatch } = clientLimits;
    const current = isAlone ? undefined : this.#collecting[kind];
    if (current !== undefined && current.calls.length < callsPerBatch && current.writer.length < bytesPerBatch) {
      return current;
    }
    const batch = new Batch(kind, this.#writers.pop());
    this.#collecting[kind] = isAlone ? undefined : batch;
    this.#unsent.add(batch);
    return batch;
  }

  /** Queues a batch for a retry. */
  retry(batch: Batch): void {
    this.#toRetry.add(batch);
  }

  /** Takes a batch out of one of the {@link lists}. The batch then accepts no further calls. */
  take(list: LinkedList<Batch>, batch: Batch): void {
    list.remove(batch);
    if (this.#collecting[batch.kind] === batch) this.#collecting[batch.kind] = undefined;
  }

  /** Reuses the buffer of a completed batch. */
  recycle({ writer }: Batch): void {
    if (this.#writers.length >= maxWriters || writer.length > 2 * clientLimits.bytesPerBatch) return;
    writer.reset();
    this.#writers.push(writer);
  }
}

/**
 * Returns the batches of several lists. This is not a generator, because a generator would be too slow when a thousand
 * clients each call it ten times a second.
 */
export function batchesIn(lists: readonly LinkedList<Batch>[]): Batch[] {
  const batches: Batch[] = [];
  for (const list of lists) for (let batch = list.oldest; batch !== null; batch = batch.next) batches.push(batch);
  return batches;
}
