/**
 * Deletes keys by their prefix. The reserved keys of a collection go only together with all its records, and after them.
 *
 * The keys of the queue NAME begin with `NAME/@`, among the program's own keys below `NAME/`. That prefix therefore keeps
 * them. Any other prefix that covers them deletes them.
 *
 * @module
 */
import { maxDeletedKeys } from "../limits.ts";
import { catalogSuffix, indexesSuffix, isRecordOf, metaSuffix, progressSuffix } from "../state/collections/catalog.ts";
import { writeReserved } from "../state/indexing/entries.ts";
import type { Collections } from "../state/collections/mod.ts";
import { refused } from "../state/collections/refusals.ts";
import { endOfPrefix } from "../values.ts";
import { deleteWithEntries, hasExpiredKeys, hasRunOut, lifetimeOf, permanent, setLifetime } from "./lifetime.ts";
import { type KvState, type OperationDefinition, prefix } from "./operation.ts";
import type { IntegerLimits } from "../../raft/common/encoding/fields.ts";

const limit: IntegerLimits = { name: "limit", min: 1, max: maxDeletedKeys };

/**
 * Deletes the first `limit` keys that start with a prefix. Returns the number of deleted keys, without the entries that
 * go with a record. If records make it end early, it returns `limit` plus that number, so that clients go on.
 */
export interface DeletePrefix {
  readonly kind: "deletePrefix";
  readonly prefix: string;
  /** The maximum number of keys to delete. */
  readonly limit: number;
}

/** See {@link DeletePrefix}. */
export const deletePrefix: OperationDefinition<DeletePrefix> = {
  kind: "deletePrefix",
  code: 7,
  scope: "prefix",
  verb: "delete the keys with prefix",
  names: "prefix",
  cost: (it) => it.limit,
  claims: ({ prefix }, claim) => claim.range("write", { prefix }),
  isLong: () => true,
  fields: (io, it) => ({
    kind: "deletePrefix",
    prefix: io.text(it.prefix, prefix),
    limit: io.integer(it.limit, limit),
  }),
  apply(state, it, { clusterTimeMs }) {
    const { store, expiries } = state;
    const { collections } = store;
    if (cutsIndexes(collections, it.prefix)) return refused("reserved");
    const kept = state.cluster.rules().keepsQueues ? queueFoldersBelow(state, it.prefix) : [];
    const hasExpired = hasExpiredKeys(state, clusterTimeMs);
    const isExpired = (key: string): boolean => hasRunOut(state, lifetimeOf(state, key), clusterTimeMs);
    let deleted = 0;
    let expired = 0;
    const count = (key: string): void => {
      deleted++;
      if (hasExpired && expiries.hasExpired(key, clusterTimeMs)) expired++;
    };
    while (deleted < it.limit) {
      const { plain, owned } = nextKeys(state, it.prefix, kept, it.limit - deleted);
      plain.forEach(count);
      store.deleteAll(plain, isExpired);
      for (const key of plain) setLifetime(state, key, permanent);
      if (owned === null) break;
      if (collections.work.isStepDone) return it.limit + deleted;
      count(owned);
      if (owned.endsWith(catalogSuffix)) {
        writeReserved(state, owned.slice(0, -catalogSuffix.length) + progressSuffix, null);
      }
      deleteWithEntries(state, owned, isExpired(owned));
    }
    // Clients go on only after a full batch, so that one must count its expired keys.
    return deleted < it.limit ? deleted - expired : deleted;
  },
};

/** Whether a prefix covers reserved keys without their records. Entries that await the sweep are not protected. */
function cutsIndexes(collections: Collections, prefix: string): boolean {
  const end = prefix.indexOf("@");
  const collection = end < 0 ? undefined : collections.get(prefix.slice(0, end));
  if (collection === undefined) return false;
  const overlaps = (other: string): boolean => prefix.startsWith(other) || other.startsWith(prefix);
  const { name, indexes } = collection;
  return overlaps(name + metaSuffix) || indexes.some((index) => overlaps(index.prefix)) ||
    prefix === name + indexesSuffix;
}

/**
 * Returns the first plain keys, and the record or catalog to delete after them. Records sort before reserved keys, so
 * they are gone when the catalog's turn comes. Without it, the other reserved keys are plain.
 */
function nextKeys(
  { store }: KvState,
  prefix: string,
  keptFolders: readonly string[],
  limit: number,
): { plain: string[]; owned: string | null } {
  const plain: string[] = [];
  const coversRecords = !prefix.includes("@");
  let from: string | undefined = prefix;
  for (const until of [...keptFolders, endOfPrefix(prefix)]) {
    for (const [key] of store.entries.range(from, until)) {
      if (plain.length === limit) break;
      const owner = store.collections.ownerOf(key);
      if (owner !== undefined && isRecordOf(owner, key)) return { plain, owned: key };
      if (owner !== undefined && coversRecords) return { plain, owned: owner.name + catalogSuffix };
      plain.push(key);
    }
    from = until && endOfPrefix(until);
  }
  return { plain, owned: null };
}

/**
 * A queue's folders below `NAME/`, in the order of keys, with the forms of the rest of a key and of its value; see
 * `kv/client/queue/keys.ts`. A queue is not declared, so only these forms identify it. Replicated.
 */
const queueFolders: readonly { readonly name: string; readonly key: RegExp; readonly value: RegExp }[] = [
  { name: "@failed/", key: /^./s, value: /^\d{6},\d/ },
  { name: "@jobs/", key: /^./s, value: /^\{"at":"(?:ready|later)\/\d{16}"/ },
  { name: "@queued/", key: /^(?:ready|later)\/\d{16}\//, value: /^\d{6},\d/ },
  { name: "@running/", key: /^[0-9a-z]{12}\/[0-9a-z]{8}\//, value: /^\d{6},\d/ },
  { name: "@workers/", key: /^[0-9a-z]{12}$/, value: /^(?:new)?$/ },
];

/**
 * If `prefix` is `NAME/` and the store has keys of the queue NAME, returns the prefixes of that queue's keys, in order.
 * Otherwise returns none. It examines only the first key of each folder, which bounds its work.
 */
function queueFoldersBelow({ store }: KvState, prefix: string): string[] {
  if (!prefix.endsWith("/")) return [];
  const isQueue = queueFolders.some((form) => {
    const folder = prefix + form.name;
    const [first] = store.entries.range(folder, endOfPrefix(folder));
    if (first === undefined) return false;
    const [key] = first;
    const value = store.entry(key)?.value;
    return form.key.test(key.slice(folder.length)) && typeof value === "string" && form.value.test(value);
  });
  return isQueue ? queueFolders.map(({ name }) => prefix + name) : [];
}
