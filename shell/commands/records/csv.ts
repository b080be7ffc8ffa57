/**
 * Records as CSV that `import --collection` reads back exactly. The header and the columns' types depend on all
 * records, so a first pass surveys them, and a second one writes them.
 *
 * An empty cell of a text column is the empty string. So strings go in a JSON column if a record lacks the field.
 *
 * @module
 */
import { type Fields, isNumber } from "./fields.ts";
import { CommandFailed } from "../../common/failure.ts";
import { isComment } from "../import/entries.ts";
import { isCaption } from "../import/totals.ts";

/** Each but "text" is the flag that imports such a column. */
type ColumnType = "text" | "numbers" | "booleans" | "json-columns";

/** Bounds the memory, where each record has its own fields. */
const maxColumns = 1000;

/** What a spreadsheet would run, and what would look like such a cell after it is escaped. */
const formula = /^'*[=+\-@\t\r]/;

/** Also the separators of other dialects: a program that splits there must not find a formula. */
const needsQuotes = /[",;|\t\r\n]|^[\s#]|\s$/;

/** UTF-8 has no lone surrogates, and a file with NUL passes for binary. */
const isText = (text: string): boolean => text.isWellFormed() && !text.includes("\0");

function typeOf(value: unknown): ColumnType {
  if (typeof value === "string") return isText(value) ? "text" : "json-columns";
  if (typeof value === "boolean") return "booleans";
  return isNumber(value) ? "numbers" : "json-columns";
}

const cannotWrite = (problem: string): Error =>
  new CommandFailed(`Cannot write CSV: ${problem}, or use --format jsonl`);

/** The columns of a CSV file. Call {@link survey} for all records before anything else. */
export class CsvColumns {
  /** Null until a record has the field. */
  readonly #types = new Map<string, ColumnType | null>([["id", "text"]]);
  #isFirst = true;
  #hasEscapes = false;
  #repeatsHeader = false;
  #lastId = "";

  /** The `selected` fields come first. */
  constructor(selected: readonly string[]) {
    for (const name of selected) if (name !== "id") this.#add(name);
  }

  /** Adds or widens columns, so that they can hold a record. */
  survey(record: Fields): void {
    for (const name of record.keys()) if (!this.#types.has(name)) this.#add(name);
    for (const [name, type] of this.#types) {
      if (fits(record.get(name), type)) continue;
      const own = typeOf(record.get(name));
      const isNew = type === null && (this.#isFirst || own !== "text");
      this.#types.set(name, isNew ? own : "json-columns");
    }
    this.#isFirst = false;
  }

  header(): string {
    return [...this.#types.keys()].map((name) => this.#textCell(name)).join();
  }

  row(record: Fields): string {
    const names = [...record.keys(), ...this.#types.keys()];
    if (!names.every((name) => fits(record.get(name), this.#types.get(name) ?? null))) {
      throw cannotWrite(`the fields of ${JSON.stringify(record.get("id"))} have changed meanwhile; try again`);
    }
    this.#lastId = record.get("id") as string;
    this.#repeatsHeader ||= this.#lastId === "id";
    return Array.from(this.#types, ([name, type]) => {
      const value = record.get(name);
      // Of all JSON, only a negative number begins like a formula, and a spreadsheet reads it as that number.
      return type === "text" ? this.#textCell(value as string) : quoted(JSON.stringify(value) ?? "");
    }).join();
  }

  /** Returns the flags with which `import` reads the rows so far. */
  importFlags(): string[] {
    const columns = Array.from(this.#types, ([name, type], at) => ({ type, word: this.#wordFor(name, at) }));
    const flags = (["numbers", "booleans", "json-columns"] as const).flatMap((flag) => {
      const words = columns.filter(({ type }) => (type ?? "json-columns") === flag).map(({ word }) => word);
      return words.length === 0 ? [] : [`--${flag} ${words.join()}`];
    });
    if (this.#hasEscapes) flags.push("--unescape-formulas");
    // Otherwise `import` would ask whether the last row is data, and which line is the header.
    if (isCaption(this.#lastId)) flags.push("--keep total");
    if (this.#repeatsHeader || /[\r\n]/.test(this.header())) flags.push("--header 1 --separator ,");
    return flags;
  }

  /** A name that would need quoting in a shell is replaced by the column's number, which must be no other's name. */
  #wordFor(name: string, at: number): string {
    if (/^\w[\w.-]*$/.test(name)) return name;
    let number = `${at + 1}`;
    while (this.#types.has(number)) number = `0${number}`;
    return number;
  }

  #add(name: string): void {
    if (name.trim() === "" || !isText(name)) {
      throw cannotWrite(`no column can have the name ${JSON.stringify(name)}; --select the other fields`);
    }
    if (this.#types.size === maxColumns) throw cannotWrite(`the records have over ${maxColumns} fields; --select some`);
    this.#types.set(name, null);
  }

  #textCell(text: string): string {
    if (!formula.test(text)) return quoted(text);
    this.#hasEscapes = true;
    return quoted(`'${text}`);
  }
}

function fits(value: unknown, type: ColumnType | null): boolean {
  if (value === undefined) return type !== "text";
  return type === "json-columns" || type === typeOf(value);
}

const quoted = (cell: string): string =>
  needsQuotes.test(cell) || isComment(cell) ? `"${cell.replaceAll('"', '""')}"` : cell;
