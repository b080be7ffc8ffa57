/**
 * Finds the header of a table of records. It is the first row with several cells: only titles may be above it.
 *
 * @module
 */
import { quote } from "../../../raft/internal.ts";
import {
  belowHeader,
  hasPadding,
  hasSeveralCells,
  isEmptyRow,
  onlyOne,
  type ReadOptions,
  skippedRemarks,
  tableHead,
  withoutContinuations,
} from "./dialect.ts";
import { isComment, lineError } from "./entries.ts";
import { isIdName, isNumeric } from "./headers.ts";
import { type Sample, sampleOf } from "./rows.ts";

/** Where a table's header is, and how its rows are written. */
export interface Header {
  readonly line: number;
  /** The number of a line that only underlines the header; otherwise 0. */
  readonly ruleLine: number;
  readonly separator: string;
  readonly isPadded: boolean;
  readonly remarks: readonly string[];
}

/** Some programs write their header as a comment. */
export function uncommented(text: string): string {
  return text.replace(/^\s*#+ +(?=[^\s,;|])/, "");
}

/** Returns the header of the table that begins with `head`. `id` is what `--id` says. */
export function findHeader(head: readonly string[], options: ReadOptions, id: string | null): Header {
  const { lines, separators } = tableHead(head, options);
  const namesId = (cells: readonly string[] = []): boolean =>
    cells.some((cell) => cell.trim() === id || isIdName(cell));
  const hasId = (text: string): boolean =>
    separators.some((separator) => namesId(sampleOf([uncommented(text)], separator).rows[0]));
  const at = options.header === null
    ? searchHeader(withoutContinuations(lines), separators, hasId)
    : options.header - 1;
  const text = lines[at] ?? "";
  const line = at + 1;
  if (isEmptyRow(text)) throw lineError(line, "it is empty; give --header with the line that names the fields");

  const rows = lines.slice(at).with(0, uncommented(text));
  const { separator, rows: [names = []] } = bestSample(separators.map((it) => sampleOf(rows, it)), namesId, line);
  const isValue = (cell: string): boolean => isNumeric(cell.trim()) || /^\S+@\S+$|:\/\//.test(cell);
  // A misquoted header has no names here, and its reader says why.
  const isAlone = names.length > 0 && lines.slice(line).every(isEmptyRow);
  const mayBeData = isAlone || names.some(isValue);
  if (options.header === null && !namesId(names) && mayBeData) {
    throw lineError(
      line,
      `${quote(text)} may be a header or data; add a row that names the fields, or give --header ${line}`,
    );
  }
  const below = belowHeader(lines, at, separator);
  const isPadded = hasPadding(text, lines.slice(below), below + 1, separator, options);
  const remarks = skippedRemarks(lines, at);
  // Without an id among them, nothing proves that these are names.
  if (options.header === null && !namesId(names)) remarks.push(`Line ${line} has named the fields: ${quote(text)}`);
  if (rows[0] !== text) {
    remarks.push(`The # of line ${line} is in no field's name; to keep it, put that name in quotes`);
  }
  if (isPadded) remarks.push("The spaces around cells were removed; to import them, give --keep spaces");
  return { line, ruleLine: below > line ? below : 0, separator, isPadded, remarks };
}

function searchHeader(
  lines: readonly string[],
  separators: readonly string[],
  hasId: (text: string) => boolean,
): number {
  const first = Math.max(0, lines.findIndex((text) => !isEmptyRow(text) && !isComment(text)));
  if (hasId(lines[first] ?? "")) return first;
  const wide = lines.findIndex((text) => hasSeveralCells(text, separators));
  const at = wide === -1 ? first : wide;
  const withId = lines.findIndex(hasId);
  if (withId === at) return at;
  // Without a gap, a title may also be the header of a single column, and a comment that of several.
  const above = lines[at - 1] ?? "";
  const mayBeAbove = !isEmptyRow(above) && (at > first || hasSeveralCells(uncommented(above), separators));
  if (withId === -1 && !mayBeAbove) return at;
  const candidates = withId === -1 ? [Math.min(first, at - 1), at] : [first, withId];
  const [upper, lower] = [Math.min(...candidates) + 1, Math.max(...candidates) + 1];
  throw lineError(
    upper,
    `it may be a title or the header, since line ${lower} looks like one; give --header ${upper} or --header ${lower}`,
  );
}

/** Chooses the separator. The first row of each sample is the header. */
function bestSample(samples: readonly Sample[], namesId: (cells?: readonly string[]) => boolean, line: number): Sample {
  let candidates = samples.filter(({ rows: [names = []] }) => names.length > 1);
  // A single column has no separator to find, and a comma is the one that its writer would have quoted.
  if (candidates.length === 0) return samples.find(({ separator }) => separator === ",") ?? onlyOne(samples, line);
  const isEven = ({ rows }: Sample): boolean => rows.every((cells) => cells.length === rows[0]?.length);
  for (const isPreferred of [({ rows }: Sample) => namesId(rows[0]), isEven]) {
    if (candidates.some(isPreferred)) candidates = candidates.filter(isPreferred);
  }
  return onlyOne(candidates, line);
}
