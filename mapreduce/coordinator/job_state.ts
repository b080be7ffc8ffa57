/**
 * A job in the coordinator's state: its tasks, their order, and the outcomes of their attempts. An attempt is one
 * execution of a task by one worker. The code is deterministic, because the caller passes in the time.
 *
 * Map tasks come first, then reduce tasks, then the one task that publishes the output. If a reduce task cannot find
 * the output files of a map task, that map task is executed again before any further reduce task starts.
 *
 * @module
 */
import type { Counters } from "../context.ts";
import { maxCounters, maxFailures, maxLosses, maxMessageCharacters, maxNameCharacters } from "../limits.ts";
import {
  type AttemptId,
  countersFrom,
  Fields,
  type JobSpec,
  specFrom,
  type TaskGrant,
  type TaskKind,
  taskKinds,
  taskName,
} from "../protocol/protocol.ts";
import type { JobPhase, JobStatus, RunningTask } from "../protocol/status.ts";
import { type CborValue, maxItems } from "../../raft/common/encoding/cbor.ts";
import {
  checked,
  converted,
  fromValue,
  list,
  struct,
  text,
  toValue,
  unsigned,
} from "../../raft/common/encoding/layout.ts";
import { truncate } from "../../raft/common/encoding/truncate.ts";
import { replicatedMessages } from "../protocol/replicated_messages.ts";

/**
 * One task: whether it is idle, leased or done, and its attempts.
 *
 * ```text
 *          claim                   complete
 *   idle --------> leased (until) ----------> done (by attempt)
 *     ^              |  expired, failed          |
 *     +--------------+---------------------------+  files missing (map tasks only)
 * ```
 *
 * An attempt whose lease has expired may still finish. The first attempt to complete wins.
 */
class TaskState {
  /** Number of attempts so far; they are numbered from 1. */
  attempts = 0;
  /** The worker that holds the lease for the latest attempt; "" if the task is not leased. */
  worker = "";
  /**
   * When the lease expires, in cluster time (the clock that the log replicates). It is only meaningful while a worker
   * holds the lease.
   */
  leaseUntilMs = 0;
  /** The number of the winning attempt, from 1 to {@link attempts}. It is 0 while no attempt has completed. */
  winner = 0;
  /**
   * Number of attempts that lost their lease. An attempt loses its lease if its worker exits or goes silent, or if the
   * attempt is stuck (makes no progress).
   */
  losses = 0;
  /**
   * Whether the task's counters were added to the job's counters. They are added only once, even if a map task is
   * executed again.
   */
  isCounted = false;
  /**
   * The attempt numbers of all failed attempts, in ascending order. An attempt fails if it throws an error, or if its
   * worker aborts it for lack of progress.
   */
  readonly failed: number[] = [];

  /** Whether an attempt has completed, so that the task's output exists. */
  get isDone(): boolean {
    return this.winner !== 0;
  }

  /** Whether the task can be leased. */
  get isIdle(): boolean {
    return this.winner === 0 && this.worker === "";
  }

  /** Starts an attempt. */
  lease(worker: string, untilMs: number): void {
    this.attempts++;
    this.worker = worker;
    this.leaseUntilMs = untilMs;
  }

  /** Whether this attempt holds the lease. */
  isHeldBy(worker: string, attempt: number): boolean {
    return this.worker === worker && worker !== "" && this.attempts === attempt;
  }

  /** Releases the lease. */
  release(): void {
    this.worker = "";
    this.leaseUntilMs = 0;
  }
}

const taskLayout = struct<
  Pick<TaskState, "attempts" | "worker" | "leaseUntilMs" | "winner" | "losses" | "isCounted"> & {
    failed: readonly number[];
  }
>({
  attempts: unsigned,
  worker: checked(text, ({ length }) => length > maxNameCharacters && "the name of a task's worker is too long"),
  leaseUntilMs: unsigned,
  winner: unsigned,
  losses: unsigned,
  isCounted: converted(unsigned, Number, (stored) => stored === 1),
  failed: list(unsigned),
});

/** The tasks of one kind in a snapshot. */
const tasksLayout = list(checked(
  taskLayout,
  ({ failed, attempts }) => failed.some((one) => one < 1 || one > attempts) && "a failed attempt was never made",
));

/** Maximum number of running tasks in a status. */
const maxShownTasks = 64;

/**
 * Returns how many parameters this job may have; the result is at least 2,900. The limit exists because
 * {@link JobState.toCbor} puts the parameters and the tasks into one CBOR value, which may have at most `maxItems`
 * items.
 */
export function maxParameters({ maps, reduces }: JobSpec): number {
  // A task takes 8 CBOR items, plus one per failed attempt. A counter or a parameter takes 3 items. All other fields
  // together take at most 64 items.
  const otherItems = (maps + reduces + 1) * (8 + maxFailures) + 3 * maxCounters + 64;
  return Math.floor((maxItems - otherItems) / 3);
}

/** One job. */
export class JobState {
  /** The submitted job. */
  readonly spec: JobSpec;
  readonly #tasks: Readonly<Record<TaskKind, readonly TaskState[]>>;
  /** Why the job has failed; "" if it has not. */
  #failure = "";
  /** The most recent problem in any attempt, or "" if there has been no problem. */
  #problem = "";
  readonly #counters = new Map<string, number>();

  private constructor(spec: JobSpec, tasks: Readonly<Record<TaskKind, readonly TaskState[]>>) {
    this.spec = spec;
    this.#tasks = tasks;
  }

  /** Creates a job whose tasks are all idle. */
  static create(spec: JobSpec): JobState {
    const idle = (length: number): TaskState[] => Array.from({ length }, () => new TaskState());
    return new JobState(spec, { map: idle(spec.maps), reduce: idle(spec.reduces), publish: idle(1) });
  }

  /** The job's phase. */
  get phase(): JobPhase {
    if (this.#failure !== "") return "failed";
    if (this.#areAllDone("publish")) return "done";
    if (!this.#areAllDone("map")) return "map";
    return this.#areAllDone("reduce") ? "publish" : "reduce";
  }

  /** Whether the job has completed or failed. */
  get isOver(): boolean {
    return this.phase === "done" || this.phase === "failed";
  }

  /**
   * Returns the task that is already leased to this worker and renews the lease, or returns null if there is none. A
   * worker repeats its claim if the reply was lost, and must then get the same task again.
   */
  held(worker: string, nowMs: number): TaskGrant | null {
    for (const task of taskKinds) {
      for (const [index, state] of this.#tasks[task].entries()) {
        if (state.worker !== worker) continue;
        state.leaseUntilMs = this.#leaseEnd(nowMs);
        return this.#grant(task, index, state);
      }
    }
    return null;
  }

  /** Leases the first idle task of the current phase to a worker. Returns null if no such task is idle. */
  claim(worker: string, nowMs: number): TaskGrant | null {
    const phase = this.phase;
    if (phase === "done" || phase === "failed") return null;
    const index = this.#tasks[phase].findIndex((state) => state.isIdle);
    const state = this.#tasks[phase][index];
    if (state === undefined) return null;
    state.lease(worker, this.#leaseEnd(nowMs));
    return this.#grant(phase, index, state);
  }

  /** Releases the tasks whose lease has expired. */
  expire(nowMs: number): void {
    this.#releaseAll(
      ({ leaseUntilMs }) => leaseUntilMs <= nowMs,
      replicatedMessages.silent(this.spec.leaseMs),
    );
  }

  /** Releases the tasks of a worker that has exited. */
  gone(worker: string, message: string): void {
    this.#releaseAll((state) => state.worker === worker, message);
  }

  /**
   * Renews an attempt's lease. If the attempt is stuck (it has made no progress for a whole lease period), releases the
   * lease instead, so that another worker can claim the task. Returns whether the attempt's result is still wanted.
   */
  renew(id: AttemptId, isStuck: boolean, nowMs: number): boolean {
    const state = this.#tasks[id.task][id.index];
    if (state === undefined || state.isDone || this.isOver) return false;
    if (state.isHeldBy(id.worker, id.attempt)) {
      if (isStuck) this.#releaseLost(id.task, id.index, state, replicatedMessages.stuck(this.spec.leaseMs));
      else state.leaseUntilMs = this.#leaseEnd(nowMs);
    }
    // The result is wanted even if the attempt has lost its lease, because the attempt may still finish first.
    return true;
  }

  /**
   * Records that an attempt has completed. Returns whether it is the winner: the first attempt at its task to complete.
   */
  complete(id: AttemptId, counters: Counters): boolean {
    const state = this.#tasks[id.task][id.index];
    if (state === undefined || id.attempt > state.attempts || this.isOver) return false;
    if (state.isDone) return state.winner === id.attempt;
    state.winner = id.attempt;
    state.release();
    if (!state.isCounted) this.#count(counters);
    state.isCounted = true;
    return true;
  }

  /** Records that an attempt has failed: the job's code threw an error, or the worker terminated the attempt. */
  failed(id: AttemptId, message: string): void {
    const state = this.#tasks[id.task][id.index];
    if (state === undefined || state.isDone || this.isOver) return;
    if (id.attempt > state.attempts || state.failed.includes(id.attempt)) return;
    state.failed.push(id.attempt);
    state.failed.sort((a, b) => a - b);
    if (state.isHeldBy(id.worker, id.attempt)) state.release();
    this.#note(replicatedMessages.attempt(taskName(id), id.attempt, id.worker, message));
    if (state.failed.length >= maxFailures) this.fail(replicatedMessages.failed(taskName(id), maxFailures, message));
  }

  /**
   * Records that the reduce attempt `id` did not find the files of a map attempt. Both tasks become idle, so that they
   * are executed again.
   */
  missing(id: AttemptId, map: number, mapAttempt: number): void {
    if (this.isOver) return;
    const reader = this.#tasks[id.task][id.index];
    if (reader?.isHeldBy(id.worker, id.attempt)) reader.release();
    const writer = this.#tasks.map[map];
    if (writer !== undefined && writer.winner === mapAttempt) writer.winner = 0;
  }

  /** Marks the job as failed. */
  fail(message: string): void {
    if (this.isOver) return;
    this.#failure = truncate(message, maxMessageCharacters);
    for (const state of Object.values(this.#tasks).flat()) state.release();
  }

  /** The job's status. */
  status(): JobStatus {
    const { map, reduce } = this.#tasks;
    const all = Object.values(this.#tasks).flat();
    const sum = (statistic: (state: TaskState) => number): number =>
      all.reduce((total, state) => total + statistic(state), 0);
    return {
      job: this.spec.job,
      phase: this.phase,
      message: this.#failure,
      problem: this.#problem,
      counters: [...this.#counters],
      maps: map.length,
      mapsDone: map.filter((state) => state.isDone).length,
      reduces: reduce.length,
      reducesDone: reduce.filter((state) => state.isDone).length,
      attempts: sum((state) => state.attempts),
      repeated: sum((state) => Math.max(0, state.attempts - 1)),
      lost: sum((state) => state.losses),
      failed: sum((state) => state.failed.length),
      running: this.#running(),
    };
  }

  /** Encodes the job for a snapshot. */
  toCbor(): CborValue {
    const tasks = Object.fromEntries(
      Object.entries(this.#tasks).map(([kind, states]) => [kind, toValue(tasksLayout, states)]),
    );
    const { spec } = this;
    return { ...tasks, spec, failure: this.#failure, problem: this.#problem, counters: [...this.#counters] };
  }

  /** Decodes {@link toCbor}. Throws `ShapeError`. */
  static fromCbor(value: CborValue): JobState {
    const fields = new Fields(value, "a job's state");
    const tasks = (kind: TaskKind): TaskState[] =>
      fromValue(tasksLayout, fields.value(kind)).map((task) => Object.assign(new TaskState(), task));
    const job = new JobState(specFrom(fields.value("spec")), {
      map: tasks("map"),
      reduce: tasks("reduce"),
      publish: tasks("publish"),
    });
    job.#failure = fields.text("failure", maxMessageCharacters);
    job.#problem = fields.text("problem", maxMessageCharacters);
    for (const [name, sum] of countersFrom(fields)) job.#counters.set(name, sum);
    return job;
  }

  /** Returns the expiry time of a lease that starts now, capped because a snapshot can hold only safe integers. */
  #leaseEnd(nowMs: number): number {
    return Math.min(Number.MAX_SAFE_INTEGER, nowMs + this.spec.leaseMs);
  }

  #areAllDone(kind: TaskKind): boolean {
    return this.#tasks[kind].every((state) => state.isDone);
  }

  #grant(task: TaskKind, index: number, state: TaskState): TaskGrant {
    const { maps: _, ...settings } = this.spec;
    const sources = task === "map" ? [] : this.#tasks[task === "reduce" ? "map" : "reduce"];
    return {
      id: { job: settings.job, task, index, attempt: state.attempts, worker: state.worker },
      settings,
      sources: sources.map(({ winner }) => winner),
    };
  }

  #running(): RunningTask[] {
    const running: RunningTask[] = [];
    for (const task of taskKinds) {
      for (const [index, { worker, attempts }] of this.#tasks[task].entries()) {
        if (worker !== "" && running.length < maxShownTasks) running.push({ task, index, attempt: attempts, worker });
      }
    }
    return running;
  }

  /** Releases the tasks for which `isLost` returns true. */
  #releaseAll(isLost: (state: TaskState) => boolean, reason: string): void {
    if (this.isOver) return;
    for (const task of taskKinds) {
      for (const [index, state] of this.#tasks[task].entries()) {
        if (state.worker !== "" && isLost(state)) this.#releaseLost(task, index, state, reason);
      }
    }
  }

  /**
   * Takes the lease away from the task's current attempt, so that another worker can claim the task. Fails the job once
   * the task has lost `maxLosses` leases.
   */
  #releaseLost(task: TaskKind, index: number, state: TaskState, reason: string): void {
    const name = taskName({ task, index });
    this.#note(replicatedMessages.attempt(name, state.attempts, state.worker, reason));
    state.release();
    if (++state.losses < maxLosses) return;
    this.fail(replicatedMessages.lost(name, maxLosses, reason));
  }

  #note(problem: string): void {
    this.#problem = truncate(problem, maxMessageCharacters);
  }

  #count(counters: Counters): void {
    for (const [name, by] of counters) {
      this.#counters.set(name, Math.min(Number.MAX_SAFE_INTEGER, (this.#counters.get(name) ?? 0) + by));
    }
    if (this.#counters.size <= maxCounters) return;
    const names = [...this.#counters.keys()].slice(0, 3).join(", ");
    this.#counters.clear();
    this.fail(replicatedMessages.tooManyCounters(maxCounters, names));
  }
}
