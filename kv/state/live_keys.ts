/**
 * A view of the store without the keys that have expired but are not deleted yet; see `expiries.ts`.
 *
 * A range skips any number of them, because a page must not end before its first entry: a sharded client takes an empty
 * page for the end, and so does a program that asks for the first key. To keep that fast, it jumps over a run of
 * expired keys, and reads only their expiry times.
 *
 * @module
 */
import { firstWhere } from "./change_index.ts";
import type { ExpiredRun, ExpiryTable } from "./expiries.ts";
import type { BorrowedEntry } from "./entry.ts";
import type { Store } from "./store.ts";
import { defineThresholds } from "../../raft/common/hooks/thresholds.ts";
import { countWork } from "../../raft/common/hooks/work.ts";

const thresholds = defineThresholds("kvLiveKeys", {
  /** A range visits this many expired keys in a row before it jumps, which takes about as long. */
  keysBeforeJump: { normal: 16, tiny: 1 },
});

/** A jump covers at most this multiple of the keys skipped so far, so that a short run costs little. */
const jumpGrowth = 8;

type Entries = Iterable<readonly [key: string, entry: BorrowedEntry]>;

/** The part of a {@link Store} that reads use. */
export interface ReadableKeys extends Pick<Store, "read" | "readForReply" | "versionOf" | "entry"> {
  /** The time by which the omitted keys have expired; undefined if no key is omitted. */
  readonly expiredByMs?: number;
  readonly entries: {
    range(from: string, until?: string): Entries;
    rangeBack(from: string, until?: string): Entries;
    count(from: string, until?: string): number;
  };
}

/** Returns the keys that have not expired by `nowMs`. */
export function liveKeys(store: Store, expiries: ExpiryTable, nowMs: number): ReadableKeys {
  const isLive = (key: string): boolean => !expiries.hasExpired(key, nowMs);

  function* walk(from: string, until: string | undefined, step: 1 | -1): Entries {
    const open = (): ReturnType<Store["entries"]["range"]> =>
      step === 1 ? store.entries.range(from, until) : store.entries.rangeBack(from, until);
    let entries = open();
    let skipped = 0;
    for (let next = entries.next(); !next.done; next = entries.next()) {
      const [key] = next.value;
      if (isLive(key)) {
        skipped = 0;
        yield next.value;
        continue;
      }
      countWork();
      skipped++;
      if (skipped < thresholds.keysBeforeJump) continue;
      const run = expiries.expiredRun(key, step, jumpGrowth * skipped, nowMs);
      const offset = lastAdjacentOffset(store, run, step);
      skipped += offset;
      if (step === 1) from = `${run.keyAt(offset)}\0`;
      else until = run.keyAt(offset);
      entries = open();
    }
  }

  return {
    expiredByMs: nowMs,
    versionOf: (key) => isLive(key) ? store.versionOf(key) : 0,
    read: (key) => isLive(key) ? store.read(key) : { value: "", version: 0 },
    readForReply: (key) => isLive(key) ? store.readForReply(key) : { value: "", version: 0 },
    entry: (key) => isLive(key) ? store.entry(key) : undefined,
    entries: {
      range: (from, until) => walk(from, until, 1),
      rangeBack: (from, until) => walk(from, until, -1),
      count: (from, until) => store.entries.count(from, until) - expiries.countExpiredIn(from, until, nowMs),
    },
  };
}

/**
 * Returns the offset of the last key of a run that no key without a TTL precedes. The store has every key of the run,
 * so up to that offset, and no further, it has them at the same distance from the first.
 */
function lastAdjacentOffset({ entries }: Store, run: ExpiredRun, step: 1 | -1): number {
  const rank = entries.count("", run.keyAt(0));
  const isAdjacent = (offset: number): boolean => {
    countWork();
    return entries.keyAt(rank + step * offset) === run.keyAt(offset);
  };
  const last = run.length - 1;
  return isAdjacent(last) ? last : firstWhere(last - 1, (offset) => !isAdjacent(offset + 1));
}
