/**
 * Reads what `scan` prints to a pipe: a key, a tab and a value, quoted as `renderPair` says.
 *
 * A spreadsheet's tab-separated file looks the same, but its quotes are no part of the value, and a second tab starts
 * a column. A line with either is refused until the file has shown which of the two it is.
 *
 * @module
 */
import { decodeHex } from "jsr:@std/encoding@^1.0.0/hex";
import { quote } from "../../../raft/internal.ts";
import { keyBreaks, renderField, valueBreaks } from "../../common/render.ts";
import { type ImportReader, lineError, type OnEntry, tryParse } from "./entries.ts";
import { isSkipped, type Layout, sampleOf } from "./layout.ts";
import { isFilled, withoutCr } from "./rows.ts";

/** Returns the key and the value of a line, as printed; null if it has no tab. */
function fieldsOf(text: string): [key: string, value: string] | null {
  const tab = text.indexOf("\t");
  return tab === -1 ? null : [text.slice(0, tab), withoutCr(text.slice(tab + 1))];
}

/** Undoes `renderField`. */
function parseField(field: string, breaks: RegExp): string {
  const text = field.startsWith('"') ? tryParse(field) : undefined;
  return typeof text === "string" && renderField(text, breaks) === field ? text : field;
}

/** Returns whether some lines have quotes that a spreadsheet would not write. */
function isFromScan(lines: readonly string[]): boolean {
  const hasEscapes = (text: string): boolean => {
    const [key, value] = fieldsOf(text) ?? ["", ""];
    return parseField(key, keyBreaks) !== key || parseField(value, valueBreaks) !== value;
  };
  return lines.some(hasEscapes) || !sampleOf(lines, "\t").isWellQuoted;
}

/** Returns whether lines with tabs and no header show that `scan` has not printed them. */
function isFromSpreadsheet(lines: readonly string[]): boolean {
  if (!lines.every((text) => text.includes("\t"))) return true;
  if (isFromScan(lines)) return false;
  const rows = lines.map((text) => withoutCr(text).split("\t"));
  const hasDoubledQuote = (cell: string): boolean => /^"[^"]*"".*"$/.test(cell) && tryParse(cell) === undefined;
  const isEmptyColumn = (at: number): boolean => rows.every((cells) => cells.length > 2 && cells.at(at) === "");
  const hasEmptyColumn = isEmptyColumn(0) || (rows.length > 1 && isEmptyColumn(-1));
  return hasEmptyColumn || lines.every((text) => text.startsWith('"')) || rows.flat().some(hasDoubledQuote);
}

/** Reads the output of `scan`. */
export class ScanReader implements ImportReader {
  readonly form = "TSV";
  readonly remarks: readonly string[];
  /** Null if a flag has named the format. */
  readonly #layout: Layout | null;
  readonly #onEntry: OnEntry;
  #isCertain: boolean;

  constructor(onEntry: OnEntry, layout: Layout | null = null, isCertain = true) {
    this.remarks = layout?.remarks ?? [];
    this.#layout = layout;
    this.#onEntry = onEntry;
    this.#isCertain = isCertain;
  }

  /** Returns a reader if `scan` may have printed the table that begins with `head`, and otherwise null. */
  static of(head: readonly string[], layout: Layout, onEntry: OnEntry): ScanReader | null {
    if (layout.separator !== "\t" || layout.names !== null || layout.width === Infinity) return null;
    const lines = head.slice(layout.linesBefore).filter((text) => !isSkipped(text));
    return isFromSpreadsheet(lines) ? null : new ScanReader(onEntry, layout, isFromScan(lines));
  }

  read(text: string, line: number): void {
    if (this.#layout !== null && (line <= this.#layout.linesBefore || isSkipped(text))) return;
    const fields = fieldsOf(text);
    if (fields === null) {
      if (!isFilled(text)) return;
      throw lineError(line, "it has no tab; give it a key and a value, or remove it");
    }
    const [key, value] = fields;
    this.#isCertain ||= text.includes('"') && isFromScan([text]);
    if (!this.#isCertain) {
      if (value.includes("\t")) throw ambiguity(line, "its second tab may be part of the value", "start a column");
      if (key.startsWith('"') || value.startsWith('"')) {
        throw ambiguity(line, "its quotes may be part of the text", "enclose a cell");
      }
    }
    // `scan` prints the bytes 00 ff and the string "0x00ff" alike.
    const isHex = value.startsWith("0x") && value.length % 2 === 0 && /^0x[\da-f]*$/.test(value);
    if (isHex && this.#layout !== null) throw ambiguity(line, `${quote(value)} may be bytes`, "text");
    const parsed = isHex ? decodeHex(value.slice(2)) : parseField(value, valueBreaks);
    this.#onEntry({ key: parseField(key, keyBreaks), value: parsed }, line);
  }

  end(): void {}
}

function ambiguity(line: number, asScan: string, asCsv: string): Error {
  return lineError(line, `${asScan}, as in the output of scan, or ${asCsv}; give --format scan or --format csv`);
}
