/**
 * The leader's background task. It *prepares* the state for this node's program: it migrates the state, adds new fields
 * and schedules recurring work. It also runs the timers and effects that are due, and removes expired idempotency keys.
 * If this node's program cannot run commands on the state, the task transfers leadership to a member that can.
 *
 * - The task reads only the committed state, and only after the entries of earlier terms are applied. The task does its
 *   work by submitting commands, which run on the leader's speculative copy of the state. That copy may be ahead of the
 *   committed state, so each command checks again whether its work is due. A stale or repeated command therefore never
 *   does the work twice.
 * - One batch of commands is in flight at a time, and the task yields to the event loop between batches. Each timer is
 *   a separate request, so the leader can end a log entry between two timers when the entry's time budget is used up.
 *   The cost of a batch does not depend on the number of pending timers.
 * - The task proposes no log entries unless there is work.
 *
 * @module
 */
import { systemAreaSince } from "../core/version.ts";
import { defineThresholds } from "../ports/thresholds.ts";
import type { Service } from "../service/server/server.ts";
import type { ClusterStatus } from "../service/status.ts";
import { EffectRunner } from "./jobs/effects.ts";
import type { FeedAnswer, FeedQuery } from "./feed/feed_protocol.ts";
import type { ObjectMachine } from "./object_machine.ts";
import type { ObjectCommand, ObjectResult } from "./object_protocol.ts";
import { versionCounter } from "./program.ts";
import { sweepDelayMs } from "../service/idempotency.ts";
import { timeOf } from "../service/records.ts";
import { tables } from "./system_area.ts";

const thresholds = defineThresholds("scheduler", {
  /** Maximum number of timers in flight. */
  batchTimers: { normal: 128, tiny: 1 },
});

/** The longest sleep, in milliseconds. Cluster time may jump, so the task must not sleep until a distant due time. */
const maxSleepMs = 1_000;
/** Two pauses, in milliseconds: while entries of earlier terms are still being applied, and after a failure. */
const catchUpMs = 10;
const retryMs = 250;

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
  #isClosed = false;

  constructor(machine: ObjectMachine<State>, service: ObjectService) {
    this.#machine = machine;
    this.#service = service;
    this.#effects = new EffectRunner({
      program: machine.program,
      clock: service.clock,
      settle: async (slot, hasSucceeded) => await service.executeOwn({ kind: "settle", slot, hasSucceeded }) !== null,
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
    const reason = new DOMException("this node is no longer the leader", "AbortError");
    this.#leading?.controller.abort(reason);
    this.#leading = term === undefined ? null : { term, controller: new AbortController() };
    this.#wake?.();
    // Defer the abort. It calls the program's abort listeners, which must not run in the middle of the node's event
    // processing.
    queueMicrotask(() => this.#effects.abort(reason));
    if (this.#leading !== null) this.#lead(this.#leading.controller.signal).catch((error) => node.fail(error));
  }

  /** Stops the task, and aborts the running effects. */
  [Symbol.dispose](): void {
    this.#isClosed = true;
    this.onStatus();
  }

  #notify(): void {
    this.#hasNews = true;
    this.#wake?.();
  }

  async #lead(signal: AbortSignal): Promise<void> {
    for (let sleepMs = 0;; sleepMs = await this.#step(signal)) {
      if (sleepMs > 0 && !this.#hasNews && !signal.aborted) await this.#sleep(sleepMs, true);
      if (!signal.aborted) await this.#sleep(0, false);
      if (signal.aborted) return;
      this.#hasNews = false;
    }
  }

  #sleep(delayMs: number, isWakeable: boolean): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        timer.cancel();
        if (this.#wake === wake) this.#wake = null;
        resolve();
      };
      const timer = this.#service.clock.after(delayMs, wake);
      if (isWakeable) this.#wake = wake;
    });
  }

  /** Does a bounded amount of work. Returns how long to sleep, in milliseconds. */
  async #step(signal: AbortSignal): Promise<number> {
    const [machine, service] = [this.#machine, this.#service];
    const { appliedIndex, readableState: { log, currentTerm } } = service.node;
    if (log.termAt(appliedIndex) !== currentTerm) return catchUpMs;
    if (service.node.clusterVersion < systemAreaSince) return await this.#upgradeCluster(signal);
    if (!machine.isPrepared) return await this.#prepare(signal);
    const { system } = machine;
    const nowMs = service.clock.wallMs();
    const effectMs = this.#effects.start(system, nowMs, signal);
    const commands = system.due(tables.timers, nowMs, thresholds.batchTimers).map((): ObjectCommand => ({
      kind: "fire",
    }));
    if (system.due(tables.expiries, nowMs - sweepDelayMs, 1).length > 0) commands.push({ kind: "forget" });
    if (commands.length === 0) {
      const [slot] = system.due(tables.timers, Infinity, 1);
      return Math.min(maxSleepMs, effectMs - nowMs, slot === undefined ? Infinity : timeOf(slot) - nowMs);
    }
    const results = await Promise.all(commands.map((command) => service.executeOwn(command)));
    for (const result of results) {
      if (result !== null && result.kind !== "done") machine.program.emit("timerFailed", result.message);
    }
    return results.includes(null) ? retryMs : 0;
  }

  /**
   * Raises the cluster version at once if the program has a `version` or recurring work. For other programs, the
   * service raises it after `upgradeAfterMs`.
   */
  async #upgradeCluster(signal: AbortSignal): Promise<number> {
    const [machine, service] = [this.#machine, this.#service];
    const { program } = machine;
    if (machine.isInitialized) program.presumeDeletions(machine);
    if (!program.needsSystemArea) return maxSleepMs;
    const failure = await service.raiseVersion(systemAreaSince, 0);
    if (failure === null) return catchUpMs;
    if (failure !== "notUnderstood" || signal.aborted) return retryMs;
    const what = program.version > 0 ? "run a program with a `version`" : "start the work in `every`";
    program.emit("programBlocked", `This node cannot ${what}: ${service.versionProblem}`);
    if (program.version > 0) await this.#yield(signal);
    return retryMs;
  }

  async #prepare(signal: AbortSignal): Promise<number> {
    const [machine, service] = [this.#machine, this.#service];
    const result = await service.executeOwn({ kind: "prepare" });
    const problem = machine.unavailableReason(service.node.clusterVersion);
    if (result !== null || problem === null || signal.aborted) return retryMs;
    machine.program.emit("programBlocked", `This node cannot run commands: ${problem}`);
    await this.#yield(signal);
    return retryMs;
  }

  /**
   * Transfers leadership to a member that can run commands. If there is none, this node stays the leader and refuses
   * calls.
   */
  async #yield(signal: AbortSignal): Promise<void> {
    const { node } = this.#service;
    const cluster = await this.#service.clusterStatus(signal);
    const successor = successorIn(cluster, this.#machine.system.number(versionCounter), node.clusterVersion);
    if (successor !== undefined && !signal.aborted) node.transferLeadership(successor);
  }
}

/**
 * Returns the member id of a voter that can run commands on a state of version `stored`. It prefers a voter whose
 * program has that same version, so that no migration is needed, and then the voter that has applied the most entries.
 */
function successorIn(
  { self, voters, members }: ClusterStatus,
  stored: number,
  clusterVersion: number,
): string | undefined {
  const candidates = members.flatMap((member) => {
    if (member.kind !== "up" || member.id === self || !voters.includes(member.id)) return [];
    const { state, figures, memberId, lastApplied } = member.status;
    const version = Number(figures.programVersion ?? 0);
    const canMigrate = version > stored && clusterVersion >= systemAreaSince;
    const canServe = state === "running" && figures.programProblem === undefined && (version === stored || canMigrate);
    return canServe ? [{ memberId, version, lastApplied }] : [];
  });
  return candidates.sort((one, other) => one.version - other.version || other.lastApplied - one.lastApplied)[0]
    ?.memberId;
}
