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
}

export const attempts = 3;
/** The error that handlers pass to `fail`. */
export const hopeless = "hopeless";
export const keyPrefix = `${queueName}/@`;

export const addedKey = ({ number }: JobHistory): string => `${queueName}added/${number}`;
export const doneKey = ({ number }: JobHistory): string => `${queueName}done/${number}`;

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
    const [added, done] = await clerk.getMany([addedKey(job), doneKey(job)]);
    const commits = String(done.value).split(";").slice(0, -1).map(Number);
    const problem = problemOf(job, Number(added.value), commits, failed.has(job.number));
    if (problem !== null) throw new Violation("jobs", `${problem}: ${JSON.stringify({ ...job, commits })}`);
  }));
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
