/**
 * Tracks what is durable on a node's disk, based on completed writes. The record is independent of the Raft core's own
 * bookkeeping, which may be wrong.
 *
 * @module
 */
import type { EntryId, LogIndex, Term } from "../../../raft/core/types.ts";
import type { WriteBatch } from "../../../raft/storage/storage.ts";

/** The durable log of a node, tracked from one start of its process until that process ends. */
export class DurableRecord {
  /** Every entry up to this index is covered by a snapshot, or was replaced by a snapshot. */
  #start: LogIndex;
  #last: LogIndex;
  readonly #terms = new Map<LogIndex, Term>();

  /** Starts from the state found on disk at startup: a snapshot up to `start`, and the entries after it. */
  constructor(start: LogIndex, entries: readonly EntryId[]) {
    this.#start = this.#last = start;
    this.#append(entries);
  }

  /** Records that a batch has become durable. */
  written({ logStart, entries }: WriteBatch): void {
    if (logStart !== null) {
      this.#terms.clear();
      this.#start = this.#last = logStart.last.index;
    }
    this.#append(entries);
  }

  /** Whether this entry would survive a power cut now. */
  holds({ index, term }: EntryId): boolean {
    return index <= this.#start || this.#terms.get(index) === term;
  }

  #append(entries: readonly EntryId[]): void {
    const first = entries[0];
    if (first === undefined) return;
    for (let index = first.index; index <= this.#last; index++) this.#terms.delete(index);
    for (const { index, term } of entries) this.#terms.set(index, term);
    this.#last = entries.at(-1)?.index ?? this.#last;
  }
}
