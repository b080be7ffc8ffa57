/**
 * Reads the rows of a table whose dialect is known.
 *
 * @module
 */
import { quote } from "../../../raft/internal.ts";
import { counted } from "../../common/render.ts";
import { type ImportedKey, type ImportReader, isComment, lineError, type OnEntry, withTtl } from "./entries.ts";
import { nameOf } from "./headers.ts";
import { type Dialect, keeps, type ReadOptions } from "./dialect.ts";
import { isFilled, RowSplitter, type Splitter } from "./rows.ts";
import { Totals } from "./totals.ts";

/** Reads CSV, with any separator. */
export class TableReader implements ImportReader {
  readonly form: string;
  readonly #dialect: Dialect;
  readonly #options: ReadOptions;
  readonly #onEntry: OnEntry;
  readonly #rows: Splitter;
  readonly #totals = new Totals();
  /** The positions of the columns without a name that hold data. */
  readonly #unnamed = new Set<number>();
  /** The number of the current row's first line. */
  #line = 0;
  /** A row that may be the total, unless another follows. */
  #held: [entry: ImportedKey, line: number] | null = null;

  constructor(dialect: Dialect, options: ReadOptions, rows: Splitter | null, onEntry: OnEntry) {
    this.form = dialect.separator === "\t" ? "TSV" : "CSV";
    this.#dialect = dialect;
    this.#options = options;
    this.#onEntry = onEntry;
    this.#rows = rows ?? new RowSplitter(dialect.separator, dialect.isPadded);
  }

  get remarks(): readonly string[] {
    const numbers = Array.from(this.#unnamed, (at) => at + 1).join(", ");
    return this.#dialect.remarks.concat(
      numbers === "" ? [] : `Columns without a name that were not imported: ${numbers}`,
    );
  }

  read(text: string, line: number): void {
    const { linesBefore, separator, names } = this.#dialect;
    if (!this.#rows.isInCell) {
      this.#line = line;
      // Only a header shows that a comment with a separator is above the data.
      if (line <= linesBefore && (names !== null || !isComment(text))) return;
      const doubt = "it may be a comment or data";
      if (isComment(text) && !(text.includes(separator) && keeps(this.#options, "comments", line, doubt))) return;
    }
    const cells = this.#rows.read(text, line);
    // White space within quotes is data.
    if (!cells?.some((cell) => isFilled(cell) || (cell !== "" && text.includes('"')))) return;
    this.#readRow(separator === "\t" ? this.#aligned(cells) : cells, this.#line);
  }

  end(): void {
    this.#rows.end();
    if (this.#held !== null) this.#addTotal(...this.#held);
  }

  #readRow(cells: readonly string[], line: number): void {
    const { names, key: keyAt, value: valueAt, width, maxCells } = this.#dialect;
    const key = cells[keyAt];
    const value = cells[valueAt];
    if (key === undefined || value === undefined) {
      throw lineError(line, `it has only ${counted(cells.length, "column")}; give it a key and a value, or remove it`);
    }
    const isStray = (cell: string, at: number): boolean =>
      at >= width && at !== keyAt && at !== valueAt && isFilled(cell);
    if (cells.length > maxCells || cells.some(isStray)) {
      throw lineError(
        line,
        `it has ${cells.length} columns, and no header says what all of them ` +
          "hold; put quotes around a cell that contains the separator, or give --columns",
      );
    }
    for (let at = 0; cells.length > 2 && at < cells.length; at++) {
      if (at !== keyAt && at !== valueAt && !names?.[at] && isFilled(cells[at] ?? "")) this.#unnamed.add(at);
    }
    const isHeader = names !== null && nameOf(key) === names[keyAt] && nameOf(value) === names[valueAt];
    if (isHeader && this.#options.header === null) {
      throw lineError(line, "it repeats the header; remove it, or give --header if it is data");
    }
    const entry = withTtl({ key, value }, names?.includes("ttlms") ? cells[names.indexOf("ttlms")] : "", line);
    if (this.#held !== null) this.#onEntry(...this.#held);
    const place = this.#totals.add(key, value);
    this.#held = place === "last" ? [entry, line] : null;
    if (place === "anywhere") this.#addTotal(entry, line);
    else if (place === null) this.#onEntry(entry, line);
  }

  #addTotal(entry: ImportedKey, line: number): void {
    const doubt = `${quote(entry.key)} may be the total of the rows above, or data`;
    if (keeps(this.#options, "total", line, doubt)) this.#onEntry(entry, line);
  }

  /** Who aligns two columns with tabs types a different number of them in each row. */
  #aligned(cells: readonly string[]): readonly string[] {
    const { names, key, value, width } = this.#dialect;
    if (cells.length === 2 && key + value === 1) return cells;
    const filled = cells.filter(isFilled);
    const hasTwoColumns = names === null ? width !== Infinity : names.filter(isFilled).length === 2;
    const [first = "", second = ""] = filled;
    if (!hasTwoColumns || filled.length !== 2 || cells.indexOf(first) !== Math.min(key, value)) return cells;
    return [...Array<string>(Math.max(key, value)).fill("").with(Math.min(key, value), first), second];
  }
}
