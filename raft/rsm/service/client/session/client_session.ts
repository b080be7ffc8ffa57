/**
 * The client side of a session. It assigns a serial number to each command of a batch. The cluster keeps each command's
 * result under that number, so that it can answer a retry without executing the command again.
 *
 * @module
 */
import type { Batch } from "../calls/calls.ts";

/** Tracks which batches have serial numbers, and the lowest serial number whose result the cluster must keep. */
export class ClientSession {
  readonly id: number;
  #nextSerial = 1;
  /**
   * The batches, in serial number order. All batches before #first are complete. Later batches may also be complete.
   */
  #batches: Batch[] = [];
  #first = 0;

  /** `id` is the id that the cluster assigned. */
  constructor(id: number) {
    this.id = id;
  }

  /** The lowest serial number whose result is still needed. The client has the results of all lower serial numbers. */
  get lowestSerial(): number {
    return this.#batches[this.#first]?.firstSerial ?? this.#nextSerial;
  }

  /** Whether `count` more commands can be sent without exceeding `limit` outstanding commands. */
  hasCapacityFor(count: number, limit: number): boolean {
    return this.#nextSerial + count - this.lowestSerial <= limit;
  }

  /** Assigns the next serial numbers to a batch. */
  assignSerials(batch: Batch): void {
    batch.joinedSession(this.id, this.#nextSerial);
    this.#nextSerial += batch.calls.length;
    this.#batches.push(batch);
  }

  /**
   * Marks a batch as complete, which means that its results are no longer needed. If some of its calls will be retried,
   * `rest` holds them as new batches, which replace `batch` in the list.
   */
  complete(batch: Batch, rest: readonly Batch[] = []): void {
    batch.completed();
    if (rest.length > 0) this.#batches.splice(this.#batches.indexOf(batch), 1, ...rest);
    while (this.#batches[this.#first]?.isComplete === true) this.#first++;
    // Drop the completed batches as soon as they make up half of the array. They still reference their commands, and
    // keeping them for longer makes garbage collection take 20% of the running time.
    if (2 * this.#first < this.#batches.length) return;
    this.#batches = this.#batches.slice(this.#first);
    this.#first = 0;
  }
}
