/**
 * Finds the layout of a table from its first lines. A header chooses the separator and the columns. Without one, the
 * table must have two columns, and only one separator may give it those. What could be read in two ways is refused,
 * with the flag that settles it.
 *
 * @module
 */
import { quote } from "../../../raft/internal.ts";
import { CommandFailed } from "../../common/failure.ts";
import { counted } from "../../common/render.ts";
import { expiryName, isComment, lineError } from "./entries.ts";
import { keyNames, mayBeHeader, nameOf, valueName } from "./headers.ts";
import { isFilled, RowSplitter, withoutCr } from "./rows.ts";

/** What the flags say about a table; null where they say nothing. */
export interface TableOptions {
  readonly separator: string | null;
  /** The number of the header's line; 0 if there is no header. */
  readonly header: number | null;
  /** The names or numbers of the key's column and the value's. */
  readonly columns: readonly string[] | null;
}

/** How to read the rows of a table. Columns count from 0. */
export interface Layout {
  readonly separator: string;
  /** The number of lines above the first row of data. */
  readonly linesBefore: number;
  /** The normalized names of the columns; null without a header. */
  readonly names: readonly string[] | null;
  readonly key: number;
  readonly value: number;
  /** -1 if there is no such column. */
  readonly ttlMs: number;
  /** A cell from this column on must be empty. */
  readonly width: number;
  /** Maximum number of cells in a row, even empty ones. Further columns would hide a value that a separator has split. */
  readonly maxCells: number;
  /** Whether white space around the cells only aligns them. */
  readonly isPadded: boolean;
  readonly remarks: readonly string[];
}

const usualSeparators = ["\t", ",", ";", "|"];

/** Returns the layout of the table that begins with `head`. Throws {@link CommandFailed}. */
export function findLayout(head: readonly string[], options: TableOptions): Layout {
  const lines = head.map(withoutCr);
  // Spreadsheets may write "sep=;" as the first line.
  const first = lines.findIndex(isFilled);
  const hint = /^"?sep=(.)"?$/i.exec(lines[first] ?? "")?.[1];
  if (hint !== undefined) lines[first] = "";
  const given = options.separator ?? hint;
  const separators = given === undefined ? usualSeparators : [given];
  const header = options.header === 0 ? null : findHeader(lines, separators, options);
  return header === null ? layoutOfRows(lines, separators, options) : layoutOfHeader(lines, header, options);
}

/** The rows that a separator makes of some lines, without the empty ones. */
export interface Sample {
  readonly separator: string;
  readonly rows: readonly (readonly string[])[];
  /** Whether a CSV writer could have put the quotes where they are. */
  readonly isWellQuoted: boolean;
}

/** Splits lines into rows, up to the first that is misquoted. */
export function sampleOf(lines: readonly string[], separator: string): Sample {
  const splitter = new RowSplitter(separator);
  const rows: string[][] = [];
  try {
    for (const text of lines) {
      const cells = !splitter.isInCell && isSkipped(text) ? null : splitter.read(text, 0);
      if (cells?.some(isFilled)) rows.push(cells);
    }
    return { separator, rows, isWellQuoted: !splitter.hasStrayQuote };
  } catch (error) {
    if (!(error instanceof CommandFailed)) throw error;
    return { separator, rows, isWellQuoted: false };
  }
}

/** Returns whether a line is blank or a comment. With a tab, it may be a key that `scan` has printed. */
export function isSkipped(text: string): boolean {
  return !isFilled(text) || (isComment(text) && !text.includes("\t"));
}

function isEmptyRow(text: string): boolean {
  return /^(?:""| )*(?:([\t,;|])(?:\1|""| )*)?$/.test(text);
}

interface Header {
  readonly at: number;
  readonly separator: string;
  readonly names: readonly string[];
}

function findHeader(lines: readonly string[], separators: readonly string[], options: TableOptions): Header | null {
  const readingsOf = (at: number): Header[] =>
    separators.map((separator) => {
      const text = (lines[at] ?? "").replace(/^\s*#+/, "");
      return { at, separator, names: sampleOf([text], separator).rows[0]?.map(nameOf) ?? [] };
    }).filter(({ names }) => names.filter(isFilled).length >= 2);
  const wanted = options.columns?.map(nameOf).filter((name) => !isNumber(name)) ?? [];
  const isHeader = ({ names }: Header): boolean =>
    wanted.length > 0 ? wanted.every((name) => names.includes(name)) : namedColumns(names).every((it) => it.length > 0);

  if (options.header !== null) {
    const readings = readingsOf(options.header - 1);
    if (readings.length === 0) throw lineError(options.header, "it is no header, since it does not have two columns");
    return readings.find(isHeader) ?? onlyOne(readings, options.header);
  }
  // What `scan` prints has no title, and may have the key "name" with the value "value" anywhere.
  const searched = isSortedByKey(lines) ? lines.slice(0, 1) : withoutContinuations(lines);
  // "columns<TAB>id,name,value" is a key and its value.
  const isInValue = ({ separator, names: [first = ""] }: Header): boolean =>
    separators.some((other) => other !== separator && first.includes(other));
  const header = searched.flatMap((text, at) => text === "" ? [] : readingsOf(at))
    .find((reading) => isHeader(reading) && !isInValue(reading));
  if (header !== undefined) checkAbove(lines, header);
  else if (wanted.length > 0) {
    throw new CommandFailed(
      `Cannot import: no line at the top names ${wanted.map(quote).join(" and ")}; check --columns`,
    );
  }
  return header ?? null;
}

/** Empties the lines that continue a quoted cell. */
function withoutContinuations(lines: readonly string[]): string[] {
  const quotedCell = /"(?<=(?:^|[\n\t,;|]) *")[^"]*(?:""[^"]*)*"?/g;
  return lines.join("\n").replace(quotedCell, (cell) => cell.replace(/\n[^\n]*/g, "\n")).split("\n");
}

/**
 * Throws if a line above the header may be data. A title has a single cell. One title may have more, if an empty row
 * sets it apart from a header that has the word "key".
 */
function checkAbove(lines: readonly string[], { at, separator, names }: Header): void {
  const rows = [...lines.slice(0, at).entries()].filter(([, text]) => {
    const [cells = text.split(separator)] = sampleOf([text], separator).rows;
    return !isComment(text) && !isEmptyRow(text) && cells.filter(isFilled).length >= 2;
  });
  const [first] = rows[0] ?? [];
  if (first === undefined) return;
  if (rows.length === 1 && names.includes("key") && lines.slice(first, at).some(isEmptyRow)) return;
  throw lineError(
    first + 1,
    `it may be a title or data, since line ${at + 1} looks like a header; give --header ${at + 1} or --header none`,
  );
}

/** Returns the columns that may hold the key, and those that may hold the value. */
function namedColumns(names: readonly string[]): [keys: number[], values: number[]] {
  const matching = (name: RegExp): number[] => [...names.keys()].filter((at) => name.test(names[at] ?? ""));
  return [keyNames.map(matching).find((found) => found.length > 0) ?? [], matching(valueName)];
}

function layoutOfHeader(lines: readonly string[], { at, separator, names }: Header, options: TableOptions): Layout {
  const [key = 0, value = 1] = options.columns?.map((column) => columnOf(column, names, at + 1)) ??
    columnsOfHeader(names, at + 1);
  const ttlMs = names.findIndex((name) => name === "ttlms");
  const others = names.filter((name, column) => name !== "" && ![key, value, ttlMs].includes(column));
  const expiry = others.find((name) => expiryName.test(name));
  if (expiry !== undefined && options.columns === null) {
    throw lineError(
      at + 1,
      `the column ${quote(expiry)} would be lost; give TTLs in milliseconds as "ttlMs", ` +
        `or leave it out with --columns ${key + 1},${value + 1}`,
    );
  }
  // Markdown and database clients draw a rule under the header.
  const linesBefore = at + (/^(?=.*--)[-+|:\s]+$/.test(lines[at + 1] ?? "") ? 2 : 1);
  const width = Math.max(key, value, names.findLastIndex(isFilled)) + 1;
  const maxCells = width > Math.max(key, value) + 1 ? names.length : Infinity;
  const remarks = skippedAbove(lines, at);
  if (others.length > 0) remarks.push(`Columns that were not imported: ${others.join(", ")}`);
  const isPadded = hasPadding(lines[at] ?? "", lines.slice(linesBefore), separator);
  return { separator, linesBefore, names, key, value, ttlMs, width, maxCells, isPadded, remarks };
}

function columnsOfHeader(names: readonly string[], line: number): number[] {
  const [keys, values] = namedColumns(names);
  if (keys.length === 1 && values.length === 1) return [...keys, ...values];
  const named = [...names.keys()].filter((at) => names[at] !== "");
  if (named.length === 2) return values[0] === named[1] || keys[0] !== named[1] ? named : named.reverse();
  throw lineError(
    line,
    `it does not say which of ${named.map((at) => quote(names[at])).join(", ")} are the key and the value; ` +
      "give --columns KEY,VALUE",
  );
}

function isNumber(column: string): boolean {
  return /^[1-9]\d*$/.test(column);
}

function columnOf(column: string, names: readonly string[], line: number): number {
  const name = nameOf(column);
  const at = names.indexOf(name);
  if (at === -1 && isNumber(name)) return Number(name) - 1;
  if (at !== -1 && at === names.lastIndexOf(name)) return at;
  throw lineError(line, `it must have exactly one column ${quote(column)}; check --columns, which also takes numbers`);
}

function layoutOfRows(lines: readonly string[], separators: readonly string[], options: TableOptions): Layout {
  const linesBefore = firstRowOf(lines, separators);
  const line = linesBefore + 1;
  const body = lines.slice(linesBefore);
  const chosen = options.columns?.map((column) => columnOf(column, [], line));
  const { separator, rows } = bestSample(body, separators, chosen === undefined ? 2 : Infinity, line);
  const used = [...new Set(rows.flatMap((cells) => [...cells.keys()].filter((at) => isFilled(cells[at] ?? ""))))];
  const [key = 0, value = key + 1] = chosen ?? used.sort((left, right) => left - right);
  const remarks = skippedAbove(lines, linesBefore);
  if (options.header === null && rows.length > 0) {
    const pairs = rows.map((cells) => [cells[key]?.trim() ?? "", cells[value]?.trim() ?? ""] as const);
    const shown = quote(body[0]);
    if (pairs[0]?.[1] === "" && isAboveGap(body)) {
      throw lineError(line, `${shown} may be a title or a key without a value; remove it, or give --header none`);
    }
    if (mayBeHeader(pairs, isSortedByKey(body))) {
      throw lineError(line, `${shown} may be a header or data; give --header ${line} or --header none`);
    }
    remarks.push(`There is no header, so the first row was imported as data: ${shown}`);
  }
  const width = chosen === undefined ? value + 1 : Infinity;
  const isPadded = hasPadding("", body, separator);
  return { separator, linesBefore, names: null, key, value, ttlMs: -1, width, maxCells: Infinity, isPadded, remarks };
}

/** Skips comments, and titles: lines without a separator above an empty row. */
function firstRowOf(lines: readonly string[], separators: readonly string[]): number {
  const isRow = (text: string): boolean => !isEmptyRow(text) && !isSkipped(text);
  const isTitle = (text: string, at: number): boolean =>
    ![...separators, '"'].some((mark) => text.includes(mark)) && isAboveGap(lines.slice(at));
  const at = lines.findIndex((text, at) => isRow(text) && !isTitle(text, at));
  return at === -1 ? lines.length : at;
}

/** Returns whether an empty row sets the first line apart from further ones. */
function isAboveGap([, next = "", ...rest]: readonly string[]): boolean {
  return isEmptyRow(next) && !rest.every(isEmptyRow);
}

/** Chooses the separator of a table without a header. `line` is the number of the first of `lines`. */
function bestSample(lines: readonly string[], separators: readonly string[], maxColumns: number, line: number): Sample {
  const samples = separators.map((separator) => sampleOf(lines, separator));
  const content = lines.filter((text) => !isSkipped(text));
  // Tabs are rare within cells, so they win, unless they only align what another separator has split.
  const tabs = samples.find(({ separator }) => separator === "\t");
  const hasTabs = tabs !== undefined &&
    content.every((text) => text.includes("\t") && !/^(?:[^\t]*[,;|] *(?:"[^\t]*)?|"(?:[^"\t]|"")*)\t/.test(text));
  const fits = (cells: readonly string[]): boolean => cells.length >= 2 && cells.filter(isFilled).length <= maxColumns;
  if (hasTabs && tabs.rows.slice(0, 1).every(fits)) {
    // If another separator comes first in every row, the tabs may as well be in the values.
    const isRival = ({ separator, rows, isWellQuoted }: Sample): boolean =>
      separator !== "\t" && isWellQuoted && rows.length > 0 &&
      rows.every((cells) => fits(cells) && !cells[0]?.includes("\t"));
    return onlyOne([tabs, ...samples.filter(isRival)], line);
  }

  // The first row may be misquoted, or longer than the sample. Then the reader knows more.
  const isCandidate = ({ separator, rows: [cells] }: Sample): boolean =>
    cells === undefined ? content[0]?.includes(separator) ?? true : fits(cells);
  let candidates = samples.filter((sample) => isCandidate(sample) && (sample === tabs || !hasTabs));
  if (candidates.length === 0) {
    const columns = Math.max(1, ...samples.map(({ rows }) => rows[0]?.filter(isFilled).length ?? 0));
    const advice = columns > 2
      ? "add a header that names the key and the value, or give --columns"
      : 'expected a key and a value with a tab, comma, semicolon or bar between them, or {"key":"…","value":"…"}';
    throw lineError(line, `${quote(lines[0])} has ${counted(columns, "column")}; ${advice}`);
  }
  const preferences: ((sample: Sample) => boolean)[] = [
    ({ rows }) => rows.length > 0 && rows.every(fits),
    ({ isWellQuoted }) => isWellQuoted,
    ({ separator, rows }) => separator !== "\t" || !rows.every(([key = ""]) => /[,;|] *$/.test(key)),
  ];
  for (const isPreferred of preferences) if (candidates.some(isPreferred)) candidates = candidates.filter(isPreferred);
  return onlyOne(candidates, line);
}

function onlyOne<Reading extends { readonly separator: string }>(readings: readonly Reading[], line: number): Reading {
  const [only] = readings;
  if (only !== undefined && readings.length === 1) return only;
  const separators = readings.map(({ separator }) => separator === "\t" ? "tab" : `"${separator}"`);
  throw lineError(line, `the separator could be ${separators.join(" or ")}; give it with --separator`);
}

/** Returns whether the lines have tabs, and the order of `scan`. */
function isSortedByKey(lines: readonly string[]): boolean {
  const keys = lines.map((text) => text.slice(0, Math.max(0, text.indexOf("\t"))));
  return /\t[^\t]/.test(lines[0] ?? "") && keys.every((key, at) => key > (keys[at - 1] ?? ""));
}

/** Returns whether spaces only lay the table out: they are in the header, follow every separator, or align them. */
function hasPadding(header: string, body: readonly string[], separator: string): boolean {
  const rowsOf = (text: string): string[][] =>
    text.replaceAll(/"[^"]*"?/g, (quoted) => "q".repeat(quoted.length)).split("\n")
      .filter((row) => !isSkipped(row) && !isEmptyRow(row)).map((row) => row.split(separator));
  const isPadded = (cell: string): boolean => cell !== cell.trim();
  const headers = rowsOf(header);
  if (headers.flat().some(isPadded)) return true;
  const rows = rowsOf(body.join("\n"));
  const laterCells = rows.flatMap((cells) => cells.slice(1)).filter((cell) => cell !== "");
  if (laterCells.length > 0 && laterCells.every((cell) => /^\s/.test(cell))) return true;
  const firstCells = [...headers, ...rows].map(([cell = ""]) => cell);
  const isAligned = firstCells.length > 1 && firstCells.every(({ length }) => length === firstCells[0]?.length);
  return isAligned && firstCells.some(isPadded);
}

function skippedAbove(lines: readonly string[], end: number): string[] {
  const skipped = lines.slice(0, end).filter((text) => !isEmptyRow(text));
  if (skipped.length === 0) return [];
  return [`Skipped ${counted(skipped.length, "line")} above the table, from ${quote(skipped[0])}`];
}
