/**
 * Reads a JSON array or JSON Lines as records. Numbers keep their digits.
 *
 * @module
 */
import { parseWithDigits } from "../../../kv/internal.ts";
import { isObject } from "../../../kv/internal_collections.ts";
import { quote } from "../../../raft/internal.ts";
import { keeps, type ReadOptions } from "./dialect.ts";
import { type ImportReader, lineError } from "./entries.ts";
import { JsonValues, type RawValue } from "./json_values.ts";
import { becomesId, checkOwnId, idFieldOf, jsonNumber, type OnRecord, type RecordOptions } from "./record.ts";

type Members = Record<string, unknown>;

const expected = 'each record must be an object, such as {"id":"1","name":"Ada"}';

/** The start of a value in MongoDB's Extended JSON that plain JSON can express. */
const wrapper = /\{\s*"(\$(?:oid|date|number(?:Int|Long|Double|Decimal)))"\s*:/;

/** Reads JSON objects. */
export class RecordJsonReader implements ImportReader {
  readonly form = "JSON";
  readonly remarks: string[] = [];
  readonly #values = new JsonValues();
  readonly #options: ReadOptions;
  readonly #givenId: string | null;
  readonly #onRecord: OnRecord;
  /** The first record decides it for all. */
  #idField: string | null | undefined;
  /** The first object, if it may be a container of the records. It is not if another follows. */
  #held: [record: Members, found: RawValue] | null = null;

  constructor(options: ReadOptions, { id, types }: RecordOptions, onRecord: OnRecord) {
    const [flag] = Object.entries(types).find(([, columns]) => columns.length > 0) ?? [];
    if (flag !== undefined) {
      throw lineError(1, `it is JSON, whose values have their types already; leave out --${flag}`);
    }
    this.#options = options;
    this.#givenId = id;
    this.#onRecord = onRecord;
  }

  read(text: string, line: number): void {
    this.#values.parse(text, line, expected, (value, found) => {
      if (!isObject(value)) throw lineError(found.line, `${quote(found.text)} is no record; ${expected}`);
      const isFirst = this.#idField === undefined && this.#held === null;
      if (this.#held !== null) this.#add(...this.#held);
      this.#held = isFirst && !found.isInArray && this.#mayHoldRecords(value) ? [value, found] : null;
      if (this.#held === null) this.#add(value, found);
    });
  }

  end(): void {
    this.#values.end();
    if (this.#held === null) return;
    throw lineError(
      this.#held[1].line,
      "it may be one record, or hold the records; put [ and ] around it, or extract them, as with jq '.users'",
    );
  }

  #mayHoldRecords(object: Members): boolean {
    const values = Object.values(object);
    if ([this.#givenId ?? "id", "_id"].some((name) => Object.hasOwn(object, name))) return false;
    return values.every(isObject) || values.some((value) => Array.isArray(value) && value.some(isObject));
  }

  #add(parsed: Members, found: RawValue): void {
    try {
      this.#addExact(this.#exact(parsed, found), found.line);
    } catch (error) {
      throw error instanceof RangeError ? lineError(found.line, "it is nested too deeply; flatten it") : error;
    }
  }

  /** Returns the record with all its digits, and without the wrappers that are no data. */
  #exact(parsed: Members, { text, line }: RawValue): Members {
    const json = JSON.stringify(parsed);
    // A colon follows each name, and `JSON.parse` keeps only the last of two fields with one name.
    if (json !== text && json.split(":").length < text.split(":").length) {
      throw lineError(line, "an object has two fields with the same name; remove or rename one");
    }
    const record = json === text ? parsed : parseWithDigits(text) as Members;
    // What `collections` writes begins with the id, and is never changed.
    const mayBeWrapped = !/^\{\s*"id"/.test(text) || this.#options.choices.wrappers !== undefined;
    const name = mayBeWrapped ? wrapper.exec(json)?.[1] : undefined;
    if (name === undefined) return record;
    const doubt = `${quote(name)} may be a field, or MongoDB's wrapper of a value`;
    return keeps(this.#options, "wrappers", line, doubt) ? record : unwrapped(record) as Members;
  }

  #addExact(record: Members, line: number): void {
    const names = Object.keys(record);
    const idField = idFieldOf(names, this.#givenId, line);
    if (this.#idField !== undefined && idField !== this.#idField) {
      const problem = idField === null ? 'no "id", unlike' : 'an "id", unlike';
      throw lineError(line, `it has ${problem} the first record; give all records an id, or none`);
    }
    this.#idField = idField;
    const id = idField === null ? null : this.#idOf(record[idField], line);
    if (idField !== "id" && Object.hasOwn(record, "id")) checkOwnId(this.#idOf(record["id"], line), id, line);
    let members = "";
    for (const name of names) {
      if (!becomesId(name, idField)) members += `,${JSON.stringify(name)}:${JSON.stringify(record[name])}`;
    }
    this.#onRecord({ id, members, line });
  }

  #idOf(value: unknown, line: number): string {
    if (typeof value === "string") return value;
    const json = JSON.stringify(value);
    if (!/^-?\d+$/.test(json)) throw lineError(line, `its id is ${quote(json)}; give a string or an integer`);
    if (this.remarks.length === 0) this.remarks.push(`Ids are strings, so one such as ${json} became "${json}"`);
    return json;
  }
}

/** Replaces ids and dates with strings, and wrapped numbers with numbers. What JSON cannot express stays wrapped. */
function unwrapped(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(unwrapped);
  // A number that keeps its digits is frozen.
  if (!isObject(value) || Object.isFrozen(value)) return value;
  const entries = Object.entries(value).map(([name, inner]) => [name, unwrapped(inner)] as const);
  const [name = "", inner] = entries.length === 1 ? entries[0] ?? [] : [];
  if ((name === "$oid" || name === "$date") && typeof inner === "string") return inner;
  const date = name === "$date" && typeof inner === "number" ? new Date(inner).toJSON() : null;
  const isNumber = /^\$number(?:Int|Long|Double|Decimal)$/.test(name) && typeof inner === "string" &&
    jsonNumber.test(inner);
  return date ?? (isNumber ? parseWithDigits(inner) : Object.fromEntries(entries));
}
