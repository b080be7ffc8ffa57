/**
 * The changes to the set of jobs (`job_record.ts`), which the leader makes in its speculative copy.
 *
 * - A command's changes to the schedule are committed together with its changes to the state. If the command throws,
 *   the schedule is unchanged.
 * - At most one job exists for each `key` passed to `context.after`, and for each name in the `every` option.
 * - A timer takes effect once, and not before its due time in cluster time. It cannot take effect twice, because one log
 *   entry both removes the job and carries the command's changes.
 * - An effect stays in the schedule until an entry records its success, or until it is cancelled or replaced. Its id is
 *   random, so that no id is reused after the cluster is restored from a backup.
 * - A timer that throws is *parked* as failed. An attempt without an outcome proves nothing about its job, which only
 *   backs off, for up to hours. An orderly stop gives its attempt back, and a new program version ends all backoff.
 * - Such retries are spread over a few instants for each function. So a healthy job soon parts from one that crashes
 *   its node, while many jobs of a crashing function share their failovers.
 * - If the leader's program has no command or effect with a job's name, the job is postponed, never dropped.
 * - Recurring work is due at whole periods after its first run, however late a run was. If several periods were missed,
 *   the work runs only once. A restart keeps the due time, and a changed period counts from the last run.
 *
 * These guarantees do not extend across a restore from a backup: the jobs that were pending in the backup run again.
 *
 * @module
 */
import { digestOf } from "../../rsm/machine/value_digest.ts";
import { OptionsCheck } from "../../common/arguments.ts";
import { describeNumber } from "../../common/encoding/fields.ts";
import { truncate } from "../../common/encoding/truncate.ts";
import type { Random } from "../../common/ports/clock.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import { encodeArgument } from "../state/codec.ts";
import { current, StateError } from "../state/copy.ts";
import { keyProblem } from "../../rsm/service/idempotency.ts";
import { sortable, timeOf } from "../../rsm/service/records.ts";
import { encodedUndefined, maxResultBytes } from "../program/object_protocol.ts";
import { maxDelayMs, type Program, type ReplicatedContext } from "../program/program.ts";
import { type SystemArea, type Table, tables } from "../program/system_area.ts";
import {
  decodeJob,
  encodeJob,
  findJob,
  isFailed,
  isRetrying,
  type Job,
  jobAt,
  migrationIndex,
  resumingCounter,
  retryingCounter,
  serialCounter,
} from "../program/job_record.ts";

const thresholds = defineThresholds("schedule", {
  /** Memory for failed jobs, in bytes. Beyond it, the oldest timers are dropped. */
  maxFailedBytes: { normal: 32 * 1024 * 1024, tiny: 2048 },
  /** Size of the jobs that one command visits to end their backoff, in bytes. */
  resumeBytes: { normal: 64 * 1024, tiny: 1 },
});

/** Limits of the schedule: the number of jobs, their memory in bytes, and the size of one argument in bytes. */
const maxJobs = 1_000_000;
const maxScheduleBytes = 256 * 1024 * 1024;
const maxArgumentBytes = 64 * 1024;

/** An upper bound on the bytes that one job adds to the log, not counting its name, key and argument. */
const jobOverhead = 160;

/** The pause after the first failure, and the longest pause, in milliseconds. The pause doubles with each failure. */
const minBackoffMs = 1_000;
const maxBackoffMs = 600_000;
/** The longest pause of a migration that has thrown. It is short, so that a corrected program resumes it soon. */
const migrationBackoffMs = 10_000;

/** The longest pause after unfinished attempts, in milliseconds. */
const maxUnfinishedBackoffMs = 4 * 3600_000;
/** The number of instants within such a pause at which the jobs of one function can be due. */
const instantsPerPause = 16;

/** Maximum length of a stored error, in characters. */
const maxErrorLength = 500;

/** A job before its first attempt. It gets its slot, its origin and an effect's id when it is stored. */
function newJob(name: string, argument: Uint8Array, index: string, periodMs = 0): Job {
  return {
    slot: "",
    name,
    argument,
    id: "",
    index,
    failures: 0,
    periodMs,
    origin: "",
    attempts: 0,
    unfinished: 0,
    error: "",
  };
}

/** Returns the pause after a job's latest attempt, in milliseconds. */
function backoffMs({ failures, unfinished, periodMs, index }: Job): number {
  const doubled = (times: number): number => Math.min(minBackoffMs * 2 ** (times - 1), maxBackoffMs);
  const limitMs = index === migrationIndex ? migrationBackoffMs : periodMs || Infinity;
  // A short period does not limit the pause after an attempt that may have crashed its node.
  return Math.max(Math.min(doubled(failures), limitMs), unfinished === 0 ? 0 : doubled(unfinished));
}

type Names = Pick<Program<object>, "has" | "effect" | "every">;

function recurringIndex(name: string): string {
  return tables.recurring + JSON.stringify(name);
}

/** Whether the recurring jobs are exactly those that `every` declares. */
export function hasRecurring(system: SystemArea, { every }: Names): boolean {
  return system.count(tables.recurring) === every.size &&
    [...every].every(([name, periodMs]) => jobAt(system, system.get(recurringIndex(name)))?.periodMs === periodMs);
}

/** A call of `after`, or of `cancel` if `job` is null. */
interface Request {
  readonly index: string;
  readonly job: Job | null;
  readonly delayMs: number;
}

/** Changes the schedule in the leader's speculative copy. */
export class Schedule {
  readonly #system: SystemArea;
  readonly #program: Names;
  readonly #random: Random;
  /** The running command's calls of `after` and `cancel`. They take effect only if the command succeeds. */
  #requests: Request[] = [];
  #requestedBytes = 0;
  #isOpen = false;

  constructor(system: SystemArea, program: Names, random: Random) {
    this.#system = system;
    this.#program = program;
    this.#random = random;
  }

  /** An upper bound on the bytes that the running command's requests add to the log; 0 if there are no requests. */
  get requestedBytes(): number {
    return this.#requestedBytes;
  }

  /**
   * About how much memory the running command's requests add to the schedule, beyond the jobs that they replace. Those
   * include the `timer` that runs the command, unless it recurs.
   */
  addedBytes(timer?: Job): number {
    let bytes = timer?.periodMs === 0 ? -(timer.argument.length + jobOverhead) : 0;
    for (const { index, job } of this.#requests) {
      if (job === null) continue;
      const replaced = index === "" ? null : jobAt(this.#system, this.#system.get(index));
      bytes += job.argument.length + (replaced === null ? jobOverhead : -replaced.argument.length);
    }
    return Math.max(0, bytes);
  }

  /** See {@link ReplicatedContext.after}. */
  readonly after: ReplicatedContext["after"] = (delayMs, name, argument, options) => {
    if (typeof name !== "string" || !this.#program.has(name)) {
      throw new StateError(`Cannot schedule ${String(name)}: the program has no command or effect of that name`);
    }
    if (typeof delayMs !== "number" || !(delayMs <= maxDelayMs)) {
      throw new StateError(`Cannot schedule ${name}: the delay is ${describeNumber(delayMs)}; give milliseconds`);
    }
    if (options !== undefined && typeof options !== "object") {
      throw new StateError(`Cannot schedule ${name}: the options must be an object, as in { key }`);
    }
    afterCheck.assert("after()", options ?? {});
    const index = options?.key === undefined ? "" : indexOf(options.key);
    const bytes = encodeArgument(argument, current.run?.valueObserver);
    if (bytes.length > maxArgumentBytes) {
      throw new StateError(
        `Cannot schedule ${name}: its argument has ${bytes.length} bytes, and ${maxArgumentBytes} is the limit. ` +
          "Keep the data in the state, and pass its key",
      );
    }
    if (this.#system.get(index) === undefined) this.#assertCapacity(name);
    const job = newJob(name, bytes, index);
    this.#request({ index, job, delayMs: Math.max(0, delayMs) }, bytes.length + 3 * name.length);
  };

  /** See {@link ReplicatedContext.cancel}. */
  readonly cancel: ReplicatedContext["cancel"] = (key) =>
    this.#request({ index: indexOf(key), job: null, delayMs: 0 }, 0);

  /** Called before a command runs. */
  open(): void {
    this.#isOpen = true;
  }

  /** Stores the requests of a command that has succeeded. Never throws. */
  commit(nowMs: number): void {
    for (const { index, job, delayMs } of this.#requests) {
      if (index !== "") this.#removeAt(index);
      if (job !== null) this.#put(job, nowMs + delayMs);
    }
  }

  /** Called after a command, whatever its outcome. */
  close(): void {
    this.#isOpen = false;
    this.#requestedBytes = 0;
    if (this.#requests.length > 0) this.#requests = [];
  }

  /** Whether a job is still in its slot. */
  has({ slot }: Job): boolean {
    return this.#system.get(slot) !== undefined;
  }

  /**
   * Whether a job is in the table that this program puts it in. A deploy may turn a command into an effect, or back.
   */
  isInPlace(job: Job): boolean {
    return job.slot.startsWith(this.#tableOf(job));
  }

  /** Counts an attempt before it begins, and moves the job to the time of its retry. Returns the new slot. */
  claim(job: Job, nowMs: number): string {
    const { failures, attempts, unfinished } = job;
    const claimed = { ...job, failures: failures + 1, attempts: attempts + 1, unfinished: unfinished + 1 };
    if (unfinished === 0) return this.#backOff(claimed, nowMs);
    const pauseMs = Math.min(minBackoffMs * 2 ** unfinished, maxUnfinishedBackoffMs);
    const dueMs = nowMs + pauseMs * (1 - this.#random.next() / 2);
    const sinceInstantMs = (dueMs + (digestOf(job.name) >>> 0)) % (pauseMs / instantsPerPause);
    return this.#move({ ...claimed, error: `attempt ${attempts} did not finish` }, Math.round(dueMs - sinceInstantMs));
  }

  /** Gives back the attempt that was claimed for `unclaimed`, unless something else has happened to the job since. */
  release(unclaimed: Job, nowMs: number): void {
    const stored = findJob(this.#system, unclaimed.origin);
    if (stored?.attempts !== unclaimed.attempts + 1 || stored.unfinished === 0) return;
    // The pause still grows, because the job may cause the stop, as through a handler of uncaught errors.
    const job = { ...unclaimed, slot: stored.slot, failures: stored.failures, error: "its node was shut down" };
    this.#move(job, Math.max(nowMs, Math.min(timeOf(stored.slot), nowMs + backoffMs(job))));
  }

  /**
   * Records that an attempt has failed. Parks a timer, and schedules the next attempt of anything else. Returns the slot
   * of that attempt, if there is one.
   */
  fail(job: Job, error: string, nowMs: number): string | null {
    // An attempt that was not claimed is counted now.
    const uncounted = job.unfinished === 0 && job.id === "" ? 1 : 0;
    const ended = {
      ...job,
      failures: job.failures + uncounted,
      attempts: job.attempts + uncounted,
      unfinished: 0,
      error,
    };
    if (job.slot.startsWith(tables.effects) || job.index === migrationIndex) return this.#backOff(ended, nowMs);
    this.#park(ended, error, nowMs);
    return null;
  }

  /** Postpones a job that this program cannot run, or for which the state is too full. That is not an attempt. */
  postpone(job: Job, error: string, nowMs: number): void {
    this.#backOff({ ...job, failures: job.failures + 1, error }, nowMs);
  }

  /** Makes a job due now. If it may have crashed a node, its next attempt is claimed. */
  resume(job: Job, nowMs: number): void {
    this.#move({ ...job, unfinished: Math.min(job.unfinished, 1) }, nowMs);
  }

  /**
   * Resumes a page of the jobs that back off, or were parked without an outcome. Returns the cursor of the next page.
   * After the last page, clears {@link resumingCounter} and returns null.
   */
  resumeWaiting(cursor: string | undefined, nowMs: number): string | null {
    const system = this.#system;
    const waiting: Job[] = [];
    let bytes = 0;
    let next: string | null = null;
    for (const [key, slot] of system.records(tables.moved, cursor)) {
      const job = jobAt(system, slot);
      if (job !== null && (isFailed(job) ? job.unfinished > 0 : timeOf(slot) > nowMs)) waiting.push(job);
      bytes += jobOverhead + (system.get(slot)?.length ?? 0);
      if (bytes < thresholds.resumeBytes) continue;
      next = key;
      break;
    }
    for (const job of waiting) this.resume(job, nowMs);
    if (next === null) system.setNumber(resumingCounter, 0);
    return next;
  }

  /** Keeps a job as failed. If there are too many, drops the oldest timers that have thrown, but no other job. */
  #park(job: Job, error: string, nowMs: number): void {
    const system = this.#system;
    this.#move({ ...job, error }, nowMs, tables.failed);
    const dropped: Job[] = [];
    let excessBytes = system.bytes(tables.failed) - thresholds.maxFailedBytes;
    for (const [slot, record] of system.records(tables.failed)) {
      if (excessBytes <= 0) break;
      const oldest = decodeJob(slot, record);
      if (oldest.unfinished > 0) continue;
      dropped.push(oldest);
      excessBytes -= record.length;
    }
    for (const oldest of dropped) this.remove(oldest);
  }

  /** Removes a job that is in its slot. */
  remove(job: Job): void {
    this.#system.write(job.slot, null);
    this.#link(job, null, -1);
  }

  /** If a job that was removed recurs, schedules its first run after `afterMs`. */
  recur({ name, argument, index, periodMs, origin }: Job, afterMs: number, error = ""): void {
    if (periodMs === 0) return;
    const missed = Math.max(0, Math.floor((afterMs - timeOf(origin)) / periodMs));
    const startMs = timeOf(origin) + missed * periodMs;
    this.#put({ ...newJob(name, argument, index, periodMs), error }, startMs + periodMs);
  }

  /** Schedules the next batch of a migration, or removes it. */
  continueMigration(hasMore: boolean, nowMs: number): void {
    this.#removeAt(migrationIndex);
    if (hasMore) this.#put(newJob("migrate", encodedUndefined, migrationIndex), nowMs);
  }

  /** Adds and removes recurring jobs so that they match the `every` option. */
  declareRecurring(nowMs: number): void {
    const { every } = this.#program;
    const lastRunsMs = new Map<string, number>();
    for (const [, slot] of [...this.#system.records(tables.recurring)]) {
      const job = jobAt(this.#system, slot);
      if (job === null || every.get(job.name) === job.periodMs) continue;
      lastRunsMs.set(job.name, timeOf(job.origin) - job.periodMs);
      this.remove(job);
    }
    for (const [name, periodMs] of every) {
      const index = recurringIndex(name);
      if (this.#system.get(index) === undefined) {
        const dueMs = Math.max(nowMs, (lastRunsMs.get(name) ?? nowMs) + periodMs);
        this.#put(newJob(name, encodedUndefined, index, periodMs), dueMs);
      }
    }
  }

  #tableOf({ name, index }: Job): Table {
    return index === migrationIndex || this.#program.effect(name) === undefined ? tables.timers : tables.effects;
  }

  /** Effects get jitter, so that their retries do not reach the receiver together. Timers keep their order. */
  #backOff(job: Job, nowMs: number): string {
    return this.#move(job, nowMs + backoffMs(job) * (job.id === "" ? 1 : 1 - this.#random.next() / 4));
  }

  /** Stores `job` in a new slot, and removes the record in `job.slot` if there is one. */
  #move(job: Job, dueMs: number, table?: Table): string {
    const stored = jobAt(this.#system, job.slot);
    if (stored !== null) this.remove(stored);
    return this.#put(job, dueMs, table);
  }

  /** Stores a job, and returns its slot. */
  #put(given: Job, dueMs: number, table = this.#tableOf(given)): string {
    const system = this.#system;
    const serial = system.number(serialCounter) + 1;
    const slot = table + sortable(Math.ceil(dueMs)) + sortable(serial);
    const job: Job = {
      ...given,
      slot,
      id: given.id || (table === tables.effects ? this.#newId() : ""),
      origin: given.origin || slot,
      error: truncate(given.error, maxErrorLength),
    };
    system.setNumber(serialCounter, serial);
    const hasPast = job.origin !== slot || job.error !== "";
    system.write(slot, encodeJob(job, hasPast));
    this.#link(job, slot, 1);
    return slot;
  }

  #removeAt(index: string): void {
    const job = jobAt(this.#system, this.#system.get(index));
    if (job !== null) this.remove(job);
  }

  /** Writes or deletes the records that refer to a job. */
  #link(job: Job, slot: string | null, sign: 1 | -1): void {
    const system = this.#system;
    if (job.index !== "") system.write(job.index, slot);
    if (job.origin !== job.slot) system.write(tables.moved + job.origin, slot);
    if (isRetrying(job)) system.setNumber(retryingCounter, system.number(retryingCounter) + sign);
  }

  #request(request: Request, bytes: number): void {
    if (!this.#isOpen) throw new StateError("Cannot use the context of a command after the command has ended");
    const requestedBytes = this.#requestedBytes + bytes + 6 * request.index.length + jobOverhead;
    if (requestedBytes > maxResultBytes) {
      throw new StateError(
        `The command schedules more than ${maxResultBytes} bytes at once: divide the work between several calls`,
      );
    }
    this.#requestedBytes = requestedBytes;
    this.#requests.push(request);
  }

  #assertCapacity(name: string): void {
    const system = this.#system;
    const jobs = system.count(tables.timers) + system.count(tables.effects) + this.#requests.length;
    const bytes = system.bytes(tables.timers) + system.bytes(tables.effects) + system.bytes(tables.timerKeys);
    if (jobs < maxJobs && bytes < maxScheduleBytes) return;
    throw new StateError(
      `Cannot schedule ${name}: ${jobs} timers and effects of ${bytes} bytes are pending, and the limits are ` +
        `${maxJobs} and ${maxScheduleBytes}. Use one timer for many items, or wait until some have run`,
    );
  }

  /** Returns 96 random bits. */
  #newId(): string {
    return sortable(Math.floor(this.#random.next() * 2 ** 48)) + sortable(Math.floor(this.#random.next() * 2 ** 48));
  }
}

function indexOf(key: string): string {
  const problem = keyProblem(key);
  if (problem !== null) throw new StateError(`Cannot use the key of a timer: ${problem}`);
  return tables.timerKeys + key;
}

const afterCheck = new OptionsCheck<Parameters<ReplicatedContext["after"]>[3]>((message) => new StateError(message), {
  key: "unchecked",
}, {
  rejected: { every: "use the option every of replicate()" },
});
