/**
 * The cluster-wide committed log: every entry that any node has ever considered committed.
 *
 * @module
 */
import type { EntryId, LogIndex, Term } from "../../../raft/core/types.ts";

/** What was committed at one log index. */
export interface CommittedSlot {
  /** Term of the entry. */
  readonly term: Term;
  /** currentTerm of the first node to commit the entry. */
  readonly committedInTerm: Term;
}

/** Every slot that was ever committed. */
export class CommittedLog {
  readonly #slots = new Map<LogIndex, CommittedSlot>();
  #lastIndex: LogIndex = 0;

  /** The highest index that was ever committed. */
  get lastIndex(): LogIndex {
    return this.#lastIndex;
  }

  /** The slot at an index, or undefined if no node has committed it. */
  at(index: LogIndex): CommittedSlot | undefined {
    return this.#slots.get(index);
  }

  /** Records that a node in term `inTerm` committed this entry. Only the first report counts. */
  add(entry: EntryId, inTerm: Term): void {
    if (this.#slots.has(entry.index)) return;
    this.#slots.set(entry.index, { term: entry.term, committedInTerm: inTerm });
    if (entry.index > this.#lastIndex) this.#lastIndex = entry.index;
  }
}
