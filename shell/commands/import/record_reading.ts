/**
 * Turns the text of a file into records, and refuses those that the collection would.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type Definition, maxValueBytes } from "../../../kv/internal.ts";
import { entriesOf, type Indexer, nameProblem } from "../../../kv/internal_collections.ts";
import { quote } from "../../../raft/internal.ts";
import type { ReadOptions } from "./dialect.ts";
import { type ImportReader, lineError } from "./entries.ts";
import { Pass, startsJson } from "./reading.ts";
import type { Repeats } from "./repeats.ts";
import { RecordJsonReader } from "./record_json.ts";
import { type ImportedRecord, jsonOfRecord, type OnRecord, type RecordOptions } from "./record.ts";
import { RecordTableReader } from "./record_table.ts";

/** What a pass checks besides the form of the file. */
export interface RecordChecks {
  readonly repeats: Repeats;
  readonly indexes: readonly (Definition & Indexer)[];
  /** Stands for the generated ids, which all have its length. */
  readonly sampleId: string;
}

/** One pass over a file of records. */
export class RecordReading extends Pass<ImportedRecord> {
  readonly #records: RecordOptions;
  readonly #checks: RecordChecks | null;

  /** `checks` is null if another pass has made them. */
  constructor(options: ReadOptions, records: RecordOptions, checks: RecordChecks | null) {
    super(options);
    this.#records = records;
    this.#checks = checks;
  }

  protected readerFor(head: readonly string[], options: ReadOptions, add: OnRecord): ImportReader {
    const onRecord: OnRecord = (record) => {
      if (this.#checks !== null) check(record, this.#checks);
      add(record);
    };
    return isJson(head, options)
      ? new RecordJsonReader(options, this.#records, onRecord)
      : new RecordTableReader(head, options, this.#records, onRecord);
  }

  /** Most programs write a JSON array on one line. */
  protected override readsParts(head: readonly string[], options: ReadOptions): boolean {
    return this.reader === null ? isJson(head, options) : this.reader instanceof RecordJsonReader;
  }
}

function isJson(head: readonly string[], { format, separator, header }: ReadOptions): boolean {
  return (format ?? separator ?? header) === null && startsJson(head);
}

function check({ id: given, members, line }: ImportedRecord, { repeats, indexes, sampleId }: RecordChecks): void {
  if (given !== null) checkId(given, line, repeats);
  const id = given ?? sampleId;
  const json = jsonOfRecord(id, members);
  if (3 * json.length > maxValueBytes && Buffer.byteLength(json) > maxValueBytes) {
    throw lineError(line, `the record is too long; its JSON may have at most ${maxValueBytes} bytes`);
  }
  if (indexes.length === 0) return;
  const entries = entriesOf(indexes, id, JSON.parse(json));
  for (const [at, { fields }] of indexes.entries()) {
    const own = entries[at];
    if (own === undefined) {
      throw lineError(
        line,
        `the index on ${fields.join()} cannot hold the record; give strings, numbers, booleans or null, of less than 4 KiB`,
      );
    }
    if (given === null && fields.includes("id")) continue;
    for (const { key, isUnique } of own) {
      // No id has a "/", and each key of an index does.
      const earlier = isUnique ? repeats.findOther(key, null, line) : null;
      if (earlier === null) continue;
      const names = fields.join(" and ");
      // A whole array may be on one line.
      const value = earlier === line ? `the ${names} of ${quote(given ?? members.slice(1))}` : `its ${names}`;
      throw lineError(line, `${value} must be unique, but line ${earlier} has the same; change or remove one`);
    }
  }
}

function checkId(id: string, line: number, repeats: Repeats): void {
  if (id === "") throw lineError(line, "its id is empty; give it one, or remove it");
  const problem = nameProblem("the id", id);
  if (problem !== null) throw lineError(line, problem);
  const earlier = repeats.findOther(id, null, line);
  if (earlier !== null) throw lineError(line, `line ${earlier} has the id ${quote(id)} too; change or remove one`);
}
