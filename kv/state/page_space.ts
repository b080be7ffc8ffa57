/**
 * Measures a page of keys or records.
 *
 * @module
 */
import { utf8Bytes } from "../../raft/common/encoding/fields.ts";

/** Bytes that an entry adds to a page in addition to its key and value. */
export const entryOverheadBytes = 16;

/** The bytes that a page has left. Most pages are far from their limit, so keys are measured only near it. */
export class PageSpace {
  #freeBytes: number;
  /** These keys were counted with the most that they can take. */
  readonly #unmeasured: string[] = [];

  constructor(maxBytes: number) {
    this.#freeBytes = maxBytes;
  }

  get isExceeded(): boolean {
    return this.#freeBytes < 0;
  }

  add(key: string, valueBytes: number): void {
    this.#freeBytes -= 3 * key.length + valueBytes + entryOverheadBytes;
    this.#unmeasured.push(key);
    if (!this.isExceeded) return;
    for (const one of this.#unmeasured.splice(0)) this.#freeBytes += 3 * one.length - utf8Bytes(one);
  }
}
