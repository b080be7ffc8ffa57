/**
 * The routes that read collections. They use only the indexes that the store has ready, so a GET never starts a build.
 *
 * The store runs the query. This module only writes its plan, for lookups by equal values, because a node must not load
 * the client in `kv/collections/`.
 *
 * @module
 */
import type { Call } from "./call.ts";
import { isMissingRight, json, problem, type Reply, valueField } from "./replies.ts";
import { invalid, type Query } from "./request.ts";
import { coreOf } from "../client/core.ts";
import { decodeCursor, encodeCursor } from "../client/index_cursor.ts";
import { maxPageKeys, maxQueryRanges } from "../limits.ts";
import type { FoundAnswer } from "../operations/answers.ts";
import { catalogSuffix, parseCatalog, type StoredIndex } from "../state/collections/catalog.ts";
import { encodeValue, isObject, isTooLong, nameProblem, specOf } from "../state/collections/index_keys.ts";
import { everything, type Plan } from "../state/query/plan.ts";
import { integerProblem } from "../../raft/common/encoding/fields.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

const defaultLimit = 100;

/** Lists the collections that can have records with a prefix: those below it, and that of its own folder. */
export async function listCollections(call: Call): Promise<Reply> {
  const { prefix = "" } = call.query;
  const limit = limitOf(call.query);
  const catalogs = await coreOf(call.clerk).readCatalogs(prefix, {}, limit + 1);
  const below = catalogs.map(({ key }) => key).sort().map((key) => key.slice(0, -catalogSuffix.length));
  const folder = prefix.slice(0, Math.max(0, prefix.lastIndexOf("/")));
  // A token for the folder alone cannot read the catalog beside it.
  const own = await readyIndexes(call, folder).catch((error) => isMissingRight(error) ? null : Promise.reject(error));
  const names = own === null ? below : [folder, ...below];
  return json({ names: names.slice(0, limit), hasMore: names.length > limit });
}

/** Reads a page of records. A value is the stored text, whose numbers keep all their digits. */
export async function listRecords(call: Call): Promise<Reply> {
  const { name, query } = call;
  const indexes = await readyIndexes(call, name);
  if (indexes === null) {
    return problem("noCollection", `The collection ${quote(name)} does not exist; /v1/collections lists them`);
  }
  const plan = { ...everything, ...selectionOf(query, indexes), limit: limitOf(query) };
  const identity = [name, plan.index, plan.from, plan.to, ...plan.prefixes];
  const after = query.cursor === undefined ? null : decodeCursor(identity, query.cursor);
  if (query.cursor !== undefined && after === null) throw invalid("the cursor is not of this query; omit it");
  const { records, cursor } = await find(call, { ...plan, after });
  return json({
    entries: records.map(({ id, value, version }) => ({ key: `${name}/${id}`, ...valueField(value), version })),
    cursor: cursor === null ? null : encodeCursor(identity, cursor),
    total: (await find(call, everything)).count,
    indexes: indexes.map(({ fields, unique }) => ({ name: nameOf(fields), fields, unique })),
  });
}

/** Names an index. A field may have a comma, as a column of a spreadsheet may. */
function nameOf(fields: readonly string[]): string {
  return fields.map((field) => field.replace(/[\\,]/g, "\\$&")).join();
}

function limitOf({ limit = defaultLimit }: Query): number {
  const reason = integerProblem(limit, { name: "limit", min: 1, max: maxPageKeys });
  if (reason !== null) throw invalid(reason);
  return limit;
}

/** Returns null if there is no such collection. */
async function readyIndexes({ clerk }: Call, name: string): Promise<StoredIndex[] | null> {
  if (nameProblem("the name", name) !== null) return null;
  const { value } = await clerk.getWithVersion(name + catalogSuffix);
  return parseCatalog(value)?.indexes.filter(({ kept }) => kept) ?? null;
}

function selectionOf({ index: name, equals = [], from, to }: Query, indexes: readonly StoredIndex[]): Partial<Plan> {
  if (name === undefined && equals.length > 0) throw invalid("equals needs an index");
  if (isTooLong(from ?? "") || isTooLong(to ?? "")) throw invalid("from or to is longer than any id; shorten it");
  if (name === undefined) return { from: from ?? "", to: to ?? null };
  if ((from ?? to) !== undefined) throw invalid("from and to are ids, and cannot be combined with an index");
  const index = indexes.find(({ fields }) => nameOf(fields) === name);
  if (index === undefined) throw invalid(`no ready index has the fields ${quote(name)}; a page lists those that exist`);
  if (equals.length > index.fields.length) throw invalid("equals has more values than the index has fields");
  // The index has no entry for a record whose array is empty.
  const array = index.fields.slice(equals.length).find((field) => field.endsWith("[]"));
  if (array !== undefined) throw invalid(`give a value for ${quote(array)} too`);
  return { index: specOf(index), prefixes: prefixesOf(equals) };
}

function prefixesOf(equals: readonly unknown[]): string[] {
  let prefixes = [""];
  for (const given of equals) {
    const values = isObject(given) && Object.keys(given).length === 1 && Array.isArray(given.in) ? given.in : [given];
    const parts = [...new Set(values.map(encodeValue))].sort();
    if (prefixes.length * parts.length > maxQueryRanges) {
      throw invalid(`equals selects more than ${maxQueryRanges} ranges; give fewer values`);
    }
    prefixes = prefixes.flatMap((prefix) =>
      parts.map((part) => {
        if (part !== null && !isTooLong(prefix + part)) return prefix + part;
        throw invalid("no index can hold that value; give a string below 4 KiB, a number, a boolean or null");
      })
    );
  }
  return prefixes;
}

async function find({ clerk, name }: Call, plan: Plan): Promise<FoundAnswer> {
  const answer = await coreOf(clerk).records({ kind: "find", key: `${name}/`, plan, atLogTime: false }, {});
  if ("kind" in answer && answer.kind === "found") return answer;
  throw invalid("the index was just dropped; use another");
}
