/**
 * Counts the keys below `NAME/` that are no records, so that records can be counted by rank. This is a local cache for
 * queries: commands must not use it, because their work would differ between replicas.
 *
 * @module
 */
import { endsWithId } from "./index_keys.ts";
import { endOfPrefix } from "../../values.ts";
import type { OrderedMapView } from "../../../raft/common/containers/ordered_map.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";

const thresholds = defineThresholds("kvNestedCounts", {
  /** A prefix with fewer keys is walked each time. */
  minKeys: { normal: 256, tiny: 1 },
});

/** Each new or deleted key is compared with this many prefixes at most. The oldest gives way. */
const maxPrefixes = 32;

interface Counted {
  readonly prefix: string;
  /** The keys from this one on are not counted yet. */
  next: string;
  count: number;
}

/** The counts of the prefixes that were asked for last. */
export class NestedCounts {
  readonly #keys: Pick<OrderedMapView<unknown>, "range" | "count">;
  readonly #counted: Counted[] = [];

  constructor(keys: Pick<OrderedMapView<unknown>, "range" | "count">) {
    this.#keys = keys;
  }

  /** Returns the count for `NAME/`; null if it is still unknown after `maxKeys` more keys. */
  countIn(prefix: string, maxKeys = Infinity): number | null {
    const end = endOfPrefix(prefix) as string;
    let counted = this.#counted.find((one) => one.prefix === prefix);
    if (counted === undefined) {
      counted = { prefix, next: prefix, count: 0 };
      if (this.#keys.count(prefix, end) >= thresholds.minKeys) this.#counted.push(counted);
      else maxKeys = Infinity;
      if (this.#counted.length > maxPrefixes) this.#counted.shift();
    }
    for (const [key] of this.#keys.range(counted.next, end)) {
      counted.next = key;
      if (maxKeys-- === 0) return null;
      if (!endsWithId(key, prefix.length)) counted.count++;
    }
    counted.next = end;
    return counted.count;
  }

  /** `added` is 1 for a new key, and -1 for a deleted one. */
  keyChanged(key: string, added: number): void {
    for (let at = 0; at < this.#counted.length; at++) {
      const counted = this.#counted[at] as Counted;
      const { prefix } = counted;
      if (key.startsWith(prefix) && !endsWithId(key, prefix.length) && key < counted.next) counted.count += added;
    }
  }
}
