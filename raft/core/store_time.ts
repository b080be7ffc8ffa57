/**
 * Measures how long a follower takes to store entries, so that a leader can size its timeouts in the follower's syncs.
 *
 * A follower answers heartbeats at once, but acknowledges entries only when they are durable. So if it has answered a
 * heartbeat that was sent after an entry, and has not acknowledged that entry, it is waiting for its disk. Only that
 * time counts: a distant or silent follower does not appear slow.
 *
 * @module
 */
import { maxWaitTicks, type RaftConfig } from "./config.ts";
import type { LogIndex } from "./types.ts";

/**
 * The weight that a wait keeps after each election timeout with a write. With the default timing it halves in
 * 7 s of steady writes, or in 23 sparse ones. Idle time shows nothing about a disk, so it does not count.
 */
const decay = 0.97;

/** The recent waits for one follower's disk. One entry is timed at a time. */
export class StoreTime {
  /** The entry that is being timed, and the last heartbeat round before it was sent. */
  #timed: { readonly index: LogIndex; readonly afterRound: number; ticks: number } | null = null;
  #latestTicks = 0;
  #longestTicks = 0;
  #secondLongestTicks = 0;
  #ticksToDecay = 0;
  #hasStoredSinceDecay = false;

  /**
   * The longest recent wait that has ended, in ticks; 0 for a disk that is faster than the heartbeats. A single stall
   * counts only until the next write, because it does not make a disk slow.
   */
  get slowestTicks(): number {
    return Math.max(this.#latestTicks, Math.round(this.#secondLongestTicks));
  }

  /** Records that the entries up to `index` were sent, after the heartbeats of `round`. */
  sent(index: LogIndex, round: number): void {
    this.#timed ??= { index, afterRound: round, ticks: 0 };
  }

  /** Records that the follower has stored the entries up to `index`. */
  stored(index: LogIndex): void {
    if (this.#timed === null || index < this.#timed.index) return;
    const { ticks } = this.#timed;
    this.#latestTicks = ticks;
    this.#secondLongestTicks = Math.max(this.#secondLongestTicks, Math.min(this.#longestTicks, ticks));
    this.#longestTicks = Math.max(this.#longestTicks, ticks);
    this.#hasStoredSinceDecay = true;
    this.#timed = null;
  }

  /** Records that the entries in flight may have been lost. */
  abandon(): void {
    this.#timed = null;
  }

  /** Advances by one tick. `answeredRound` is the latest heartbeat round that the follower has answered. */
  tick(answeredRound: number, config: RaftConfig): void {
    const timed = this.#timed;
    if (timed !== null && answeredRound > timed.afterRound) {
      // The write may have begun one heartbeat interval before the answer that revealed it.
      const ticks = Math.max(timed.ticks, config.heartbeatTicks) + 1;
      timed.ticks = Math.min(ticks, maxWaitTicks(config));
    }
    this.#ticksToDecay -= 1;
    if (this.#ticksToDecay > 0 || !this.#hasStoredSinceDecay) return;
    this.#longestTicks *= decay;
    this.#secondLongestTicks *= decay;
    this.#ticksToDecay = config.electionTimeoutTicks;
    this.#hasStoredSinceDecay = false;
  }
}
