/**
 * Finds a key that a file gives two values, in a fixed amount of memory.
 *
 * A table remembers hashes of the keys and values. When it is full, it starts afresh. A file is then read again, for
 * one part of its keys at a time, unless they are sorted. A stream cannot be, so there, two lines that are more than a
 * million keys apart may go unnoticed.
 *
 * @module
 */
import { quote } from "../../../raft/internal.ts";
import { type ImportedEntry, lineError } from "./entries.ts";

/** A slot has four numbers: the line, which is 0 in a free slot, two hashes of the key, and one of the value. */
const slotLength = 4;

/** The table takes 32 MiB. */
const defaultSlots = 2 ** 21;

/** Checks the entries of one pass over a file. */
export class Repeats {
  readonly #slots: number;
  readonly #table: Int32Array;
  readonly #part: number;
  readonly #parts: number;
  #used = 0;
  #count = 0;
  #isComplete = true;
  /** The last key while the keys ascend, and afterwards null. */
  #lastKey: string | null = "";

  /** `slots` is a power of two. Only the keys of one of `parts` parts are checked. */
  constructor(slots = defaultSlots, part = 0, parts = 1) {
    this.#slots = slots;
    this.#table = new Int32Array(slots * slotLength);
    this.#part = part;
    this.#parts = parts;
  }

  /** Throws if an earlier line has given the entry's key another value. */
  add(entry: ImportedEntry, line: number): void {
    // Deno.openKv keys have a separate namespace, and come last in an export.
    const key = "openKv" in entry ? `\uffff${entry.openKv.key}` : entry.key;
    this.#lastKey = this.#lastKey !== null && key > this.#lastKey ? key : null;
    this.#count++;
    const first = hashOf(key, 0x9e3779b1);
    const second = hashOf(key, 0x5bd1e995);
    if ((second >>> 0) % this.#parts !== this.#part) return;
    const value = hashOf("openKv" in entry ? entry.openKv.data : entry.value, 0x9e3779b1);
    const table = this.#table;
    const mask = table.length - 1;
    let at = first * slotLength & mask;
    for (; table[at] !== 0; at = at + slotLength & mask) {
      if (table[at + 1] !== first || table[at + 2] !== second) continue;
      if (table[at + 3] === value) return;
      const name = "openKv" in entry ? "its key" : `the key ${quote(key)}`;
      throw lineError(line, `${name} has another value on line ${table[at]}; remove one, or give --last-wins`);
    }
    table[at] = line;
    table[at + 1] = first;
    table[at + 2] = second;
    table[at + 3] = value;
    this.#used++;
    if (this.#used < this.#slots * 7 / 8) return;
    table.fill(0);
    this.#used = 0;
    this.#isComplete = false;
  }

  /** After the first pass, yields a checker for each further pass that the file needs. */
  *furtherPasses(): Generator<Repeats> {
    if (this.#isComplete || this.#lastKey !== null) return;
    const parts = Math.ceil(this.#count / (this.#slots * 3 / 4));
    for (let part = 0; part < parts; part++) yield new Repeats(this.#slots, part, parts);
  }
}

/** A multiplicative hash of 32 bits. Each odd `factor` gives another. */
function hashOf(data: string | Uint8Array, factor: number): number {
  const isText = typeof data === "string";
  let hash = isText ? factor : ~factor;
  for (let at = 0; at < data.length; at++) {
    hash = Math.imul(hash ^ (isText ? data.charCodeAt(at) : data[at] ?? 0), factor);
    hash ^= hash >>> 15;
  }
  return hash;
}
