/**
 * collections: lists the collections with their indexes, or queries one.
 *
 * @module
 */
import type { RangeEntry } from "../../mod.ts";
import { catalogSuffix, coreOf, describeFailure, indexesSuffix, parseCatalog } from "../../kv/internal.ts";
import { type Flags, wideOption } from "../common/command.ts";
import { UsageError } from "../common/failure.ts";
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
    "The same holds for --from and --to.",
  ],
  options: [
    ["--prefix <prefix>", "Without a name: only collections whose names have this prefix"],
    ["--index <fields>", "The index with these fields, such as team,age"],
    ["--equals <json>", "The values of the index's first fields, as a JSON array"],
    ["--from <value>", "The least value of the index's next field, or the first id"],
    ["--to <value>", "The value or id before which to stop"],
    ["--where <json>", 'Conditions on any fields, such as {"age":{"gte":18}}'],
    ["--select <fields>", "Only the id and these fields"],
    ["--after <json>", "Begin after this record"],
    ["--limit <count:integer>", "Maximum number of records; default: 100 in a table, otherwise all"],
    ["--cursor <cursor>", "Continue where a limit has ended the same query"],
    ["--reverse", "In descending order"],
    ["--count", "Print only the number of records"],
    ["--format <format>", "csv or jsonl: print the records for import --collection"],
    ["--json", "Print JSON Lines; for a record, its key, value and version"],
    wideOption,
  ],
  async run(context, flags, [name, ...words]) {
    const selecting = ["index", "equals", "from", "to", "where"];
    const printing = ["select", "after", "limit", "cursor", "reverse", "format"];
    const unfit = name === undefined ? [...selecting, ...printing, "count"] : ["prefix"];
    if (flags.has("count")) unfit.push(...printing);
    if (flags.has("format")) unfit.push("json");
    const unused = unfit.find((flag) => flags.has(flag));
    if (unused !== undefined) throw new UsageError(`Cannot use --${unused} here; see: help collections`);
    if (name === undefined) return await list(context, flags);
    // Other commands need not load the client of collections.
    const { printRecords } = await import("./print_records.ts");
    await printRecords(context, flags, name.replace(/\/$/, ""), words);
  },
};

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
