/**
 * Reads a consistent snapshot of the watched keys, although it takes several pages.
 *
 * @module
 */
import { ClerkError } from "../errors.ts";
import type { Page, RangeOptions } from "../options.ts";
import { maxKeyBytes, maxPageKeys } from "../../limits.ts";
import type { KeyChange, WatchPosition, WatchSelection } from "../../state/watches.ts";
import type { RangeEntry } from "../../operations/answers.ts";
import type { WatchedState, WatchSource } from "./watch.ts";
import { utf8Bytes } from "../../../raft/common/encoding/fields.ts";

/**
 * Maximum number of attempts to read a snapshot. A snapshot is read in pages, and any changes made between pages are
 * then replayed. An attempt fails if the servers have already discarded those changes.
 */
const maxAttempts = 5;

/**
 * Reads a consistent snapshot of the watched keys, page by page. `ask` reads changes, and `range` reads a page.
 *
 * Other clients may write between the reads of two pages, so the pages may show different states. To bring all pages up
 * to the latest state, this function fetches the intervening changes with `ask` and replays them. A page may already
 * contain some of those changes, which is harmless because the last change of each key wins.
 */
export async function readWatched(
  ask: WatchSource["ask"],
  range: (options: RangeOptions) => Promise<Page<RangeEntry>>,
  selection: WatchSelection,
  signal: AbortSignal,
): Promise<WatchedState> {
  for (let attempt = 1; attempt <= maxAttempts; attempt++) {
    const state = await readOnce(ask, range, selection, signal);
    if (state !== null) return state;
  }
  throw new ClerkError("timeout", "Cannot read the watched keys: they change faster than they can be read");
}

async function readOnce(
  ask: WatchSource["ask"],
  range: (options: RangeOptions) => Promise<Page<RangeEntry>>,
  { isPrefix, key }: WatchSelection,
  signal: AbortSignal,
): Promise<WatchedState | null> {
  // Send a prefix even for a single key, because the server checks access tokens against the prefix. That prefix also
  // matches longer keys, so the range gets an upper bound (the option `to`) just after the key. The bound is one byte
  // longer than the key, so it would be invalid for a key of the maximum size. Such a key needs no bound, because no
  // longer key exists.
  const keys = { prefix: key, ...(isPrefix || utf8Bytes(key) === maxKeyBytes ? {} : { to: `${key}\0` }) };
  const pages: Page<RangeEntry>[] = [];
  for (let cursor: string | null = null;;) {
    const from: string | null = cursor;
    const page: Page<RangeEntry> = await range({ ...keys, cursor: from, limit: maxPageKeys, signal });
    pages.push(page);
    cursor = page.cursor;
    if (cursor === null) break;
  }
  const entries = pages.flatMap((page) => page.entries);
  const firstIndex = Math.min(...pages.map(({ index }) => index));
  const index = Math.max(...pages.map(({ index }) => index));
  if (firstIndex === index) return { entries, index };
  const changes = await changesUpTo(ask, { from: firstIndex + 1, to: index }, signal);
  if (changes === null) return null;
  const state = new Map(entries.map((entry) => [entry.key, entry]));
  for (const change of changes) {
    const { version, value } = change;
    if (version === 0) state.delete(change.key);
    else state.set(change.key, { key: change.key, version, value });
  }
  const sorted = [...state.values()].sort((a, b) => a.key < b.key ? -1 : 1);
  return { entries: sorted, index };
}

/**
 * Returns the changes made by the commands numbered `from` through `to`, or null if the servers have discarded some of
 * those changes.
 */
async function changesUpTo(
  ask: WatchSource["ask"],
  { from, to }: { readonly from: number; readonly to: number },
  signal: AbortSignal,
): Promise<readonly KeyChange[] | null> {
  const changes: KeyChange[] = [];
  for (let position: WatchPosition = { index: from, offset: 0 };;) {
    const reply = await ask(position, 0, signal);
    if (reply.kind === "compacted") return null;
    changes.push(...reply.changes.filter(({ index }) => index <= to));
    if (reply.isAll || reply.index > to) return changes;
    position = { index: reply.index, offset: reply.offset };
  }
}
