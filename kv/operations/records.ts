/**
 * Reads and counts the records of a collection, for queries and for comparisons.
 *
 * @module
 */
import { maxPageKeys, maxSpecBytes } from "../limits.ts";
import { recordsKey } from "./collections.ts";
import { prefix } from "./operation.ts";
import type { IntegerLimits, TextLimits } from "../../raft/common/encoding/fields.ts";
import type { Fields } from "../../raft/common/encoding/shape.ts";

/** A range of an index's entries, or of ids. The bounds omit the index's own prefix. */
export interface RecordRange {
  /** `NAME/`. */
  readonly key: string;
  /** The `specOf` an index, or "" for the order of ids. */
  readonly index: string;
  /** The inclusive lower bound. */
  readonly from: string;
  /** The exclusive upper bound, or null if there is none. */
  readonly to: string | null;
}

/** Reads a page of records, one for each entry, or counts the entries. The answer is "range", "count" or "noIndex". */
export interface RecordsQuery extends RecordRange {
  readonly kind: "records";
  /** The `cursor` of the previous page, which is its last entry without the index's prefix; null for the first page. */
  readonly cursor: string | null;
  /** The maximum number of records; 0 counts. */
  readonly limit: number;
  readonly reverse: boolean;
}

const spec: TextLimits = { name: "the index", min: 0, max: maxSpecBytes };
const from = { ...prefix, name: "from" };
const to = { ...prefix, name: "to" };
const cursor = { ...prefix, name: "the cursor" };
const limit: IntegerLimits = { name: "limit", min: 0, max: maxPageKeys };

/** Visits the fields of a {@link RecordRange}. */
export function rangeFields(io: Fields, it: RecordRange): RecordRange {
  return {
    key: recordsKey(io, it.key),
    index: io.text(it.index, spec),
    from: io.text(it.from, from),
    to: io.textOrNull(it.to, to),
  };
}

/** Visits the fields of a {@link RecordsQuery}. */
export function queryFields(io: Fields, it: RecordsQuery): RecordsQuery {
  const { key, index, from, to } = rangeFields(io, it);
  return {
    kind: "records",
    key,
    index,
    from,
    to,
    cursor: io.textOrNull(it.cursor, cursor),
    limit: io.integer(it.limit, limit),
    reverse: io.boolean(it.reverse, "reverse"),
  };
}
