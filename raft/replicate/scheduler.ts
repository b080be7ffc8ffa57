/**
 * The leader's background task. Once the state is prepared for this node's program (`deploy/preparation.ts`), it runs
 * the timers and effects that are due, and removes expired idempotency keys.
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
import type { ObjectService } from "./deploy/contracts.ts";
import { Preparation } from "./deploy/preparation.ts";
import { EffectRunner } from "./jobs/effects.ts";
import { type Job, jobAt, migrationIndex, resumingCounter } from "./program/job_record.ts";
import type { Jobs } from "./jobs/listing.ts";
import { TimerRunner } from "./jobs/timers.ts";
import type { ObjectMachine } from "./object_machine.ts";
import type { ObjectCommand, ObjectResult } from "./program/object_protocol.ts";
import { decodePlain } from "./state/codec.ts";
import { tables } from "./program/system_area.ts";
import { sweepDelayMs } from "../rsm/service/idempotency.ts";

/** The longest sleep, in milliseconds. Cluster time may jump, so the task must not sleep until a distant due time. */
const maxSleepMs = 1_000;
/** Two pauses, in milliseconds: while entries of earlier terms are still being applied, and after a failure. */
const catchUpMs = 10;
const retryMs = 250;

/** See the module's description. */
export class Scheduler<State extends object> implements Disposable {
  readonly #machine: ObjectMachine<State>;
  readonly #service: ObjectService;
  readonly #preparation: Preparation<State>;
  readonly #effects: EffectRunner;
  /** The term in which this node leads; null if it does not. */
  #leading: { readonly term: number; readonly controller: AbortController } | null = null;
  /** Ends the current sleep; null while the task is not sleeping. */
  #wake: (() => void) | null = null;
  /** Whether the schedule has changed since the current step began. */
  #hasNews = false;
  /** Whether an attempt has ended since then. The next step then starts at once, so its claims share that log entry. */
  #hasOutcome = false;
  #isClosed = false;

  constructor(machine: ObjectMachine<State>, service: ObjectService, jobs: Jobs) {
    this.#machine = machine;
    this.#service = service;
    this.#preparation = new Preparation(machine, service);
    this.#effects = new EffectRunner({
      program: machine.program,
      clock: service.clock,
      claim: (job) => this.#claim(job),
      settle: async (job, error) => {
        this.#hasOutcome = true;
        this.#wake?.();
        const result = await service.executeOwn({ kind: "settle", job, error });
        if (result === null && error === null) {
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
    this.#preparation.termChanged();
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

  #notify(): void {
    if (!this.#hasNews) this.#wake?.();
    this.#hasNews = true;
  }

  async #lead(signal: AbortSignal): Promise<void> {
    const { clock } = this.#service;
    const timers = new TimerRunner({
      clock,
      emit: this.#machine.program.emit,
      claim: (job) => this.#claim(job),
      fire: (job) => this.#fire(job),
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
    const isCurrent = service.isServingLeader && log.termAt(appliedIndex) === currentTerm;
    if (!isCurrent || !service.node.isClockChecked) return catchUpMs;
    const preparing = this.#preparation.step(signal);
    if (preparing !== null) {
      await preparing;
      return retryMs;
    }
    const { system } = machine;
    if (system.number(resumingCounter) > 0) return await this.#resumeWaiting(signal);
    const nowMs = service.clock.wallMs();
    // Claimed timers go first. Otherwise an effect that crashes this node would delay them too.
    const effectMs = timers.isClaiming(system, nowMs) ? nowMs : this.#effects.start(system, nowMs);
    const hasExpired = system.due(tables.expiries, nowMs - sweepDelayMs, 1).length > 0;
    const [timerMs] = await Promise.all([timers.run(system, nowMs), hasExpired && this.#execute({ kind: "forget" })]);
    return hasExpired ? 0 : Math.min(maxSleepMs, effectMs - nowMs, timerMs - nowMs);
  }

  /** Ends the backoff of all jobs, because a new version of the program may have corrected them. */
  async #resumeWaiting(signal: AbortSignal): Promise<number> {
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

  /** Runs a timer, or a later batch of the migration. */
  async #fire(job: Job): Promise<ObjectResult | null> {
    const result = await this.#execute({ kind: "fire", job });
    if (job.index === migrationIndex) this.#machine.rollout.batchFired();
    return result;
  }

  /** Commits a claim. Resolves to the claimed job, or to null if no attempt may begin. */
  async #claim(job: Job): Promise<Job | null> {
    const slot = slotIn(await this.#execute({ kind: "claim", job }));
    const claimed = jobAt(this.#machine.system, slot);
    if (claimed === null || job.unfinished === 0) return claimed;
    this.#machine.program.emit(
      "jobInterrupted",
      `Attempt ${job.attempts} of ${job.name} did not finish, and it runs again. If it crashes or blocks its node, remove ` +
        `it with balsa jobs cancel ${job.origin}`,
    );
    return claimed;
  }
}

/** Returns the slot to which a claim or an outcome has moved its job, or the next cursor, if there is one. */
function slotIn(result: ObjectResult | null): string | undefined {
  return result?.kind === "done" ? decodePlain(result.value) as string | null ?? undefined : undefined;
}
