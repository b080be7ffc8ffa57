/**
 * The leader's background task. It *prepares* the state for this node's program: it migrates the state, adds new fields
 * and schedules recurring work. It also runs the timers and effects that are due, and removes expired idempotency keys.
 * If this node's program cannot run commands on the state, the task transfers leadership to a member that can.
 *
 * - The task reads only the committed state, and only after the entries of earlier terms are applied. The task does its
 *   work by submitting commands, which run on the leader's speculative copy of the state. That copy may be ahead of the
 *   committed state, so each command checks again whether its work is due. A stale or repeated command therefore never
 *   does the work twice.
 * - Each timer is a separate request, so the leader can end a log entry between two timers when the entry's time budget
 *   is used up. The cost of a timer does not depend on the number of pending timers.
 * - The task proposes no log entries unless there is work.
 *
 * @module
 */
import { jobHistorySince } from "../../core/version.ts";
import type { Service } from "../service/server/server.ts";
import type { ClusterStatus } from "../../server/status.ts";
import type { FeedAnswer, FeedQuery } from "./feed/feed_protocol.ts";
import { EffectRunner } from "./jobs/effects.ts";
import { type Job, jobAt, migrationIndex, resumingCounter } from "./program/job_record.ts";
import type { Jobs } from "./jobs/listing.ts";
import { TimerRunner } from "./jobs/timers.ts";
import { hasMajority, successorIn, untriedPeerIn } from "./member_versions.ts";
import type { ObjectMachine } from "./object_machine.ts";
import type { ObjectCommand, ObjectResult } from "./program/object_protocol.ts";
import { requiredVersion } from "./program/program.ts";
import { decodePlain } from "./state/codec.ts";
import { tables } from "./program/system_area.ts";
import { sweepDelayMs } from "../service/idempotency.ts";

/** The longest sleep, in milliseconds. Cluster time may jump, so the task must not sleep until a distant due time. */
const maxSleepMs = 1_000;
/** Two pauses, in milliseconds: while entries of earlier terms are still being applied, and after a failure. */
const catchUpMs = 10;
const retryMs = 250;
/** How long a leader that has tried the migration keeps offering it to another node, in milliseconds. */
const handoverMs = 5_000;

/** The service of a `replicate()` node. */
export type ObjectService = Service<ObjectCommand, ObjectResult, FeedQuery, FeedAnswer>;

/** See the module's description. */
export class Scheduler<State extends object> implements Disposable {
  readonly #machine: ObjectMachine<State>;
  readonly #service: ObjectService;
  readonly #effects: EffectRunner;
  /** The term in which this node leads; null if it does not. */
  #leading: { readonly term: number; readonly controller: AbortController } | null = null;
  /** Ends the current sleep; null while the task is not sleeping. */
  #wake: (() => void) | null = null;
  /** Whether the schedule has changed since the current step began. */
  #hasNews = false;
  /** Whether an attempt has ended since then. The next step then starts at once, so its claims share that log entry. */
  #hasOutcome = false;
  /** The end of {@link handoverMs} in monotonic milliseconds; null until the first offer in this term. */
  #handoverEndMs: number | null = null;
  #isClosed = false;

  constructor(machine: ObjectMachine<State>, service: ObjectService, jobs: Jobs) {
    this.#machine = machine;
    this.#service = service;
    this.#effects = new EffectRunner({
      program: machine.program,
      clock: service.clock,
      claim: (job) => this.#claim(job),
      settle: async (job, error) => {
        this.#hasOutcome = true;
        this.#wake?.();
        const result = await service.executeOwn({ kind: "settle", job, error });
        if (result === null && error === null && service.node.clusterVersion >= jobHistorySince) {
          // The attempt may have blocked this node until it was deposed. Any leader can remove the job.
          await jobs.cancel(job.origin).catch(() => {});
        }
        return { ...job, slot: slotIn(result) ?? job.slot };
      },
      onCapacity: () => this.#notify(),
    });
    machine.onSystemChange = () => this.#notify();
    this.onStatus();
  }

  /** Starts or stops the task. Call it when the leader has changed. */
  onStatus(): void {
    const { node } = this.#service;
    const leads = !this.#isClosed && node.state === "running" && node.leader === node.id;
    const term = leads ? node.readableState.currentTerm : undefined;
    if (term === this.#leading?.term) return;
    this.#machine.program.majority = "unknown";
    this.#handoverEndMs = null;
    this.#leading?.controller.abort();
    this.#leading = term === undefined ? null : { term, controller: new AbortController() };
    this.#wake?.();
    // Defer the abort. It calls the program's abort listeners, which must not run in the middle of the node's event
    // processing.
    queueMicrotask(() => this.#effects.abort());
    if (this.#leading !== null) this.#lead(this.#leading.controller.signal).catch((error) => node.fail(error));
  }

  /** Stops the task, aborts the running effects, and gives their attempts back. */
  [Symbol.dispose](): void {
    if (this.#leading !== null) {
      for (const job of this.#effects.running) void this.#service.executeOwn({ kind: "release", job });
    }
    this.#isClosed = true;
    this.onStatus();
  }

  /** The cluster version that this task needs. */
  get #since(): number {
    const { program, system } = this.#machine;
    return program.sinceFor(system);
  }

  #notify(): void {
    if (!this.#hasNews) this.#wake?.();
    this.#hasNews = true;
  }

  async #lead(signal: AbortSignal): Promise<void> {
    const { clock, node } = this.#service;
    const timers = new TimerRunner({
      clock,
      emit: this.#machine.program.emit,
      claim: (job) => this.#claim(job),
      fire: (job) => this.#fire(job),
      canClaim: () => node.clusterVersion >= jobHistorySince,
    });
    for (let sleepMs = 0;; sleepMs = await this.#step(timers, signal)) {
      if (sleepMs > 0 && !this.#hasNews && !signal.aborted) await this.#sleep(sleepMs);
      if (signal.aborted) return;
      // Yield to the event loop; further news does not end this sleep.
      this.#hasNews = true;
      if (!this.#hasOutcome) await this.#sleep(0);
      if (signal.aborted) return;
      this.#hasNews = false;
      this.#hasOutcome = false;
    }
  }

  #sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        timer.cancel();
        if (this.#wake === wake) this.#wake = null;
        resolve();
      };
      const timer = this.#service.clock.after(delayMs, wake);
      this.#wake = wake;
    });
  }

  /** Does a bounded amount of work. Returns how long to sleep, in milliseconds. */
  async #step(timers: TimerRunner, signal: AbortSignal): Promise<number> {
    const machine = this.#machine;
    const service = this.#service;
    const { appliedIndex, readableState: { log, currentTerm } } = service.node;
    if (log.termAt(appliedIndex) !== currentTerm || !service.node.isClockChecked) return catchUpMs;
    if (service.node.clusterVersion < this.#since) return await this.#upgradeCluster(signal);
    const isHandoverDue = machine.hasTriedMigration && machine.program.majority === "unknown";
    if (!machine.isPrepared || isHandoverDue) return await this.#prepare(signal);
    const { system } = machine;
    if (system.number(resumingCounter) > 0 || machine.program.isResumeDue) return await this.#resumeWaiting(signal);
    const nowMs = service.clock.wallMs();
    // Claimed timers go first. Otherwise an effect that crashes this node would delay them too.
    const effectMs = timers.isClaiming(system, nowMs) ? nowMs : this.#effects.start(system, nowMs);
    const hasExpired = system.due(tables.expiries, nowMs - sweepDelayMs, 1).length > 0;
    const [timerMs] = await Promise.all([timers.run(system, nowMs), hasExpired && this.#execute({ kind: "forget" })]);
    return hasExpired ? 0 : Math.min(maxSleepMs, effectMs - nowMs, timerMs - nowMs);
  }

  /** Ends the backoff of all jobs, because a new version of the program may have corrected them. */
  async #resumeWaiting(signal: AbortSignal): Promise<number> {
    this.#machine.program.isResumeDue = false;
    let cursor: string | undefined;
    do {
      cursor = slotIn(await this.#execute({ kind: "resume", cursor }));
    } while (cursor !== undefined && !signal.aborted);
    return 0;
  }

  /** Executes a command and reports its failure. Pauses if the command was refused, so that no caller spins. */
  async #execute(command: ObjectCommand): Promise<ObjectResult | null> {
    const result = await this.#service.executeOwn(command);
    if (result === null) await new Promise<void>((resolve) => this.#service.clock.after(retryMs, resolve).unref?.());
    else if (result.kind !== "done") {
      const isEffect = command.kind === "claim" && command.job.id !== "";
      this.#machine.program.emit(isEffect ? "effectFailed" : "timerFailed", result.message);
    }
    return result;
  }

  /** Runs a timer. Whenever this node has had to refuse a batch of the migration, it seeks a successor again. */
  async #fire(job: Job): Promise<ObjectResult | null> {
    const { program } = this.#machine;
    const result = await this.#execute({ kind: "fire", job });
    if (job.index === migrationIndex && program.majority === "tried") program.majority = "unknown";
    return result;
  }

  /** Commits a claim. Resolves to the claimed job, or to null if no attempt may begin. */
  async #claim(job: Job): Promise<Job | null> {
    const slot = slotIn(await this.#execute({ kind: "claim", job }));
    const stored = jobAt(this.#machine.system, slot);
    // Before cluster version 8, the record loses its origin, on which the next run of recurring work depends.
    const claimed = stored && { ...stored, origin: job.origin };
    if (claimed === null || job.unfinished === 0) return claimed;
    this.#machine.program.emit(
      "jobInterrupted",
      `Attempt ${job.attempts} of ${job.name} did not finish, and it runs again. If it crashes or blocks its node, remove ` +
        `it with balsa jobs cancel ${job.origin}`,
    );
    return claimed;
  }

  /**
   * Raises the cluster version at once if the program has a `version` or recurring work. For other programs, the
   * service raises it after `upgradeAfterMs`.
   */
  async #upgradeCluster(signal: AbortSignal): Promise<number> {
    const machine = this.#machine;
    const service = this.#service;
    const { program } = machine;
    if (machine.isInitialized) program.presumeDeletions(machine);
    if (!program.needsSystemArea) return maxSleepMs;
    const failure = await service.raiseVersion(this.#since, 0);
    if (failure === null) return catchUpMs;
    if (failure !== "notUnderstood" || signal.aborted) return retryMs;
    const what = program.version > 0 ? "run a program with a `version`" : "start the work in `every`";
    program.emit("programBlocked", `This node cannot ${what}: ${service.versionProblem}`);
    if (program.version > 0) this.#yield(await service.clusterStatus(signal), signal);
    return retryMs;
  }

  /** A migration cannot be undone. Were a minority to migrate, its loss would leave no node that can run commands. */
  async #prepare(signal: AbortSignal): Promise<number> {
    const machine = this.#machine;
    const service = this.#service;
    const { program } = machine;
    const hasBegun = requiredVersion(machine.system) >= program.version;
    const needsMajority = !hasBegun || machine.hasTriedMigration;
    if (needsMajority && program.majority !== "present") {
      const cluster = await service.clusterStatus(signal);
      if (signal.aborted) return retryMs;
      const mayMigrate = hasBegun || hasMajority(cluster, program.version);
      if (mayMigrate && machine.hasTriedMigration && this.#handOverMigration(cluster)) return retryMs;
      if (!mayMigrate) program.majority = "absent";
      else program.majority = program.isTrialAhead(machine.system) ? "tried" : "present";
      // A deploy that has only begun is no problem, as long as an older node can take over.
      if (program.majority !== "present" && this.#yield(cluster, signal)) return retryMs;
    }
    const result = await service.executeOwn({ kind: "prepare" });
    const problem = machine.unavailableReason(service.node.clusterVersion);
    if (result !== null || problem === null || signal.aborted) return retryMs;
    program.emit("programBlocked", `This node cannot run commands: ${problem}`);
    this.#yield(await service.clusterStatus(signal), signal);
    return retryMs;
  }

  /** Transfers leadership to a node that has made no trial (`migration_trial.ts`), and returns whether it does. */
  #handOverMigration(cluster: ClusterStatus): boolean {
    const { program } = this.#machine;
    const { node, clock } = this.#service;
    const successor = untriedPeerIn(cluster, program.version);
    this.#handoverEndMs ??= clock.monotonicMs() + handoverMs;
    if (successor !== undefined && clock.monotonicMs() < this.#handoverEndMs) {
      node.transferLeadership(successor);
      return true;
    }
    if (program.isTrialAhead(this.#machine.system)) return false;
    program.emit(
      "migrationRepeated",
      `This node runs the migration to version ${program.version} after trying it on a copy, because no other node ` +
        "can take over. If a step keeps its progress in a variable, check the state for a skipped batch",
    );
    return false;
  }

  /**
   * Transfers leadership to a member that can run commands, and returns whether there is one. If there is none, this
   * node stays the leader and refuses calls.
   */
  #yield(cluster: ClusterStatus, signal: AbortSignal): boolean {
    const { node } = this.#service;
    const { program, system } = this.#machine;
    const older = this.#machine.needsMigration ? successorIn(cluster, requiredVersion(system), false) : undefined;
    // Two nodes that have both made a trial would pass leadership back and forth.
    const successor = program.majority === "tried"
      ? older ?? untriedPeerIn(cluster, program.version)
      : successorIn(cluster, requiredVersion(system), node.clusterVersion >= this.#since);
    if (successor !== undefined && !signal.aborted) node.transferLeadership(successor);
    return successor !== undefined;
  }
}

/** Returns the slot to which a claim or an outcome has moved its job, or the next cursor, if there is one. */
function slotIn(result: ObjectResult | null): string | undefined {
  return result?.kind === "done" ? decodePlain(result.value) as string | null ?? undefined : undefined;
}
