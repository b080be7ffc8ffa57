/**
 * The status of jobs and workers.
 *
 * @module
 */
import type { Counters } from "../context.ts";
import { maxMessageCharacters, maxNameCharacters } from "../limits.ts";
import { countersFrom, Fields, type TaskKind, taskKinds } from "./protocol.ts";
import type { CborValue } from "../../raft/common/encoding/cbor.ts";

/** A job's phase. "failed" includes cancelled jobs. */
export type JobPhase = "map" | "reduce" | "publish" | "done" | "failed";
/** All values of {@link JobPhase}. */
const jobPhases: readonly JobPhase[] = ["map", "reduce", "publish", "done", "failed"];

/** A task that a worker is executing. */
export type RunningTask = {
  /** The kind of the task. */
  readonly task: TaskKind;
  /** The task's index among those of its kind. */
  readonly index: number;
  /** The attempt's number. */
  readonly attempt: number;
  /** The worker. */
  readonly worker: string;
};

/** A job's status. */
export type JobStatus = {
  /** The job's name. */
  readonly job: string;
  /** The job's phase. */
  readonly phase: JobPhase;
  /** Why the job has failed, or "" if it has not failed. */
  readonly message: string;
  /** The most recent problem in any attempt, or "" if there has been no problem. */
  readonly problem: string;
  /** The counters, summed over all completed tasks. */
  readonly counters: Counters;
  /** Number of map tasks. */
  readonly maps: number;
  /** Number of completed map tasks. */
  readonly mapsDone: number;
  /** Number of reduce tasks. */
  readonly reduces: number;
  /** Number of completed reduce tasks. */
  readonly reducesDone: number;
  /** Total attempts so far, across all tasks. An attempt is one execution of a task by one worker. */
  readonly attempts: number;
  /** Number of attempts that were retries of a task. */
  readonly repeated: number;
  /** Number of attempts that lost their lease on a task, because the worker exited, went silent or made no progress. */
  readonly lost: number;
  /** Number of attempts that have thrown an error or were aborted for lack of progress. */
  readonly failed: number;
  /** Some of the running tasks. */
  readonly running: readonly RunningTask[];
};

/** A worker, as the coordinator sees it. */
export type WorkerStatus = {
  /** The worker's name. */
  readonly worker: string;
  /** Time since the worker was last heard from, in milliseconds of cluster time (the log's replicated clock). */
  readonly silentMs: number;
  /** Number of tasks that the worker has completed. */
  readonly completed: number;
};

/** The coordinator's status. */
export type MapReduceStatus = {
  /** Cluster time of the last command, in milliseconds since the Unix epoch. */
  readonly nowMs: number;
  /** Jobs, in the order in which they were submitted. */
  readonly jobs: readonly JobStatus[];
  /** The workers that have contacted the coordinator within about the last minute. */
  readonly workers: readonly WorkerStatus[];
};

/** A query for the status of one job, or of all. */
export type CoordinatorQuery = {
  /** The job's name; null for all jobs. */
  readonly job: string | null;
};

function jobStatusFrom(value: CborValue): JobStatus {
  const fields = new Fields(value, "a job's status");
  return {
    job: fields.text("job", maxNameCharacters),
    phase: fields.choice("phase", jobPhases),
    message: fields.text("message", 2 * maxMessageCharacters),
    problem: fields.text("problem", maxMessageCharacters),
    counters: countersFrom(fields),
    maps: fields.integer("maps"),
    mapsDone: fields.integer("mapsDone"),
    reduces: fields.integer("reduces"),
    reducesDone: fields.integer("reducesDone"),
    attempts: fields.integer("attempts"),
    repeated: fields.integer("repeated"),
    lost: fields.integer("lost"),
    failed: fields.integer("failed"),
    running: fields.list("running", (item) => {
      const task = new Fields(item, "a running task");
      return {
        task: task.choice("task", taskKinds),
        index: task.integer("index"),
        attempt: task.integer("attempt"),
        worker: task.text("worker", maxNameCharacters),
      };
    }),
  };
}

/** Decodes a status. Throws `ShapeError`. */
export function statusFrom(value: CborValue): MapReduceStatus {
  const fields = new Fields(value, "a status");
  return {
    nowMs: fields.integer("nowMs"),
    jobs: fields.list("jobs", jobStatusFrom),
    workers: fields.list("workers", (item) => {
      const worker = new Fields(item, "a worker");
      return {
        worker: worker.text("worker", maxNameCharacters),
        silentMs: worker.integer("silentMs"),
        completed: worker.integer("completed"),
      };
    }),
  };
}

/** Decodes a query. Throws `ShapeError`. */
export function queryFrom(value: CborValue): CoordinatorQuery {
  return { job: new Fields(value, "a query").textOrNull("job", maxNameCharacters) };
}
