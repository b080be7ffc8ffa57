/**
 * Refuses commands that would grow a state beyond its *quota*, which bounds the memory of the state and its system area.
 *
 * Invariants:
 *
 * 1. Only the leader checks, with its own quota, while it runs a command. Replaying, restoring and reading never
 *    check. So a state above its quota opens, and members with different quotas cannot diverge.
 * 2. A refusal changes nothing: not the state, not the schedule, and not the idempotency keys. So it ends with its cause.
 * 3. A command is refused only on an exact size (`state/size.ts`), and only if it adds to a size that ends above the
 *    quota. Between measurements, an upper bound decides whether one is needed.
 * 4. The quota never refuses a command that shrinks the state, nor one that neither grows it nor adds a record (a job,
 *    or the result of an idempotency key). A timer may replace itself with another job.
 * 5. A call that grows the state stays within the quota. Timers, and calls that only add records, may also use a
 *    reserve above it. A command that the upper bound cannot tell from a shrinking one passes, but the next is measured.
 * 6. No accepted work is lost, and none blocks other commands. A refused timer or run of `every` is postponed. An
 *    effect's own outcome is always recorded; a command that it calls is an ordinary call.
 * 7. Migrations and new fields are never refused, because all other commands may be waiting for them.
 * 8. What the leader holds twice, in its speculative copy and in the committed state, is bounded by bytes.
 *
 * Not counted: the program's own memory, sessions, and overwritten values that a view still refers to. Those of a full
 * state are limited to about an eighth of it: a snapshot slows the writes (`view_stream.ts`), and a backup (`views.ts`)
 * or the download of a `connect()` client (`transfers.ts`) ends.
 *
 * @module
 */
import { capacityFor, capacityOfGrownHeap, type HeapLimit } from "../common/platform/memory_limit.ts";
import { defaultTiming, electionTimeoutMs, type Timing } from "../node/contracts/timing.ts";
import { invalidNodeOption } from "../server/open.ts";
import type { Stored } from "./program/program.ts";
import { fullError, type StateError } from "./state/copy.ts";
import type { Growth } from "./state/size.ts";

const mebibyte = 2 ** 20;

/**
 * The heap that a node needs besides its state, and the state's share of the rest. V8 ends a process whose collections
 * are slow and leave the heap 80 % full. So that much must also hold the reserve, the leader's duplicates and the old
 * values in views, which together are a fifth of the state.
 */
const heapUse = { programBytes: 20 * mebibyte, liveShare: 2 / 3 };
/** A snapshot of this much outside the ReplicatedMaps can block a node for half of the default election timeout. */
const defaultPlainBytes = 32 * mebibyte;
/** The reserve, as a share of the quota. */
const reserveShare = 1 / 32;
/** The state is measured whenever it may have grown by this share of the quota, so that its warning comes in time. */
const unmeasuredShare = 1 / 16;
/** The share of a node's capacity that the leader may hold twice. */
const duplicateShare = 1 / 32;
/** The share of a node's capacity that a restore puts on the heap. */
const restoreHeapShare = 3 / 4;

/** The options of a node that determine its limits. */
export interface LimitOptions {
  readonly quotaBytes?: number | undefined;
  readonly timing?: Partial<Timing> | undefined;
  readonly platform?: HeapLimit | undefined;
}

/** The limits of a node's state, in bytes. */
export class StateLimits {
  readonly quotaBytes: number;
  /** What fits in this node's memory. */
  readonly fitBytes: number;
  readonly #plainBytes: number;
  #node = { isSoleVoter: true };

  /** Throws if `quotaBytes` is invalid. */
  constructor({ quotaBytes, timing, platform }: LimitOptions) {
    const capacityBytes = Math.min(capacityFor(heapUse, platform), capacityOfGrownHeap(heapUse.programBytes, platform));
    this.fitBytes = Math.min(Math.floor(capacityBytes), Number.MAX_SAFE_INTEGER);
    this.quotaBytes = quotaBytes ?? this.fitBytes;
    if (!Number.isInteger(this.quotaBytes) || this.quotaBytes < mebibyte) {
      throw invalidNodeOption(
        `Cannot use a quota of ${quotaBytes} bytes: set \`quotaBytes\` to a whole number of bytes, at least 1 MiB`,
      );
    }
    const timeoutFactor = electionTimeoutMs({ ...defaultTiming, ...timing }) / electionTimeoutMs(defaultTiming);
    this.#plainBytes = defaultPlainBytes * Math.max(1, timeoutFactor);
  }

  /**
   * The encoded size outside the ReplicatedMaps that risks an election. Only a gauge reports it, because clusters on
   * fast machines work far beyond it. A sole voter has no election to lose.
   */
  get plainBytes(): number {
    return this.#node.isSoleVoter ? Infinity : this.#plainBytes;
  }

  /** How much of a state a restore puts on the heap; see `StateReader`. */
  get restoreHeapBytes(): number {
    return restoreHeapShare * this.fitBytes;
  }

  /** From now on, {@link plainBytes} follows the node's membership. */
  nodeStarted(node: { readonly isSoleVoter: boolean }): void {
    this.#node = node;
  }
}

/** What a function of the program runs for. */
export type Work = "call" | "timer" | "migration";

/** Applies the quota to one speculative copy. */
export class Quota {
  readonly #limits: StateLimits;
  readonly #system: Stored<object>["system"];
  /** The last measurement, plus the exact growth of the maps since then. */
  #measuredBytes: number;
  /** An upper bound of the state's other growth since it was measured. */
  #unmeasuredBytes = 0;
  #duplicateBytes = 0;

  constructor(limits: StateLimits, { state, system }: Stored<object>) {
    this.#limits = limits;
    this.#system = system;
    this.#measuredBytes = state.size;
  }

  /** What counts towards the quota, with the state as it was last measured. */
  get usedBytes(): number {
    return this.#measuredBytes + this.#system.totalBytes;
  }

  /** Whether the copy should be recreated, to free what it does not share with the committed state. */
  get isRenewalDue(): boolean {
    return this.#duplicateBytes >= duplicateShare * this.#limits.fitBytes;
  }

  /** Counts writes to the system area towards {@link isRenewalDue}. */
  recordsWritten(bytes: number): void {
    this.#duplicateBytes += bytes;
  }

  /** Throws if a command must be refused, and otherwise counts it. `recordBytes` is the size of its new records. */
  admit(work: Work, growth: Growth, recordBytes: number): void {
    const { quotaBytes } = this.#limits;
    const unmeasuredBytes = this.#unmeasuredBytes + growth.maxBytes;
    const fitsQuota = this.usedBytes + growth.mapBytes + unmeasuredBytes + recordBytes <= quotaBytes;
    if (fitsQuota && unmeasuredBytes < unmeasuredShare * quotaBytes) {
      this.#measuredBytes += growth.mapBytes;
      this.#unmeasuredBytes = unmeasuredBytes;
    } else {
      const afterBytes = unmeasuredBytes === 0 ? this.#measuredBytes + growth.mapBytes : growth.measure();
      // Keep the size before the command, so that a series of refusals needs only one measurement.
      if (growth.maxBytes === 0) this.#setMeasured(afterBytes - growth.mapBytes);
      const refusal = work === "migration" ? null : this.#refusal(work, afterBytes, recordBytes);
      if (refusal !== null) throw refusal;
      this.#setMeasured(afterBytes);
    }
    this.#duplicateBytes += growth.allocatedBytes;
  }

  /** Returns a refusal if the reserve is used up, so that the error of a call with an idempotency key cannot be kept. */
  refusalOfRecord(): StateError | null {
    const { quotaBytes } = this.#limits;
    return this.usedBytes > (1 + reserveShare) * quotaBytes ? aboveQuota(quotaBytes) : null;
  }

  #setMeasured(bytes: number): void {
    this.#measuredBytes = bytes;
    this.#unmeasuredBytes = 0;
  }

  #refusal(work: Work, afterBytes: number, recordBytes: number): StateError | null {
    const { quotaBytes } = this.#limits;
    const minGrowthBytes = afterBytes - this.#measuredBytes - this.#unmeasuredBytes;
    if (minGrowthBytes < 0) return null;
    if (minGrowthBytes === 0 && recordBytes === 0) return null;
    const mayUseReserve = work === "timer" || minGrowthBytes === 0;
    const limitBytes = mayUseReserve ? (1 + reserveShare) * quotaBytes : quotaBytes;
    return afterBytes + this.#system.totalBytes + recordBytes > limitBytes ? aboveQuota(quotaBytes) : null;
  }
}

function aboveQuota(quotaBytes: number): StateError {
  return fullError(
    `Cannot add to the state: with its jobs and idempotency keys, it would exceed the quota of ${
      sizeText(quotaBytes)
    }. ` +
      "Delete data, or restart the nodes with more memory or a higher `quotaBytes`; see docs/replicate.md",
  );
}

/** Formats a size for a message. */
export function sizeText(bytes: number): string {
  return `${(bytes / mebibyte).toFixed(1)} MiB`;
}
