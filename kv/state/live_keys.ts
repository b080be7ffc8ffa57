/**
 * A view of the store without the keys that have expired but are not deleted yet; see `expiries.ts`.
 *
 * @module
 */
import type { ExpiryTable } from "./expiries.ts";
import type { BorrowedEntry } from "./entry.ts";
import type { Store } from "./store.ts";
import { countWork } from "../../raft/common/hooks/work.ts";

type Entries = Iterable<readonly [key: string, entry: BorrowedEntry]>;

/** The part of a {@link Store} that reads use. */
export interface ReadableKeys extends Pick<Store, "read" | "readForReply" | "versionOf" | "entry"> {
  readonly entries: {
    range(from: string, until?: string): Entries;
    rangeBack(from: string, until?: string): Entries;
    count(from: string, until?: string): number;
  };
}

/**
 * Returns the keys that have not expired by `nowMs`. Ranges and counts take time for each key that they skip. Beyond
 * `maxSkipped` keys, they may include expired ones.
 */
export function liveKeys(store: Store, expiries: ExpiryTable, nowMs: number, maxSkipped = Infinity): ReadableKeys {
  const isLive = (key: string): boolean => !expiries.hasExpired(key, nowMs);
  let skipped = 0;
  const isShown = (key: string): boolean => {
    if (skipped >= maxSkipped || isLive(key)) return true;
    skipped++;
    countWork();
    return false;
  };
  const filtered = (entries: Entries): Entries => Iterator.from(entries).filter(([key]) => isShown(key));
  return {
    versionOf: (key) => isLive(key) ? store.versionOf(key) : 0,
    read: (key) => isLive(key) ? store.read(key) : { value: "", version: 0 },
    readForReply: (key) => isLive(key) ? store.readForReply(key) : { value: "", version: 0 },
    entry: (key) => isLive(key) ? store.entry(key) : undefined,
    entries: {
      range: (from, until) => filtered(store.entries.range(from, until)),
      rangeBack: (from, until) => filtered(store.entries.rangeBack(from, until)),
      count: (from, until) =>
        store.entries.count(from, until) - expiries.countExpiredIn(from, until, nowMs, maxSkipped),
    },
  };
}
