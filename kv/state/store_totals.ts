/**
 * The sums over a store's entries: their charge and their hash.
 *
 * @module
 */
import type { Value } from "../values.ts";
import type { Accounting, AccountingFormat } from "./accounting.ts";
import type { BorrowedEntry } from "./entry.ts";
import { holdsId, type MeasuredKey } from "./key_charges.ts";
import { ReplacedBytes } from "./packed/replaced_bytes.ts";
import { PinnedCollections } from "./pinned_collections.ts";
import { StemCharges } from "./stem_charges.ts";
import { StoreHash } from "./store_hash.ts";
import type { Charge } from "./table_charges.ts";
import type { OrderedMapView } from "../../raft/common/containers/ordered_map.ts";
import { byteLengthOf } from "../../raft/common/encoding/fields.ts";

type MaybeEntry = BorrowedEntry | undefined;

/** The accounting of a store. */
export class StoreTotals implements Accounting {
  readonly format: AccountingFormat = { isCompact: true, countsMemory: true };
  readonly hash = new StoreHash();
  readonly maxTableBytes = Infinity;
  readonly replaced = new ReplacedBytes();
  readonly pinnedCollections = new PinnedCollections();
  readonly stems: StemCharges;
  #entryBytes = 0;

  constructor(keys: Pick<OrderedMapView<unknown>, "count">) {
    this.stems = new StemCharges(keys);
  }

  get memoryBytes(): number {
    return this.#entryBytes + this.stems.bytes;
  }

  get countedBytes(): number {
    return this.memoryBytes;
  }

  memoryOf({ compact }: Charge): number {
    return compact;
  }

  countedPartOf(tableBytes: number): number {
    return tableBytes;
  }

  shardQuota(sharedBytes: number): number {
    return sharedBytes;
  }

  chargeWith(key: MeasuredKey, value: Value): number {
    if (holdsId(key, value)) return key.chargeWith(0);
    return key.chargeWith(byteLengthOf(value));
  }

  addedByStems(removedKeys: Iterable<string>, addedKeys: Iterable<string>): number {
    return this.stems.addedBy(removedKeys, addedKeys);
  }

  addedBy(key: MeasuredKey, previous: MaybeEntry, entry: BorrowedEntry): number {
    const stemBytes = previous === undefined && key.stem !== "" ? this.stems.addedBy([], [key.text]) : 0;
    return key.chargeOf(entry) - key.chargeOf(previous) + stemBytes;
  }

  reportedBytesOf(key: MeasuredKey, entry: BorrowedEntry): number {
    return key.chargeOf(entry);
  }

  // An entry has its size and hash from its creation.
  measure(): void {}
  measureAppend(): void {}

  /** Once the map has the change, call `stems.settle`. */
  replace(key: MeasuredKey, previous: MaybeEntry, entry: MaybeEntry): void {
    if (previous !== undefined) {
      const bytes = key.chargeOf(previous);
      this.replaced.add(key.hash, bytes);
      this.pinnedCollections.replaced(key, bytes);
      this.#count(key, previous, -1);
    }
    if (entry !== undefined) this.#count(key, entry, 1);
    if (previous === undefined) this.stems.note(key.stem, 1);
    else if (entry === undefined) this.stems.note(key.stem, -1);
  }

  #count(key: MeasuredKey, entry: BorrowedEntry, sign: 1 | -1): void {
    this.#entryBytes += sign * key.chargeOf(entry);
    this.hash.add(key.hash, entry, sign);
  }
}
