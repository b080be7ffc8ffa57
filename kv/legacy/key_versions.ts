/**
 * Before cluster version 13, a store starts without monotonic key versions: every new key starts at version 1. From
 * version 6 on, its leader enables them with a command. Until then, `Store.deletedVersion` is not replicated, and
 * reflects only the deletions that this replica has applied since it started.
 *
 * @module
 */
import type { Store } from "../state/store.ts";

/** Each replica's `deletedVersion` just before monotonic key versions were enabled. */
const formerDeletedVersions = new WeakMap<Store, number>();

/** Enables monotonic key versions. A new key then gets a version above `above`, and above that of every later deletion. */
export function keepVersions(store: Store, above: number): void {
  if (store.keepsVersions) {
    store.deletedVersion = Math.max(store.deletedVersion, above);
    return;
  }
  // Replicas may have seen more or fewer deletions, but `above` is the same on all of them.
  formerDeletedVersions.set(store, store.deletedVersion);
  store.deletedVersion = above;
  store.keepsVersions = true;
}

/**
 * Returns the argument for {@link keepVersions} that a leader should propose, or null. One is needed if monotonic key
 * versions are not enabled, or if this replica had deleted a key of a higher version before they were.
 */
export function versionToKeep(store: Store): number | null {
  const known = Math.max(store.deletedVersion, formerDeletedVersions.get(store) ?? 0);
  return store.keepsVersions && known === store.deletedVersion ? null : known;
}
