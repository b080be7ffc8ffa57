/**
 * Distinguishes disks with slow fsyncs from disks of low throughput. The former write a larger batch in the same time; on
 * the latter, it only delays everybody. An fsync is *slow* if a lane waits longer than the bytes of its write explain.
 *
 * @module
 */
import { pauseMs } from "../window.ts";

/** The lowest throughput that a disk is presumed to have, in cost per millisecond. */
const minRate = 250;
/** Disks may fall to this share of their best rate. It exceeds a half, so that one request can be compared with two. */
export const minRateShare = 2 / 3;
/** A write may contain this much besides the lane's requests: the log's filler, and the entries of other lanes. */
export const otherCost = 64 * 1024;
/** A single request that takes this many milliseconds would let a burst time out if the others followed one by one. */
const slowRequestMs = 600;
/** A slow fsync is recent for this many milliseconds. */
export const recentMs = 10_000;

/** A lane's wait for the disks. */
interface Pause {
  readonly sinceMs: number;
  /** The most that the awaited write can contain. */
  readonly awaitedCost: number;
  /** The cost of all requests in progress. */
  readonly inFlight: number;
}

/** What the waits of one lane show about the disks. Times are in monotonic milliseconds. */
export class SlowFsyncDetector {
  /** The highest cost per millisecond that an answer has shown since the lane was idle, or a wait was unexplained. */
  #bestRate = 0;
  /** How long the last write took. */
  #lastWriteMs = 0;
  #seenAtMs = -Infinity;
  /** Whether a slow fsync was presumed since the lane was idle. */
  #hasPresumed = false;

  /** Whether an fsync was slow shortly before `atMs`, or since then. */
  isRecent(atMs: number): boolean {
    return atMs - this.#seenAtMs < recentMs;
  }

  /** Records a pause that has lasted until now. */
  paused({ sinceMs, awaitedCost, inFlight }: Pause, nowMs: number): void {
    const rate = Math.max(minRate, minRateShare * this.#bestRate);
    const explainedMs = (awaitedCost + otherCost) / rate;
    if (nowMs - sinceMs < explainedMs) return;
    // Disks that were busy already may only have stalled once, or written a snapshot, so their pause proves less.
    const wereBusy = rate > minRate && this.#lastWriteMs >= pauseMs;
    // It still counts if everything in progress should have taken no longer than the last write did: a smaller load
    // has not helped. `LaneWindow` brings this about, by shrinking the window after a pause that bytes may explain.
    const hasLoadShrunk = inFlight / rate <= this.#lastWriteMs;
    if (!wereBusy || hasLoadShrunk) this.#seenAtMs = nowMs;
    // If the throughput has dropped instead, the old rate would make every later write look like a slow fsync.
    this.#bestRate = 0;
  }

  /**
   * Records a pause of one request that fills the window. No write can be smaller, so a slow fsync is presumed. Once is
   * enough, because the larger writes that follow show the throughput.
   */
  pausedAlone(sinceMs: number, nowMs: number): void {
    if (this.#hasPresumed || nowMs - sinceMs < slowRequestMs) return;
    this.#hasPresumed = true;
    this.#seenAtMs = nowMs;
  }

  /** Records that the disks have written `cost` within `tookMs`. */
  wrote(cost: number, tookMs: number): void {
    this.#bestRate = Math.max(this.#bestRate, cost / Math.max(pauseMs, tookMs));
    this.#lastWriteMs = tookMs;
  }

  /** Records that the lane is idle. */
  idle(): void {
    this.#hasPresumed = false;
    this.#bestRate = 0;
  }
}
