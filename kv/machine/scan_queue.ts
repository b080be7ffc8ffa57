/**
 * Lets the long queries of a node take turns, also those of different shards. Each collection has a queue of its own,
 * so one tenant's queries do not hold up another's.
 *
 * The views of a collection count as one reader in the node's `PinnedMemory`, because they keep the same old records.
 * If those no longer fit, its running queries start again, one at a time.
 *
 * @module
 */
import { maxScanMs } from "../limits.ts";
import { Pacer } from "../../raft/common/async/pacer.ts";
import { defineThresholds } from "../../raft/common/hooks/thresholds.ts";
import type { Clock } from "../../raft/common/ports/clock.ts";
import { PinnedMemory, type PinningReader } from "../../raft/wire/pinned_memory.ts";

const thresholds = defineThresholds("kvScanQueue", {
  /** Maximum number of running jobs. Half of these places are only for collections that have no running job. */
  running: { normal: 16, tiny: 1 },
  /** The same for one collection. */
  runningPerCollection: { normal: 2, tiny: 1 },
});

/** A job that begins later than this has lost a part of its time in the queue. */
const lateMs = maxScanMs / 10;
/** Even an idle node pauses between steps. But with less of its time than this, a collection has waited for others. */
const minWorkShare = 1 / 3;

/** A long query. */
export interface ScanJob {
  /** `NAME/`. */
  readonly collection: string;
  /** Does a part of the job. Returns its share of a turn's work, unless the job has ended, or must start again. */
  step(): number | "ended" | "again";
  /** The old records that the views of its collection keep; 0 if it has no view. */
  keptBytes(): number;
  /** Makes the next steps release its view. */
  restart(): void;
}

/** The jobs of one collection; never empty. */
class Lane implements PinningReader {
  readonly canRestart = true;
  /** In the order of their turns, each with the monotonic time at which it was queued. */
  readonly queued: { readonly job: ScanJob; readonly sinceMs: number }[] = [];
  /** Each with the monotonic time and the `#workedMs` at which it began. */
  readonly running = new Map<ScanJob, { readonly sinceMs: number; readonly workedMs: number }>();
  /** The duration of all steps so far. */
  #workedMs = 0;
  /** From a restart until a job ends. A job that runs alone finishes sooner, and so keeps less. */
  #isSerial = false;

  get maxRunning(): number {
    return this.#isSerial ? 1 : thresholds.runningPerCollection;
  }

  keptBytes(): number {
    return Math.max(0, ...this.running.keys().map((job) => job.keptBytes()));
  }

  end(): void {
    this.#isSerial = true;
    for (const job of this.running.keys()) job.restart();
  }

  /**
   * Starts the first job that has nearly all its time left, or else the last. In a long queue, the very first is always
   * about to time out, so no job would finish.
   */
  startNext(nowMs: number): ScanJob | undefined {
    const at = this.queued.findIndex(({ sinceMs }) => nowMs - sinceMs <= lateMs);
    const job = this.queued.splice(at, 1)[0]?.job;
    if (job !== undefined) this.running.set(job, { sinceMs: nowMs, workedMs: this.#workedMs });
    return job;
  }

  requeue(job: ScanJob, nowMs: number): void {
    this.running.delete(job);
    this.queued.unshift({ job, sinceMs: nowMs });
  }

  remove(job: ScanJob): void {
    const at = this.queued.findIndex((queued) => queued.job === job);
    if (at >= 0) this.queued.splice(at, 1);
    if (this.running.delete(job)) this.#isSerial = false;
  }

  charge(ms: number): void {
    this.#workedMs += ms;
  }

  /** See {@link ScanQueue.wasDelayed}. */
  wasDelayed(job: ScanJob, nowMs: number): boolean {
    const begin = this.running.get(job);
    if (begin === undefined || nowMs - begin.sinceMs < maxScanMs - lateMs) return true;
    return this.#workedMs - begin.workedMs < minWorkShare * maxScanMs;
  }
}

/** The long queries of a node. */
export class ScanQueue {
  readonly #clock: Clock;
  readonly #pacer: Pacer;
  /** By collection. The one that has started a job last comes last. */
  readonly #lanes = new Map<string, Lane>();
  #memory: PinnedMemory;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#pacer = new Pacer(clock, () => 1);
    this.#memory = new PinnedMemory(clock);
  }

  /** Counts the jobs' views in this budget. Call it before the first job. */
  countIn(memory: PinnedMemory): void {
    this.#memory = memory;
  }

  /** Runs a job until it ends, or is removed. */
  add(job: ScanJob): void {
    const lane = this.#lanes.get(job.collection) ?? new Lane();
    this.#lanes.set(job.collection, lane);
    lane.queued.push({ job, sinceMs: this.#clock.monotonicMs() });
    this.#startQueued();
  }

  /** Drops a job. */
  remove(job: ScanJob): void {
    const lane = this.#lanes.get(job.collection);
    if (lane === undefined) return;
    lane.remove(job);
    if (lane.running.size === 0) this.#memory.remove(lane);
    if (lane.running.size + lane.queued.length === 0) this.#lanes.delete(job.collection);
    // No timer outlives the jobs.
    if (this.#lanes.size === 0) this.#pacer.reset();
    else queueMicrotask(() => this.#startQueued());
  }

  /** Whether a collection has no job. */
  isIdle(collection: string): boolean {
    return !this.#lanes.has(collection);
  }

  /** Whether a job has lost a part of `maxScanMs` in the queue, to the node's other work, or by starting again. */
  wasDelayed(job: ScanJob): boolean {
    return this.#lanes.get(job.collection)?.wasDelayed(job, this.#clock.monotonicMs()) ?? true;
  }

  #startQueued(): void {
    for (let lane = this.#nextLane(); lane !== undefined; lane = this.#nextLane()) this.#startIn(lane);
  }

  /** Returns the first collection that may start a job. */
  #nextLane(): Lane | undefined {
    const count = this.#lanes.values().reduce((sum, { running }) => sum + running.size, 0);
    return this.#lanes.values().find(({ queued, running, maxRunning }) => {
      const places = running.size === 0 ? thresholds.running : thresholds.running / 2;
      return queued.length > 0 && running.size < maxRunning && count < places;
    });
  }

  #startIn(lane: Lane): void {
    const job = lane.startNext(this.#clock.monotonicMs()) as ScanJob;
    this.#lanes.delete(job.collection);
    this.#lanes.set(job.collection, lane);
    this.#memory.add(lane);
    this.#pacer.run(() => lane.running.has(job) && this.#step(lane, job));
  }

  /** Returns whether the job is still running. */
  #step(lane: Lane, job: ScanJob): boolean {
    const startMs = this.#clock.monotonicMs();
    const outcome = job.step();
    const nowMs = this.#clock.monotonicMs();
    lane.charge(nowMs - startMs);
    if (outcome === "ended") this.remove(job);
    else if (outcome === "again") {
      lane.requeue(job, nowMs);
      queueMicrotask(() => this.#startQueued());
    } else this.#pacer.charge(outcome);
    return typeof outcome === "number";
  }
}
