/**
 * Gives a store the form of an earlier cluster version, for a replay or a restore, and converts it to later ones.
 *
 * @module
 */
import type { ClusterSettings } from "../state/memory.ts";
import type { Store } from "../state/store.ts";
import { LegacyAccounting } from "./accounting.ts";
import { keepVersions } from "./key_versions.ts";
import { firstVersions, type VersionRules } from "./versions.ts";

/** Gives an empty store the form in which it started under these rules. */
export function startUnder(
  rules: Pick<VersionRules, "isCompact" | "keepsVersions">,
  store: Store,
  cluster: ClusterSettings | undefined,
): void {
  store.keepsVersions = rules.keepsVersions;
  if (!rules.isCompact) store.useAccounting((totals) => new LegacyAccounting(totals, cluster?.group));
}

/** Converts a store to these rules, in constant time. It raises no charge. Returns whether any key's charge has changed. */
export function convertTo(rules: VersionRules, store: Store): boolean {
  if (rules.keepsVersions) keepVersions(store, 0);
  if (!rules.isCompact || store.accounting.format.isCompact) return false;
  store.useAccounting((totals) => totals);
  return store.size > 0;
}

/** An older release restores a backup without reading it. Its members could join, but never load the state. */
export function checkRestoredUnder({ isCompact, version }: VersionRules, store: Store): void {
  if (isCompact || !store.accounting.format.isCompact) return;
  throw new Error(
    `Cannot open the store: it needs cluster version ${firstVersions.isCompact}, but an older release has restored it ` +
      `with version ${version}. With this release, restore the backup again into an empty directory`,
  );
}
