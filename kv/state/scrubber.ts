/**
 * Detects bit flips in memory. The store's hash cannot, because it is updated incrementally and never recomputed.
 *
 * @module
 */
import { maxValueBytes } from "../limits.ts";
import { CorruptStateError } from "./corruption.ts";
import { type BorrowedEntry, isIntact } from "./entry.ts";
import type { OrderedMapView } from "../../raft/common/containers/ordered_map.ts";

/** Verifies values against their hashes, a few at a time, in key order. */
export class Scrubber {
  /** The key at which the next call starts. */
  #from = "";
  /** How many bytes of values may still be checked. */
  #budget = 0;

  /**
   * Checks the next `maxEntries` entries, or about `maxBytes` of values. A larger value is checked once enough budget
   * has accumulated over several calls. If a value is corrupt, throws an error that names its key.
   */
  scrub(entries: Pick<OrderedMapView<BorrowedEntry>, "range">, maxEntries: number, maxBytes: number): void {
    this.#budget = Math.min(this.#budget + maxBytes, maxBytes + maxValueBytes);
    let checked = 0;
    for (const [key, entry] of entries.range(this.#from)) {
      if (checked === maxEntries || entry.bytes > this.#budget) {
        this.#from = key;
        return;
      }
      checked++;
      this.#budget -= entry.bytes;
      if (!isIntact(entry)) throw CorruptStateError.ofValue(key);
    }
    this.#from = "";
  }
}
