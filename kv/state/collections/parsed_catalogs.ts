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

/** The slots that are filled, oldest first, with the lengths of their catalogs. */
const filled = new Map<CatalogSlot<unknown>, number>();
let totalLength = 0;

/** Holds what was parsed from a catalog, until newer ones displace it. */
export class CatalogSlot<Parsed> {
  #parsed: Parsed | undefined;

  /** Undefined if the catalog must be parsed again. */
  get parsed(): Parsed | undefined {
    return this.#parsed;
  }

  fill(parsed: Parsed, length: number, quotaBytes: number): void {
    this.clear();
    const quotaMib = Math.min(quotaBytes, fullBudgetsQuotaBytes) / 2 ** 20;
    const maxLength = Math.max(thresholds.minLength, thresholds.lengthPerMib * quotaMib);
    for (const oldest of filled.keys()) {
      if (totalLength + length <= maxLength) break;
      oldest.clear();
    }
    this.#parsed = parsed;
    filled.set(this, length);
    totalLength += length;
  }

  clear(): void {
    totalLength -= filled.get(this) ?? 0;
    filled.delete(this);
    this.#parsed = undefined;
  }
}
