/**
 * Sizes the window of one lane from the latency of its answers. `admission.ts` states the rules and the invariants.
 *
 * @module
 */
import { pauseMs, Window, windowThresholds } from "../window.ts";
import { Saturation } from "./saturation.ts";

/** The window aims at twice the latency of an idle node, plus this many milliseconds. */
const toleranceMs = 200;
/** Uneven disks alone can stretch a latency to this multiple of the target, so it does not measure the capacity. */
const jitterFactor = 2;

/** Every timeout counts as one in this range, in milliseconds, so that no client's choice harms the others. */
const minTimeoutMs = 1_000;
const maxTimeoutMs = 10_000;
/** A backlog behind the window may take this fraction of the timeout. */
const backlogShare = 1 / 2;
/** After a pause, the target is at least this fraction of the timeout, or this many milliseconds if that is less. */
const pauseTargetShare = 1 / 3;
const maxPauseTargetMs = 1_000;
/** After a pause, an answer is late only beyond this fraction of the timeout. */
const pauseLateShare = 9 / 10;
/** The backlog of saturated disks, in milliseconds. A renewal waits behind it, and must take under half of its lease. */
const saturatedBacklogMs = 1_500;

/** A request in progress, and the window when it started. */
export interface Start {
  /** In monotonic milliseconds. */
  readonly startedMs: number;
  readonly cost: number;
  readonly timeoutMs: number;
  readonly load: number;
  readonly limit: number;
  /** How many requests had started before it. */
  readonly earlierCount: number;
}

/** The requests in progress in one lane, and their limit. Times are in monotonic milliseconds. */
export class LaneWindow {
  readonly #window = new Window();
  readonly #saturation = new Saturation();
  readonly #linksClearForMs: () => number;
  #idleLatencyMs = 0;
  /** The request that started last. */
  #latest: Start | null = null;
  #startedCount = 0;
  #endedCount = 0;
  /** When a request last started in an empty window, when one last ended, and when a pause was last noticed. */
  #busySinceMs = 0;
  #endedAtMs = 0;
  #pausedAtMs = -Infinity;
  /** The cost per millisecond that the last late answer has shown; Infinity if none was late since the lane was idle. */
  #throughput = Infinity;

  /** `linksClearForMs` returns for how many milliseconds the links to a majority have shown no queue. */
  constructor(linksClearForMs: () => number) {
    this.#linksClearForMs = linksClearForMs;
  }

  /** Whether another request may start. */
  get isOpen(): boolean {
    const maxCost = Math.max(this.#saturation.rate * saturatedBacklogMs, windowThresholds.initial / 2);
    return this.#window.isOpen && this.#window.inFlight < maxCost;
  }

  /** When a request last started. */
  get startedAtMs(): number {
    return this.#latest?.startedMs ?? 0;
  }

  /** The latency that is due to the disks and the network, in milliseconds. A smaller window would not shorten it. */
  get idleLatencyMs(): number {
    return this.#idleLatencyMs;
  }

  /** The latency that the window aims at, in milliseconds. {@link #targetMsOf} adapts it to one request. */
  get targetMs(): number {
    return 2 * this.#idleLatencyMs + toleranceMs;
  }

  /** How long a request that starts in a full window is expected to take, in milliseconds. */
  get expectedMs(): number {
    return Math.max(this.targetMs, this.#saturation.rate < Infinity ? saturatedBacklogMs : 0);
  }

  /** A load below this is light. */
  get #heavyLoad(): number {
    return Math.min(this.#window.limit, windowThresholds.initial) / 2;
  }

  /** Records that a request starts. */
  start(cost: number, timeoutMs: number, nowMs: number): Start {
    if (this.#window.inFlight === 0) this.#busySinceMs = nowMs;
    const { limit } = this.#window;
    this.#latest = {
      startedMs: nowMs,
      cost,
      timeoutMs: Math.min(Math.max(timeoutMs, minTimeoutMs), maxTimeoutMs),
      // The last request exceeds the limit. If that excess counted, the window might never reach its smallest size.
      load: Math.min(this.#window.add(cost), limit),
      limit,
      earlierCount: this.#startedCount,
    };
    this.#startedCount++;
    return this.#latest;
  }

  /** Updates the idle latency and the window from an answer. Call it before {@link end}. */
  measure(start: Start, nowMs: number): void {
    // A request that ends before earlier ones says nothing about their latency.
    if (this.#endedCount < start.earlierCount) return;
    const tookMs = nowMs - start.startedMs;
    this.#idleLatencyMs = Math.min(tookMs, Math.max(this.#idleLatencyMs, this.#gapMs(start, nowMs)));
    this.#noticePause(nowMs);
    this.#saturation.answered(start.cost, nowMs - Math.max(this.#busySinceMs, this.#endedAtMs));
    this.#endedAtMs = nowMs;
    this.#resize(start, tookMs);
  }

  /** Records that a request has ended. `hasQueue` is true if others wait to start. */
  end({ cost }: Start, hasQueue: boolean): void {
    this.#endedCount++;
    this.#window.remove(cost);
    if (this.#window.inFlight > 0 || hasQueue) return;
    this.#throughput = Infinity;
    this.#saturation.idle();
  }

  /** Widens the window if the lane is in a pause, so that waiting requests share the next fsync. Returns whether it is. */
  widenInPause(nowMs: number): boolean {
    if (this.#latest === null || !this.#noticePause(nowMs)) return false;
    const { timeoutMs } = this.#latest;
    this.#window.widen(timeoutMs, this.#throughput * backlogShare * timeoutMs);
    return true;
  }

  /** Returns whether another {@link pauseMs} have passed without an answer, and without a queue on the links. */
  #noticePause(nowMs: number): boolean {
    const sinceMs = Math.max(this.#busySinceMs, this.#endedAtMs, this.#pausedAtMs);
    if (nowMs - sinceMs < pauseMs || this.#linksClearForMs() < pauseMs) return false;
    this.#pausedAtMs = nowMs;
    return true;
  }

  /**
   * Returns for how long a request ran under light load while no other one ended. Unlike its latency, this tells a slow
   * disk from a backlog on a node that is never idle: a backlog ends requests steadily.
   */
  #gapMs({ startedMs, load, limit }: Start, nowMs: number): number {
    const fromMs = Math.max(startedMs, this.#endedAtMs);
    if (limit <= windowThresholds.min) return nowMs - fromMs;
    if (load >= this.#heavyLoad) return 0;
    // If the load has become heavy meanwhile, the time since the last start may be due to that burst.
    const untilMs = this.#window.inFlight < this.#heavyLoad ? nowMs : this.startedAtMs;
    return untilMs - fromMs;
  }

  #hadPause({ startedMs }: Start): boolean {
    return this.#pausedAtMs > startedMs;
  }

  #targetMsOf(start: Start): number {
    const { timeoutMs } = start;
    // The idle latency may stem from one stall. No answer would correct it if the backlog could grow that long.
    if (!this.#hadPause(start)) return Math.min(this.targetMs, backlogShare * timeoutMs);
    return Math.max(this.targetMs, Math.min(pauseTargetShare * timeoutMs, maxPauseTargetMs));
  }

  #resize(start: Start, tookMs: number): void {
    const { load, limit, timeoutMs } = start;
    const targetMs = this.#targetMsOf(start);
    if (tookMs <= targetMs) return this.#window.grow(load, tookMs, targetMs);
    if (this.#hadPause(start) && tookMs <= pauseLateShare * timeoutMs) return;
    const showsCapacity = tookMs > jitterFactor * targetMs;
    if (!showsCapacity && load < this.#heavyLoad) return;
    this.#throughput = load / tookMs;
    const cost = showsCapacity ? load : limit;
    this.#window.resize(Math.max(windowThresholds.min, cost * targetMs / tookMs));
  }
}
