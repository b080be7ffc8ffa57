/**
 * Lets offline tools restore a snapshot with wrong values, and finds out which values those are.
 *
 * A snapshot has only one hash for a whole store or shard. That identifies a single wrong value. Of several, only those
 * are found that show it: text that is not UTF-8, or that an encoder has cut short.
 *
 * A wrong value is restored with a hash that does not match it. So the mark follows the value through the log's appends
 * and renames, and ends with a put or a deletion.
 *
 * @module
 */
import { distrustIndexes } from "../state/indexing/declare.ts";
import { measure } from "../state/encoded_value.ts";
import {
  type BorrowedEntry,
  type EncodedEntry,
  Entry,
  IdEntry,
  isIntact,
  owned,
  type StoreEntry,
} from "../state/entry.ts";
import type { Store } from "../state/store.ts";
import { continueHash, emptyHash } from "../values.ts";

/** What a lenient restore cannot vouch for. */
export interface Doubts {
  /** The keys whose values are wrong, or look cut short. */
  readonly keys: readonly string[];
  /** Whether other values may be wrong, too. */
  readonly mayBeMore: boolean;
  /** Whether an unknown entry of `Deno.openKv` is wrong. */
  readonly hasWrongOpenKvEntry: boolean;
  /** Whether the replay may have refused writes that fitted at the time, because wrong text can take more of the quota. */
  readonly mayLackWrites: boolean;
}

/** Receives the faults for which a restore would otherwise throw a `WrongContentsError`. */
export class LenientRestore {
  readonly #wrongStores: Store[] = [];
  #mayBeMore = false;
  #hasWrongOpenKvEntry = false;
  #mayLackWrites = false;

  /** Returns a marked substitute for text that is not UTF-8. It has "?" for the invalid bytes, so it is no longer. */
  readable(entry: EncodedEntry): StoreEntry {
    return marked({ value: String(entry.copyValue()).replaceAll("\ufffd", "?"), version: entry.version });
  }

  /** Marks the wrong values of a store that should have the hash `expected`. */
  wrongStore(store: Store, expected: string): void {
    this.#wrongStores.push(store);
    const found = store.accounting.hash;
    const wanted = found.withSums(expected);
    let wrong = entriesWhere(store, (key, entry) => found.differsOnlyIn(continueHash(emptyHash, key), entry, wanted));
    if (wrong.length !== 1) {
      this.#mayBeMore = true;
      wrong = entriesWhere(store, (_key, entry) => looksCutShort(owned(entry)));
    }
    // An index entry stores no hash that could keep the mark.
    if (wrong.some(([, entry]) => entry instanceof IdEntry)) this.#mayBeMore = true;
    for (const [key, entry] of wrong) store.reload(key, marked(entry));
  }

  /** Called if the table of `Deno.openKv` does not match its digest. */
  wrongTable(): void {
    this.#hasWrongOpenKvEntry = true;
  }

  /** Called if the quota refuses a write of the log. */
  refusedWrite(): void {
    if (this.#wrongStores.length > 0) this.#mayLackWrites = true;
  }

  /** Returns the doubts about the current state; null if later writes have replaced all that was wrong. */
  doubts(): Doubts | null {
    const wrong = this.#wrongStores.flatMap((store) => entriesWhere(store, (_key, entry) => !isIntact(entry)));
    if (wrong.length === 0 && !this.#mayBeMore && !this.#hasWrongOpenKvEntry && !this.#mayLackWrites) return null;
    return {
      keys: wrong.map(([key]) => key).sort(),
      mayBeMore: this.#mayBeMore,
      hasWrongOpenKvEntry: this.#hasWrongOpenKvEntry,
      mayLackWrites: this.#mayLackWrites,
    };
  }

  /** Removes the marks, so that a snapshot of the state can be taken. Indexes are verified again before any query. */
  acceptValues(): void {
    for (const store of this.#wrongStores) {
      for (const [key, { value, version, bytes }] of entriesWhere(store, (_key, entry) => !isIntact(entry))) {
        store.reload(key, new Entry(value, version, bytes, measure(value).hash));
      }
      distrustIndexes(store);
    }
  }
}

function marked({ value, version }: Pick<StoreEntry, "value" | "version">): StoreEntry {
  const { bytes, hash } = measure(value);
  return new Entry(value, version, bytes, ~hash);
}

/** On Node 25.4 and later, release 0.9.0 could leave the last bytes of text unwritten, unless it was ASCII. */
function looksCutShort({ value, bytes }: StoreEntry): boolean {
  return typeof value === "string" && value.length < bytes && value.endsWith("\0");
}

function entriesWhere(store: Store, matches: (key: string, entry: BorrowedEntry) => boolean): [string, StoreEntry][] {
  const entries: [string, StoreEntry][] = [];
  for (const [key, entry] of store.entries.range()) if (matches(key, entry)) entries.push([key, owned(entry)]);
  return entries;
}
