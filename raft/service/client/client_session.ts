/**
 * The client side of a session: assigns serial numbers to batches.
 *
 * @module
 */
import type { Batch } from "./calls.ts";

/**
 * A client's view of its session: which batches have serial numbers, and from which one on the cluster must keep
 * results.
 */
export class ClientSession {
  /** Its id. */
  readonly id: number;
  #nextSerial = 1;
  /** Batches by serial number. Those before #first have ended; later ones may have, too. */
  #batches: Batch[] = [];
  #first = 0;

  /** Made when the cluster has opened the session. */
  constructor(id: number) {
    this.id = id;
  }

  /** The client has the results of all serial numbers below this one. */
  get lowestSerial(): number {
    return this.#batches[this.#first]?.firstSerial ?? this.#nextSerial;
  }

  /** Whether `count` more commands may be outstanding, when `most` are allowed. */
  hasRoomFor(count: number, most: number): boolean {
    return this.#nextSerial + count - this.lowestSerial <= most;
  }

  /** Gives a batch its serial numbers. */
  enlist(batch: Batch): void {
    batch.session = this.id;
    batch.firstSerial = this.#nextSerial;
    this.#nextSerial += batch.calls.length;
    this.#batches.push(batch);
  }

  /** Ends a batch. `rest` replaces it if only a part of it was answered. */
  end(batch: Batch, rest: readonly Batch[] = []): void {
    batch.hasEnded = true;
    if (rest.length > 0) this.#batches.splice(this.#batches.indexOf(batch), 1, ...rest);
    while (this.#batches[this.#first]?.hasEnded === true) this.#first++;
    // Batches that have ended hold their commands. Kept for long, they cost the garbage collector a fifth of all time.
    if (2 * this.#first < this.#batches.length) return;
    this.#batches = this.#batches.slice(this.#first);
    this.#first = 0;
  }
}
