/**
 * The leader's background task that expires leases, locks and keys. They expire in *cluster time*: the time according
 * to the timestamps that leaders put in log entries.
 *
 * @module
 */
import type { Clock, Timer } from "../../raft/ports/clock.ts";

/** Maximum interval between two checks, in milliseconds. A maximum is needed because wall clocks can jump. */
const maxCheckIntervalMs = 1000;
/** Interval between two checks, in milliseconds, while an expired lease has not been removed yet. */
const overdueIntervalMs = 50;
/** Pause between two batches of proposals, in milliseconds, when one batch cannot remove all expired items. */
const backlogIntervalMs = 1;
/**
 * Maximum time between two log entries, in milliseconds, while any lease, lock or TTL exists. After a restart, a node
 * cannot tell how much time has passed since the last entry, so leases are in effect extended by that time. To limit
 * the extension, an idle leader writes an entry at this interval. A restart then extends a lease by at most this
 * interval plus the downtime.
 */
const checkpointMs = 60_000;

interface LeaseExpirerOptions {
  /** The state machine with the leases. */
  readonly machine: {
    onLeases: ((expiryMs: number) => void) | null;
    nextExpiryMs(nowMs: number): number;
  };
  /** The node, and the cluster time of its last applied entry. */
  readonly service: {
    readonly node: { readonly id: string; readonly leader: string | null; readonly state: string };
    readonly clusterTimeMs: number;
  };
  /** Proposes the machine's `expiryOperations`. Calls `onSettled` once, whatever the outcome. */
  readonly propose: (nowMs: number, onSettled: () => void) => void;
  readonly clock: Clock;
}

/**
 * Removes expired leases, locks and keys promptly, even if no client writes. At the earliest expiry time, the leader
 * proposes `expireLeases` or `expireKeys`. It also proposes `grantLock` for each expired lock that has waiters. The
 * cluster time at execution determines what has expired, so a proposal is harmless even if it is early, is duplicated
 * or comes from a former leader. Only one batch of these proposals is in flight at a time, so a client's write waits
 * behind at most one batch.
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
  #isClosed = false;

  /** Starts immediately. */
  constructor(options: LeaseExpirerOptions) {
    this.#options = options;
    options.machine.onLeases = (expiryMs) => {
      if (expiryMs < this.#checkAtMs) this.#schedule(expiryMs, this.#nowMs);
    };
    this.#check();
  }

  /** Stops the task. */
  close(): void {
    this.#isClosed = true;
    this.#options.machine.onLeases = null;
    this.#timer?.cancel();
    this.#timer = null;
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
    const isDue = nowMs >= Math.min(expiryMs, service.clusterTimeMs + checkpointMs);
    if (isDue && service.node.leader === service.node.id) this.#propose(nowMs);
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
    this.#options.propose(nowMs, () => {
      this.#isProposing = false;
      this.#continueBacklog(nowMs);
    });
  }

  /** Schedules another batch if some items had expired by `proposedAtMs` and the last batch did not remove them. */
  #continueBacklog(proposedAtMs: number): void {
    const { machine, service, clock } = this.#options;
    // If the log has not advanced, the proposal has failed. Leave the retry to the regular, slower timer.
    if (this.#isClosed || service.clusterTimeMs < proposedAtMs) return;
    if (machine.nextExpiryMs(proposedAtMs) > proposedAtMs) return;
    this.#checkAtMs = -Infinity;
    this.#timer?.cancel();
    this.#timer = clock.after(backlogIntervalMs, () => this.#check());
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
      if (--inFlight === 0) onSettled();
    });
  }
}
