/**
 * An adaptive limit on the work in flight. Clients and servers both use it to keep a backlog in their own queue, where a
 * call can still be refused, instead of passing it on.
 *
 * Both size it by Little's law. A request's *load* is the cost in flight when it starts, including its own. If that load
 * took `tookMs`, then `load * targetMs / tookMs` takes the target time. Under light load this understates the capacity,
 * because a smaller load shortens neither an fsync nor a route. So a window shrinks only on a sign of overload.
 *
 * Slow disks answer only a few times within a timeout, which is too rarely for that growth. So a window also widens in a
 * *pause*: a time without answers, although all that was sent has arrived.
 *
 * Invariants:
 * - A request can always start in an empty window, so there is always an answer to correct the limit.
 * - {@link Window.grow} follows the load. A limit that grew unused would let the next burst through.
 *
 * @module
 */
import { defineThresholds } from "../../common/hooks/thresholds.ts";

/** The bounds of a {@link Window}, in units of {@link costOf}. */
export const windowThresholds: Readonly<Record<"min" | "initial" | "max", number>> = defineThresholds("window", {
  /** Only for servers. A client's window can shrink to one request. */
  min: { normal: 32 * 1024, tiny: 1024 },
  initial: { normal: 1024 * 1024, tiny: 1024 },
  /** Half of the uncommitted bytes that a leader accepts. */
  max: { normal: 16 * 1024 * 1024, tiny: 4096 },
});

/** A call costs as much as this many bytes of payload. */
const bytesPerCall = 256;

/** A window grows to at most this multiple of the load that it has carried. */
const maxGrowth = 2;

/** A pause lasts at least this many milliseconds. A node that is only busy answers more often. */
export const pauseMs = 100;
/**
 * Pauses widen a window to one initial window for each second of the timeout, which a disk of 1 MB/s can write. Eight
 * of them are twice what a leader has in speculative entries, so the next fsync is always full.
 */
const timeoutMsPerWindow = 1000;
const maxPauseWindows = 8;

/** Returns the cost of a request. */
export function costOf(calls: number, bytes: number): number {
  return calls * bytesPerCall + bytes;
}

/** A limit on the cost of the requests in flight. It can be exceeded by one request. */
export class Window {
  #limit = windowThresholds.initial;
  #inFlight = 0;

  /** No request starts once the cost in flight has reached this. */
  get limit(): number {
    return this.#limit;
  }

  /** The total cost of the requests in flight. */
  get inFlight(): number {
    return this.#inFlight;
  }

  /** Whether another request may start. This is always true if none is in flight. */
  get isOpen(): boolean {
    return this.#inFlight === 0 || this.#inFlight < this.#limit;
  }

  /** Records that a request has started, and returns its load. */
  add(cost: number): number {
    this.#inFlight += cost;
    return this.#inFlight;
  }

  /** Records that a request has ended. */
  remove(cost: number): void {
    this.#inFlight -= cost;
  }

  /** Raises the limit to what would take `targetMs`, given that `load` took `tookMs`. Never lowers it. */
  grow(load: number, tookMs: number, targetMs: number): void {
    const scale = maxGrowth * tookMs <= targetMs ? maxGrowth : targetMs / tookMs;
    this.resize(Math.max(this.#limit, scale * load));
  }

  /** Whether {@link widen} would let a request start that has to wait now. */
  canWiden(timeoutMs: number): boolean {
    return !this.isOpen && this.#widerLimit(timeoutMs) > this.#inFlight;
  }

  /** Raises the limit in a pause, to at most `maxLimit`. One step only doubles the load, because a link may be narrow. */
  widen(timeoutMs: number, maxLimit = Infinity): void {
    this.resize(Math.max(this.#limit, Math.min(this.#widerLimit(timeoutMs), maxLimit)));
  }

  #widerLimit(timeoutMs: number): number {
    const { initial, max } = windowThresholds;
    const windows = Math.min(timeoutMs / timeoutMsPerWindow, maxPauseWindows);
    return Math.min(maxGrowth * this.#inFlight, windows * initial, max);
  }

  /** Sets the limit. */
  resize(limit: number): void {
    this.#limit = Math.min(limit, windowThresholds.max);
  }
}
