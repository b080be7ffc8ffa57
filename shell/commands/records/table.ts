/**
 * Records as a table for a terminal, with a column for each field.
 *
 * @module
 */
import { type Fields, isNumber } from "./fields.ts";
import type { Output } from "../../common/output.ts";
import { counted, cut, palette, renderLine, renderTable, width } from "../../common/render.ts";

/** Long cells are cut to fit the terminal, but not below this width: then the last columns are left out. */
const minCellWidth = 24;
const gap = 2;

/** Prints one table of at most `maxWidth` characters. The `selected` fields come first. */
export function printTable(output: Output, records: readonly Fields[], selected: string[], maxWidth: number): void {
  const names = [...new Set(["id", ...selected, ...records.flatMap((record) => [...record.keys()])])];
  const columns: { readonly cells: string[]; readonly isNumeric: boolean; readonly width: number }[] = [];
  const widthWith = (limit: number): number =>
    columns.reduce((sum, column) => sum + gap + Math.min(column.width, limit), -gap);
  for (const name of names) {
    const values = records.map((record) => record.get(name));
    // To `renderTable`, a first ">" is no part of the name.
    const cells = [name.startsWith(">") ? JSON.stringify(name) : name, ...values.map(textOf)]
      .map((text) => cut(renderLine(text), maxWidth));
    const isNumeric = values.some(isNumber) && values.every((value) => isNumber(value ?? 0));
    columns.push({ cells, isNumeric, width: Math.max(...cells.map(width)) });
    if (columns.length === 1 || widthWith(minCellWidth) <= maxWidth) continue;
    columns.pop();
    break;
  }
  let limit = maxWidth;
  while (widthWith(limit) > maxWidth) limit--;
  const rowAt = (at: number): string[] => columns.map(({ cells }) => cut(cells[at] ?? "", limit));
  const headers = rowAt(0).map((header, at) => columns[at]?.isNumeric ? `>${header}` : header);
  output.result(renderTable(headers, records.map((_, at) => rowAt(at + 1)), palette(output.colors)));
  const hidden = names.length - columns.length;
  if (hidden > 0) output.note(`${counted(hidden, "more field")} did not fit; use --select or --wide`);
}

const textOf = (value: unknown): string => typeof value === "string" ? value : JSON.stringify(value) ?? "";
