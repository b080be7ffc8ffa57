/**
 * What the readers of records share: their options, their result, and the choice of the id.
 *
 * @module
 */
import { quote } from "../../../raft/internal.ts";
import { didYouMean } from "../../common/failure.ts";
import { lineError } from "./entries.ts";
import { isIdName } from "./headers.ts";

/** The flags that give columns a type. */
export type CellType = "numbers" | "booleans" | "json-columns";

/** What the command line says about the records. */
export interface RecordOptions {
  readonly collection: string;
  /** The field with the id, or "none". */
  readonly id: string | null;
  /** The names or numbers of the columns of each type. */
  readonly types: Readonly<Record<CellType, readonly string[]>>;
  readonly unescapesFormulas: boolean;
}

/** A record of a file. */
export interface ImportedRecord {
  /** Null if it is to be generated. */
  readonly id: string | null;
  /** The JSON of its other fields, each after a comma. It is text, so that numbers keep their digits. */
  readonly members: string;
  /** The line on which it starts. */
  readonly line: number;
}

/** Receives a record. */
export type OnRecord = (record: ImportedRecord) => void;

/** Matches a number as JSON writes it. */
export const jsonNumber = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?$/;

/** Returns what the store holds for a record. */
export function jsonOfRecord(id: string, members: string): string {
  return `{"id":${JSON.stringify(id)}${members}}`;
}

/** Returns which of the fields on `line` is the id; null if ids are to be generated. */
export function idFieldOf(fields: readonly string[], given: string | null, line: number): string | null {
  if (given === null) {
    if (fields.includes("id")) return "id";
    const similar = fields.find(isIdName);
    if (similar === undefined) return null;
    throw lineError(
      line,
      `${quote(similar)} may be the id or data; give --id ${quote(similar)}, or --id none to generate ids`,
    );
  }
  if (given !== "none" && !fields.includes(given)) {
    const hint = didYouMean(given, fields) || ` its fields are ${quote(fields.join())}`;
    throw lineError(line, `it has no field ${quote(given)} for --id;${hint}`);
  }
  return given === "none" ? null : given;
}

/** Returns whether a field is stored as `id` alone. One with a meaning of its own, such as `sku`, also stays. */
export function becomesId(field: string, idField: string | null): boolean {
  return field === "id" || (field === idField && isIdName(field));
}

/** Throws if a record's own field `id` would be lost. */
export function checkOwnId(own: string | undefined, id: string | null, line: number): void {
  if (own === undefined || own === id) return;
  throw lineError(line, `its field "id" is ${quote(own)}, and would be replaced; rename that field, or leave out --id`);
}
