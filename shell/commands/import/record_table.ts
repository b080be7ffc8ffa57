/**
 * Reads the rows of a table as records. A cell is a string, unless a flag gives its column a type.
 *
 * @module
 */
import { parseJson } from "../../../kv/internal.ts";
import { quote } from "../../../raft/internal.ts";
import { didYouMean } from "../../common/failure.ts";
import { counted } from "../../common/render.ts";
import { keeps, type ReadOptions } from "./dialect.ts";
import { type ImportReader, isComment, lineError } from "./entries.ts";
import { isFilled, RowSplitter } from "./rows.ts";
import { amountOf, isCaption } from "./totals.ts";
import { findHeader, type Header, uncommented } from "./record_header.ts";
import {
  becomesId,
  type CellType,
  checkOwnId,
  idFieldOf,
  jsonNumber,
  type OnRecord,
  type RecordOptions,
} from "./record.ts";

/** For each type, what it expects, and the JSON of a cell; null if the cell is something else. */
const cellTypes: Record<CellType, { readonly expected: string; jsonOf(cell: string): string | null }> = {
  numbers: {
    expected: "a number as in JSON, such as -1234.5, without groups, units or leading zeros",
    jsonOf: (cell) => jsonNumber.test(cell) ? cell : null,
  },
  booleans: {
    expected: "true or false",
    jsonOf: (cell) => /^(?:true|false)$/i.test(cell) ? cell.toLowerCase() : null,
  },
  "json-columns": {
    expected: "JSON",
    // No string has a line break within it.
    jsonOf: (cell) => parseJson(cell) === undefined ? null : cell.replace(/[\n\r]\s*/g, ""),
  },
};

/** A cell that is kept from being run as a formula. */
const escapedFormula = /^'+[=+\-@\t\r]/;

/** How `mongoexport` writes an id. */
const objectId = /^ObjectId\("?([\da-f]{24})"?\)$/;

interface Column {
  /** "" if it has none, and so must be empty. */
  readonly name: string;
  /** What precedes its value in a record's JSON; null if it is not stored as a field. */
  readonly prefix: string | null;
  readonly type: CellType | undefined;
}

/** Reads CSV with a header. */
export class RecordTableReader implements ImportReader {
  readonly form: string;
  readonly #options: ReadOptions;
  readonly #records: RecordOptions;
  readonly #onRecord: OnRecord;
  readonly #header: Header;
  readonly #rows: RowSplitter;
  readonly #remarks = new Set<string>();
  /** Empty until the header has been read. */
  #columns: readonly Column[] = [];
  /** The positions of the id's column, and of one named "id"; -1 for none. */
  #idAt = -1;
  #ownIdAt = -1;
  #hasRows = false;
  /** The number of the current row's first line. */
  #line = 0;
  /** A row that may be the total, unless another follows. */
  #held: [cells: readonly string[], line: number] | null = null;

  constructor(head: readonly string[], options: ReadOptions, records: RecordOptions, onRecord: OnRecord) {
    this.#header = findHeader(head, options, records.id);
    this.#options = options;
    this.#records = records;
    this.#onRecord = onRecord;
    this.#rows = new RowSplitter(this.#header.separator, this.#header.isPadded);
    this.form = this.#header.separator === "\t" ? "TSV" : "CSV";
  }

  get remarks(): readonly string[] {
    return [...this.#header.remarks, ...this.#remarks];
  }

  read(text: string, line: number): void {
    const header = this.#header;
    if (!this.#rows.isInCell) {
      this.#line = line;
      if (line < header.line || line === header.ruleLine) return;
      if (line > header.line && isComment(text)) {
        const mayBeRow = text.includes(header.separator) || this.#columns.length === 1;
        if (!mayBeRow || !keeps(this.#options, "comments", line, "it may be a comment or data")) return;
      }
    }
    const cells = this.#rows.read(line === header.line ? uncommented(text) : text, line)?.map((cell) =>
      cell.startsWith("'") ? this.#unescaped(cell) : cell
    );
    if (cells === undefined) return;
    if (this.#columns.length === 0) return this.#readHeader(cells, this.#line);
    // White space within quotes is data.
    if (cells.some((cell) => isFilled(cell) || (cell !== "" && text.includes('"')))) this.#readRow(cells, this.#line);
  }

  end(): void {
    this.#rows.end();
    if (this.#held === null) return;
    const [cells, line] = this.#held;
    const doubt = `${quote(cells.find(isFilled))} may be the total of the rows above, or data`;
    if (keeps(this.#options, "total", line, doubt)) this.#add(cells, line);
  }

  #unescaped(cell: string): string {
    if (!escapedFormula.test(cell)) return cell;
    if (this.#records.unescapesFormulas) return cell.slice(1);
    this.#remarks.add("Cells such as '=1+2 have kept their '; to remove it, give --unescape-formulas");
    return cell;
  }

  #readHeader(cells: readonly string[], line: number): void {
    const names = cells.map((cell) => isFilled(cell) ? cell : "");
    const repeated = names.find((name, at) => name !== "" && names.indexOf(name) < at);
    if (repeated !== undefined) throw lineError(line, `two columns are named ${quote(repeated)}; rename one`);
    const idField = idFieldOf(names, this.#records.id, line);
    const types = typesOf(names, this.#records, line);
    this.#idAt = idField === null ? -1 : names.indexOf(idField);
    this.#ownIdAt = names.indexOf("id");
    this.#columns = names.map((name, at) => {
      const prefix = name === "" || becomesId(name, idField) ? null : `,${JSON.stringify(name)}:`;
      return { name, prefix, type: types.get(at) };
    });
    const dotted = names.find((name) => name.includes("."));
    if (dotted !== undefined) this.#remarks.add(`A column such as ${quote(dotted)} is one field, and is not nested`);
  }

  #readRow(cells: readonly string[], line: number): void {
    if (this.#options.header === null && this.#columns.every(({ name }, at) => name === cells[at])) {
      throw lineError(line, `it repeats the header; remove it, or give --header ${this.#header.line} if it is data`);
    }
    if (this.#held !== null) this.#add(...this.#held);
    this.#held = this.#hasRows && mayBeTotal(cells) ? [cells, line] : null;
    this.#hasRows = true;
    if (this.#held === null) this.#add(cells, line);
  }

  #add(given: readonly string[], line: number): void {
    const columns = this.#columns;
    const cells = columns[0]?.name === "_id" ? given.map((cell) => this.#unwrapped(cell, line)) : given;
    if (cells.length !== columns.length) this.#checkWidth(cells, line);
    let members = "";
    for (let at = 0; at < columns.length; at++) {
      const { name, prefix, type } = columns[at] as Column;
      const cell = cells[at] ?? "";
      if (name === "" && isFilled(cell)) {
        throw lineError(
          line,
          `column ${at + 1} has ${
            quote(cell)
          }, but no name on line ${this.#header.line}; name or remove that column, ` +
            "or give --header if another line is the header",
        );
      }
      if (prefix === null) continue;
      if (type === undefined) members += prefix + JSON.stringify(cell);
      else if (isFilled(cell)) members += prefix + typedJson(cell, type, name, line);
    }
    const id = this.#idAt === -1 ? null : cells[this.#idAt] ?? "";
    if (this.#ownIdAt !== -1) checkOwnId(cells[this.#ownIdAt], id, line);
    this.#onRecord({ id, members, line });
  }

  #unwrapped(cell: string, line: number): string {
    const hex = objectId.exec(cell)?.[1];
    if (hex === undefined) return cell;
    return keeps(this.#options, "wrappers", line, `${quote(cell)} may be text, or MongoDB's wrapper of an id`)
      ? cell
      : hex;
  }

  /** A separator too many or too few would move the cells after it to other fields. */
  #checkWidth(cells: readonly string[], line: number): void {
    const columns = this.#columns;
    if (cells.length < columns.length && columns.slice(cells.length).every(({ name }) => name === "")) return;
    const advice = cells.length < columns.length
      ? "add a separator for each empty cell"
      : "put quotes around a cell that contains the separator";
    throw lineError(
      line,
      `it has ${counted(cells.length, "column")}, and the header on line ${this.#header.line} has ${columns.length}; ` +
        `${advice}, or give --header if another line is the header`,
    );
  }
}

/** Returns whether a row has a caption such as "Total", and otherwise only amounts. */
function mayBeTotal(cells: readonly string[]): boolean {
  if (!isCaption(cells.find(isFilled) ?? "")) return false;
  return cells.filter(isFilled).slice(1).every((cell) => cell.startsWith("=") || !Number.isNaN(amountOf(cell)));
}

/** Returns the types that the flags give, by the position of the column. */
function typesOf(names: readonly string[], { types }: RecordOptions, line: number): Map<number, CellType> {
  const found = new Map<number, CellType>();
  for (const type of Object.keys(types) as CellType[]) {
    for (const column of types[type]) {
      const at = names.includes(column) || !/^\d+$/.test(column) ? names.indexOf(column) : Number(column) - 1;
      if (!names[at]) {
        const hint = didYouMean(column, names) || ` its columns are ${quote(names.join())}`;
        throw lineError(line, `the header has no column ${quote(column)} for --${type};${hint}`);
      }
      if ((found.get(at) ?? type) !== type) {
        throw lineError(line, `both --${found.get(at)} and --${type} name ${quote(names[at])}; remove it from one`);
      }
      found.set(at, type);
    }
  }
  return found;
}

function typedJson(cell: string, type: CellType, name: string, line: number): string {
  const { jsonOf, expected } = cellTypes[type];
  const json = jsonOf(cell.trim());
  if (json !== null) return json;
  throw lineError(
    line,
    `${quote(cell)} in the column ${quote(name)} is not ${expected}; correct it, or leave that column out of --${type}`,
  );
}
