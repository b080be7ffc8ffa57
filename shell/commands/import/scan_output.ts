/**
 * Reads what `scan` prints to a pipe: a key, a tab and a value, quoted as `renderPair` says.
 *
 * A spreadsheet's tab-separated file looks the same, but its quotes are no part of the value, and a second tab starts
 * a column. A line with either is refused until the file has shown which of the two it is.
 *
 * @module
 */
import { parseJson } from "../../../kv/internal.ts";
import { quote } from "../../../raft/internal.ts";
import { keyBreaks, renderField, valueBreaks } from "../../common/render.ts";
import { bytesOfHex, type ImportReader, lineError, type OnEntry } from "./entries.ts";
import { isFilled, isSkipped, sampleOf, type Splitter, withoutCr } from "./rows.ts";

/** Undoes `renderField`. */
function parseField(field: string, breaks: RegExp): string {
  const text = field.startsWith('"') ? parseJson(field) : undefined;
  return typeof text === "string" && renderField(text, breaks) === field ? text : field;
}

/** Undoes `renderPair`. Returns no cells if the line has no tab. */
function pairOf(text: string): string[] {
  const tab = text.indexOf("\t");
  if (tab === -1) return [];
  return [parseField(text.slice(0, tab), keyBreaks), parseField(withoutCr(text.slice(tab + 1)), valueBreaks)];
}

/** `scan` prints the bytes 00 ff and the string "0x00ff" alike. */
function bytesOf(value: string): Uint8Array | null {
  return value.startsWith("0x") ? bytesOfHex(value.slice(2)) : null;
}

/** Returns whether `scan` could have printed exactly these lines, with or without `--reverse`. */
export function isInScanOrder(lines: readonly string[]): boolean {
  const keys = lines.map((text) => text.endsWith("\r") ? "" : pairOf(text)[0] ?? "");
  return [keys, keys.toReversed()].some((order) => order.every((key, at) => key > (order[at - 1] ?? "")));
}

/** Returns whether some lines have quotes that a spreadsheet would not write. */
function isFromScan(lines: readonly string[]): boolean {
  const hasEscapes = (text: string): boolean => pairOf(text).join("\t") !== withoutCr(text);
  return lines.some(hasEscapes) || !sampleOf(lines, "\t").isWellQuoted;
}

/** Reads a file that a flag declares to be the output of `scan`. */
export function scanReader(onEntry: OnEntry): ImportReader {
  const read = (text: string, line: number): void => {
    const [key, value] = pairOf(text);
    if (key !== undefined && value !== undefined) onEntry({ key, value: bytesOf(value) ?? value }, line);
    else if (isFilled(text)) throw lineError(line, "it has no tab; give it a key and a value, or remove it");
  };
  return { form: "TSV", remarks: [], read, end: () => {} };
}

/**
 * Returns a splitter for two columns with tabs and no header, or null if a spreadsheet has written them. Lines that are
 * not `isSorted` may still be from `scan`: they may have been edited, or several outputs joined.
 */
export function scanSplitter(head: readonly string[], isSorted: boolean): Splitter | null {
  const lines = head.filter((text) => !isSkipped(text));
  if (!lines.every((text) => text.includes("\t"))) return null;
  let isCertain = isFromScan(lines);
  const isFromSpreadsheet = lines.every((text) => /^"|\t\r?$/.test(text)) ||
    lines.some((text) => /(?:^|\t)"[^"\t\\]*""/.test(text));
  if (isFromSpreadsheet && !isSorted && !isCertain) return null;
  const refuse = (line: number, asScan: string, asCsv: string): never => {
    throw lineError(line, `${asScan}, as in the output of scan, or ${asCsv}; give --format scan or --format csv`);
  };
  const read = (text: string, line: number): string[] => {
    const [key = text, value] = pairOf(text);
    if (value === undefined) return [key];
    isCertain ||= text.includes('"') && isFromScan([text]);
    if (!isCertain && value.includes("\t")) refuse(line, "its second tab may be part of the value", "start a column");
    if (!isCertain && /(?:^|\t) *"/.test(text)) refuse(line, "its quotes may be part of the text", "enclose a cell");
    if (key !== "" && !isFilled(text)) refuse(line, "its white space may be a key", "an empty row");
    if (bytesOf(value) !== null) refuse(line, `${quote(value)} may be bytes`, "text");
    return [key, value];
  };
  return { isInCell: false, read, end: () => {} };
}
