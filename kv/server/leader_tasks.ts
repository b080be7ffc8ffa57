/**
 * The leader's background task that expires leases.
 *
 * @module
 */
import type { Operation } from "../operations/mod.ts";
import type { Clock, Timer } from "../../raft/ports/clock.ts";

/** Maximum interval between two checks, in milliseconds. A maximum is needed because wall clocks can jump. */
const maxCheckIntervalMs = 1000;
/** Interval between two checks, in milliseconds, while an expired lease has not been removed yet. */
const overdueIntervalMs = 50;
/**
 * Maximum time without an entry while anything can expire, in milliseconds. A restarted node cannot tell how much time
 * has passed since the last entry, so a restart extends a lease by at most this much plus the downtime.
 */
const checkpointMs = 60_000;

interface LeaseExpirerOptions {
  /** The state machine with the leases. */
  readonly machine: {
    onLeases: (() => void) | null;
    nextExpiryMs(nowMs: number): number;
  };
  /** Proposes operations. */
  readonly service: {
    readonly node: { readonly id: string; readonly leader: string | null; readonly state: string };
    readonly clusterTimeMs: number;
    propose(operation: Operation, onSettled: () => void): void;
  };
  readonly clock: Clock;
}

/**
 * Deletes the keys of expired leases promptly: when the earliest lease expires, the leader proposes `expireLeases`. The
 * cluster time at execution determines which leases have expired, so a proposal is harmless even if it is early, is
 * duplicated or comes from a former leader.
 *
 * The timer runs on every member, since any member may be the leader when the timer fires. The timer is stopped while
 * there are no leases.
 */
export class LeaseExpirer {
  readonly #options: LeaseExpirerOptions;
  #timer: Timer | null = null;
  /** Whether a proposal from this member is in flight. */
  #isProposing = false;
  #isClosed = false;

  /** Starts immediately. */
  constructor(options: LeaseExpirerOptions) {
    this.#options = options;
    this.#check();
  }

  /** Stops the task. */
  close(): void {
    this.#isClosed = true;
    this.#options.machine.onLeases = null;
    this.#timer?.cancel();
    this.#timer = null;
  }

  #check(): void {
    this.#timer = null;
    if (this.#isClosed || this.#options.service.node.state !== "running") return;
    const { machine, service, clock } = this.#options;
    // The cluster time that this member would assign to a new entry.
    const nowMs = Math.max(clock.wallMs(), service.clusterTimeMs);
    const expiryMs = machine.nextExpiryMs(nowMs);
    if (expiryMs === Infinity) {
      machine.onLeases = () => {
        machine.onLeases = null;
        this.#check();
      };
      return;
    }
    const isDue = nowMs >= Math.min(expiryMs, service.clusterTimeMs + checkpointMs);
    if (isDue && service.node.leader === service.node.id) this.#propose();
    const delayMs = nowMs >= expiryMs ? overdueIntervalMs : Math.min(expiryMs - nowMs, maxCheckIntervalMs);
    this.#timer = clock.after(delayMs, () => this.#check());
  }

  #propose(): void {
    if (this.#isProposing) return;
    this.#isProposing = true;
    this.#options.service.propose({ kind: "expireLeases" }, () => {
      this.#isProposing = false;
    });
  }
}
