/**
 * Charges each stem once, while it has an entry; see `key_charges.ts`. The ordered keys tell how many it has.
 *
 * @module
 */
import { endOfPrefix } from "../values.ts";
import { stemChargeBetween, stemOf } from "./key_charges.ts";
import type { OrderedMapView } from "../../raft/common/containers/ordered_map.ts";
import { defineThresholds } from "../../raft/common/hooks/thresholds.ts";

const thresholds = defineThresholds("kvStems", {
  /** The cache of counts is emptied beyond a size within these bounds; see {@link keysPerCachedStem}. */
  minCachedStems: { normal: 16, tiny: 2 },
  maxCachedStems: { normal: 4096, tiny: 2 },
});

/** Keeps the cache small beside the entries. */
const keysPerCachedStem = 256;

/** The total charge of a store's stems. */
export class StemCharges {
  /** Valid after {@link settle}. */
  bytes = 0;
  readonly #keys: Pick<OrderedMapView<unknown>, "count">;
  readonly #cachedCounts = new Map<string, number>();
  /** By how much the counts have changed since {@link settle}: that of the last stem, and of the others. */
  #lastStem = "";
  #lastAdded = 0;
  readonly #changes = new Map<string, number>();

  constructor(keys: Pick<OrderedMapView<unknown>, "count">) {
    this.#keys = keys;
  }

  /** Notes a new entry, or with -1 a deleted one. */
  note(stem: string, added: number): void {
    if (stem === "") return;
    if (stem !== this.#lastStem) this.#switchTo(stem);
    this.#lastAdded += added;
  }

  /** Call it once the keys have all the changes that were noted. */
  settle(): void {
    if (this.#changes.size === 0) {
      if (this.#lastAdded !== 0) this.#settle(this.#lastStem, this.#lastAdded);
      this.#lastAdded = 0;
      return;
    }
    this.#switchTo("");
    for (const [stem, added] of this.#changes) this.#settle(stem, added);
    this.#changes.clear();
  }

  #switchTo(stem: string): void {
    if (this.#lastAdded !== 0) addTo(this.#changes, this.#lastStem, this.#lastAdded);
    this.#lastStem = stem;
    this.#lastAdded = 0;
  }

  #settle(stem: string, added: number): void {
    const cached = this.#cachedCounts.get(stem);
    const count = cached === undefined ? this.#count(stem) : cached + added;
    this.bytes += stemChargeBetween(stem, count - added, count);
    this.#cachedCounts.set(stem, count);
    const { minCachedStems, maxCachedStems } = thresholds;
    const maxSize = Math.min(minCachedStems + this.#keys.count() / keysPerCachedStem, maxCachedStems);
    if (this.#cachedCounts.size > maxSize) this.#cachedCounts.clear();
  }

  /** Returns what {@link bytes} would gain if these keys, which exist, were deleted, and those were set. */
  addedBy(removedKeys: Iterable<string>, addedKeys: Iterable<string>): number {
    const changes = new Map<string, number>();
    for (const key of removedKeys) addTo(changes, stemOf(key).text, -1);
    for (const key of addedKeys) addTo(changes, stemOf(key).text, 1);
    let bytes = 0;
    for (const [stem, added] of changes) {
      const count = this.#cachedCounts.get(stem) ?? this.#count(stem);
      bytes += stemChargeBetween(stem, count, count + added);
    }
    return bytes;
  }

  #count(stem: string): number {
    return this.#keys.count(stem, endOfPrefix(stem));
  }
}

function addTo(changes: Map<string, number>, stem: string, added: number): void {
  if (stem !== "") changes.set(stem, (changes.get(stem) ?? 0) + added);
}
