/**
 * An adaptive limit on the work in flight, as in TCP's congestion control. Clients and servers both use it to keep a
 * backlog in their own queue, where a call can still be refused, instead of passing it on.
 *
 * @module
 */
import { defineThresholds } from "../hooks/thresholds.ts";

/** The bounds of a {@link Window}, in units of {@link costOf}. */
export const windowThresholds: Readonly<Record<"min" | "initial" | "max", number>> = defineThresholds("window", {
  min: { normal: 32 * 1024, tiny: 1024 },
  initial: { normal: 1024 * 1024, tiny: 1024 },
  /** Half of the uncommitted bytes that a leader accepts. */
  max: { normal: 16 * 1024 * 1024, tiny: 4096 },
});

/** A call costs as much as this many bytes of payload. */
const bytesPerCall = 256;

/** Returns the cost of a request. */
export function costOf(calls: number, bytes: number): number {
  return calls * bytesPerCall + bytes;
}

/** Returns a moving average of latencies after one more sample, weighted as in TCP (RFC 6298). */
export function smoothed(averageMs: number, sampleMs: number): number {
  return averageMs + (sampleMs - averageMs) / 8;
}

/**
 * How a window changes in one round trip, as a fraction of its size, by the way in which requests end.
 * "other" is an end that says nothing about the load, such as a redirect.
 */
const growth = { prompt: 1, slow: 1 / 8, other: 0, late: -1 / 2 } as const;

/** How a request has ended. */
export type RequestEnd = keyof typeof growth;

/** A limit on the cost of the requests in flight. It can be exceeded by one request. */
export class Window {
  #limit = windowThresholds.initial;
  #inFlight = 0;

  /** Whether another request may start. This is always true if none is in flight. */
  get isOpen(): boolean {
    return this.#inFlight < this.#limit;
  }

  /** Whether the limit cannot shrink further. */
  get isSmallest(): boolean {
    return this.#limit <= windowThresholds.min;
  }

  /** Whether so little is in flight that even the smallest window would be open. */
  get isNearlyEmpty(): boolean {
    return this.#inFlight < windowThresholds.min;
  }

  /** Lowers the limit to its initial value, if it is higher. */
  undoGrowth(): void {
    this.#limit = Math.min(this.#limit, windowThresholds.initial);
  }

  /** Records that a request has started. */
  add(cost: number): void {
    this.#inFlight += cost;
  }

  /** Records that a request has ended. */
  remove(cost: number, end: RequestEnd): void {
    // A limit that is not used must not grow, or it would let the next burst through.
    const isUsed = 2 * this.#inFlight >= this.#limit;
    this.#inFlight -= cost;
    if (!isUsed && growth[end] > 0) return;
    this.#limit = Math.min(windowThresholds.max, Math.max(windowThresholds.min, this.#limit + growth[end] * cost));
  }
}
