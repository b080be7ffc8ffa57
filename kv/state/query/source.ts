/**
 * The keys that a query reads: those of the store itself, or a view of them that later writes do not change.
 *
 * @module
 */
import type { KeptIndex } from "../collections/mod.ts";
import type { BorrowedEntry } from "../entry.ts";
import type { ExpiryTable } from "../expiries.ts";
import type { Store } from "../store.ts";
import { endOfPrefix } from "../../values.ts";
import type { OrderedMapView, PinnedView } from "../../../raft/common/containers/ordered_map.ts";

/** A collection at one log index. */
export interface Source {
  /** `NAME/`. */
  readonly prefix: string;
  readonly records: OrderedMapView<BorrowedEntry>;
  /** Undefined for the order of ids. */
  readonly index: KeptIndex | undefined;
  /** The entries of the index. */
  readonly entries: OrderedMapView<BorrowedEntry>;
  /** Null if no record has expired. */
  readonly hasExpired: ((key: string) => boolean) | null;
  /** Whether each record is known to be a JSON object. Only the build of an index checks keys that predate it. */
  readonly isChecked: boolean;
}

/** A {@link Source} that stays as it is until its views are released. */
export interface PinnedSource extends Source {
  readonly views: readonly Pick<PinnedView<unknown>, "release">[];
}

type QueryTables = { readonly store: Store; readonly expiries: ExpiryTable };

/** Returns the current keys, without the records that have expired by `nowMs`; null if the index is not kept. */
export function sourceOf(
  { store, expiries }: QueryTables,
  prefix: string,
  spec: string,
  nowMs?: number,
): Source | null {
  const kept = store.collections.get(prefix.slice(0, -1))?.indexes.filter(({ isKept }) => isKept) ?? [];
  const index = kept.find((index) => index.spec === spec);
  if (index === undefined && spec !== "") return null;
  const mayExpire = nowMs !== undefined && expiries.countIn(prefix, endOfPrefix(prefix)) > 0;
  const hasExpired = mayExpire ? (key: string): boolean => expiries.hasExpired(key, nowMs) : null;
  return { prefix, records: store.entries, index, entries: store.entries, hasExpired, isChecked: kept.length > 0 };
}

/** Like {@link sourceOf}, for a query that takes several turns. It visits each leaf of the records and of the index. */
export function pinnedSourceOf(tables: QueryTables, prefix: string, spec: string, nowMs?: number): PinnedSource | null {
  const source = sourceOf(tables, prefix, spec, nowMs);
  if (source === null) return null;
  const { store, expiries } = tables;
  const until = endOfPrefix(prefix);
  const records = store.pinnedView(prefix, until);
  const entries = source.index ? store.pinnedView(source.index.prefix, endOfPrefix(source.index.prefix)) : records;
  const expired = source.hasExpired === null ? null : expiries.pinExpired(prefix, until, nowMs ?? 0);
  const views = [...new Set([records, entries]), ...expired === null ? [] : [expired]];
  return { ...source, records: records.entries, entries: entries.entries, hasExpired: expired?.has ?? null, views };
}
