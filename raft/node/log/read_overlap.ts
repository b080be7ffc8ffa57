/**
 * Predicts whether reads will need this node during its next fsync. A blocking fsync costs half as much as an
 * asynchronous one (`platform/sync_latency.ts`), but every read would wait for it.
 *
 * A leader knows its own reads. A follower sees only the heartbeats of their ReadIndex rounds, and once it blocks, it
 * sees them too late. So it expects a round during its next write if one has just met a write. Reads and writes that
 * take turns, as those of a lone client do, never meet, and keep the cheaper fsync.
 *
 * The prediction affects only speed: nothing is acknowledged before its fsync has ended, whichever kind it is.
 *
 * @module
 */
import type { Clock } from "../../common/ports/clock.ts";
import type { AppendEntries } from "../../core/message.ts";

/** For how long a follower expects further rounds after one has met a write, in milliseconds. */
const memoryMs = 4;

/** Whether ReadIndex rounds overlap with a follower's writes. */
export class ReadOverlap {
  readonly #clock: Clock;
  #lastRound = 0;
  /** Whether a round has arrived since the last turn. */
  #hasNewRound = false;
  #overlappedMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether a round is likely to arrive during a write that starts now. */
  get isExpected(): boolean {
    return this.#hasNewRound || this.#clock.monotonicMs() - this.#overlappedMs < memoryMs;
  }

  /** Records a leader's message. Entries also carry the latest round, but no read waits for them. */
  received({ entries, readRound }: Pick<AppendEntries, "entries" | "readRound">): void {
    if (entries.length > 0 || readRound === this.#lastRound) return;
    this.#lastRound = readRound;
    this.#hasNewRound = true;
  }

  /** Records the end of a turn, and whether a write is now in flight. */
  turnEnded(isWriting: boolean): void {
    if (this.#hasNewRound && isWriting) this.#overlappedMs = this.#clock.monotonicMs();
    this.#hasNewRound = false;
  }
}
