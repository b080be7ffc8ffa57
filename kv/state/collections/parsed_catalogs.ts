/**
 * Limits the memory of parsed catalogs. They take about 14 times their length, which the quota does not count, and an app
 * may have a collection for each tenant. All stores of a process share the limit, because a node may have thousands of
 * shards. It decides no result.
 *
 * @module
 */
import { fullBudgetsQuotaBytes } from "../../limits.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";

const thresholds = defineThresholds("kvParsedCatalogs", {
  /** The total length of the catalogs that stay parsed, for each MiB of the quota. That is about 3 % of it in memory. */
  lengthPerMib: { normal: 2_048, tiny: 0 },
  /** The same, for a small or unknown quota. */
  minLength: { normal: 128 * 1024, tiny: 1 },
});

/** A parsed catalog, and the table that holds it. */
interface Slot<Parsed> {
  readonly table: ParsedCatalogs<Parsed>;
  readonly name: string;
  readonly parsed: Parsed;
  readonly length: number;
}

/** The slots of all stores, oldest first. */
const slots = new Set<Slot<unknown>>();
let totalLength = 0;

/** Holds what was parsed from a store's catalogs, until newer ones displace it. */
export class ParsedCatalogs<Parsed> {
  readonly #byName = new Map<string, Slot<Parsed>>();

  /** Undefined if the catalog must be parsed again. */
  get(name: string): Parsed | undefined {
    return this.#byName.get(name)?.parsed;
  }

  /** The table must not have the name. */
  add(name: string, parsed: Parsed, length: number, quotaBytes: number): void {
    const quotaMib = Math.min(quotaBytes, fullBudgetsQuotaBytes) / 2 ** 20;
    const maxLength = Math.max(thresholds.minLength, thresholds.lengthPerMib * quotaMib);
    for (const oldest of slots) {
      if (totalLength + length <= maxLength) break;
      oldest.table.delete(oldest.name);
    }
    const slot = { table: this, name, parsed, length };
    this.#byName.set(name, slot);
    slots.add(slot);
    totalLength += length;
  }

  delete(name: string): void {
    const slot = this.#byName.get(name);
    if (slot === undefined) return;
    this.#byName.delete(name);
    slots.delete(slot);
    totalLength -= slot.length;
  }
}
