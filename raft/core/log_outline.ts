/**
 * The *outline* of entries that are only on disk: their terms and sizes. That is all that Raft's rules need. When such
 * entries are due to be sent or applied, the core asks its driver to load them, one run at a time.
 *
 * @module
 */
import { bisect } from "./bisect.ts";
import type { RaftConfig } from "./config.ts";
import type { ConfigurationEntry, EntryId, LogIndex, Term } from "./types.ts";

/** The maximum size of a run. */
export type RunLimits = Pick<RaftConfig, "maxAppendBytes" | "maxAppendEntries">;

/** When an outline replaces entries, and how it groups them. */
export type EvictionLimits = RunLimits & Required<Pick<RaftConfig, "maxCachedBytes">>;

/** The heap that an entry takes besides its command, in bytes, rounded up. */
export const entryHeapBytes = 256;

/** What a node knows at its start about the entries that storage has left on disk. */
export interface EvictedEntries {
  /** Their outline. */
  readonly runs: readonly Run[];
  /** The configurations among them. */
  readonly configurations: readonly ConfigurationEntry[];
}

/** Consecutive entries of one term that fit into one AppendEntries. */
export interface Run {
  readonly term: Term;
  readonly first: LogIndex;
  last: LogIndex;
  /** Approximate size of the commands. A split divides it by the number of entries. */
  bytes: number;
}

/** The outline of consecutive entries. With the default limits, it has one run for each MiB or 4,096 entries. */
export class LogOutline {
  #base: EntryId;
  readonly #runs: Run[] = [];
  /** The last run, if it may grow. After a split, its size may be too low for that. */
  #growing: Run | null = null;

  /** Starts empty, after `base`. */
  constructor(base: EntryId) {
    this.#base = base;
  }

  /** The entry right before the first one. */
  get base(): EntryId {
    return this.#base;
  }

  /** The last entry, or {@link base} if there is none. */
  get last(): EntryId {
    const run = this.#runs.at(-1);
    return run === undefined ? this.#base : lastOf(run);
  }

  /** The runs, in order. */
  get runs(): readonly Readonly<Run>[] {
    return this.#runs;
  }

  /** Returns the term of an entry or of {@link base}, and otherwise undefined. */
  termAt(index: LogIndex): Term | undefined {
    return index === this.#base.index ? this.#base.term : this.lastToLoad(index)?.term;
  }

  /** Returns the end of the run that contains `index`; undefined if there is no such run. */
  lastToLoad(index: LogIndex): EntryId | undefined {
    const run = index > this.#base.index ? this.#runs[this.#countThrough(index - 1)] : undefined;
    return run && lastOf(run);
  }

  /** Adds the next entries of one term, up to `index`. Their commands have at most `bytes`, and fit into a run. */
  append({ index, term }: EntryId, bytes: number, { maxAppendBytes, maxAppendEntries }: RunLimits): void {
    const run = this.#growing;
    if (run?.term === term && index - run.first < maxAppendEntries && run.bytes + bytes <= maxAppendBytes) {
      run.last = index;
      run.bytes += bytes;
    } else {
      this.#growing = { term, first: this.last.index + 1, last: index, bytes };
      this.#runs.push(this.#growing);
    }
  }

  /** Adds the next runs. */
  extend(runs: readonly Run[]): void {
    this.#growing = null;
    for (const run of runs) this.#runs.push(run);
  }

  /** Removes the entries up to `index`, and returns their runs. */
  dropThrough(index: LogIndex): readonly Run[] {
    const dropped = this.#runs.splice(0, this.#splitAfter(index));
    const run = dropped.at(-1);
    if (run !== undefined) this.#base = lastOf(run);
    return dropped;
  }

  /** Removes the oldest runs until the commands take less than `maxBytes`. */
  shrinkBelow(maxBytes: number): void {
    let bytes = 0;
    const excess = this.#runs.findLast((run) => {
      bytes += run.bytes;
      return bytes >= maxBytes;
    });
    if (excess !== undefined) this.dropThrough(excess.last);
  }

  /** Removes the entries from `index` on. */
  truncateFrom(index: LogIndex): void {
    this.#runs.length = this.#splitAfter(index - 1);
  }

  /** Returns the number of runs that end at or before `index`. */
  #countThrough(index: LogIndex): number {
    return bisect(this.#runs.length, (position) => (this.#runs[position]?.last ?? Infinity) > index);
  }

  /** Ensures that no run continues across `index`. Returns the number of runs up to there. */
  #splitAfter(index: LogIndex): number {
    this.#growing = null;
    const count = this.#countThrough(index);
    const run = this.#runs[count];
    if (run === undefined || run.first > index) return count;
    const bytes = Math.round(run.bytes * (index + 1 - run.first) / (run.last + 1 - run.first));
    this.#runs.splice(count, 1, { ...run, last: index, bytes }, { ...run, first: index + 1, bytes: run.bytes - bytes });
    return count + 1;
  }
}

function lastOf({ last, term }: Run): EntryId {
  return { index: last, term };
}
