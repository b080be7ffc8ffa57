/**
 * Counts the old records and index entries that the views of long queries keep, for each collection that has such views.
 *
 * A count begins with the collection's first view, and ends with its last. A later view inherits it, because a pinned
 * slab is not repacked: it keeps what has died during earlier views too.
 *
 * @module
 */
import { indexesSuffix } from "./collections/catalog.ts";
import type { MeasuredKey } from "./key_charges.ts";
import { ReplacedBytes } from "./packed/replaced_bytes.ts";

/** One view's handle on the count of its collection. */
export interface KeptCount {
  bytes(): number;
  /** Call it once, when the view has been released. */
  release(): void;
}

interface PinnedCollection {
  readonly recordsPrefix: string;
  readonly indexesPrefix: string;
  readonly replaced: ReplacedBytes;
  views: number;
}

/** The collections of a store that have views. */
export class PinnedCollections {
  #pinned: readonly PinnedCollection[] = [];

  /** Call it when a view of the collection `NAME/` is taken. */
  pin(recordsPrefix: string): KeptCount {
    const collection = this.#pinned.find((pinned) => pinned.recordsPrefix === recordsPrefix) ??
      this.#add(recordsPrefix);
    collection.views++;
    collection.replaced.viewTaken();
    return {
      bytes: () => collection.replaced.total,
      release: () => {
        collection.views--;
        this.#pinned = this.#pinned.filter(({ views }) => views > 0);
      },
    };
  }

  /** Counts an entry that has left the store. */
  replaced({ text, hash }: MeasuredKey, bytes: number): void {
    if (this.#pinned.length === 0) return;
    for (const { recordsPrefix, indexesPrefix, replaced } of this.#pinned) {
      if (text.startsWith(recordsPrefix) || text.startsWith(indexesPrefix)) replaced.add(hash, bytes);
    }
  }

  #add(recordsPrefix: string): PinnedCollection {
    const indexesPrefix = recordsPrefix.slice(0, -1) + indexesSuffix;
    const collection = { recordsPrefix, indexesPrefix, replaced: new ReplacedBytes(), views: 0 };
    this.#pinned = [...this.#pinned, collection];
    return collection;
  }
}
