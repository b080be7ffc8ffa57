/**
 * The store's quota. It is part of the replicated state, so that the same writes fail on all replicas. The leader
 * derives it from its own memory limit, so all nodes should have the same amount of memory.
 *
 * @module
 */
import { getHeapStatistics } from "node:v8";
import { maxStoreBytes } from "../limits.ts";
import type { Operation } from "../operations/mod.ts";
import type { Platform } from "../../raft/mod.ts";
import type { Clock, Timer } from "../../raft/ports/clock.ts";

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
