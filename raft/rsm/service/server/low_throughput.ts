/**
 * Detects disks of low throughput: writes of different sizes take a time in proportion to their bytes. On such disks,
 * a larger write completes no more requests in a second. It only delays the renewals behind it.
 *
 * This is a measurement, so it overrules the presumptions of `slow_fsyncs.ts`. It ends with the first write that has
 * another rate, and with the first wait that the rate does not explain.
 *
 * @module
 */
import { pauseMs } from "../window.ts";
import { minRateShare, otherCost, recentMs } from "./slow_fsyncs.ts";

/** Two writes can be compared if their sizes differ by this factor. */
const minSizeRatio = 1.75;
/** The cost of a client's usual batch, which exceeds 64 KiB by its last call. */
const usualCost = 128 * 1024;

/** A long wait, and the answers before the next one. They may be moments apart, as each node batches on its own. */
interface Write {
  /** Includes {@link otherCost}. */
  cost: number;
  tookMs: number;
  endedMs: number;
}

/** What the writes of one lane show about the disks' throughput. Times are in monotonic milliseconds. */
export class LowThroughputDetector {
  /** The write whose answers are still being counted. */
  #current: Write | null = null;
  /** The first in a series of writes with about the same rate. */
  #reference: Write | null = null;
  /** Whether that series has shown that the time depends on the bytes alone. */
  #isProportional = false;
  /** When the last write of that series ended. */
  #confirmedAtMs = -Infinity;

  /** Whether the recent writes show a low throughput. */
  isDetected(atMs: number): boolean {
    return this.#isProportional && this.#recentReference(atMs) !== null;
  }

  /** Whether a write of this cost is so much smaller than a recent one that it will show how the disks behave. */
  isProbe(cost: number, nowMs: number): boolean {
    const reference = this.#recentReference(nowMs);
    return reference !== null && reference.cost >= minSizeRatio * (cost + otherCost);
  }

  /** Returns how long a batch of the usual size takes at the detected throughput; Infinity if none is detected. */
  usualBatchMs(nowMs: number): number {
    const reference = this.#isProportional ? this.#recentReference(nowMs) : null;
    return reference === null ? Infinity : (usualCost + otherCost) / rateOf(reference);
  }

  /** Records an answer. The lane has waited `waitedMs` for it since the previous one, or since it was idle. */
  answered(cost: number, waitedMs: number, nowMs: number): void {
    if (waitedMs >= pauseMs) {
      this.#compareCurrent();
      this.#current = { cost: otherCost, tookMs: 0, endedMs: nowMs };
    }
    const write = this.#current;
    if (write === null) return;
    write.cost += cost;
    write.tookMs += waitedMs;
    write.endedMs = nowMs;
  }

  /**
   * Records a pause. Any request in progress may be in the awaited write, because the disks may first have been busy
   * with a renewal.
   */
  paused(inFlight: number, waitedMs: number): void {
    this.#compareCurrent();
    if (this.#reference === null) return;
    const explainedMs = (inFlight + otherCost) / (minRateShare * rateOf(this.#reference));
    if (waitedMs > explainedMs) this.#startSeries(null);
  }

  #recentReference(atMs: number): Write | null {
    return atMs - this.#confirmedAtMs < recentMs ? this.#reference : null;
  }

  #compareCurrent(): void {
    const write = this.#current;
    if (write === null) return;
    const reference = this.#recentReference(write.endedMs - write.tookMs);
    this.#current = null;
    this.#confirmedAtMs = write.endedMs;
    if (reference === null || !haveSameRate(write, reference)) this.#startSeries(write);
    else if (showQuickFsync(write, reference)) this.#isProportional = true;
  }

  #startSeries(reference: Write | null): void {
    this.#reference = reference;
    this.#isProportional = false;
  }
}

function rateOf({ cost, tookMs }: Write): number {
  return cost / tookMs;
}

function haveSameRate(one: Write, other: Write): boolean {
  return ratioOf(rateOf(one), rateOf(other)) <= 1 / minRateShare;
}

/** Whether two writes show that an fsync without their bytes would cause no pause. Otherwise larger writes do help. */
function showQuickFsync(one: Write, other: Write): boolean {
  if (ratioOf(one.cost, other.cost) < minSizeRatio) return false;
  const msPerCost = (one.tookMs - other.tookMs) / (one.cost - other.cost);
  const fixedMs = one.tookMs - msPerCost * one.cost;
  return fixedMs < pauseMs;
}

/** Returns the larger number divided by the smaller. */
function ratioOf(one: number, other: number): number {
  return Math.max(one, other) / Math.min(one, other);
}
