/**
 * Finds the dialect of a table from its first lines. A header chooses the separator and the columns. Without one, the
 * table must have two columns, and only one separator may give it those. What could be read in two ways is refused,
 * with the flag that settles it.
 *
 * @module
 */
import { quote } from "../../../raft/internal.ts";
import { counted } from "../../common/render.ts";
import { expiryName, isComment, lineError, recordsAdvice } from "./entries.ts";
import { keyNames, mayBeHeader, nameOf, valueName } from "./headers.ts";
import { isFilled, isSkipped, type Sample, sampleOf, withoutCr } from "./rows.ts";

/** What the command line says about the input; null where it says nothing. */
export interface ReadOptions {
  /** Undefined for standard input. */
  readonly path: string | undefined;
  readonly format: "csv" | "scan" | "object" | null;
  readonly separator: string | null;
  /** The number of the header's line; 0 if there is no header. */
  readonly header: number | null;
  /** The names or numbers of the key's column and the value's. */
  readonly columns: readonly string[] | null;
  /** What `--keep` and `--skip` say about the parts of a table that may or may not be data. */
  readonly choices: Partial<Record<"comments" | "spaces" | "total" | "wrappers", "keep" | "skip">>;
}

/** Returns whether such a part is data. Throws if no flag says so. */
export function keeps({ choices }: ReadOptions, part: keyof typeof choices, line: number, doubt: string): boolean {
  if (choices[part] === undefined) throw lineError(line, `${doubt}; give --skip ${part} or --keep ${part}`);
  return choices[part] === "keep";
}

/** How to read the rows of a table. Columns count from 0. */
export interface Dialect {
  readonly separator: string;
  /** The number of lines above the first row of data. */
  readonly linesBefore: number;
  /** The normalized names of the columns; null without a header. */
  readonly names: readonly string[] | null;
  readonly key: number;
  readonly value: number;
  /** From this column on, only the key and the value may be filled. */
  readonly width: number;
  /** Maximum number of cells in a row, even empty ones. Further columns would hide a value that a separator has split. */
  readonly maxCells: number;
  /** Whether white space around the cells only aligns them. */
  readonly isPadded: boolean;
  readonly remarks: readonly string[];
}

const usualSeparators = ["\t", ",", ";", "|"];

/** Returns the first lines of a table without their endings, and the separators that it may have. */
export function tableHead(head: readonly string[], options: ReadOptions): { lines: string[]; separators: string[] } {
  const lines = head.map(withoutCr);
  // Spreadsheets may write "sep=;" as the first line.
  const first = lines.findIndex(isFilled);
  const hint = /^"?sep=(.)"?$/i.exec(lines[first] ?? "")?.[1];
  if (hint !== undefined) lines[first] = "";
  const given = options.separator ?? hint;
  return { lines, separators: given === undefined ? usualSeparators : [given] };
}

/** Returns the dialect of the table that begins with `head`, which `isSorted` if it has the order of `scan`. */
export function findDialect(head: readonly string[], options: ReadOptions, isSorted: boolean): Dialect {
  const { lines, separators } = tableHead(head, options);
  // What `scan` prints has no title, and may have the key "name" with the value "value" anywhere.
  const searched = isSorted && options.header === null ? lines.slice(0, 1) : lines;
  const header = options.header === 0 ? null : findHeader(searched, separators, options);
  return header === null
    ? dialectOfRows(lines, separators, options, isSorted)
    : dialectOfHeader(lines, header, options);
}

export function isEmptyRow(text: string): boolean {
  return !text.includes('"""') && /^(?:""| )*(?:([\t,;|])(?:\1|""| )*)?$/.test(text);
}

interface Header {
  readonly at: number;
  readonly separator: string;
  readonly names: readonly string[];
}

function findHeader(lines: readonly string[], separators: readonly string[], options: ReadOptions): Header | null {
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
  // "columns<TAB>id,name,value" is a key and its value.
  const isInValue = ({ separator, names: [first = ""] }: Header): boolean =>
    separators.some((other) => other !== separator && first.includes(other));
  const header = withoutContinuations(lines).flatMap((text, at) => text === "" ? [] : readingsOf(at))
    .find((reading) => isHeader(reading) && !isInValue(reading));
  if (header !== undefined) checkAbove(lines, header, separators);
  return header ?? null;
}

/** Empties the lines that continue a quoted cell. */
export function withoutContinuations(lines: readonly string[]): string[] {
  const quotedCell = /"(?<=(?:^|[\n\t,;|]) *")[^"]*(?:""[^"]*)*"?/g;
  return lines.join("\n").replace(quotedCell, (cell) => cell.replace(/\n[^\n]*/g, "\n")).split("\n");
}

/** Throws if a line above the header may be data. A title has a single cell. */
function checkAbove(lines: readonly string[], { at, separator }: Header, separators: readonly string[]): void {
  // Two tables that were joined may have different separators, but a title may have a comma and a space.
  const first = lines.slice(0, at).findIndex((text) =>
    hasSeveralCells(text, separators.filter((other) => other === separator || !text.includes(`${other} `)))
  );
  if (first === -1) return;
  throw lineError(
    first + 1,
    `it may be a title or data, since line ${at + 1} looks like a header; give --header ${at + 1} or --header none`,
  );
}

/** Returns whether one of the separators makes a row of a line. */
export function hasSeveralCells(text: string, separators: readonly string[]): boolean {
  return !isComment(text) && !isEmptyRow(text) && separators.some((separator) => {
    const [cells = text.split(separator)] = sampleOf([text], separator).rows;
    // Empty cells with another separator are no data.
    return cells.filter((cell) => /[^\s",;|]/.test(cell)).length >= 2;
  });
}

/** Returns the note about the text in the first `count` lines, which is not imported. */
export function skippedRemarks(lines: readonly string[], count: number): string[] {
  const skipped = lines.slice(0, count).filter((text) => !isEmptyRow(text) && !isSkipped(text));
  if (skipped.length === 0) return [];
  return [`Skipped ${counted(skipped.length, "line")} above the table, from ${quote(skipped[0])}`];
}

/** Returns the line of the first row below the header on line `at`. Markdown and database clients draw a rule there. */
export function belowHeader(lines: readonly string[], at: number, separator: string): number {
  return at + ("|\t".includes(separator) && /^(?=.*--)[-+|:\s]+$/.test(lines[at + 1] ?? "") ? 2 : 1);
}

/** Returns the columns that may hold the key, and those that may hold the value. */
function namedColumns(names: readonly string[]): [keys: number[], values: number[]] {
  const matching = (name: RegExp): number[] => [...names.keys()].filter((at) => name.test(names[at] ?? ""));
  return [keyNames.map(matching).find((found) => found.length > 0) ?? [], matching(valueName)];
}

function dialectOfHeader(lines: readonly string[], { at, separator, names }: Header, options: ReadOptions): Dialect {
  const [key = 0, value = 1] = columnsOfHeader(names, options.columns, at + 1);
  const others = names.filter((name, column) => name !== "" && name !== "ttlms" && column !== key && column !== value);
  const expiry = others.find((name) => expiryName.test(name));
  if (expiry !== undefined && options.columns === null) {
    throw lineError(
      at + 1,
      `the column ${quote(expiry)} would be lost; give TTLs in milliseconds as "ttlMs", ` +
        `or leave it out with --columns ${key + 1},${value + 1}`,
    );
  }
  const linesBefore = belowHeader(lines, at, separator);
  const width = Math.max(key, value, names.findLastIndex(isFilled)) + 1;
  const maxCells = width > Math.max(key, value) + 1 ? names.length : Infinity;
  const remarks = skippedRemarks(lines, at);
  if (others.length > 0) remarks.push(`Columns that were not imported: ${others.join(", ")}; ${recordsAdvice}`);
  const isPadded = hasPadding(lines[at] ?? "", lines.slice(linesBefore), linesBefore + 1, separator, options);
  return { separator, linesBefore, names, key, value, width, maxCells, isPadded, remarks };
}

function columnsOfHeader(names: readonly string[], chosen: readonly string[] | null, line: number): number[] {
  if (chosen !== null) return chosen.map((column) => columnOf(column, names, line));
  const [keys, values] = namedColumns(names);
  if (keys.length === 1 && values.length === 1) return [...keys, ...values];
  const named = [...names.keys()].filter((at) => names[at] !== "");
  if (named.length === 2) return values[0] === named[1] || keys[0] !== named[1] ? named : named.reverse();
  throw lineError(
    line,
    `it does not say which of ${named.map((at) => quote(names[at])).join(", ")} are the key and the value; ` +
      `give --columns KEY,VALUE; ${recordsAdvice}`,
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
  throw lineError(
    line,
    `a header must have exactly one column ${quote(column)}; check --columns, which also takes numbers`,
  );
}

function dialectOfRows(lines: string[], separators: string[], options: ReadOptions, isSorted: boolean): Dialect {
  const linesBefore = firstRowOf(lines, separators);
  const line = linesBefore + 1;
  const body = lines.slice(linesBefore);
  const chosen = options.columns?.map((column) => columnOf(column, [], line));
  const { separator, rows } = bestSample(lines, linesBefore, separators, chosen === undefined ? 2 : Infinity);
  const used = [...new Set(rows.flatMap((cells) => [...cells.keys()].filter((at) => isFilled(cells[at] ?? ""))))];
  const [key = 0, value = key + 1] = chosen ?? used.sort((left, right) => left - right);
  const remarks = skippedRemarks(lines, linesBefore);
  if (options.header === null && rows.length > 0) {
    const pairs = rows.map((cells) => [cells[key]?.trim() ?? "", cells[value]?.trim() ?? ""] as const);
    const shown = quote(body[0]);
    if (pairs[0]?.[1] === "" && isAboveGap(body)) {
      throw lineError(
        line,
        `${shown} may be a title or a key without a value; remove it, or give --header none; ${recordsAdvice}`,
      );
    }
    if (mayBeHeader(pairs, isSorted)) {
      throw lineError(
        line,
        `${shown} may be a header or data; give --header ${line} or --header none; ${recordsAdvice}`,
      );
    }
    remarks.push(`There is no header, so the first row was imported as data: ${shown}`);
  }
  const width = chosen === undefined ? 0 : Infinity;
  const isPadded = hasPadding("", body, line, separator, options);
  return { separator, linesBefore, names: null, key, value, width, maxCells: Infinity, isPadded, remarks };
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

/** Chooses the separator of a table without a header, whose rows follow `start` of the lines. */
function bestSample(lines: readonly string[], start: number, separators: string[], maxColumns: number): Sample {
  const body = lines.slice(start);
  const samples = separators.map((separator) => sampleOf(body, separator));
  const content = body.filter((text) => !isSkipped(text));
  const fits = (cells: readonly string[]): boolean => cells.length >= 2 && cells.filter(isFilled).length <= maxColumns;
  // Tabs are rare within keys, so a separator that always comes after one is part of the values.
  const followsTabs = (separator: string): boolean =>
    separator !== "\t" && separators.length > 1 && content.length > 0 &&
    content.every((text) => /^(?!")\t*[^\t]+\t\s*\S/.test(text.split(separator, 1)[0] ?? ""));
  // The first row may be misquoted, or longer than the sample, or all rows may look like comments.
  let candidates = samples.filter(({ separator, rows: [cells] }) =>
    !followsTabs(separator) && (cells === undefined ? (content[0] ?? lines.join("")).includes(separator) : fits(cells))
  );
  if (candidates.length === 0) {
    const columns = Math.max(1, ...samples.map(({ rows }) => rows[0]?.filter(isFilled).length ?? 0));
    const advice = columns > 2
      ? `add a header that names the key and the value, or give --columns; ${recordsAdvice}`
      : 'expected a key and a value with a tab, comma, semicolon or bar between them, or {"key":"…","value":"…"}; ' +
        recordsAdvice;
    throw lineError(start + 1, `${quote(body[0] ?? "")} has ${counted(columns, "column")}; ${advice}`);
  }
  const fitsAll = ({ rows }: Sample): boolean => rows.length > 0 && rows.every(fits);
  for (const isPreferred of [fitsAll, ({ isWellQuoted }: Sample) => isWellQuoted]) {
    if (candidates.some(isPreferred)) candidates = candidates.filter(isPreferred);
  }
  return onlyOne(candidates, start + 1);
}

export function onlyOne<Reading extends { readonly separator: string }>(
  readings: readonly Reading[],
  line: number,
): Reading {
  const [only] = readings;
  if (only !== undefined && readings.length === 1) return only;
  const separators = readings.map(({ separator }) => separator === "\t" ? "tab" : `"${separator}"`);
  throw lineError(line, `the separator could be ${separators.join(" or ")}; give it with --separator`);
}

/**
 * Returns whether spaces only lay the table out: they are in the header, or both align the separators and follow them.
 * One of those two alone may be chance. `body` starts on `line`.
 */
export function hasPadding(
  header: string,
  body: string[],
  line: number,
  separator: string,
  options: ReadOptions,
): boolean {
  if (options.choices.spaces !== undefined) return options.choices.spaces === "skip";
  const rowsOf = (text: string): string[][] =>
    text.replaceAll(/"[^"]*"?/g, (quoted) => "q".repeat(quoted.length)).split("\n")
      .filter((row) => !isSkipped(row) && !isEmptyRow(row)).map((row) => row.split(separator));
  const isPadded = (cell: string): boolean => cell !== cell.trim();
  const headers = rowsOf(header);
  const rows = rowsOf(body.join("\n"));
  if (headers.flat().some(isPadded)) return true;
  const keys = [...headers, ...rows].map(([cell = ""]) => cell);
  const isAligned = keys.length > 1 && keys.every(({ length }) => length === keys[0]?.length) && keys.some(isPadded);
  const laterCells = rows.flatMap((cells) => cells.slice(1)).filter((cell) => cell !== "");
  const isSpaced = laterCells.length > 0 && laterCells.every((cell) => /^\s/.test(cell));
  if (isAligned === isSpaced) return isAligned;
  return !keeps(options, "spaces", line, "the spaces beside the separators may be padding or data");
}
