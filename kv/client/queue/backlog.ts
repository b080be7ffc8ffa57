/**
 * Chooses the jobs that a worker tries to claim, from one page at the head of the queue.
 *
 * A worker takes its own share (`peers.ts`) first. It *steals* another job only after the workers that come before it
 * have each had a turn. It watches the queue only while it has nothing to take, so a busy worker receives no events.
 *
 * @module
 */
import { backgroundRead, pause, type WorkerContext } from "./context.ts";
import type { Marker } from "./keys.ts";
import type { Peers } from "./peers.ts";
import { maxPageKeys } from "../../limits.ts";
import type { Timer } from "../../../raft/common/ports/clock.ts";

/** A page has this many jobs for each slot of each worker, and at least {@link minShareJobs} for each worker. */
const jobsPerSlot = 4;
const minShareJobs = 16;

/** A page is read again after this many milliseconds, because others may have taken its jobs. */
const maxPageAgeMs = 250;

/** A worker's turn lasts as long as this many claims, within the following range of milliseconds. */
const claimsPerTurn = 4;
const minTurnMs = 25;
const maxTurnMs = 1_000;

/** An idle worker reads the queue at least this often, in milliseconds, because its clock may have been set. */
const maxIdleMs = 5_000;

/** It polls at this interval, in milliseconds, if it cannot watch. */
const pollMs = 250;

/** A stamp may be ahead of the worker's clock by this many milliseconds, and still decide the job's order. */
const toleratedSkewMs = 10;

export class Backlog {
  readonly #context: WorkerContext;
  readonly #peers: Peers;
  readonly #signal: AbortSignal;
  /** Called when another {@link read} may find a job. */
  readonly #wake: () => void;
  /** The jobs to try, the first one last. */
  #candidates: Marker[] = [];
  /** When each job of the page was first seen, by key. Times are in monotonic milliseconds. */
  #seenMs = new Map<string, number>();
  #readMs = 0;
  #stealAtMs = Infinity;
  #turnMs = minTurnMs;
  /** The store's index at the last read, and the key up to which delayed jobs were due. */
  #index = 0;
  #dueBound = "";
  #isWatching = false;
  #timer: Timer | null = null;

  constructor(context: WorkerContext, peers: Peers, signal: AbortSignal, wake: () => void) {
    this.#context = context;
    this.#peers = peers;
    this.#signal = signal;
    this.#wake = wake;
    signal.addEventListener("abort", () => this.#timer?.cancel());
  }

  /** How long a worker's turn lasts, in milliseconds. It grows with the latency of the store. */
  get turnMs(): number {
    return this.#turnMs;
  }

  /** Returns the next job to try; undefined if the page must be read again. */
  next(): Marker | undefined {
    const isFresh = this.#context.clerk.clock.monotonicMs() - this.#readMs <= maxPageAgeMs;
    return isFresh ? this.#candidates.pop() : undefined;
  }

  /** Records that a claim has succeeded after `tookMs`. */
  claimed(tookMs: number): void {
    this.#turnMs = Math.min(Math.max(claimsPerTurn * tookMs, minTurnMs), maxTurnMs);
  }

  /** Drops the page, because a claim has failed. */
  discard(): void {
    this.#candidates = [];
  }

  /** Reads a page, and returns whether it has a job to try. Leaves out those that `isExcluded` selects. */
  async read(isExcluded: (job: Marker) => boolean): Promise<boolean> {
    const { clerk, keys, settings } = this.#context;
    const limit = Math.min(this.#peers.count * Math.max(jobsPerSlot * settings.concurrency, minShareJobs), maxPageKeys);
    const options = { limit, signal: this.#signal, ...backgroundRead };
    this.#dueBound = keys.dueBound(clerk.clock.wallMs());
    const [ready, due] = await Promise.all([
      clerk.range({ ...options, prefix: keys.lane("ready") }),
      clerk.range({ ...options, prefix: keys.lane("later"), to: this.#dueBound }),
    ]);
    this.#index = Math.min(ready.index, due.index);
    this.#readMs = clerk.clock.monotonicMs();
    const jobs = [...ready.entries, ...due.entries].filter((job) => !isExcluded(job));
    this.#seenMs = new Map(jobs.map(({ key }) => [key, this.#firstSeenMs(key)]));
    if (due.entries.length > 0) this.#sortByDueTime(jobs);
    this.#candidates = this.#choose(jobs.slice(0, limit)).reverse();
    return this.#candidates.length > 0;
  }

  /** After a read without a job, arranges to wake the worker when the queue changes, or a job is due or may be stolen. */
  async listen(): Promise<void> {
    const { clerk, keys } = this.#context;
    const { clock } = clerk;
    if (!this.#isWatching) void this.#watch();
    const options = { limit: 1, signal: this.#signal, ...backgroundRead };
    const { entries: [next] } = await clerk.keys({ ...options, prefix: keys.lane("later"), from: this.#dueBound });
    const stamp = next === undefined ? 0 : keys.stampOf(next.key);
    const dueInMs = stamp === 0 ? Infinity : Math.floor(stamp / 1000) - clock.wallMs();
    const delayMs = Math.min(dueInMs, this.#stealAtMs - clock.monotonicMs(), maxIdleMs);
    this.#timer?.cancel();
    if (!this.#signal.aborted) this.#timer = clock.after(Math.max(1, delayMs), this.#wake);
  }

  #firstSeenMs(key: string): number {
    return this.#seenMs.get(key) ?? this.#readMs;
  }

  /** A job from a clock that is far ahead is due since it was first seen, or delayed jobs could overtake it for ever. */
  #sortByDueTime(jobs: Marker[]): void {
    const { clerk: { clock }, keys } = this.#context;
    const toWallMs = clock.wallMs() - this.#readMs + toleratedSkewMs;
    const dueUs = ({ key }: Marker): number => Math.min(keys.stampOf(key), 1000 * (this.#firstSeenMs(key) + toWallMs));
    jobs.sort((a, b) => dueUs(a) - dueUs(b));
  }

  /** Returns this worker's share of a page, or if that is empty, the jobs that it may steal. */
  #choose(page: readonly Marker[]): Marker[] {
    const own: Marker[] = [];
    const overdue: Marker[] = [];
    this.#stealAtMs = Infinity;
    for (const job of page) {
      const rank = this.#peers.rankFor(this.#context.keys.idOf(job.key));
      if (rank === 0) {
        own.push(job);
        continue;
      }
      const stealAtMs = this.#firstSeenMs(job.key) + rank * this.#turnMs;
      this.#stealAtMs = Math.min(this.#stealAtMs, stealAtMs);
      if (stealAtMs <= this.#readMs) overdue.push(job);
    }
    return own.length > 0 ? own : overdue;
  }

  /** Wakes the worker at the first change after the last read. */
  async #watch(): Promise<void> {
    const { clerk, keys } = this.#context;
    this.#isWatching = true;
    try {
      const watch = clerk.watch({ prefix: keys.queued }, { fromIndex: this.#index + 1, signal: this.#signal });
      await using _watch = watch; // See `tests/minify_long_test.ts`.
      await watch.next();
    } catch {
      // The next read reports a fault that is not the watch's own.
      await pause(clerk.clock, pollMs, this.#signal);
    }
    this.#isWatching = false;
    this.#wake();
  }
}
