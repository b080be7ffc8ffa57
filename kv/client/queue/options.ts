/**
 * The types in a queue's API, and the checks of its arguments.
 *
 * @module
 */
import { maxAttempts, nameEnd } from "./layout.ts";
import { callKinds, checkOf } from "../checks.ts";
import { ClerkError } from "../errors.ts";
import type { KeyCalls } from "../key_calls.ts";
import type { CallOptions, TransactionComparison, TransactionWrite } from "../options.ts";
import { maxKeyTtlMs, maxLeaseMs, maxValueBytes, minLeaseMs } from "../../limits.ts";
import type { OptionsCheck } from "../../../raft/common/arguments.ts";
import { describeNumber, integerProblem, textProblem } from "../../../raft/common/encoding/fields.ts";

/** The client that a queue uses: a `Clerk` or a `ShardClerk`. */
export type QueueClerk = KeyCalls;

/** What commits together with the start or the end of a job: up to 120 comparisons and writes. */
export interface JobWrites {
  /** Conditions, as in a transaction. If one fails, nothing changes. */
  readonly compare?: readonly TransactionComparison[] | undefined;
  /** Writes, as in a transaction. */
  readonly then?: readonly TransactionWrite[] | undefined;
}

/** Settings of `Queue.add`. */
export interface AddJobOptions extends JobWrites, CallOptions {
  /** The job's id, of up to 1,024 bytes; random by default. It is free again once the job is completed or removed. */
  readonly id?: string | undefined;
  /** The job starts no earlier than this many milliseconds from now, if the clients' clocks agree; at most 10 years. */
  readonly delayMs?: number | undefined;
}

/** One attempt at a job. */
export interface QueueJob<Data = unknown> {
  /** The result of `add`. All attempts have the same id, so it can serve as an idempotency key. */
  readonly id: string;
  /** What was passed to `add`, after a round trip through JSON. */
  readonly data: Data;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** Aborted when the attempt times out or loses its claim. It can then no longer complete the job. */
  readonly signal: AbortSignal;
  /**
   * Completes the job, and commits `writes` in the same transaction. Of all attempts at a job, at most one does so.
   *
   * Returns false, and writes nothing, if a comparison fails or the claim is lost; only the latter aborts
   * {@link signal}. Rejects like a transaction. After either, you may call it again. If the handler returns instead,
   * the attempt has failed, unless a call with an unknown outcome has in fact completed the job.
   */
  readonly complete: (writes?: JobWrites) => Promise<boolean>;
}

/** Runs a job. Returning completes the job, and throwing fails the attempt. The result is ignored. */
export type JobHandler<Data = unknown> = (job: QueueJob<Data>) => unknown;

/** Settings of `Queue.work`. */
export interface WorkOptions<Data = unknown> {
  /** How many jobs this worker runs at a time: 1 to 10,000; 1 by default. */
  readonly concurrency?: number | undefined;
  /** How often a job is started before it is kept as failed: 1 to 999,999; 5 by default. */
  readonly attempts?: number | undefined;
  /**
   * The pause after the first failed attempt, in milliseconds; 1,000 by default. It doubles with each further one, up
   * to an hour or `backoffMs`, whichever is longer. Jitter adds up to half.
   */
  readonly backoffMs?: number | undefined;
  /**
   * How long this worker keeps its jobs when it is dead or cut off, in milliseconds: 100 to 3,600,000; 10,000 by default.
   * A living worker renews the lease, so a job may take longer. Raise it if the data of `concurrency` jobs needs
   * seconds to reach the worker, because renewals wait behind that data.
   */
  readonly leaseMs?: number | undefined;
  /** An attempt fails, and frees its slot, after this many milliseconds; 15 minutes by default. May be Infinity. */
  readonly jobTimeoutMs?: number | undefined;
  /** Receives the error of each failed attempt, and without a job the worker's own errors. By default, they are logged. */
  readonly onError?: ((error: unknown, job?: QueueJob<Data>) => unknown) | undefined;
}

/** The number of jobs in each state. */
export interface QueueCounts {
  /** Due, but not started. */
  readonly waiting: number;
  /** Not due yet, because of `delayMs` or a backoff. */
  readonly delayed: number;
  /** Claimed by a worker, which may have died since. */
  readonly running: number;
  /** Out of attempts. */
  readonly failed: number;
}

/** A job that is out of attempts. */
export interface FailedJob<Data = unknown> {
  /** The job's id. */
  readonly id: string;
  /** Its data; undefined if that cannot be read. */
  readonly data: Data | undefined;
  /** How often it was started. */
  readonly attempts: number;
  /** The message of the last error: its first 1,000 characters, or fewer in a full store. */
  readonly error: string;
}

/** The numbers of {@link WorkOptions}, with their defaults. */
export type WorkSettings = { readonly [Name in Exclude<keyof WorkOptions, "onError">]: number };

/** Limits in UTF-8 bytes. They leave space for the rest of a key and of a record. */
const nameLimits = { name: "the name", least: 1, most: 1024 } as const;
const idLimits = { name: "the id", least: 1, most: 1024 } as const;
const dataLimits = { name: "the data", least: 1, most: maxValueBytes - 64 } as const;

/** Leaves space in a transaction for the queue's own steps. */
const maxWrites = 120;

const writesKinds = { compare: "array", then: "array" } as const;
const noElse = { else: "act on the call's result instead" };
const forWorker = "give it to work()";

export const completeCheck: OptionsCheck<JobWrites> = checkOf<JobWrites>(writesKinds, { rejected: noElse });

export const addCheck: OptionsCheck<AddJobOptions> = checkOf<AddJobOptions>(
  { ...writesKinds, ...callKinds, id: "string", delayMs: "number" },
  {
    rejected: {
      ...noElse,
      idempotencyKey: 'use "id"',
      jobId: 'use "id"',
      delay: 'use "delayMs"',
      attempts: forWorker,
      backoffMs: forWorker,
    },
  },
);

const workCheck = checkOf<WorkOptions>({
  concurrency: "number",
  attempts: "number",
  backoffMs: "number",
  leaseMs: "number",
  jobTimeoutMs: "number",
  onError: "function",
}, { rejected: { timeoutMs: 'use "jobTimeoutMs"', signal: "call the worker's close()" } });

/** Throws a {@link ClerkError} for the first of `problems` that is not null. `attempt` follows "Cannot". */
export function refuse(attempt: string, ...problems: readonly (string | null)[]): void {
  const problem = problems.find((one) => one !== null);
  if (problem !== undefined) throw new ClerkError("invalid", `Cannot ${attempt}: ${problem}`);
}

export function nameProblem(name: string): string | null {
  const problem = textProblem(name, nameLimits);
  if (problem !== null) return problem;
  return name.includes(nameEnd) ? `the name contains "${nameEnd}", which the queue's keys use; choose another` : null;
}

export function idProblem(id: string): string | null {
  return textProblem(id, idLimits);
}

export function dataProblem(json: string): string | null {
  return textProblem(json, dataLimits);
}

export function writesProblem({ compare, then }: JobWrites): string | null {
  const count = (compare?.length ?? 0) + (then?.length ?? 0);
  return count > maxWrites ? `there are ${count} comparisons and writes; use at most ${maxWrites}` : null;
}

export function delayProblem(name: string, delayMs: number): string | null {
  if (delayMs >= 0 && delayMs <= maxKeyTtlMs) return null;
  return `${name} is ${describeNumber(delayMs)}; use 0 to ${maxKeyTtlMs} milliseconds`;
}

/** Checks the arguments of `work`, and fills in the defaults. */
export function settingsOf<Data>(handler: JobHandler<Data>, options: WorkOptions<Data>): WorkSettings {
  workCheck.assert("work()", options as WorkOptions, { handler: [handler, "function"] });
  const { concurrency = 1, attempts = 5, backoffMs = 1_000, leaseMs = 10_000, jobTimeoutMs = 15 * 60_000 } = options;
  refuse(
    "start the worker",
    integerProblem(concurrency, { name: "concurrency", least: 1, most: 10_000 }),
    integerProblem(attempts, { name: "attempts", least: 1, most: maxAttempts }),
    integerProblem(leaseMs, { name: "leaseMs", least: minLeaseMs, most: maxLeaseMs }),
    delayProblem("backoffMs", backoffMs),
    jobTimeoutMs > 0 ? null : `jobTimeoutMs is ${describeNumber(jobTimeoutMs)}; give a positive number, or Infinity`,
  );
  return { concurrency, attempts, backoffMs, leaseMs, jobTimeoutMs };
}
