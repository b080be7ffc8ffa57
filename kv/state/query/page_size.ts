/**
 * Where a page of records ends. A node's two executors, a transaction and a live query must all end it at the same
 * record.
 *
 * @module
 */
import { maxPageBytes } from "../../limits.ts";
import { entryOverheadBytes, PageSpace } from "../page_space.ts";
import type { Plan, Position } from "./plan.ts";
import { utf8Bytes } from "../../../raft/common/encoding/fields.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";

/** An upper bound on the encoded size of a record's version and framing. */
const overheadBytes = 32;

const thresholds = defineThresholds("kvFoundPage", {
  bytes: { normal: maxPageBytes, tiny: 256 },
});

/** A page that is being filled. A record counts with its position, its JSON, and the bytes that all records share. */
export class PageBudget {
  readonly #limit: number;
  readonly #extraBytes: number;
  readonly #space = new PageSpace(thresholds.bytes);
  #length = 0;

  constructor(limit: number, sharedBytes: number) {
    this.#limit = limit;
    this.#extraBytes = overheadBytes - entryOverheadBytes + sharedBytes;
  }

  /** Returns the page of a plan. `records` is `NAME/`, which some answers repeat for each record. */
  static of({ limit, prefixes }: Plan, records: string): PageBudget {
    const longestPrefixBytes = prefixes.reduce((max, prefix) => Math.max(max, utf8Bytes(prefix)), 0);
    return new PageBudget(limit, utf8Bytes(records) + longestPrefixBytes);
  }

  /** Whether the page admits no further record. */
  get isFull(): boolean {
    return this.#length === this.#limit || this.#space.isExceeded;
  }

  /** Returns whether the next record belongs to the page. The first one does, whatever its size. */
  admit(position: Position, jsonBytes: number): boolean {
    if (this.isFull) return false;
    this.#space.add(position, jsonBytes + this.#extraBytes);
    if (this.#space.isExceeded && this.#length > 0) return false;
    this.#length++;
    return true;
  }
}
