/**
 * Where a page of records ends for its size. A live query must end its result at the same record.
 *
 * @module
 */
import { maxPageBytes } from "../../limits.ts";
import type { Value } from "../../values.ts";
import type { Position } from "./plan.ts";
import { utf8Bytes } from "../../../raft/common/encoding/fields.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";

/** An upper bound on the encoded size of a record's version and framing. */
const overheadBytes = 32;

const thresholds = defineThresholds("kvFoundPage", {
  bytes: { normal: maxPageBytes, tiny: 256 },
});

/** Returns what a record counts toward a page. `json` is the record as stored, or what `MemberReader.pick` selects. */
export function pageBytesOf(position: Position, json: Value): number {
  return overheadBytes + utf8Bytes(position) + (typeof json === "string" ? utf8Bytes(json) : json.length);
}

/** Whether records of this size together exceed a page. It then ends before the last, unless that is its only one. */
export const exceedsPage = (bytes: number): boolean => bytes > thresholds.bytes;
