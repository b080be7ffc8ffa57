/**
 * The leader's background tasks: expiring leases, setting the quota, and enabling monotonic key versions.
 *
 * @module
 */
import { keepVersionsSince, maxStoreBytes } from "../limits.ts";
import type { Operation } from "../operations/mod.ts";
import { getHeapStatistics } from "node:v8";
import type { Platform } from "../../raft/mod.ts";
import { defaultUpgradeAfterMs, type VersionObstacle } from "../../raft/node/members_port.ts";
import type { Clock, Timer } from "../../raft/ports/clock.ts";

/** Maximum interval between two checks, in milliseconds. A maximum is needed because wall clocks can jump. */
const maxCheckIntervalMs = 1000;
/** Interval between two checks, in milliseconds, while an expired lease has not been removed yet. */
const overdueIntervalMs = 50;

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
    if (nowMs >= expiryMs && service.node.leader === service.node.id) this.#propose();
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

// The store's quota is part of the replicated state, so that the same writes fail on all replicas. The leader derives
// it from its own memory limit, so all nodes should have the same amount of memory.

type HeapLimit = Pick<Platform, "heapLimitBytes">;

const mebibyte = 1024 * 1024;

/**
 * The default size of V8's young generation. It counts towards the heap limit, so long-lived objects must fit into the
 * rest of the heap.
 */
const youngGenerationBytes = 96 * mebibyte;
/** Memory that a node needs besides its keys. */
const programBytes = 16 * mebibyte;
/**
 * The fraction of memory that is used for keys. The rest is reserved for overwritten values, which stay in memory until
 * they are garbage collected. That can happen only once no snapshot uses them.
 */
const keysShare = 0.6;

/** The delay before a leader retries a proposal that has not taken effect, in milliseconds. */
const retryMs = 1_000;

/** Returns the quota, in bytes, that fits into a process with this heap limit (`--max-old-space-size`). */
export function quotaFor({ heapLimitBytes = getHeapStatistics().heap_size_limit }: HeapLimit = {}): number {
  const oldGenerationBytes = Math.max(heapLimitBytes - youngGenerationBytes, heapLimitBytes / 3);
  const fitting = Math.floor(keysShare * (oldGenerationBytes - programBytes));
  return Math.min(maxStoreBytes, Math.max(mebibyte, fitting));
}

interface QuotaUpdaterOptions {
  /** The quota that fits into this node's memory, in bytes. */
  readonly quotaBytes: number;
  /** Returns the current quota. */
  readonly current: () => number;
  readonly isLeader: () => boolean;
  readonly propose: (operation: Operation, onSettled: () => void) => void;
  readonly clock: Clock;
}

/** Sets the quota while this node is the leader. */
export class QuotaUpdater {
  readonly #options: QuotaUpdaterOptions;
  #timer: Timer | null = null;

  /** Does nothing until {@link check} is called. */
  constructor(options: QuotaUpdaterOptions) {
    this.#options = options;
  }

  /** Proposes the quota if needed. Call it when this node may have become the leader. */
  check(): void {
    const { quotaBytes: bytes, current, isLeader, propose, clock } = this.#options;
    if (this.#timer !== null || !isLeader() || current() === bytes) return;
    this.#timer = clock.after(retryMs, () => {
      this.#timer = null;
      this.check();
    });
    propose({ kind: "setQuota", bytes }, () => {});
  }

  /** Stops the task. */
  close(): void {
    this.#timer?.cancel();
  }
}

// Monotonic key versions require a cluster version that older releases do not support.

/** Interval, in milliseconds, at which a leader checks whether it can enable monotonic key versions. */
const upgradeCheckMs = 5_000;

interface VersionUpgraderOptions {
  /** Returns the argument for {@link propose}; null if no proposal is needed. See `Store.versionToKeep`. */
  readonly due: () => number | null;
  readonly isLeader: () => boolean;
  /** See `ReplicatedStateMachine.raiseVersion`. */
  readonly raiseVersion: (version: number, understoodForMs: number) => Promise<VersionObstacle | null>;
  /** Proposes a command that calls `Store.keepVersions` on all replicas. */
  readonly propose: (above: number, onSettled: () => void) => void;
  readonly clock: Clock;
  /**
   * How long all members must have supported the new cluster version before the cluster switches to it. Defaults to
   * {@link defaultUpgradeAfterMs}.
   */
  readonly upgradeAfterMs?: number | undefined;
}

/**
 * Enables monotonic key versions while this node is the leader. A new cluster already has the required cluster version,
 * so the entry that enables them precedes all client writes.
 */
export class VersionUpgrader {
  readonly #options: VersionUpgraderOptions;
  #isBusy = false;
  #timer: Timer | null = null;
  #isClosed = false;

  /** Does nothing until {@link check} is called. */
  constructor(options: VersionUpgraderOptions) {
    this.#options = options;
  }

  /** Enables monotonic key versions if needed. Call it when this node may have become the leader. */
  check(): void {
    const { due, isLeader, raiseVersion, propose, clock, upgradeAfterMs = defaultUpgradeAfterMs } = this.#options;
    if (this.#isBusy || this.#isClosed || !isLeader() || due() === null) return;
    this.#isBusy = true;
    const retryAfter = (pauseMs: number): void => {
      if (this.#isClosed) return;
      this.#timer = clock.after(pauseMs, () => {
        this.#isBusy = false;
        this.check();
      });
    };
    void raiseVersion(keepVersionsSince, upgradeAfterMs).then((failure) => {
      // The next leader runs its own check.
      if (failure === "notLeader") this.#isBusy = false;
      else if (failure !== null) retryAfter(Math.min(upgradeCheckMs, Math.max(retryMs, upgradeAfterMs)));
      else {
        const above = due() ?? 0;
        // Retry later in case the entry is lost. If keys were deleted just before the entry was applied, retry
        // immediately.
        propose(above, () => retryAfter(due() === above ? retryMs : 0));
      }
    });
  }

  /** Stops the task. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }
}
