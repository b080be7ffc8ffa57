/**
 * Runs the timers that are due, during one term of a leader.
 *
 * A timer normally needs one log entry, which both removes it and carries its changes. If it crashes or hangs its node,
 * that entry never exists, and the next leader finds the timer overdue. So a new leader *claims* the first overdue
 * timers before it runs them (`Schedule.claim`). A timer whose claim has no outcome runs alone next, so that the
 * healthy ones get through. If that does not finish either, it runs with the like timers of its command.
 *
 * Timers wait in the same queue as calls. A round submits twice as many as the previous round's calls have scheduled,
 * so a backlog shrinks, and callers that schedule much wait longer.
 *
 * @module
 */
import { type Clock, sleep } from "../../common/ports/clock.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import type { Emit } from "../../common/monitoring/events.ts";
import { type SystemArea, tables } from "../program/system_area.ts";
import { decodeJob, type Job, jobAt, serialCounter } from "../program/job_record.ts";
import { timeOf } from "../../rsm/service/records.ts";

const thresholds = defineThresholds("scheduler", {
  /** Maximum number of timers that one turn of the event loop submits. */
  batchTimers: { normal: 128, tiny: 1 },
});

/** Maximum number of timers in flight. */
const maxInFlight = 65_536;
/** How many overdue timers a new leader claims; as many as one log entry can hold. */
const maxSuspects = 1024;

/** Options of a {@link TimerRunner}. */
export interface TimerRunnerOptions {
  readonly clock: Clock;
  readonly emit: Emit;
  /** Commits a claim. Resolves to the claimed job, or to null if it must not run. */
  readonly claim: (job: Job) => Promise<Job | null>;
  readonly fire: (job: Job) => Promise<unknown>;
}

/** See the module's description. */
export class TimerRunner {
  readonly #options: TimerRunnerOptions;
  readonly #termStartMs: number;
  #suspectsLeft = maxSuspects;
  /** The value of {@link serialCounter} when the previous round began. */
  #serial = Infinity;

  constructor(options: TimerRunnerOptions) {
    this.#options = options;
    this.#termStartMs = options.clock.wallMs();
  }

  /** Runs one round. Resolves to the cluster time at which the next timer was due before it; Infinity for none. */
  async run(system: SystemArea, nowMs: number): Promise<number> {
    const { clock, fire } = this.#options;
    const serial = system.number(serialCounter);
    const quota = Math.min(2 * (serial - this.#serial), maxInFlight - thresholds.batchTimers);
    this.#serial = serial;
    const [firstSlot] = system.due(tables.timers, Infinity, 1);
    const fired: Promise<unknown>[] = [];
    for (let batch = dueBatch(system, nowMs); batch[0] !== undefined;) {
      if (this.#isSuspect(batch[0])) {
        if (fired.length === 0) await this.#runClaimed(batch);
        break;
      }
      fired.push(...batch.map(fire));
      if (fired.length > quota || batch.length < thresholds.batchTimers) break;
      await sleep(clock, 0);
      batch = dueBatch(system, nowMs, batch.at(-1)?.slot);
    }
    await Promise.all(fired);
    return firstSlot === undefined ? Infinity : timeOf(firstSlot);
  }

  /** Whether the next round claims its timers. */
  isClaiming(system: SystemArea, nowMs: number): boolean {
    const job = jobAt(system, system.due(tables.timers, nowMs, 1)[0]);
    return job !== null && this.#isSuspect(job);
  }

  #isSuspect({ slot, unfinished }: Job): boolean {
    if (unfinished > 0) return true;
    const wasDueBeforeTerm = timeOf(slot) <= this.#termStartMs;
    return this.#suspectsLeft > 0 && wasDueBeforeTerm;
  }

  async #runClaimed(batch: readonly Job[]): Promise<void> {
    const { claim, fire, emit } = this.#options;
    this.#suspectsLeft -= batch.length;
    const claimed = (await Promise.all(batch.map(claim))).filter((job) => job !== null);
    const names = new Set(claimed.filter(({ unfinished }) => unfinished === 1).map(({ name }) => name));
    if (names.size > 0) emit("timersOverdue", `Runs timers that were due before this term: ${[...names].join(", ")}`);
    await Promise.all(claimed.map(fire));
  }
}

/** Returns the due timers that follow the slot `after`. */
function dueBatch(system: SystemArea, nowMs: number, after?: string): Job[] {
  const batch: Job[] = [];
  for (const [slot, record] of system.records(tables.timers, after)) {
    if (batch.length >= thresholds.batchTimers || timeOf(slot) > nowMs) break;
    const job = decodeJob(slot, record);
    if (batch[0] !== undefined && !canShareBatch(batch[0], job)) break;
    batch.push(job);
  }
  return batch;
}

function canShareBatch(one: Job, other: Job): boolean {
  if (one.unfinished === 0) return other.unfinished === 0;
  return one.name === other.name && one.unfinished > 1 && other.unfinished > 1;
}
