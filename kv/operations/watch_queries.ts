/**
 * The polls of watches, alone and in sets.
 *
 * @module
 */
import { clerkWatchBytes, maxPageBytes, maxShardCount, maxWatchSetEdits } from "../limits.ts";
import type { WatchPosition, WatchSelection } from "../state/watches.ts";
import type { KvAnswer } from "./answers.ts";
import { key, prefix } from "./operation.ts";
import type { QueryDefinition, ReadableState } from "./query.ts";
import { type ListLimits, record } from "../../raft/common/encoding/shape.ts";
import { type IntegerLimits, maxCounter } from "../../raft/common/encoding/fields.ts";
import { noKeys } from "../../raft/rsm/service/served_machine.ts";

/**
 * Reads the changes of a key, or of all keys with a prefix, starting at a position. With index 0, the answer contains
 * only the current position. A client sends this query repeatedly, each time with the position from the previous
 * answer. This provides backpressure, and lets the client resume on any other node.
 */
export interface WatchQuery extends WatchSelection, WatchPosition {
  /** The kind of query. */
  readonly kind: "watch";
  /** The maximum size of the answer in bytes. An answer with a single change may exceed this size. */
  readonly maxBytes: number;
}

/** See {@link WatchQuery}. */
export const watch: QueryDefinition<WatchQuery> = {
  kind: "watch",
  code: 7,
  verb: "watch",
  scope: (it) => [it.key],
  expiresWith: "nothing",
  isLong: false,
  fields(io, it) {
    const isPrefix = io.boolean(it.isPrefix, "isPrefix");
    return {
      kind: "watch",
      isPrefix,
      key: io.text(it.key, isPrefix ? prefix : key),
      index: io.integer(it.index, { name: "fromIndex", min: 0, max: maxCounter }),
      offset: io.integer(it.offset, { name: "offset", min: 0, max: maxCounter }),
      maxBytes: io.integer(it.maxBytes, { name: "maxBytes", min: 1, max: maxPageBytes }),
    };
  },
  answer: readChanges,
};

/** Like a {@link WatchQuery}, but its answer marks the deletions of expired keys. */
export interface WatchWithExpiryQuery extends Omit<WatchQuery, "kind"> {
  readonly kind: "watchWithExpiry";
  readonly reportsExpiry: true;
}

/** See {@link WatchWithExpiryQuery}. */
export const watchWithExpiry: QueryDefinition<WatchWithExpiryQuery> = {
  kind: "watchWithExpiry",
  code: 18,
  verb: "watch",
  scope: (it) => [it.key],
  expiresWith: "nothing",
  isLong: false,
  fields: (io, it) => ({ ...watch.fields(io, { ...it, kind: "watch" }), kind: "watchWithExpiry", reportsExpiry: true }),
  answer: readChanges,
};

/** The poll of a single watch. */
export type AnyWatchQuery = WatchQuery | WatchWithExpiryQuery;

/** Whether an item is the poll of a single watch. */
export function isWatchQuery(item: { readonly kind: string }): item is AnyWatchQuery {
  return item.kind === "watch" || item.kind === "watchWithExpiry";
}

/** Returns a Clerk's poll for the changes from a position. */
export function watchQueryOf(selection: WatchSelection, { index, offset }: WatchPosition): AnyWatchQuery {
  const { isPrefix, key, reportsExpiry } = selection;
  const query = { kind: "watch", isPrefix, key, index, offset, maxBytes: clerkWatchBytes } as const;
  return reportsExpiry ? { ...query, kind: "watchWithExpiry", reportsExpiry } : query;
}

function readChanges({ history }: ReadableState, query: AnyWatchQuery): KvAnswer {
  const from = query.index === 0 ? { index: history.index + 1, offset: 0 } : query;
  return history.read(query, from, query.maxBytes);
}

/** Edits the set of watches of a connection, and waits for changes of any of them; see `kv/protocol.ts`. */
export interface WatchSetQuery {
  /** The kind of query. */
  readonly kind: "watchSet";
  /** The id of the set, chosen by the client. */
  readonly set: number;
  /** The number of earlier polls of this set. */
  readonly sequence: number;
  /** The watches that join the set, each with the index of the first command that it has not seen. */
  readonly added: readonly {
    readonly id: number;
    readonly shard: number;
    readonly isPrefix: boolean;
    /** Null repeats the key of the previous watch in this list, or is "" in the first. */
    readonly key: string | null;
    readonly index: number;
  }[];
  /** The watches that leave the set. */
  readonly removed: readonly { readonly id: number }[];
}

const watchId: IntegerLimits = { name: "id", min: 0, max: maxCounter };
const watchList: ListLimits = { name: "the list of watches", item: "watch", max: maxWatchSetEdits };
const removedWatch = record<WatchSetQuery["removed"][0]>((io, it) => ({ id: io.integer(it.id, watchId) }));
const addedWatch = record<WatchSetQuery["added"][0]>((io, it) => ({
  id: io.integer(it.id, watchId),
  shard: io.integer(it.shard, { name: "shard", min: 0, max: maxShardCount - 1 }),
  isPrefix: io.boolean(it.isPrefix, "isPrefix"),
  key: io.textOrNull(it.key, prefix),
  index: io.integer(it.index, { name: "fromIndex", min: 1, max: maxCounter }),
}));

/** See {@link WatchSetQuery}. */
export const watchSet: QueryDefinition<WatchSetQuery> = {
  kind: "watchSet",
  code: 17,
  verb: "watch",
  // A set authorizes each of its watches separately.
  scope: () => noKeys,
  expiresWith: "nothing",
  isLong: false,
  fields: (io, it) => ({
    kind: "watchSet",
    set: io.integer(it.set, { ...watchId, name: "set" }),
    sequence: io.integer(it.sequence, { ...watchId, name: "sequence" }),
    added: io.list(it.added, addedWatch, watchList),
    removed: io.list(it.removed, removedWatch, watchList),
  }),
  // Sets belong to connections, not to the store, and only long polls reach them.
  answer: () => ({ kind: "watchSet", isKnown: false, readings: [], progress: [] }),
};

/** Like a {@link WatchSetQuery}, but the watches that it adds are answered like a {@link WatchWithExpiryQuery}. */
export interface WatchSetWithExpiryQuery extends Omit<WatchSetQuery, "kind"> {
  readonly kind: "watchSetWithExpiry";
}

/** See {@link WatchSetWithExpiryQuery}. */
export const watchSetWithExpiry: QueryDefinition<WatchSetWithExpiryQuery> = {
  kind: "watchSetWithExpiry",
  code: 19,
  verb: "watch",
  scope: () => noKeys,
  expiresWith: "nothing",
  isLong: false,
  fields: (io, it) => ({ ...watchSet.fields(io, { ...it, kind: "watchSet" }), kind: "watchSetWithExpiry" }),
  answer: (state, it) => watchSet.answer(state, { ...it, kind: "watchSet" }),
};

/** The poll of a watch set. */
export type AnyWatchSetQuery = WatchSetQuery | WatchSetWithExpiryQuery;

/** Whether a query is the poll of a watch set. */
export function isWatchSetQuery(query: { readonly kind: string }): query is AnyWatchSetQuery {
  return query.kind === "watchSet" || query.kind === "watchSetWithExpiry";
}
