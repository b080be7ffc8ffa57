/**
 * The entries that a leader has compacted from memory, but keeps on disk for followers that are catching up.
 *
 * The transfer of a large snapshot can outlast several newer snapshots. If the entries after it were gone by the time
 * it ends, the follower would need another snapshot, forever. So a follower *pins* the entries that it still needs. The
 * core remembers only their terms and sizes, and asks its driver to load them when they are due to be sent.
 *
 * @module
 */
import type { RaftConfig } from "./config.ts";
import { entryBytes } from "./log.ts";
import type { Entry, EntryId, LogIndex, Term } from "./types.ts";

/** Consecutive entries of one term that fit into one AppendEntries. */
interface Run {
  readonly term: Term;
  /** Index of the last entry. */
  index: LogIndex;
  entries: number;
  /** Total size of the commands. */
  bytes: number;
}

/** The pinned entries. Unless there are none, they end right before the first entry in memory. */
export class PinnedLog {
  /** The entry right before the first run. Meaningless while there is no run. */
  #base: EntryId = { index: 0, term: 0 };
  #runs: Run[] = [];
  #bytes = 0;

  /** Index of the entry right before the first pinned one; Infinity if no entry is pinned. */
  get baseIndex(): LogIndex {
    return this.#runs.length === 0 ? Infinity : this.#base.index;
  }

  /** Returns the term of a pinned entry or of the entry at {@link baseIndex}, and otherwise undefined. */
  termAt(index: LogIndex): Term | undefined {
    return index === this.baseIndex ? this.#base.term : this.lastToLoad(index)?.term;
  }

  /**
   * Returns the last entry to send in one message with the entry at `index`; undefined unless that entry is pinned. All
   * entries between the two have the same term.
   */
  lastToLoad(index: LogIndex): EntryId | undefined {
    const run = index > this.baseIndex ? this.#runs.find((run) => run.index >= index) : undefined;
    return run && { index: run.index, term: run.term };
  }

  /** Pins entries that have just been compacted. `before` is the entry that precedes them. */
  append(before: EntryId, entries: readonly Entry[], { maxAppendBytes, maxAppendEntries }: RaftConfig): void {
    if (this.#runs.length === 0) this.#base = { index: before.index, term: before.term };
    let run: Run | undefined;
    for (const entry of entries) {
      const bytes = entryBytes(entry);
      if (run?.term !== entry.term || run.entries >= maxAppendEntries || run.bytes + bytes > maxAppendBytes) {
        run = { term: entry.term, index: entry.index, entries: 0, bytes: 0 };
        this.#runs.push(run);
      }
      run.index = entry.index;
      run.entries += 1;
      run.bytes += bytes;
      this.#bytes += bytes;
    }
  }

  /**
   * Releases the runs that end at or before `index`, and further runs until their commands take less than `maxBytes`.
   */
  release(index: LogIndex, maxBytes = Infinity): void {
    for (let run = this.#runs[0]; run && (run.index <= index || this.#bytes >= maxBytes); run = this.#runs[0]) {
      this.#runs.shift();
      this.#bytes -= run.bytes;
      this.#base = { index: run.index, term: run.term };
    }
  }
}
