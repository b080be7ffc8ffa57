/**
 * The record of a *job*: a timer (a scheduled command), an effect (an asynchronous function that runs on the leader),
 * or the next batch of a migration. The record is in the system area (`system_area.ts`), and its key is the job's
 * *slot*. Slots sort by due time, and then by the order in which they were taken. A record never changes: the job moves
 * to a new slot instead. So a command that names a slot has no effect once anything else has happened to the job.
 *
 * ```text
 * slot   = table, due time, serial number
 * record = [name, argument, id, index, failures, periodMs]
 *        | [name, argument, id, index, failures, periodMs, origin, attempts, unfinished, error]    from version 8 on
 * ```
 *
 * @module
 */
import { bytesOfText, decodePlain, encodeCopy, textOfBytes } from "../state/codec.ts";
import { type SystemArea, tables } from "./system_area.ts";
import { timeOf } from "../../rsm/service/records.ts";

/** A stored job. */
export interface Job {
  readonly slot: string;
  readonly name: string;
  readonly argument: Uint8Array;
  /** See `EffectContext.id`; "" for a timer. */
  readonly id: string;
  /**
   * A job with a `key`, or with a name in `every`, has an index record through which it can be found. That record holds
   * the job's slot. This is the key of the index record; "" if the job has none.
   */
  readonly index: string;
  /** How often the job was claimed or postponed. The pause before the next attempt grows with it. */
  readonly failures: number;
  /** The period in milliseconds; 0 unless the job recurs. */
  readonly periodMs: number;
  /** The job's first slot. It identifies the job wherever it moves, and holds the time for which it was scheduled. */
  readonly origin: string;
  readonly attempts: number;
  /** The number of the latest attempts whose outcome was never recorded. One of them may still be running. */
  readonly unfinished: number;
  /** The last error; "" if there was none. */
  readonly error: string;
}

/** The index record of the job that continues a migration. */
export const migrationIndex: string = tables.migration;

/** Two counters of the system area: the slots ever taken, and the jobs for which {@link isRetrying} holds. */
export const serialCounter = "jobs";
export const retryingCounter = "failing";
/** A counter that is 1 from the start of a migration until the backoff of all jobs has been ended. */
export const resumingCounter = "resuming";

/** The tables of jobs, in the order in which they are listed. */
export const jobTables = [tables.failed, tables.effects, tables.timers] as const;

type Fields = [string, Uint8Array, string, string, number, number, string?, number?, number?, string?];

/** Encodes a job. Without `hasHistory`, the record omits the four fields about earlier attempts. */
export function encodeJob(job: Job, hasHistory: boolean): string {
  const fields: Fields = [job.name, job.argument, job.id, job.index, job.failures, job.periodMs];
  if (hasHistory) fields.push(job.origin, job.attempts, job.unfinished, job.error);
  return textOfBytes(encodeCopy(fields));
}

/** Decodes the record in `slot`. */
export function decodeJob(slot: string, record: string): Job {
  const [
    name,
    argument,
    id,
    index,
    failures,
    periodMs,
    origin = slot,
    attempts = failures,
    unfinished = 0,
    error = "",
  ] = decodePlain(bytesOfText(record)) as Fields;
  return { slot, name, argument, id, index, failures, periodMs, origin, attempts, unfinished, error };
}

/** Returns the job in `slot`; null if there is none. */
export function jobAt(system: SystemArea, slot: string | undefined): Job | null {
  const record = slot === undefined ? undefined : system.get(slot);
  return slot === undefined || record === undefined ? null : decodeJob(slot, record);
}

/** Returns the job with this {@link Job.origin}; null if there is none. `origin` may be any string. */
export function findJob(system: SystemArea, origin: string): Job | null {
  if (!jobTables.some((table) => origin.startsWith(table))) return null;
  return jobAt(system, system.get(tables.moved + origin) ?? origin);
}

/** Whether a job is parked, and so has no next attempt. */
export function isFailed({ slot }: Job): boolean {
  return slot.startsWith(tables.failed);
}

/** Whether a job is still scheduled although an attempt has not succeeded. A running first attempt does not count. */
export function isRetrying(job: Job): boolean {
  return !isFailed(job) && job.failures > Math.min(job.unfinished, 1);
}

/** Returns how long the oldest due job has been waiting to start, in milliseconds. */
export function overdueMs(system: SystemArea, nowMs: number): number {
  let oldestMs = nowMs;
  for (const table of [tables.timers, tables.effects]) {
    // An attempt may still be running when its retry time has passed. Only a few jobs can be in that state.
    for (const [slot, record] of system.records(table)) {
      if (timeOf(slot) < oldestMs && decodeJob(slot, record).unfinished > 0) continue;
      oldestMs = Math.min(oldestMs, timeOf(slot));
      break;
    }
  }
  return Math.floor(nowMs - oldestMs);
}
