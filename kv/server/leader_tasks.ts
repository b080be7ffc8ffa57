/**
 * What a leader does without being asked: it ends leases, sets the quota and sees to it that versions are kept.
 *
 * @module
 */
import { keepVersionsSince, maxStoreBytes } from "../limits.ts";
import type { Operation } from "../operations/mod.ts";
import { getHeapStatistics } from "node:v8";
import type { Platform } from "../../raft/mod.ts";
import { defaultUpgradeAfterMs, type VersionObstacle } from "../../raft/node/members_port.ts";
import type { Clock, Timer } from "../../raft/ports/clock.ts";

/**
 * Longest time between two checks, since wall clocks jump, and the time between them once a lease has expired; in
 * milliseconds.
 */
const longestSleepMs = 1000;
const duePauseMs = 50;

interface LeaseKeeperOptions {
  /** The state machine with the leases. */
  readonly machine: {
    onLeases: (() => void) | null;
    nextExpiryMs(nowMs: number): number;
  };
  /** Proposes operations. */
  readonly service: {
    readonly node: { readonly id: string; readonly leader: string | null; readonly state: string };
    readonly clusterTimeMs: number;
    propose(operation: Operation, onEnded: () => void): void;
  };
  readonly clock: Clock;
}

/**
 * Deletes the keys of expired leases in time: when the first lease expires, the leader proposes `expireLeases`. Cluster time
 * decides which leases have expired when the command is executed. So a proposal that comes too early, twice, or from a
 * former leader is harmless.
 *
 * The timer runs on every member, since any of them may be the leader by then; it stops while there are no leases.
 */
export class LeaseExpirer {
  readonly #options: LeaseKeeperOptions;
  #timer: Timer | null = null;
  /** Whether a proposal of this member is in flight. */
  #isProposing = false;
  #isClosed = false;

  /** Starts at once. */
  constructor(options: LeaseKeeperOptions) {
    this.#options = options;
    this.#check();
  }

  /** Stops. */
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
    // The cluster time that this member would give to an entry now.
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
    const delayMs = nowMs >= expiryMs ? duePauseMs : Math.min(expiryMs - nowMs, longestSleepMs);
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

// The store's quota. It is part of the replicated state, so that the same writes fail on all replicas. The leader sets it to
// what fits into its own memory; all nodes should have the same amount.

type HeapLimit = Pick<Platform, "heapLimitBytes">;

const mebibyte = 1024 * 1024;

/** Default size of V8's space for new objects. It counts towards the heap limit; lasting objects must fit into the rest. */
const newObjectsBytes = 96 * mebibyte;
/** Memory that a node needs besides its keys. */
const programBytes = 16 * mebibyte;
/** Share of the memory for keys. The rest is for replaced values that are not collected yet or that a snapshot still uses. */
const keysShare = 0.6;

/** Time after which a leader proposes its quota again if it is not in force, in milliseconds. */
const retryMs = 1_000;

/** Returns the bytes of keys that fit into a process with this heap limit (`--max-old-space-size`). */
export function quotaOn({ heapLimitBytes = getHeapStatistics().heap_size_limit }: HeapLimit = {}): number {
  const lastingBytes = Math.max(heapLimitBytes - newObjectsBytes, heapLimitBytes / 3);
  const fitting = Math.floor(keysShare * (lastingBytes - programBytes));
  return Math.min(maxStoreBytes, Math.max(mebibyte, fitting));
}

interface QuotaKeeperOptions {
  /** The quota that fits this node. */
  readonly quotaBytes: number;
  /** Returns the quota in force. */
  readonly current: () => number;
  /** Whether this node leads. */
  readonly isLeader: () => boolean;
  /** Proposes an operation. */
  readonly propose: (operation: Operation, onEnded: () => void) => void;
  readonly clock: Clock;
}

/** Sets the quota while this node is the leader. */
export class QuotaUpdater {
  readonly #options: QuotaKeeperOptions;
  #timer: Timer | null = null;

  /** Does nothing before {@link check}. */
  constructor(options: QuotaKeeperOptions) {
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

  /** Stops. */
  close(): void {
    this.#timer?.cancel();
  }
}

// The rule that no key has the same version twice. It needs a cluster version that members of older releases do not understand.

/** How often a leader looks whether it can begin with the rule, in milliseconds. */
const askMs = 5_000;

interface VersionsKeeperOptions {
  /** Returns what to call {@link propose} with; null if there is no need. See `Store.versionToKeep`. */
  readonly due: () => number | null;
  /** Whether this node leads. */
  readonly isLeader: () => boolean;
  /** See `ReplicatedStateMachine.raiseVersion`. */
  readonly raiseVersion: (version: number, understoodForMs: number) => Promise<VersionObstacle | null>;
  /** Has all replicas call `Store.keepVersions`. */
  readonly propose: (above: number, onEnded: () => void) => void;
  readonly clock: Clock;
  /** How long all members must have understood the rule; {@link defaultUpgradeAfterMs} by default. */
  readonly upgradeAfterMs?: number | undefined;
}

/**
 * Begins with the rule while this node is the leader. A new cluster has the version for it: there the leader's entry comes before
 * those of all clients.
 */
export class VersionUpgrader {
  readonly #options: VersionsKeeperOptions;
  #isBusy = false;
  #timer: Timer | null = null;
  #isClosed = false;

  /** Does nothing before {@link check}. */
  constructor(options: VersionsKeeperOptions) {
    this.#options = options;
  }

  /** Begins with the rule if needed. Call it when this node may have become the leader. */
  check(): void {
    const { due, isLeader, raiseVersion, propose, clock, upgradeAfterMs = defaultUpgradeAfterMs } = this.#options;
    if (this.#isBusy || this.#isClosed || !isLeader() || due() === null) return;
    this.#isBusy = true;
    const again = (pauseMs: number): void => {
      if (this.#isClosed) return;
      this.#timer = clock.after(pauseMs, () => {
        this.#isBusy = false;
        this.check();
      });
    };
    void raiseVersion(keepVersionsSince, upgradeAfterMs).then((obstacle) => {
      // The next leader looks for itself.
      if (obstacle === "notLeader") this.#isBusy = false;
      else if (obstacle !== null) again(Math.min(askMs, Math.max(retryMs, upgradeAfterMs)));
      else {
        const above = due() ?? 0;
        // The entry may be lost. Or keys were deleted right before it, so that another one must follow at once.
        propose(above, () => again(due() === above ? retryMs : 0));
      }
    });
  }

  /** Stops. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }
}
