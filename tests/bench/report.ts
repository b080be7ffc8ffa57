/**
 * The results of a benchmark section, as tables and charts, and their rendering as text and HTML.
 *
 * @module
 */
import { median } from "./measure.ts";

/** A table of results. */
export interface Table {
  readonly title: string;
  /** The conditions and caveats of the measurement. May be empty. */
  readonly note: string;
  /** Column headings, including units. */
  readonly columns: readonly string[];
  /** The rows, each with one cell per column. */
  readonly rows: readonly (readonly (string | number)[])[];
}

/** A line chart. */
export interface Chart {
  readonly title: string;
  /** The label of the x axis, with its unit. */
  readonly xLabel: string;
  /** The label of the y axis, with its unit. */
  readonly yLabel: string;
  /** The lines of the chart. The points of each line have positive coordinates and are ordered by x. */
  readonly lines: readonly { readonly name: string; readonly points: readonly (readonly [x: number, y: number])[] }[];
}

/** The results of a section. */
export interface Findings {
  readonly tables: readonly Table[];
  /** Charts of data from the tables. */
  readonly charts: readonly Chart[];
}

/** Formats a number, rounding fractions to about three significant digits. */
export function shownNumber(value: number): string {
  if (!Number.isFinite(value)) return "-";
  if (Number.isInteger(value) && Math.abs(value) < 1e15) return value.toLocaleString("en");
  if (Math.abs(value) >= 100) return Math.round(value).toLocaleString("en");
  return value.toFixed(Math.abs(value) >= 10 ? 1 : 2);
}

/** Formats the results of several runs as their median, followed by their range: "20.5 (18.0-31.2)". */
export function shownRange(values: readonly number[]): string {
  const range = `${shownNumber(Math.min(...values))}-${shownNumber(Math.max(...values))}`;
  return `${shownNumber(median(values))} (${range})`;
}

function shownCell(cell: string | number): string {
  return typeof cell === "number" ? shownNumber(cell) : cell;
}

/** Renders a table for a terminal. */
export function tableText({ title, note, columns, rows }: Table): string {
  const cells = [columns, ...rows.map((row) => row.map(shownCell))];
  const widths = columns.map((_, at) => Math.max(...cells.map((row) => row[at]?.length ?? 0)));
  const lines = cells.map((row) =>
    row.map((cell, at) => at === 0 ? cell.padEnd(widths[at] ?? 0) : cell.padStart(widths[at] ?? 0)).join("  ").trimEnd()
  );
  return `${title}\n${note === "" ? "" : `(${note})\n`}${lines.join("\n")}\n`;
}

/** Renders a table as HTML, escaping its strings. */
export function tableHtml({ title, note, columns, rows }: Table): string {
  const row = (tag: string, cells: readonly (string | number)[]): string =>
    `<tr>${cells.map((cell) => `<${tag}>${escapeHtml(shownCell(cell))}</${tag}>`).join("")}</tr>`;
  return `<h2>${escapeHtml(title)}</h2>\n${note === "" ? "" : `<p>${escapeHtml(note)}</p>\n`}<table>\n` +
    `${row("th", columns)}\n${rows.map((cells) => row("td", cells)).join("\n")}\n</table>\n`;
}

/** Escapes a string for HTML. */
export function escapeHtml(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;").replaceAll('"', "&quot;");
}
