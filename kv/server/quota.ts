/**
 * The store's quota: the maximum amount of data that it may hold. The quota is part of the replicated state, so that
 * the same writes fail on all replicas. The leader derives the quota from its own memory limit. All nodes should
 * therefore have the same amount of memory, or a smaller node may run out.
 *
 * @module
 */
import { getHeapStatistics } from "node:v8";
import { maxStoreBytes } from "../limits.ts";
import type { Platform } from "../../raft/mod.ts";
import type { Clock, Timer } from "../../raft/ports/clock.ts";
import { processMemoryLimit } from "../../raft/ports/memory_limit.ts";
import { countMemorySince } from "../version.ts";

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
 * they are garbage collected. While a snapshot is being written, it can hold references to overwritten values and delay
 * their collection.
 */
const keysShare = 0.6;

/**
 * A node's resident memory is assumed to be `processReserveBytes + residentFactor * quota`. The factor covers the
 * state, garbage that is not collected yet, and the log. `tests/bench/quota_memory.ts` measures the real usage.
 */
const processReserveBytes = 384 * mebibyte;
const residentFactor = 3;

/** The delay before a leader retries a proposal that has not taken effect, in milliseconds. */
const retryMs = 1_000;

/**
 * Returns the quota, in bytes, that fits into this process. If the platform specifies `heapLimitBytes`, only that limit
 * is used, and the real limits of the process are ignored.
 */
export function quotaFor({ heapLimitBytes }: HeapLimit = {}): number {
  if (heapLimitBytes !== undefined) return quotaWithin(heapLimitBytes, Infinity);
  return quotaWithin(getHeapStatistics().heap_size_limit, processMemoryLimit());
}

/**
 * Returns the largest quota that both limits allow: the heap limit (see `--max-old-space-size`), and the limit on the
 * resident memory of the process.
 */
export function quotaWithin(heapLimitBytes: number, processLimitBytes: number): number {
  const oldGenerationBytes = Math.max(heapLimitBytes - youngGenerationBytes, heapLimitBytes / 3);
  const inHeap = keysShare * (oldGenerationBytes - programBytes);
  // A process limit below `processReserveBytes` is not enough for heavy load, but a small store under light load still
  // works. So allow a quota of at least 1/32 of the process limit.
  const inProcess = Math.max((processLimitBytes - processReserveBytes) / residentFactor, processLimitBytes / 32);
  return Math.floor(Math.max(mebibyte, Math.min(maxStoreBytes, inHeap, inProcess)));
}

interface RepeatedProposalOptions {
  /** Whether this node leads, and the replicated state still needs the change. */
  readonly isDue: () => boolean;
  readonly propose: () => void;
  readonly clock: Clock;
}

/** Repeats a proposal until it has taken effect. */
export class RepeatedProposal {
  readonly #options: RepeatedProposalOptions;
  #timer: Timer | null = null;
  #isClosed = false;

  /** Does nothing until {@link check} is called. */
  constructor(options: RepeatedProposalOptions) {
    this.#options = options;
  }

  /** Proposes the change if it is due. Call it when this node may have become the leader. */
  check(): void {
    const { isDue, propose, clock } = this.#options;
    if (this.#timer !== null || this.#isClosed || !isDue()) return;
    this.#timer = clock.after(retryMs, () => {
      this.#timer = null;
      this.check();
    });
    propose();
  }

  /** Stops the task. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }
}

/**
 * Whether an upgraded cluster may switch its quota from encoded size to memory use. A new cluster needs no proposal: it
 * switches when it applies its first entry. Until then, its cluster time is 0.
 */
export function mayCountMemory(
  replica: { readonly node: { readonly clusterVersion: number }; readonly clusterTimeMs: number },
): boolean {
  return replica.clusterTimeMs > 0 && replica.node.clusterVersion >= countMemorySince;
}
