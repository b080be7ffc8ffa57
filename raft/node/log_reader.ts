/**
 * Reads back the entries that are no longer in memory: evicted ones (`core/eviction.ts`) and pinned ones
 * (`core/compaction.ts`).
 *
 * @module
 */
import type { EvictionLimits } from "../core/log_outline.ts";
import type { EntryLoad } from "../core/ready.ts";
import type { Entry, EntryId, LogIndex } from "../core/types.ts";
import { defineThresholds } from "../common/hooks/thresholds.ts";
import { StorageError } from "../common/ports/file_system.ts";
import type { NodeContext } from "./context.ts";
import { defaultLimits, type NodePorts, type RaftLimits } from "./options.ts";

const thresholds = defineThresholds("log", {
  /** See `RaftConfig.maxCachedBytes`. */
  cachedBytes: { normal: 16 * 1024 * 1024, tiny: 1024 },
});

/** Completes a node's limits. Nothing is evicted to a storage that cannot keep entries and read them back. */
export function limitsOf(
  { limits, storage }: Partial<Pick<NodePorts, "limits" | "storage">>,
): RaftLimits & EvictionLimits {
  const chosen = { ...defaultLimits, ...limits };
  const canEvict = storage === undefined || Boolean(storage.pin && storage.readEntries);
  return { ...chosen, maxCachedBytes: canEvict ? thresholds.cachedBytes + chosen.maxRetainedBytes : Infinity };
}

/** Reads entries from a node's storage. */
export class LogReader {
  readonly #node: NodeContext;
  readonly #reads = new Set<Promise<unknown>>();

  constructor(node: NodeContext) {
    this.#node = node;
  }

  /** Reads entries, and passes them to the core. */
  load({ to, from, last }: EntryLoad): void {
    this.#read(from, last).then((entries) => this.#node.enqueue({ type: "entriesLoaded", to, from, entries }));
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

  #read(from: LogIndex, last: EntryId): Promise<readonly Entry[] | null> {
    const read = this.#readOrFail(from, last);
    this.#reads.add(read);
    read.then(() => this.#reads.delete(read));
    return read;
  }

  async #readOrFail(from: LogIndex, last: EntryId): Promise<readonly Entry[] | null> {
    const { storage, raft: { log }, fail } = this.#node;
    try {
      const entries = await storage.readEntries?.(from, last) ?? null;
      // Entries may be missing if a snapshot covers them, or if a leader has replaced them meanwhile.
      const isNeeded = from > log.snapshot.last.index && log.lastToLoad(last.index)?.term === last.term;
      if (entries !== null || !isNeeded) return entries;
      throw new StorageError(
        "corrupt",
        `Cannot read entries ${from} to ${last.index}: the log in the data directory is damaged. Start the node ` +
          "again, and it will ask the other members for their copies",
      );
    } catch (error) {
      fail(error);
      return null;
    }
  }
}
