/**
 * Decides whether a query selects the record of an entry, and reads as little as it can for that: first the entry's
 * key, then other entries of the index, and only then some members of the record.
 *
 * @module
 */
import {
  decodeValue,
  encodeValue,
  endOfValues,
  joined,
  type JsonObject,
  parseObject,
} from "../collections/index_keys.ts";
import { type BorrowedEntry, isBinary, storedOf, valueOf } from "../entry.ts";
import { MemberReader } from "./members.ts";
import type { RangeCursor } from "./merge.ts";
import { meetsAll, type PlanFilter, type PreparedPlan } from "./plan.ts";
import type { Source } from "./source.ts";
import type { Value } from "../../values.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";

const thresholds = defineThresholds("kvMatcher", {
  /** Maximum number of ids that a query remembers, so that it need not read records to find their least positions. */
  seenIds: { normal: 100_000, tiny: 2 },
});

/** What the steps of a query cost, in units of about a quarter of a microsecond. */
export const costs = {
  entry: 2,
  filter: 1 / 4,
  lookup: 4,
  record: 2,
  /** See `MemberReader.steps`. */
  step: 1 / 64,
  /** Of a byte that is skipped or copied, parsed, or turned into index entries. */
  scannedByte: 1 / 256,
  parsedByte: 1 / 32,
  indexedByte: 1 / 8,
} as const;

/** A condition on the field of the index at position `field`. */
type KeyFilter = { readonly field: number; readonly test: PlanFilter["test"] };

/** The record must also have the entry with `part` at position `field`. A null `part` fits into no index. */
type Probe = { readonly field: number; readonly part: string | null };

/** See the module comment. One instance serves one run of a query, and must see its entries in order. */
export class Matcher {
  /** The work so far; see {@link costs}. */
  spent = 0;
  readonly #source: Source;
  readonly #prepared: PreparedPlan;
  readonly #idFilters: PlanFilter[] = [];
  readonly #keyFilters: KeyFilter[] = [];
  readonly #probes: Probe[] = [];
  readonly #recordFilters: PlanFilter[] = [];
  readonly #filtered: MemberReader;
  readonly #selected: MemberReader | null;
  /** Null unless a record can have several positions. */
  readonly #ordered: MemberReader | null;
  /** Null unless the first entry that the query meets of each record is the least. */
  readonly #seen: Set<string> | null;
  /** The last record that was looked up. */
  #recordId = "";
  #record: BorrowedEntry | undefined;

  constructor(source: Source, prepared: PreparedPlan) {
    const { plan: { select, reverse, after }, filters, order: { paths } } = prepared;
    this.#source = source;
    this.#prepared = prepared;
    for (const filter of filters) this.#assign(filter);
    this.#filtered = readerOf(this.#recordFilters);
    this.#selected = select === null ? null : new MemberReader(select.filter((name) => name !== "id"));
    this.#ordered = paths.some(({ isArray }) => isArray) ? readerOf(paths) : null;
    this.#seen = reverse || after !== null ? null : new Set();
  }

  /** Whether {@link matches} holds for every entry. */
  get matchesAll(): boolean {
    return this.#prepared.filters.length === 0 && this.#ordered === null && this.#source.hasExpired === null;
  }

  /** The least that an entry costs whose key meets the conditions. */
  get entryCost(): number {
    return costs.entry + (this.#recordFilters.length > 0 ? costs.lookup + costs.record : 0);
  }

  /** Whether the query selects a record at this entry. */
  matches(at: RangeCursor): boolean {
    const { prefix, hasExpired } = this.#source;
    this.spent += costs.filter * this.#prepared.filters.length;
    if (!meetsAll(this.#idFilters, at.id, noFields) || !this.#matchesKey(at.key)) return false;
    if (hasExpired !== null) {
      this.spent += costs.lookup;
      if (hasExpired(joined(prefix, at.id))) return false;
    }
    if (this.#ordered !== null && !this.#isLeast(at, this.#ordered)) return false;
    return this.#recordFilters.length === 0 || meetsAll(this.#recordFilters, at.id, this.#read(at, this.#filtered));
  }

  /** Returns the record at an entry. */
  recordAt({ id, record }: RangeCursor): BorrowedEntry | undefined {
    if (record !== null) return record;
    if (id !== this.#recordId) {
      this.spent += costs.lookup;
      this.#record = this.#source.records.get(joined(this.#source.prefix, id));
      this.#recordId = id;
    }
    return this.#record;
  }

  /** Returns the selected fields of a record. Anything but a JSON object stays as it is, so that the client reports it. */
  project(record: BorrowedEntry): Value {
    this.spent += costs.record + costs.scannedByte * record.bytes;
    const selected = this.#selected;
    if (selected === null || (!this.#source.isChecked && this.#parse(record) === null)) return valueOf(record);
    const json = selected.pick(storedOf(record));
    this.spent += costs.step * selected.steps;
    return json;
  }

  #assign(filter: PlanFilter): void {
    const { path, operator, values, test } = filter;
    const { index } = this.#source;
    const fields = index?.stored.fields ?? [];
    // The key of a unique entry does not say whose it is.
    const canProbe = operator === "hasEvery" && index?.unique === false && fields.includes(`${path}[]`);
    if (path === "id") this.#idFilters.push(filter);
    else if (fields.includes(path) && !path.endsWith("[]")) {
      this.#keyFilters.push({ field: fields.indexOf(path), test });
    } else if (canProbe) {
      const field = fields.indexOf(`${path}[]`);
      for (const value of new Set(values)) this.#probes.push({ field, part: encodeValue(value) });
    } else this.#recordFilters.push(filter);
  }

  #matchesKey(key: string): boolean {
    const { index, entries } = this.#source;
    const first = index?.prefix.length ?? 0;
    for (const { field, test } of this.#keyFilters) {
      const start = endOfValues(key, first, field);
      if (!test(decodeValue(key.slice(start, key.indexOf("#", start))))) return false;
    }
    for (const { field, part } of this.#probes) {
      if (part === null) return false;
      const start = endOfValues(key, first, field);
      if (key.startsWith(part, start)) continue;
      this.spent += costs.lookup;
      if (entries.get(joined(key.slice(0, start), part, key.slice(endOfValues(key, start, 1)))) === undefined) {
        return false;
      }
    }
    return true;
  }

  #isLeast(at: RangeCursor, ordered: MemberReader): boolean {
    const seen = this.#seen;
    if (seen?.has(at.id)) return false;
    if (seen !== null && seen.size < thresholds.seenIds) {
      seen.add(at.id);
      return true;
    }
    this.spent += costs.indexedByte * (this.recordAt(at)?.bytes ?? 0);
    return this.#prepared.orderOf(at.id, this.#read(at, ordered)) === at.position;
  }

  /** Anything but a JSON object has no fields. */
  #read(at: RangeCursor, reader: MemberReader): JsonObject {
    const record = this.recordAt(at);
    if (record === undefined) return noFields;
    if (!this.#source.isChecked) return this.#parse(record) ?? noFields;
    const doc = reader.parse(storedOf(record));
    this.spent += costs.record + costs.scannedByte * reader.scannedLength + costs.step * reader.steps;
    return doc;
  }

  #parse(record: BorrowedEntry): JsonObject | null {
    this.spent += costs.record + costs.parsedByte * record.bytes;
    return isBinary(record) ? null : parseObject(valueOf(record));
  }
}

const noFields: JsonObject = Object.freeze({});

/** Returns the reader of the members in which these paths begin. */
function readerOf(paths: readonly { readonly names: readonly string[] }[]): MemberReader {
  return new MemberReader(paths.map(({ names }) => names[0] as string));
}
