/**
 * The leader's background task that expires leases, locks and keys. They expire in *cluster time*: the time according
 * to the timestamps that leaders put in log entries.
 *
 * @module
 */
import { ExpiryBudget } from "../machine/expiry.ts";
import type { Clock, Timer } from "../../raft/common/ports/clock.ts";
import { within } from "../../raft/common/async/waiting.ts";

/** Maximum interval between two checks, in milliseconds. A maximum is needed because wall clocks can jump. */
const maxCheckIntervalMs = 1000;
/** Interval between two checks, in milliseconds, while an expired lease has not been removed yet. */
const overdueIntervalMs = 50;
/** Pause between two batches of proposals, in milliseconds, when one batch cannot remove all expired items. */
const backlogIntervalMs = 1;
/**
 * A node that has restarted cannot tell how much time passed between the last log entry and its start. If it becomes
 * the leader, locks and leases are in effect extended by that time. So while anything can expire, an idle leader logs
 * the time before it stops, and also at intervals: this fraction of the time to the next expiry, within these limits.
 */
const checkpoints = { share: 1 / 30, minMs: 0.9 * maxCheckIntervalMs, maxMs: 60_000 };
/** How long a stopping leader waits for its last entry, in milliseconds. */
const lastEntryTimeoutMs = 250;

/** What a {@link LeaseExpirer} reads and proposes. */
export interface LeaseExpirerOptions {
  /** The state machine with the leases. */
  readonly machine: {
    onLeases: ((expiryMs: number) => void) | null;
    nextExpiryMs(nowMs: number): number;
    readonly addedCount: number;
  };
  /** The node, and the cluster time of its last applied entry. */
  readonly service: {
    readonly node: { readonly id: string; readonly leader: string | null; readonly state: string };
    readonly clusterTimeMs: number;
  };
  /** Proposes the machine's `expiryOperations`. Calls `onSettled` once, whatever the outcome. */
  readonly propose: (nowMs: number, budget: ExpiryBudget, onSettled: () => void) => void;
  readonly clock: Clock;
}

/**
 * Removes expired leases, locks and keys promptly, even if no client writes. At the earliest expiry time, the leader
 * proposes `expireLeases` or `expireKeys`. It also proposes `grantLock` for each expired lock that has waiters. The
 * cluster time at execution determines what has expired, so a proposal is harmless even if it is early, is duplicated
 * or comes from a former leader. Only one batch of these proposals is in flight at a time, so a client's write waits
 * behind at most one batch. {@link ExpiryBudget} sizes the batches.
 *
 * The timer runs on every member, since any member may be the leader when the timer fires. The timer is stopped while
 * nothing can expire.
 */
export class LeaseExpirer {
  readonly #options: LeaseExpirerOptions;
  #timer: Timer | null = null;
  /** The cluster time for which the timer is set; Infinity while it is stopped. */
  #checkAtMs = Infinity;
  /** Whether a proposal from this member is in flight. */
  #isProposing = false;
  /** When the last batch was proposed, if it has left a backlog. */
  #backlog: { readonly addedCount: number; readonly monotonicMs: number } | null = null;
  #isClosed = false;

  constructor(options: LeaseExpirerOptions) {
    this.#options = options;
  }

  /** Starts the task, which may propose at once. */
  start(): void {
    this.#options.machine.onLeases = (expiryMs) => {
      if (expiryMs < this.#checkAtMs) this.#schedule(expiryMs, this.#nowMs);
    };
    this.#check();
  }

  /** Stops the task. A leader first logs the time; see {@link checkpoints}. */
  async close(): Promise<void> {
    const { machine, propose, clock } = this.#options;
    const isNeeded = !this.#isClosed && this.#leads && machine.nextExpiryMs(this.#nowMs) < Infinity;
    this.#isClosed = true;
    machine.onLeases = null;
    this.#timer?.cancel();
    this.#timer = null;
    if (!isNeeded) return;
    const proposed = new Promise<void>((resolve) => propose(this.#nowMs, new ExpiryBudget(), resolve));
    await within(clock, lastEntryTimeoutMs, proposed);
  }

  get #leads(): boolean {
    const { node } = this.#options.service;
    return node.state === "running" && node.leader === node.id;
  }

  /** The cluster time that this member would assign to a new entry. */
  get #nowMs(): number {
    const { service, clock } = this.#options;
    return Math.max(clock.wallMs(), service.clusterTimeMs);
  }

  #check(): void {
    this.#timer = null;
    this.#checkAtMs = Infinity;
    const { machine, service } = this.#options;
    if (this.#isClosed || service.node.state !== "running") return;
    const nowMs = this.#nowMs;
    const expiryMs = machine.nextExpiryMs(nowMs);
    if (expiryMs === Infinity) return;
    const { share, minMs, maxMs } = checkpoints;
    const checkpointMs = service.clusterTimeMs + Math.max(minMs, Math.min(share * (expiryMs - nowMs), maxMs));
    if (nowMs >= Math.min(expiryMs, checkpointMs) && this.#leads) this.#propose(nowMs);
    else this.#backlog = null;
    this.#schedule(expiryMs, nowMs);
  }

  #schedule(expiryMs: number, nowMs: number): void {
    const delayMs = nowMs >= expiryMs ? overdueIntervalMs : Math.min(expiryMs - nowMs, maxCheckIntervalMs);
    // After each command, `onLeases` restarts the timer if the expiry time is before `#checkAtMs`. An expiry time in
    // the past would restart the timer every time, so that it might never fire. Setting `#checkAtMs` to -Infinity
    // prevents these restarts.
    this.#checkAtMs = nowMs >= expiryMs ? -Infinity : nowMs + delayMs;
    this.#timer?.cancel();
    this.#timer = this.#options.clock.after(delayMs, () => this.#check());
  }

  #propose(nowMs: number): void {
    if (this.#isProposing) return;
    this.#isProposing = true;
    const { machine, clock, propose } = this.#options;
    const start = { addedCount: machine.addedCount, monotonicMs: clock.monotonicMs() };
    const previous = this.#backlog ?? start;
    // The count falls when a snapshot is restored or a shard leaves.
    const added = Math.max(0, start.addedCount - previous.addedCount);
    propose(nowMs, new ExpiryBudget({ added, tookMs: start.monotonicMs - previous.monotonicMs }), () => {
      this.#isProposing = false;
      this.#backlog = this.#continueBacklog(nowMs) ? start : null;
    });
  }

  /**
   * Schedules another batch, and returns true, if some items had expired by `proposedAtMs` and the last batch did not
   * remove them.
   */
  #continueBacklog(proposedAtMs: number): boolean {
    const { machine, service, clock } = this.#options;
    // If the log has not advanced, the proposal has failed. Leave the retry to the regular, slower timer.
    if (this.#isClosed || service.clusterTimeMs < proposedAtMs) return false;
    if (machine.nextExpiryMs(proposedAtMs) > proposedAtMs) return false;
    this.#checkAtMs = -Infinity;
    this.#timer?.cancel();
    this.#timer = clock.after(backlogIntervalMs, () => this.#check());
    return true;
  }
}

/** Proposes several commands, and calls `onSettled` when all of them have an outcome. */
export function proposeAll<Command>(
  commands: readonly Command[],
  propose: (command: Command, onSettled: () => void) => void,
  onSettled: () => void,
): void {
  let inFlight = commands.length;
  if (inFlight === 0) return onSettled();
  for (const command of commands) {
    propose(command, () => {
      inFlight--;
      if (inFlight === 0) onSettled();
    });
  }
}
