/**
 * Compares what a queue has stored with what its clients were told.
 *
 * @module
 */
import { Violation } from "../checks/violation.ts";
import { type AnyClerk, queueName } from "./store.ts";

/** What the clients know about one try to add a job. The job's data is its number. */
export interface JobHistory {
  readonly number: number;
  readonly id: string;
  added: boolean | "unknown";
  removed: boolean | "unknown";
  /** Whether a handler has returned without calling `complete`, which leaves no trace in the store. */
  hasReturned: boolean;
  /** Whether `fail` has returned true, and no call of `retry` can have undone that. */
  mustStayFailed: boolean;
  /** The result of each call of `complete`. The call appends its position to {@link doneKey}. */
  readonly completions: (boolean | "unknown")[];
  /** The result of each call of `fail` with writes. The call appends its position to {@link failedKey}. */
  readonly failures: (boolean | "unknown")[];
  /** How often its id was passed to `retry`. */
  retries: number;
}

/** Returns the history of a job that is about to be added. */
export function newHistory(number: number, id: string): JobHistory {
  const outcomes = { removed: false, hasReturned: false, mustStayFailed: false, completions: [], failures: [] };
  return { number, id, added: "unknown", ...outcomes, retries: 0 };
}

export const attempts = 3;
/** The error that handlers pass to `fail`. */
export const hopeless = "hopeless";
export const keyPrefix = `${queueName}/@`;

export const addedKey = ({ number }: JobHistory): string => `${queueName}added/${number}`;
export const doneKey = ({ number }: JobHistory): string => `${queueName}done/${number}`;
export const failedKey = ({ number }: JobHistory): string => `${queueName}failed/${number}`;

/** Checks that each job has one record and one marker, and that a queued job is where its record says. */
export async function checkLayout(clerk: AnyClerk): Promise<void> {
  const { entries } = await clerk.range({ prefix: keyPrefix, limit: 10_000 });
  const places = new Map<string, string>();
  const markers: { id: string; place?: string }[] = [];
  for (const { key, value } of entries) {
    const [state, ...rest] = key.slice(keyPrefix.length).split("/");
    if (state === "jobs") places.set(rest.join("/"), JSON.parse(String(value)).at);
    if (state === "failed") markers.push({ id: rest.join("/") });
    if (state === "running") markers.push({ id: rest.slice(2).join("/") });
    if (state === "queued") markers.push({ id: rest.slice(2).join("/"), place: rest.slice(0, 2).join("/") });
  }
  for (const { id, place } of markers) {
    const recorded = places.get(id);
    if (!places.delete(id)) throw new Violation("jobs", `job ${id} has two markers, or no record`);
    if (place && place !== recorded) throw new Violation("jobs", `job ${id} is at ${place}, not at ${recorded}`);
  }
  if (places.size > 0) throw new Violation("jobs", `these jobs have no marker: ${[...places.keys()]}`);
}

/** Checks, in a drained queue, that each job has ended in exactly one way. */
export async function checkOutcomes(clerk: AnyClerk, jobs: readonly JobHistory[]): Promise<void> {
  const failed = new Set<unknown>();
  for await (const job of clerk.queue(queueName).failed()) {
    const isEarly = job.attempts !== attempts && job.error !== hopeless;
    if (isEarly) throw new Violation("jobs", `${job.id} has failed after ${job.attempts} attempts`);
    failed.add(job.data);
  }
  await Promise.all(jobs.map(async (job) => {
    const [added, done, givenUp] = await clerk.getMany([addedKey(job), doneKey(job), failedKey(job)]);
    const commits = positionsIn(done.value);
    const failCommits = positionsIn(givenUp.value);
    const hasFailed = failed.has(job.number);
    const problem = problemOf(job, Number(added.value), commits, hasFailed) ??
      failuresProblem(job, failCommits, hasFailed);
    if (problem !== null) {
      throw new Violation("jobs", `${problem}: ${JSON.stringify({ ...job, commits, failCommits })}`);
    }
  }));
}

function positionsIn(appended: unknown): number[] {
  return String(appended).split(";").slice(0, -1).map(Number);
}

/** A job can fail again after each `retry`. */
function failuresProblem(job: JobHistory, commits: readonly number[], hasFailed: boolean): string | null {
  if (new Set(commits).size < commits.length) return "the writes of one fail() have committed twice";
  if (commits.length > 1 + job.retries) return `the writes of fail() have committed ${commits.length} times`;
  if (job.failures.some((result, at) => result === !commits.includes(at))) return "fail() gave a wrong result";
  const mustBeFailed = commits.length > job.retries && job.removed === false;
  return mustBeFailed && !hasFailed ? "the writes of fail() have committed without the failure" : null;
}

function problemOf(job: JobHistory, adds: number, commits: readonly number[], hasFailed: boolean): string | null {
  if (adds > 1 || job.added === (adds === 0)) return `the writes of add() have committed ${adds} times`;
  if (job.completions.some((result, at) => result === !commits.includes(at))) return "complete() gave a wrong result";
  if (job.mustStayFailed && !hasFailed && job.removed === false) return "a job has gone on after fail()";
  const ends = commits.length + Number(hasFailed) + Number(job.removed === true);
  if (ends > adds) return `a job has ended ${ends} times`;
  const mayHaveEnded = job.hasReturned || job.removed === "unknown";
  return ends < adds && !mayHaveEnded ? "a job is lost" : null;
}
