/**
 * The sums over a store's entries: their charge and their hash.
 *
 * A store is *legacy* until cluster version 12, and then *compact*. The compact sums are kept from the start, so the
 * switch only drops the legacy ledger, however large the store is.
 *
 * @module
 */
import type { Value } from "../values.ts";
import type { BorrowedEntry } from "./entry.ts";
import { holdsId, type MeasuredKey } from "./key_charges.ts";
import { legacyChargeOf, legacyChargeWith, LegacyLedger } from "./legacy_ledger.ts";
import { ReplacedBytes } from "./packed/replaced_bytes.ts";
import { PinnedCollections } from "./pinned_collections.ts";
import { StemCharges } from "./stem_charges.ts";
import { StoreHash } from "./store_hash.ts";
import type { OrderedMapView } from "../../raft/common/containers/ordered_map.ts";
import { utf8Bytes } from "../../raft/common/encoding/fields.ts";

type MaybeEntry = BorrowedEntry | undefined;

/** Where a method takes `countsMemory`, that concerns only a legacy store. */
export class StoreTotals {
  readonly replaced = new ReplacedBytes();
  readonly pinnedCollections = new PinnedCollections();
  readonly stems: StemCharges;
  readonly #hash = new StoreHash(true);
  #entryBytes = 0;
  #ledger: LegacyLedger | null = new LegacyLedger();

  constructor(keys: Pick<OrderedMapView<unknown>, "count">) {
    this.stems = new StemCharges(keys);
  }

  get isCompact(): boolean {
    return this.#ledger === null;
  }

  makeCompact(): void {
    this.#ledger = null;
  }

  get hash(): StoreHash {
    return this.#ledger?.hash ?? this.#hash;
  }

  /** The compact charge, which bounds the real memory of a legacy store too. */
  get compactBytes(): number {
    return this.#entryBytes + this.stems.bytes;
  }

  /** Returns the charge of all keys. */
  bytes(countsMemory: boolean): number {
    if (this.#ledger === null) return this.compactBytes;
    return countsMemory ? this.#ledger.memoryBytes : this.#ledger.encodedBytes;
  }

  /** Returns the charge of a key with this value, without its stem. */
  chargeWith(key: MeasuredKey, value: Value, countsMemory: boolean): number {
    if (!this.isCompact) return legacyChargeWith(key, value, countsMemory);
    if (holdsId(key, value)) return key.chargeWith(0);
    return key.chargeWith(typeof value === "string" ? utf8Bytes(value) : value.length);
  }

  /** Returns what {@link bytes} would gain if `entry` replaced `previous`. */
  addedBy(key: MeasuredKey, previous: MaybeEntry, entry: BorrowedEntry, countsMemory: boolean): number {
    if (!this.isCompact) return legacyChargeOf(key, entry, countsMemory) - legacyChargeOf(key, previous, countsMemory);
    const stemBytes = previous === undefined && key.stem !== "" ? this.stems.addedBy([], [key.text]) : 0;
    return key.chargeOf(entry) - key.chargeOf(previous) + stemBytes;
  }

  /** Counts `entry` instead of `previous`. Once the map has the change, call `stems.settle`. */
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
    this.#hash.add(key.hash, entry, sign);
    this.#ledger?.count(key, entry, sign);
  }
}
