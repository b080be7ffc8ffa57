/**
 * The cluster version that the copy of a shard needs. A group of an earlier version rejected such a copy as damaged,
 * at the first chunk that showed it.
 *
 * @module
 */
import type { StoredState } from "../machine/state.ts";
import type { Outcome } from "../state/outcome.ts";
import { firstVersions } from "./versions.ts";

const laterResults: readonly string[] = ["results", "resultTooLarge", "replayed", "idempotencyKeyReused"];

/** Returns the version that a result in one of the copy's sessions needs. */
export function versionOfResult(result: Outcome): number {
  return typeof result !== "number" && laterResults.includes(result.kind) ? firstVersions.hasStoredResults : 0;
}

/** Returns the version that the part of a store needs which has been read so far. */
export function versionOfContents(state: StoredState, hasPendingExpiries: boolean): number {
  if (state.store.accounting.format.isCompact) return firstVersions.isCompact;
  if (state.isMarked) return firstVersions.hasShardTime;
  if (state.idempotency.size > 0) return firstVersions.hasStoredResults;
  return hasPendingExpiries || state.expiries.size > 0 ? firstVersions.hasTtls : 0;
}
