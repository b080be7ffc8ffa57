/**
 * Recognizes disks whose throughput is the limit. A slow fsync takes no longer for a larger batch. So if a much larger
 * *round* of answers has taken longer in proportion, more requests in progress would only wait longer.
 *
 * @module
 */
import { pauseMs } from "../window.ts";

/** A round is compared with the one before it if its cost is at least this multiple. */
const minGrowth = 2;
/** The rates of those rounds count as equal within this factor. */
const equalFactor = 1.2;
/**
 * Uneven disks can match by chance. So the finding is dropped if two rounds in a row are faster, or both slower, by this
 * factor. One round says little, because the nodes divide the same entries into different writes.
 */
const refutingFactor = 2;

/** The answers that follow a gap of at least {@link pauseMs}. */
interface Round {
  readonly gapMs: number;
  cost: number;
}

/** The latest rounds of one lane. */
export class Saturation {
  #previous: Round | null = null;
  #current: Round | null = null;
  /** The {@link rate} before the current round. */
  #earlierRate = Infinity;

  /** The cost per millisecond that the disks can write; Infinity unless they are known to be the limit. */
  get rate(): number {
    const previous = this.#previous;
    const current = this.#current;
    const earlier = this.#earlierRate;
    if (previous === null || current === null) return earlier;
    const low = Math.min(rateOf(current), rateOf(previous));
    const high = Math.max(rateOf(current), rateOf(previous));
    if (current.cost >= minGrowth * previous.cost && high <= equalFactor * low) return high;
    const isRefuted = low > refutingFactor * earlier || refutingFactor * high < earlier;
    return isRefuted ? Infinity : earlier;
  }

  /** Records an answer, before which the lane had none for `gapMs`. */
  answered(cost: number, gapMs: number): void {
    if (gapMs >= pauseMs) {
      this.#earlierRate = this.rate;
      this.#previous = this.#current;
      this.#current = { gapMs, cost: 0 };
    }
    if (this.#current !== null) this.#current.cost += cost;
  }

  /** Records that the lane is idle. Only rounds in a row are compared, or single requests would match by chance. */
  idle(): void {
    this.#earlierRate = this.rate;
    this.#current = null;
  }
}

function rateOf({ cost, gapMs }: Round): number {
  return cost / gapMs;
}
