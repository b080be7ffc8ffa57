/**
 * What a program has declared about a collection. The store may have further indexes.
 *
 * @module
 */
import type { Schema } from "./schema.ts";
import { ClerkError, type KeyCalls, type ReadResult, type TransactionComparison, type Value } from "../client/mod.ts";
import type { RecordRange } from "../operations/records.ts";
import { indexesSuffix } from "../state/collections/catalog.ts";
import { type Definition, type Indexer, indexerOf, parseObject, specOf } from "../state/collections/index_keys.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

export type Doc = Record<string, unknown> & { id: string };

/** An index as a client sees it. Its entries' keys have no prefix. */
export interface Index extends Definition, Indexer {
  /** Null if only another program declares it. */
  readonly name: string | null;
  readonly spec: string;
}

export function indexOf({ fields, unique }: Definition, name: string | null): Index {
  return { ...indexerOf({ fields, unique }), fields: [...fields], name, spec: specOf({ fields, unique }) };
}

/** Stands for the order of ids. */
export const byId: Index = { name: "id", spec: "", fields: [], unique: false, prefix: "", paths: [] };

/** Returns null for a missing key. */
export const storedOf = ({ value, version }: ReadResult): Value | null => version === 0 ? null : value;

/** Returns the comparison that the store keeps an index, and that a range of it has `count` entries. It is not public. */
export const countGuard = ({ key, index, from, to }: RecordRange, count: number): TransactionComparison =>
  ({ kind: "records", key, index, from, to, count }) as unknown as TransactionComparison;

export class Handle {
  readonly clerk: KeyCalls;
  readonly name: string;
  /** The prefix of the records. */
  readonly records: string;
  readonly schema: Schema;
  readonly indexes: readonly Index[];
  /** The indexes that the store must keep before this program inserts or changes a record. */
  readonly unique: readonly Index[];
  /** False for a tool that has only found the indexes in the store: it must not bring back a dropped one. */
  readonly mayBuild: boolean;
  #unsynced: readonly Index[];

  constructor(clerk: KeyCalls, name: string, schema: Schema, indexes: readonly Index[], mayBuild = true) {
    this.mayBuild = mayBuild;
    this.clerk = clerk;
    this.name = name;
    this.records = `${name}/`;
    this.schema = schema;
    this.indexes = indexes;
    this.unique = indexes.filter(({ unique }) => unique);
    // As long as the store's, because it counts toward the limit of a key.
    const prefix = `${name}${indexesSuffix}00000000/`;
    this.#unsynced = indexes.filter(({ unique }) => !unique).map((index) => ({ ...index, prefix }));
  }

  /** The indexes that the store may lack when a write commits. */
  get unsynced(): readonly Index[] {
    return this.#unsynced;
  }

  /** Notes that the store has all indexes. */
  synced(): void {
    this.#unsynced = [];
  }

  /** Returns the comparisons that the collection is declared, and that the store keeps these indexes. */
  guardsOf(indexes: readonly Index[]): TransactionComparison[] {
    const needed = indexes.length > 0 ? indexes : [byId];
    return needed.map(({ spec }) => countGuard({ key: this.records, index: spec, from: "", to: "" }, 0));
  }

  /** Returns the index of a plan. */
  indexWith(spec: string): Index {
    return this.indexes.find((index) => index.spec === spec) ?? byId;
  }

  idOf(key: string): string {
    return key.slice(this.records.length);
  }

  parse(id: string, stored: Value): Doc {
    const doc = this.parseAsStored(id, stored);
    doc.id = id;
    return doc as Doc;
  }

  /** A key that predates the collection may hold anything. */
  parseAsStored(id: string, stored: Value): Record<string, unknown> {
    const doc = parseObject(stored);
    if (doc !== null) return doc;
    throw new ClerkError("wrongType", `Cannot read ${quote(this.records + id)}: it is no JSON object; correct it`);
  }
}
