/**
 * An adaptive limit on the work in flight, as in TCP's congestion control. Clients and servers both use it to keep a
 * backlog in their own queue, where a call can still be refused, instead of passing it on.
 *
 * @module
 */
import { defineThresholds } from "../ports/thresholds.ts";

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
 * A limit on the cost of the requests in flight. It can be exceeded by one request. While replies are prompt, the limit
 * up to doubles with each round trip. While they are late, it halves.
 */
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

  /** Records that a request has started. */
  add(cost: number): void {
    this.#inFlight += cost;
  }

  /** Records that a request has ended. "other" is an end that says nothing about the load, such as a redirect. */
  remove(cost: number, end: "prompt" | "late" | "other"): void {
    // A limit that is not used must not grow, or it would let the next burst through.
    const isUsed = 2 * this.#inFlight >= this.#limit;
    this.#inFlight -= cost;
    if (end === "late") this.#limit = Math.max(windowThresholds.min, this.#limit - cost / 2);
    else if (end === "prompt" && isUsed) this.#limit = Math.min(windowThresholds.max, this.#limit + cost);
  }
}
