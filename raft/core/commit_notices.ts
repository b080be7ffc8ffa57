/**
 * When a leader sends an extra heartbeat to announce a commit.
 *
 * In Figure 2, a follower learns the commit index from the next AppendEntries. On a quiet cluster that is the next
 * heartbeat, so the follower would apply each entry up to a heartbeat interval late. On a busy cluster the next entries
 * follow at once, and announcing every commit would cost a lone writer 15 % more CPU time. So a token bucket limits
 * the notices. Safety does not depend on them, and the next heartbeat makes up for a lost one.
 *
 * A commit is announced only if somebody on the follower can be waiting for it:
 *
 * - A reader waits for its read index. That notice is sent even if the bucket is empty.
 * - A proposer or a watcher waits for the outcome of a proposal. A no-op is not a proposal, but its commit decides the
 *   proposals of all earlier leaders, even those that are not in this leader's log. A cluster's first no-op decides none.
 *
 * @module
 */
import type { LogIndex } from "./types.ts";

/** The size of the bucket: enough for a short chain of writes, each of which reacts to the one before. */
const maxBurst = 4;

/** The commit index that one follower has been sent, and the budget for notices to it. */
export class CommitNotices {
  #sentIndex: LogIndex = 0;
  #readIndex: LogIndex = 0;
  #tokens = maxBurst;

  /** How far the latest AppendEntries lets the follower commit. */
  get sentIndex(): LogIndex {
    return this.#sentIndex;
  }

  /** The highest read index that the follower has been sent. */
  get readIndex(): LogIndex {
    return this.#readIndex;
  }

  /** Whether a notice may be sent now. */
  get hasBudget(): boolean {
    return this.#tokens > 0;
  }

  /** Records any AppendEntries. The follower commits no further than `lastNew` (Figure 2, receiver step 5). */
  sent(leaderCommit: LogIndex, lastNew: LogIndex): void {
    this.#sentIndex = Math.min(leaderCommit, lastNew);
  }

  /** Records a ReadIndexReply. */
  readAnswered(index: LogIndex): void {
    this.#readIndex = Math.max(this.#readIndex, index);
  }

  /** Pays for one notice. A reader's notice leaves no debt. */
  spend(): void {
    this.#tokens = Math.max(this.#tokens - 1, 0);
  }

  /** Each tick allows one more notice. */
  tick(): void {
    this.#tokens = Math.min(this.#tokens + 1, maxBurst);
  }
}
