/**
 * Splits the lines of a table into cells, as RFC 4180 says. Like a spreadsheet, it also accepts spaces around a quoted
 * cell, and a quote within a cell that does not start with one.
 *
 * @module
 */
import { maxValueBytes } from "../../../kv/internal.ts";
import { CommandFailed } from "../../common/failure.ts";
import { isComment, lineError } from "./entries.ts";

/** Removes the CR of a line that ends in CRLF. Each conversion to CRLF, as by Python on Windows, may have added one. */
export function withoutCr(text: string): string {
  let end = text.length;
  while (text[end - 1] === "\r") end--;
  return text.slice(0, end);
}

/** Returns whether a cell has more than white space. */
export function isFilled(cell: string): boolean {
  return cell.trim() !== "";
}

/** Splits the lines of a table into cells. */
export type Splitter = Pick<RowSplitter, "isInCell" | "read" | "end">;

/** Joins lines into rows. A row has several lines if a quoted cell contains a line break. */
export class RowSplitter {
  /** Whether a cell without quotes around it has contained one. No program writes CSV like that. */
  hasStrayQuote = false;
  readonly #separator: string;
  readonly #trims: boolean;
  /** The number of the current row's first line. */
  #line = 0;
  #cells: string[] = [];
  /** The text so far of a cell whose quote is open; otherwise null. */
  #quoted: string | null = null;

  /** With `trims`, white space around a cell is padding, unless it is within quotes. */
  constructor(separator: string, trims = false) {
    this.#separator = separator;
    this.#trims = trims;
  }

  /** Whether the next line continues a cell. */
  get isInCell(): boolean {
    return this.#quoted !== null;
  }

  /** Reads a line, and returns the cells of the row that it ends; null if the row goes on. Throws if it is misquoted. */
  read(text: string, line: number): string[] | null {
    if (this.#quoted === null) {
      this.#line = line;
      this.#cells = [];
    }
    for (let at = 0;; at++) {
      at = this.#readQuoted(text, at);
      if (at === -1) return null;
      const end = text.indexOf(this.#separator, at);
      // A CRLF within quotes belongs to the cell. Only the CR at the end of the row is removed.
      this.#endCell(end === -1 ? withoutCr(text.slice(at)) : text.slice(at, end));
      if (end === -1) return this.#cells;
      at = end;
    }
  }

  /** Throws if a quote is open. */
  end(): void {
    if (this.isInCell) throw lineError(this.#line, "a quote that is opened there is never closed");
  }

  /** Reads a cell's quoted part, if any. Returns the position after that, or -1 if it goes on in the next line. */
  #readQuoted(text: string, from: number): number {
    let start = from;
    if (this.#quoted === null) {
      while (text[start] === " ") start++;
      if (text[start] !== '"') return from;
      start++;
    }
    let end = text.indexOf('"', start);
    while (end !== -1 && text[end + 1] === '"') end = text.indexOf('"', end + 2);
    const part = end === -1 ? `${text.slice(start)}\n` : text.slice(start, end);
    this.#quoted = (this.#quoted ?? "") + part.replaceAll('""', '"');
    if (end !== -1) return end + 1;
    if (this.#quoted.length <= maxValueBytes) return -1;
    throw lineError(
      this.#line,
      `a quote that is opened there is not closed within the ${maxValueBytes} bytes that a value may have; ` +
        "check its quotes, or split the value",
    );
  }

  #endCell(unquoted: string): void {
    if (this.#quoted === null) this.hasStrayQuote ||= unquoted.includes('"');
    else if (isFilled(unquoted)) {
      throw lineError(this.#line, "a cell goes on after its closing quote; within quotes, write each quote twice");
    }
    if (unquoted.includes("\r")) {
      throw lineError(
        this.#line,
        "a carriage return may end a row or be data; give all lines the same ending, or put quotes around the cell",
      );
    }
    this.#cells.push(this.#quoted ?? (this.#trims ? unquoted.trim() : unquoted));
    this.#quoted = null;
  }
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
