/**
 * Measures how long the state machine takes per entry. Only the time in which committed entries wait for the machine
 * counts, so an idle node, a restore or a slow commit does not make the machine appear slow.
 *
 * @module
 */
import type { LogIndex } from "../../core/types.ts";
import type { Clock } from "../../common/ports/clock.ts";

/** A sample is complete after this many milliseconds or entries. One slow entry therefore distorts only one sample. */
const sampleMs = 50;
const sampleEntries = 1_024;

/** Number of complete samples that are kept. */
const keptSamples = 6;

interface Sample {
  busyMs: number;
  entries: number;
}

interface CompleteSample extends Sample {
  /** Its last step, if that alone took {@link sampleMs}. A *step* is the time until the applied index advances. */
  readonly slowStep: Sample;
}

const emptySample: Readonly<Sample> = { busyMs: 0, entries: 0 };

/** The recent pace of one state machine. */
export class ApplyPace {
  readonly #clock: Clock;
  /** The complete samples, oldest first. */
  readonly #samples: CompleteSample[] = [];
  #open: Sample = { busyMs: 0, entries: 0 };
  /** The sum of all samples, including the open one. */
  readonly #total: Sample = { busyMs: 0, entries: 0 };
  /** The duration of the current step so far, in milliseconds. */
  #stepMs = 0;
  /** The longest of the samples' slow steps. */
  #slowestStep = emptySample;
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

  /** The mean time per entry, in milliseconds. It omits one slow command that has ended, such as a migration. */
  get meanMs(): number {
    const busyMs = Math.max(0, this.#total.busyMs - this.#slowestStep.busyMs);
    return busyMs / Math.max(1, this.#total.entries - this.#slowestStep.entries);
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

  /**
   * Records that commands are held. If the machine is idle meanwhile, the mean may stem from slow commands that are over.
   * The open sample then ends early, so that they are forgotten within a few round trips.
   */
  held(): void {
    const isIdle = this.#busySinceMs === null;
    if (isIdle && this.#open.entries > 0 && this.#slowestStep !== emptySample) this.#complete(emptySample);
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
    this.#stepMs += busyMs;
    const isFull = this.#open.busyMs >= sampleMs || this.#open.entries >= sampleEntries;
    // A sample does not end in the middle of a slow entry.
    if (entries === 0) return;
    if (isFull) this.#complete(this.#stepMs >= sampleMs ? { busyMs: this.#stepMs, entries: 1 } : emptySample);
    this.#stepMs = 0;
  }

  #complete(slowStep: Sample): void {
    this.#samples.push({ ...this.#open, slowStep });
    this.#open = { busyMs: 0, entries: 0 };
    this.#freshSamples++;
    const dropped = this.#samples.length > keptSamples ? this.#samples.shift() : undefined;
    if (dropped !== undefined) add(this.#total, -dropped.busyMs, -dropped.entries);
    const steps = this.#samples.map((sample) => sample.slowStep);
    this.#slowestStep = steps.reduce((slowest, step) => step.busyMs > slowest.busyMs ? step : slowest);
  }
}

function add(sample: Sample, busyMs: number, entries: number): void {
  sample.busyMs += busyMs;
  sample.entries += entries;
}
