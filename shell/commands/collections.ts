/**
 * collections: lists the collections with their indexes, or queries one by its fields.
 *
 * @module
 */
import type { RangeEntry } from "../../mod.ts";
import {
  catalogSuffix,
  ClerkError,
  coreOf,
  decodeCursor,
  type Definition,
  describeFailure,
  encodeCursor,
  encodeValue,
  indexesSuffix,
  parseCatalog,
  parseJson,
  parseObject,
  type RecordsQuery,
  ShardClerk,
  specOf,
  tagOf,
  withStoredNumbers,
} from "../../kv/internal.ts";
import { printEntries, terminalLimit } from "./ranges.ts";
import { type Flags, wideOption } from "../common/command.ts";
import { CommandFailed, UsageError } from "../common/failure.ts";
import { palette, renderBytes, renderField, renderForTerminal, renderTable } from "../common/render.ts";
import { call, type ShellCommand, type ShellContext } from "../common/session.ts";

/** The `collections` command. */
export const collectionsCommand: ShellCommand = {
  name: "collections",
  arguments: "[name] [fields...]",
  usage: "[name] [field=value...]",
  description: "List the collections with their indexes and sizes, or print the records of one",
  details: [
    "With fields, as in `collections users team=red`, prints the records that have",
    "those values. An index must begin with these fields. A number, true, false",
    "or null has that type; for a string, write it as JSON: `'zip=\"10115\"'`.",
  ],
  options: [
    ["--prefix <prefix>", "Without a name: only collections whose names have this prefix"],
    ["--limit <count:integer>", "Maximum number of records; default: 100 on a terminal, otherwise all"],
    ["--cursor <cursor>", "Continue where a limit has ended the same query"],
    ["--reverse", "In descending order"],
    ["--count", "Print only the number of records"],
    ["--json", "Print JSON Lines"],
    wideOption,
  ],
  run(context, flags, [name, ...words]) {
    const paging = ["limit", "cursor", "reverse"];
    const unfit = name === undefined ? [...paging, "count"] : ["prefix", ...flags.has("count") ? paging : []];
    const unused = unfit.find((flag) => flags.has(flag));
    if (unused !== undefined) throw new UsageError(`Cannot use --${unused} here; see: help collections`);
    return name === undefined ? list(context, flags) : query(context, flags, name.replace(/\/$/, ""), words);
  },
};

const allIds = { kind: "records", index: "", from: "", to: null, cursor: null, limit: 0, reverse: false } as const;

function ask(context: ShellContext, query: RecordsQuery) {
  return call(
    context,
    "scan",
    "",
    (options) => coreOf(context.clerk).ask(query, options, (answer) => "kind" in answer ? answer : null),
  );
}

async function list(context: ShellContext, flags: Flags): Promise<void> {
  const { output } = context;
  const prefix = flags.text("prefix") ?? "";
  const catalogs = await call(context, "scan", "", (options) => coreOf(context.clerk).readCatalogs(prefix, options));
  const rows: string[][] = [];
  for (const catalog of catalogs.sort((a, b) => a.key < b.key ? -1 : 1)) {
    const summary = await summaryOf(context, catalog);
    const { name, records, bytes, indexes } = summary;
    const size = (bytes: number): string => output.isTerminal ? renderBytes(bytes) : `${bytes}`;
    if (flags.isSet("json")) output.result(JSON.stringify(summary));
    rows.push([name, "", `${records}`, size(bytes), ""]);
    for (const { fields, unique, entries, bytes, state } of indexes) {
      rows.push([name, `${unique ? "unique " : ""}${fields.join()}`, `${entries}`, size(bytes), state]);
    }
  }
  if (flags.isSet("json")) return;
  const cells = rows.map((row) => row.map((cell) => renderField(cell, /[\n\t]/)));
  if (!output.isTerminal) return cells.forEach((row) => output.result(row.join("\t")));
  if (rows.length === 0) return output.note("No collections");
  const headers = ["collection", "index", ">keys", ">size", "state"];
  output.result(renderTable(headers, cells.map((row) => row.map(renderForTerminal)), palette(output.colors)));
}

async function summaryOf(context: ShellContext, { key, value }: RangeEntry) {
  const name = key.slice(0, -catalogSuffix.length);
  const sizesOf = (prefix: string) =>
    call(context, "add up the sizes", "", (options) => context.clerk.sizes({ prefix, separators: "/", ...options }));
  // Nested keys fall into groups of their own.
  const sizes = [...await sizesOf(`${name}/`), ...await sizesOf(name + indexesSuffix)];
  const sizeOf = (prefix: string) => sizes.find((size) => size.prefix === prefix) ?? { keys: 0, bytes: 0 };
  const { indexes: declared = [], failures = [] } = parseCatalog(value) ?? {};
  const withdrawn = failures.map((failure) => ({ ...failure, failure, tag: null, kept: false }));
  const indexes = [...declared, ...withdrawn].map(({ tag, fields, unique, kept, failure }) => {
    const { keys: entries, bytes } = sizeOf(tag === null ? "" : `${name}${indexesSuffix}${tag}/`);
    const state = failure
      ? `failed: ${describeFailure(name, { fields, unique }, failure)}`
      : kept
      ? "ready"
      : "building";
    return { fields, unique, state, entries, bytes };
  });
  const { keys: records, bytes } = sizeOf(`${name}/`);
  return { name, records, bytes, indexes };
}

const withoutBrackets = (field: string): string => field.replace(/\[\]$/, "");

async function query(context: ShellContext, flags: Flags, name: string, words: readonly string[]): Promise<void> {
  const { output } = context;
  // The query would read only one shard.
  if (context.clerk instanceof ShardClerk && tagOf(name) === null) {
    throw new UsageError(`Cannot query ${JSON.stringify(name)}: on shards, a collection's name needs a hash tag`);
  }
  const given = words.map((word) => {
    const [, field, text = ""] = /^([^=]+)=(.*)$/s.exec(word) ?? [];
    const part = encodeValue(parseJson(text)) ?? encodeValue(text);
    if (field === undefined || part === null) {
      throw new UsageError(`Cannot query by ${JSON.stringify(word)}: write field=value, below 4 KiB`);
    }
    return { field, text, part };
  });
  const range = { ...allIds, key: `${name}/`, ...given.length > 0 && await rangeOf(context, name, given) };
  const counted = await ask(context, range);
  const count = counted?.kind === "count" ? counted.count : 0;
  const typed = given.find(({ part }) => !part.startsWith("s"));
  if (count === 0 && typed) {
    output.note(
      `The value of ${typed.field} was not taken as a string; for that, write '${typed.field}="${typed.text}"'`,
    );
  }
  if (flags.isSet("count")) return output.result(flags.isSet("json") ? JSON.stringify({ count }) : `${count}`);

  const isTable = output.isTerminal && !flags.isSet("json");
  const shown: RangeEntry[] = [];
  let left = flags.integer("limit", 1) ?? (isTable ? terminalLimit : Infinity);
  const reverse = flags.isSet("reverse");
  const identity = [name, range.index, range.from, range.to, reverse];
  // A letter comes first, so that no cursor looks like a number or a flag.
  const resumed = flags.text("cursor");
  let cursor = resumed === null ? null : decodeCursor(identity, resumed.slice(1));
  if (resumed !== null && cursor === null) {
    throw new UsageError("Cannot use that --cursor: give one that this command has printed for the same query");
  }
  do {
    const page = await ask(context, { ...range, cursor, limit: Math.min(left, 1000), reverse });
    if (page?.kind !== "range") throw new CommandFailed(`Cannot query ${JSON.stringify(name)}: its index was removed`);
    const records = page.entries.map(withIdOfKey);
    if (isTable) shown.push(...records);
    else printEntries(context, flags, records);
    left -= page.entries.length;
    cursor = page.cursor;
  } while (cursor !== null && left > 0 && !output.isClosed);
  if (isTable) printEntries(context, flags, shown);
  if (cursor !== null && left === 0) {
    output.note(`There are more records; to continue, add --cursor c${encodeCursor(identity, cursor)}`);
  }
}

/** A plain put may store any `id`. As in the library, the key's id counts. */
function withIdOfKey(entry: RangeEntry): RangeEntry {
  const id = entry.key.slice(entry.key.lastIndexOf("/") + 1);
  const record = parseObject(entry.value);
  if (record?.id === undefined || record.id === id) return entry;
  const value = withStoredNumbers(JSON.stringify({ ...record, id }), entry.value as string, "Cannot show the record");
  return { ...entry, value };
}

/** Returns the range of the given values in the shortest index that begins with their fields, in any order. */
async function rangeOf(
  context: ShellContext,
  name: string,
  given: readonly { readonly field: string; readonly part: string }[],
): Promise<Pick<RecordsQuery, "index" | "from" | "to">> {
  const fields = given.map(({ field }) => field);
  const parts = new Map(given.map(({ field, part }) => [withoutBrackets(field), part]));
  const indexes = await call(
    context,
    "get",
    "",
    (options) => context.clerk.getWithVersion(name + catalogSuffix, options),
  )
    .then(({ value }): readonly Definition[] => parseCatalog(value)?.indexes ?? [], (error) => {
      // A token for the records alone cannot read the catalog, so the fields must be exactly those of an index.
      if (error instanceof ClerkError && error.code === "forbidden") {
        return [{ fields, unique: true }, { fields, unique: false }];
      }
      throw error;
    });
  for (const index of indexes.toSorted((a, b) => a.fields.length - b.fields.length)) {
    const leading = index.fields.slice(0, given.length).flatMap((field) => parts.get(withoutBrackets(field)) ?? []);
    // A further array would repeat some records, and omit others.
    if (leading.length < given.length || index.fields.slice(given.length).some((field) => field.endsWith("[]"))) {
      continue;
    }
    const from = leading.join("");
    // Each value ends with "#", which "$" follows.
    const range = { index: specOf(index), from, to: `${from.slice(0, -1)}$` };
    if ((await ask(context, { ...allIds, key: `${name}/`, ...range }))?.kind === "count") return range;
  }
  throw new CommandFailed(
    `Cannot query ${JSON.stringify(name)}: no ready index begins with ${fields.join()}; see: collections`,
  );
}
