/**
 * Lists, cancels and retries jobs: the `jobs` object of `replicate()` and `connect()`, and the pages that nodes send.
 *
 * @module
 */
import { OptionsCheck } from "../../common/arguments.ts";
import type { ServiceClient } from "../../rsm/service/client/client.ts";
import { invalidCall, serviceCallKinds, type ServiceCallOptions } from "../../rsm/service/client/contracts/options.ts";
import type { FeedAnswer, FeedQuery, JobsQuery } from "../feed/feed_protocol.ts";
import type { ObjectCommand, ObjectResult } from "../program/object_protocol.ts";
import { decodeOrdinary, decodePlain, encodeCopy } from "../state/codec.ts";
import { StateError } from "../state/copy.ts";
import { type SystemArea, tables } from "../program/system_area.ts";
import { decodeJob, isFailed, isRetrying, type Job, jobTables, migrationIndex } from "../program/job_record.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import { timeOf } from "../../rsm/service/records.ts";
import { cancellable, withSignal } from "../../common/async/cancellable.ts";

const thresholds = defineThresholds("jobs", {
  /** A page ends once the records visited for it have this many bytes. */
  pageBytes: { normal: 64 * 1024, tiny: 1 },
});

/**
 * What a job is waiting for. A `running` job has begun an attempt whose outcome is not recorded, perhaps because its
 * node has crashed. A `failed` job runs again only after {@link Jobs.retry}.
 */
export type JobState = "pending" | "running" | "retrying" | "failed";

/** A timer, an effect, or the next batch of a migration. */
export interface JobInfo {
  /** Identifies the job for {@link Jobs.cancel} and {@link Jobs.retry}. Each run of recurring work has its own. */
  readonly id: string;
  /** What the job runs. */
  readonly kind: "timer" | "effect" | "migration";
  /** The name of the command or effect. */
  readonly name: string;
  /** A copy of its argument. */
  readonly argument: unknown;
  /** The `key` that was passed to `context.after`; null for none. */
  readonly key: string | null;
  /** What the job is waiting for. */
  readonly state: JobState;
  /** When the next attempt is due, or when a failed job has failed; in milliseconds of cluster time. */
  readonly timeMs: number;
  /** The period in milliseconds; null unless the job comes from the option `every`. */
  readonly periodMs: number | null;
  /** The number of attempts that have begun. */
  readonly attempts: number;
  /** The last error, which for a recurring command is that of its previous run; null for none. */
  readonly error: string | null;
}

/** Options of {@link Jobs.list}. */
export interface JobListOptions extends ServiceCallOptions {
  /** Lists only the jobs in this state. */
  readonly state?: JobState | undefined;
}

/** The timers and effects of a cluster. */
export interface Jobs {
  /**
   * Yields the failed jobs, then the effects, then the timers, each in order of time. The list is read in pages, so a
   * job that changes meanwhile may appear twice or not at all.
   */
  list(options?: JobListOptions): AsyncIterable<JobInfo>;
  /**
   * Removes a job; recurring work skips this run. An attempt that has begun is not stopped. Resolves to false if there
   * is no such job. Rejects with a `StateError` for a migration.
   */
  cancel(id: string, options?: ServiceCallOptions): Promise<boolean>;
  /** Makes a job due now. Resolves to false if there is no such job. */
  retry(id: string, options?: ServiceCallOptions): Promise<boolean>;
}

/** The result of a request to cancel or retry a job. */
export type JobChange = "changed" | "missing" | "migration";

/** The jobs of a page, and the slot after which the next page starts; "" at the end. */
type Page = readonly [jobs: readonly Job[], cursor: string];

function stateOf(job: Job): JobState {
  if (isFailed(job)) return "failed";
  if (job.unfinished > 0) return "running";
  return isRetrying(job) ? "retrying" : "pending";
}

/** Returns an encoded {@link Page}. */
export function pageOfJobs(system: SystemArea, { state, cursor }: JobsQuery): Uint8Array {
  const jobs: Job[] = [];
  let bytes = 0;
  const first = Math.max(0, jobTables.findIndex((table) => cursor.startsWith(table)));
  for (const table of state === "failed" ? [tables.failed] : jobTables.slice(first)) {
    for (const [slot, record] of system.records(table, cursor.startsWith(table) ? cursor : undefined)) {
      const job = decodeJob(slot, record);
      if (state === "" || state === stateOf(job)) jobs.push(job);
      bytes += slot.length + record.length;
      if (bytes >= thresholds.pageBytes) return encodeCopy([jobs, slot] satisfies Page);
    }
  }
  return encodeCopy([jobs, ""] satisfies Page);
}

function kindOf({ id, index }: Job): JobInfo["kind"] {
  if (index === migrationIndex) return "migration";
  return id === "" ? "timer" : "effect";
}

function infoOf(job: Job): JobInfo {
  const { origin, index, name, attempts } = job;
  return {
    id: origin,
    kind: kindOf(job),
    name,
    argument: decodeOrdinary(job.argument),
    key: index.startsWith(tables.timerKeys) ? index.slice(1) : null,
    state: stateOf(job),
    timeMs: timeOf(job.slot),
    periodMs: job.periodMs || null,
    attempts,
    error: job.error || null,
  };
}

const listCheck = new OptionsCheck<JobListOptions>(invalidCall, {
  ...serviceCallKinds,
  state: ["pending", "running", "retrying", "failed"],
});
const changeCheck = new OptionsCheck<ServiceCallOptions>(invalidCall, serviceCallKinds);

/** Returns the jobs of the cluster that `client` is connected to. */
export function jobsOf(client: ServiceClient<ObjectCommand, ObjectResult, FeedQuery, FeedAnswer>): Jobs {
  const change = (kind: "cancel" | "retry") => async (id: string, options: ServiceCallOptions = {}) => {
    changeCheck.assert(`jobs.${kind}()`, options, { id: [id, "string"] });
    const result = await client.execute({ kind, id }, options);
    if (result.kind !== "done") throw new StateError(result.message);
    const outcome = decodePlain(result.value) as JobChange;
    if (outcome !== "migration") return outcome === "changed";
    throw new StateError("A migration cannot be cancelled: deploy a corrected step");
  };
  async function* list(options: JobListOptions, ended: AbortSignal): AsyncGenerator<JobInfo> {
    listCheck.assert("jobs.list()", options);
    const { state = "", ...callOptions } = withSignal(options, ended);
    let cursor = "";
    do {
      const query = { kind: "jobs", state, cursor } as const;
      const answer: FeedAnswer = await client.read(query, callOptions);
      const [jobs, next]: Page = answer.kind === "jobs" ? decodePlain(answer.page) as Page : [[], ""];
      yield* jobs.map(infoOf);
      cursor = next;
    } while (cursor !== "");
  }
  return {
    list: (options = {}) => cancellable((ended) => list(options, ended)),
    cancel: change("cancel"),
    retry: change("retry"),
  };
}
