/**
 * The pending *jobs*: timers (scheduled commands) and effects (asynchronous functions that run on the leader). Each job
 * is a record in the system area (`system_area.ts`). The record's key is the job's *slot*. Slots sort by due time, and
 * then by the order in which the jobs were scheduled.
 *
 * - A command's changes to the schedule are committed together with its changes to the state. If the command throws,
 *   the schedule is unchanged.
 * - At most one job is pending for each `key` passed to `context.after`, and for each name in the `every` option.
 * - A scheduled command takes effect once, and not before its due time in cluster time. It cannot take effect twice,
 *   because one log entry both removes the job and carries the command's changes. If the command throws, the job is
 *   removed and the error is reported.
 * - An effect stays in the schedule until an entry records its success, or until it is cancelled or replaced. Its id is
 *   random, so that no id is reused after the cluster is restored from a backup.
 * - If the leader's program has no command or effect with a job's name, the job is postponed, never dropped.
 * - Recurring work is scheduled again even if it fails. If several periods were missed, the work runs only once. A
 *   restart keeps the due time unless the period has changed.
 *
 * These guarantees do not extend across a restore from a backup: the jobs that were pending in the backup run again.
 *
 * @module
 */
import { describeNumber } from "../../encoding/fields.ts";
import type { Random } from "../../ports/clock.ts";
import { bytesOfText, decodePlain, encodeArgument, encodeCopy, textOfBytes } from "../state/codec.ts";
import { current, StateError } from "../state/copy.ts";
import { keyProblem } from "../../service/idempotency.ts";
import { sortable, timeOf } from "../../service/records.ts";
import { encodedUndefined, maxResultBytes } from "../object_protocol.ts";
import { maxDelayMs, type Program, type ReplicatedContext } from "../program.ts";
import { type SystemArea, tables } from "../system_area.ts";
import { OptionsCheck } from "../../encoding/arguments.ts";

/** Limits of the schedule: the number of jobs, their memory in bytes, and the size of one argument in bytes. */
const maxJobs = 1_000_000;
const maxScheduleBytes = 256 * 1024 * 1024;
const maxArgumentBytes = 64 * 1024;

/** An upper bound on the bytes that one job adds to the log, not counting its name, key and argument. */
const jobOverhead = 160;

/** The pause after the first failure, and the longest pause, in milliseconds. The pause doubles with each failure. */
const minBackoffMs = 1_000;
const maxBackoffMs = 600_000;

/**
 * Names of two counters in the system area. The first counts all jobs ever stored. The second counts the pending jobs
 * whose last attempt failed.
 */
const serialCounter = "jobs";
export const failingCounter = "failing";

/** A scheduled command or effect. */
export interface Job {
  readonly name: string;
  readonly argument: Uint8Array;
  /** See `EffectContext.id`. */
  readonly id: string;
  /**
   * A job with a `key`, or with a name in `every`, has an index record through which it can be found. That record holds
   * the job's slot. This is the key of the index record; "" if the job has none.
   */
  readonly index: string;
  readonly failures: number;
  /** The period in milliseconds; 0 unless the job recurs. */
  readonly periodMs: number;
}

/** Returns the job that is stored under the key `slot`; null if there is none. */
export function jobAt(system: SystemArea, slot: string | undefined): Job | null {
  const value = slot === undefined ? undefined : system.get(slot);
  if (value === undefined) return null;
  const fields = decodePlain(bytesOfText(value)) as [string, Uint8Array, string, string, number, number];
  const [name, argument, id, index, failures, periodMs] = fields;
  return { name, argument, id, index, failures, periodMs };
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
    const job = { name, argument: bytes, id: this.#newId(name), index, failures: 0, periodMs: 0 };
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
      if (index !== "") this.take(this.#system.get(index));
      if (job !== null) this.put(job, nowMs + delayMs);
    }
  }

  /** Called after a command, whatever its outcome. */
  close(): void {
    this.#isOpen = false;
    this.#requestedBytes = 0;
    if (this.#requests.length > 0) this.#requests = [];
  }

  /** Stores a job: in the table of effects if this program has an effect with the job's name, otherwise as a timer. */
  put(job: Job, dueMs: number): void {
    const system = this.#system;
    const { name, argument, id, index, failures, periodMs } = job;
    const serial = system.number(serialCounter) + 1;
    const table = this.#program.effect(name) === undefined ? tables.timers : tables.effects;
    const slot = table + sortable(Math.ceil(dueMs)) + sortable(serial);
    system.setNumber(serialCounter, serial);
    system.write(slot, textOfBytes(encodeCopy([name, argument, id, index, failures, periodMs])));
    if (index !== "") system.write(index, slot);
    if (failures > 0) system.setNumber(failingCounter, system.number(failingCounter) + 1);
  }

  /** Removes a job and returns it; null if there is none. */
  take(slot: string | undefined): Job | null {
    const system = this.#system;
    const job = jobAt(system, slot);
    if (job === null || slot === undefined) return null;
    system.write(slot, null);
    if (job.index !== "") system.write(job.index, null);
    if (job.failures > 0) system.setNumber(failingCounter, system.number(failingCounter) - 1);
    return job;
  }

  /** If a job recurs, schedules its next run. {@link take} must have removed the job from `slot`. */
  reschedule(job: Job, slot: string, nowMs: number): void {
    const { name, periodMs } = job;
    if (periodMs === 0) return;
    const nextMs = timeOf(slot) + periodMs;
    this.put({ ...job, id: this.#newId(name), failures: 0 }, nextMs > nowMs ? nextMs : nowMs + periodMs);
  }

  /** Schedules another attempt of a job that {@link take} has removed. */
  retry(job: Job, nowMs: number): void {
    const backoffMs = Math.min(minBackoffMs * 2 ** job.failures, maxBackoffMs, job.periodMs || Infinity);
    this.put({ ...job, failures: job.failures + 1 }, nowMs + backoffMs * (1 - this.#random.next() / 4));
  }

  /** Adds and removes recurring jobs so that they match the `every` option. */
  declareRecurring(nowMs: number): void {
    const { every } = this.#program;
    for (const [, slot] of [...this.#system.records(tables.recurring)]) {
      const job = jobAt(this.#system, slot);
      if (job !== null && every.get(job.name) !== job.periodMs) this.take(slot);
    }
    for (const [name, periodMs] of every) {
      const index = recurringIndex(name);
      if (this.#system.get(index) !== undefined) continue;
      const job = { name, argument: encodedUndefined, id: this.#newId(name), index, failures: 0, periodMs };
      this.put(job, nowMs + periodMs);
    }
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

  /**
   * Returns an id of 96 random bits for an effect, and "" for a command, which needs no id. If a later program turns
   * the command into an effect, {@link putAsEffect} assigns the id.
   */
  #newId(name: string): string {
    if (this.#program.effect(name) === undefined) return "";
    return sortable(Math.floor(this.#random.next() * 2 ** 48)) + sortable(Math.floor(this.#random.next() * 2 ** 48));
  }

  /**
   * Stores a job as an effect. Used if the job was scheduled as a command, but this program defines it as an effect.
   */
  putAsEffect(job: Job, nowMs: number): void {
    this.put({ ...job, id: job.id || this.#newId(job.name) }, nowMs);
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
