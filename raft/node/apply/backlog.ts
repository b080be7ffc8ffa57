/**
 * Tells which entries were written while this node did not apply them. Such a *backlog* is applied much faster than
 * clients wrote it, which matters to a snapshot (`rsm/machine/view_stream.ts`).
 *
 * @module
 */
import type { Raft } from "../../core/raft.ts";
import type { LogIndex } from "../../core/types.ts";

/** The backlog of one node. Each of its indexes may be applied already. */
export class Backlog {
  readonly #raft: Raft;
  #missedIndex: LogIndex;

  /** The log with which a node starts counts as missed. */
  constructor(raft: Raft) {
    this.#raft = raft;
    this.#missedIndex = raft.log.last.index;
  }

  /** The last entry that the node has found at its start, or that was committed before the node had it. */
  get missedIndex(): LogIndex {
    return this.#missedIndex;
  }

  /** The last of the missed entries that the node can apply without any further message. */
  get committedIndex(): LogIndex {
    return Math.min(this.#missedIndex, this.#raft.log.commitIndex);
  }

  /** The last entry that may be waiting to be applied, apart from those that the node has admitted as the leader. */
  get inheritedIndex(): LogIndex {
    return this.#raft.firstIndexOfTerm ?? this.#raft.log.last.index;
  }

  /** Compares the log with the leader's commit index. Call it once the core has all messages that have arrived. */
  observe(leaderCommit: LogIndex): void {
    if (leaderCommit > this.#raft.log.last.index) this.#missedIndex = Math.max(this.#missedIndex, leaderCommit);
  }
}
