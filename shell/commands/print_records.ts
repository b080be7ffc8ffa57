/**
 * `collections NAME`: prints the records of a query, a page at a time.
 *
 * @module
 */
import { parseObject } from "../../kv/internal.ts";
import type { Handle } from "../../kv/internal_collections.ts";
import { CsvColumns } from "./records/csv.ts";
import { type Entry, type Fields, fieldsOf, jsonOf } from "./records/fields.ts";
import { countOf, type FieldValue, fieldValueOf, queryOf, readPages } from "./records/query.ts";
import { printTable } from "./records/table.ts";
import { printEntries, terminalLimit } from "./ranges.ts";
import type { Flags } from "../common/command.ts";
import { UsageError } from "../common/failure.ts";
import { type Output, printLines } from "../common/output.ts";
import { renderForTerminal } from "../common/render.ts";
import { columnsFor, type ShellContext } from "../common/session.ts";

/** Runs the query of a command line, and prints its records or their number. */
export async function printRecords(
  context: ShellContext,
  flags: Flags,
  name: string,
  words: readonly string[],
): Promise<void> {
  const { output } = context;
  const format = formatOf(output, flags);
  const limit = flags.integer("limit", 1) ?? (format === "table" ? terminalLimit : Infinity);
  const given = words.map(fieldValueOf);
  const query = await queryOf(context, flags, name, given);
  if (flags.isSet("count")) {
    const count = await countOf(context, query);
    if (count === 0) noteTypes(output, given);
    return output.result(flags.isSet("json") ? JSON.stringify({ count }) : `${count}`);
  }

  const { handle } = query;
  const selected = flags.list("select");
  const recordsOf = (entries: readonly Entry[]): Fields[] => entries.map((entry) => fieldsOf(handle, entry));
  const print = (lines: string[]): void => printLines(output, output.isTerminal ? lines.map(renderForTerminal) : lines);
  const csv = format === "csv" ? new CsvColumns(selected ?? []) : null;
  if (csv !== null) {
    await readPages(context, query, limit, (entries) => recordsOf(entries).forEach((record) => csv.survey(record)));
    print([csv.header()]);
  }
  let isEmpty = true;
  const cursor = await readPages(context, query, limit, (entries) => {
    isEmpty = false;
    if (csv !== null) print(recordsOf(entries).map((record) => csv.row(record)));
    else if (format === "jsonl") printLines(output, recordsOf(entries).map(jsonOf));
    else if (format === "table") printTable(output, recordsOf(entries), selected ?? [], columnsFor(context, flags));
    else printEntries(context, flags, entries.map((entry) => withId(handle, entry, selected !== undefined)));
  });
  if (isEmpty && format === "table") output.note("No records");
  if (isEmpty) noteTypes(output, given);
  const importFlags = csv?.importFlags() ?? [];
  if (importFlags.length > 0) output.note(`To import these records unchanged, add: ${importFlags.join(" ")}`);
  if (cursor !== null) output.note(`There are more records; to continue, add --cursor ${cursor}`);
}

/** "keys" is the output of `scan`. */
function formatOf(output: Output, flags: Flags): "csv" | "jsonl" | "table" | "keys" {
  const format = flags.word("format");
  if (format === null) return output.isTerminal && !flags.isSet("json") ? "table" : "keys";
  if (format === "csv" || format === "jsonl") return format;
  throw new UsageError(`Cannot use --format ${JSON.stringify(format)}: it takes csv or jsonl`);
}

function noteTypes(output: Output, given: readonly FieldValue[]): void {
  const typed = given.find(({ value }) => typeof value !== "string");
  if (typed === undefined) return;
  output.note(
    `The value of ${typed.field} was not taken as a string; for that, write '${typed.field}="${typed.text}"'`,
  );
}

/** Leaves a value as it is stored, unless it has another id than its key, or the store has selected its fields. */
function withId(handle: Handle, entry: Entry, isSelected: boolean): Entry {
  const id = parseObject(entry.value)?.id;
  const isRight = id === undefined ? !isSelected : id === handle.idOf(entry.key);
  return isRight ? entry : { ...entry, value: jsonOf(fieldsOf(handle, entry)) };
}
