/**
 * Reads the rows of a table whose layout is known.
 *
 * @module
 */
import { counted } from "../../common/render.ts";
import { type ImportReader, isComment, lineError, type OnEntry, withTtl } from "./entries.ts";
import { nameOf } from "./headers.ts";
import type { Layout } from "./layout.ts";
import { isFilled, RowSplitter } from "./rows.ts";

/** Reads CSV, with any separator. */
export class TableReader implements ImportReader {
  readonly form: string;
  readonly remarks: readonly string[];
  readonly #layout: Layout;
  readonly #isHeaderGiven: boolean;
  readonly #onEntry: OnEntry;
  readonly #rows: RowSplitter;

  constructor(layout: Layout, isHeaderGiven: boolean, onEntry: OnEntry) {
    this.form = layout.separator === "\t" ? "TSV" : "CSV";
    this.remarks = layout.remarks;
    this.#layout = layout;
    this.#isHeaderGiven = isHeaderGiven;
    this.#onEntry = onEntry;
    this.#rows = new RowSplitter(layout.separator, layout.isPadded);
  }

  read(text: string, line: number): void {
    const { linesBefore, separator } = this.#layout;
    if (line <= linesBefore) return;
    if (!this.#rows.isInCell && isComment(text)) {
      if (!text.includes(separator)) return;
      throw lineError(line, "it may be a comment or data; remove it, or put quotes around its first cell");
    }
    const cells = this.#rows.read(text, line);
    if (cells?.some(isFilled)) this.#readRow(separator === "\t" ? this.#aligned(cells) : cells, this.#rows.line);
  }

  end(): void {
    this.#rows.end();
  }

  #readRow(cells: readonly string[], line: number): void {
    const { names, key: keyAt, value: valueAt, ttlMs } = this.#layout;
    const key = cells[keyAt];
    const value = cells[valueAt];
    if (key === undefined || value === undefined) {
      throw lineError(line, `it has only ${counted(cells.length, "column")}; give it a key and a value, or remove it`);
    }
    if (cells.length > 2 && this.#hasStrayCell(cells)) {
      throw lineError(
        line,
        `it has ${cells.length} columns, and no header says what all of them ` +
          "hold; put quotes around a cell that contains the separator, or give --columns",
      );
    }
    const isHeader = names !== null && nameOf(key) === names[keyAt] && nameOf(value) === names[valueAt];
    if (isHeader && !this.#isHeaderGiven) {
      throw lineError(line, "it repeats the header; remove it, or give --header if it is data");
    }
    this.#onEntry(withTtl({ key, value }, ttlMs === -1 ? "" : cells[ttlMs], line), line);
  }

  #hasStrayCell(cells: readonly string[]): boolean {
    const { names, key, value, width, maxCells } = this.#layout;
    if (cells.length > maxCells) return true;
    const hasOthers = names !== null || width === Infinity;
    return cells.some((cell, at) => at !== key && at !== value && (at >= width || !hasOthers) && isFilled(cell));
  }

  /** Who aligns two columns with tabs types a different number of them in each row. */
  #aligned(cells: readonly string[]): readonly string[] {
    const { names, key, value, width } = this.#layout;
    if (cells.length === 2 && width === 2) return cells;
    const filled = cells.filter(isFilled);
    const hasTwoColumns = names === null ? width !== Infinity : names.filter(isFilled).length === 2;
    if (!hasTwoColumns || filled.length !== 2 || cells.indexOf(filled[0] ?? "") !== Math.min(key, value)) return cells;
    return [
      ...Array<string>(Math.max(key, value)).fill("").with(Math.min(key, value), filled[0] ?? ""),
      filled[1] ?? "",
    ];
  }
}
