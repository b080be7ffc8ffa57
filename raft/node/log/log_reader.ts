/**
 * Reads back the entries that are no longer in memory: evicted ones (`core/eviction.ts`) and pinned ones
 * (`core/compaction.ts`).
 *
 * @module
 */
import type { EvictionLimits } from "../../core/log_outline.ts";
import type { EntryLoad } from "../../core/ready.ts";
import type { Entry, EntryId, LogIndex, NodeId } from "../../core/types.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import type { NodeContext } from "../contracts/context.ts";
import type { DamageResponse } from "./damage.ts";
import { defaultLimits, type NodePorts, type RaftLimits } from "../contracts/options.ts";
import { cacheBudget } from "../../common/platform/memory_limit.ts";

const thresholds = defineThresholds("log", {
  /** See `RaftConfig.maxCachedBytes`. */
  cachedBytes: { normal: 16 * 1024 * 1024, tiny: 1024 },
});

/** Completes a node's limits. Nothing is evicted to a storage that cannot keep entries and read them back. */
export function limitsOf(
  { limits, storage }: Partial<Pick<NodePorts, "limits" | "storage">>,
  budgetBytes: number = cacheBudget(),
): RaftLimits & EvictionLimits {
  const chosen = { ...defaultLimits, ...limits };
  const canEvict = storage === undefined || Boolean(storage.pin && storage.readEntries);
  const cachedBytes = Math.min(thresholds.cachedBytes + chosen.maxRetainedBytes, budgetBytes);
  return { ...chosen, maxCachedBytes: canEvict ? cachedBytes : Infinity };
}

/** A failed load is repeated after this many election timeouts, in case the error was transient. */
const retryTimeouts = 16;

/** Reads entries from a node's storage. */
export class LogReader {
  readonly #node: NodeContext;
  readonly #damage: DamageResponse;
  readonly #reads = new Set<Promise<unknown>>();
  /** The failed loads, by follower. The core gets no answer yet, because it would send a snapshot that is too old. */
  readonly #failed = new Map<NodeId, EntryLoad>();
  #timeouts = 0;

  constructor(node: NodeContext, damage: DamageResponse) {
    this.#node = node;
    this.#damage = damage;
  }

  /** Reads entries, and passes them to the core. */
  load(load: EntryLoad): void {
    const { to, from, last } = load;
    this.#failed.delete(to);
    this.#read(from, last).then((entries) => {
      if (entries === null && this.#isNeeded(from, last)) this.#failed.set(to, load);
      else this.#answer(load, entries);
    });
  }

  /** Resumes the failed loads. Call it once per election timeout. */
  tick(): void {
    if (this.#node.raft.role !== "leader") this.#failed.clear();
    this.#timeouts++;
    const isRetryDue = this.#timeouts % retryTimeouts === 0;
    for (const load of this.#failed.values()) {
      if (!this.#isNeeded(load.from, load.last)) this.#answer(load, null);
      else if (isRetryDue) this.load(load);
    }
  }

  /** Reads as many entries from `from` on as fit into a message; none unless that entry is evicted. */
  async readEvicted(from: LogIndex): Promise<readonly Entry[]> {
    const last = this.#node.raft.log.lastToLoad(from);
    return last === undefined ? [] : await this.#read(from, last) ?? [];
  }

  /** Resolves when the storage is no longer in use. */
  async idle(): Promise<void> {
    await Promise.all(this.#reads);
  }

  #answer({ to, from }: EntryLoad, entries: readonly Entry[] | null): void {
    this.#failed.delete(to);
    this.#node.enqueue({ type: "entriesLoaded", to, from, entries });
  }

  #read(from: LogIndex, last: EntryId): Promise<readonly Entry[] | null> {
    const read = this.#readOrReport(from, last);
    this.#reads.add(read);
    read.then(() => this.#reads.delete(read));
    return read;
  }

  async #readOrReport(from: LogIndex, last: EntryId): Promise<readonly Entry[] | null> {
    let cause: unknown;
    try {
      const entries = await this.#node.storage.readEntries?.(from, last) ?? null;
      if (entries !== null) return entries;
    } catch (error) {
      cause = error;
    }
    if (this.#isNeeded(from, last)) this.#damage.entriesUnreadable(from, last.index, cause);
    else if (cause !== undefined) this.#damage.coveredEntriesUnreadable(cause);
    return null;
  }

  /** Entries may be missing if a snapshot covers them, or if a leader has replaced them meanwhile. */
  #isNeeded(from: LogIndex, last: EntryId): boolean {
    const { log } = this.#node.raft;
    return from > log.snapshot.last.index && log.lastToLoad(last.index)?.term === last.term;
  }
}
