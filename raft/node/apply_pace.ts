/**
 * Measures how long the state machine takes per entry. Only the time in which committed entries wait for the machine
 * counts, so an idle node, a restore or a slow commit does not make the machine appear slow.
 *
 * @module
 */
import type { LogIndex } from "../core/types.ts";
import type { Clock } from "../common/ports/clock.ts";

/** A sample is complete after this many milliseconds or entries. One slow entry therefore distorts only one sample. */
const sampleMs = 50;
const sampleEntries = 1_024;

/** Number of complete samples that are kept. */
const keptSamples = 6;

interface Sample {
  busyMs: number;
  entries: number;
}

/** The recent pace of one state machine. */
export class ApplyPace {
  readonly #clock: Clock;
  /** The complete samples, oldest first. */
  readonly #samples: Sample[] = [];
  #open: Sample = { busyMs: 0, entries: 0 };
  /** The sum of all samples, including the open one. */
  readonly #total: Sample = { busyMs: 0, entries: 0 };
  /** Number of samples completed since {@link restartSustained}. */
  #freshSamples = 0;
  /** The monotonic time of the last observation, or null if the machine was not busy then. */
  #busySinceMs: number | null = null;
  #appliedIndex: LogIndex = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Number of entries on which {@link meanMs} is based. */
  get entries(): number {
    return this.#total.entries;
  }

  /** The mean time per entry, in milliseconds. */
  get meanMs(): number {
    return this.#total.busyMs / Math.max(1, this.#total.entries);
  }

  /** The time per entry in the fastest sample, in milliseconds; 0 while any is older than {@link restartSustained}. */
  get sustainedMs(): number {
    if (this.#freshSamples < keptSamples) return 0;
    return Math.min(...this.#samples.map(({ busyMs, entries }) => busyMs / entries));
  }

  /** Makes {@link sustainedMs} disregard the samples so far. */
  restartSustained(): void {
    this.#freshSamples = 0;
  }

  /** Records the machine's progress. Call it at least when the machine becomes busy, and when it becomes idle. */
  observe(appliedIndex: LogIndex, isBusy: boolean): void {
    if (this.#busySinceMs === null && !isBusy) return;
    const nowMs = this.#clock.monotonicMs();
    if (this.#busySinceMs !== null) this.#record(nowMs - this.#busySinceMs, appliedIndex - this.#appliedIndex);
    this.#busySinceMs = isBusy ? nowMs : null;
    this.#appliedIndex = appliedIndex;
  }

  #record(busyMs: number, entries: number): void {
    add(this.#open, busyMs, entries);
    add(this.#total, busyMs, entries);
    const isFull = this.#open.busyMs >= sampleMs || this.#open.entries >= sampleEntries;
    // A sample does not end in the middle of a slow entry.
    if (!isFull || entries === 0) return;
    this.#samples.push(this.#open);
    this.#open = { busyMs: 0, entries: 0 };
    this.#freshSamples++;
    const dropped = this.#samples.length > keptSamples ? this.#samples.shift() : undefined;
    if (dropped !== undefined) add(this.#total, -dropped.busyMs, -dropped.entries);
  }
}

function add(sample: Sample, busyMs: number, entries: number): void {
  sample.busyMs += busyMs;
  sample.entries += entries;
}
