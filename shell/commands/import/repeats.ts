/**
 * Finds a key that a file gives two values, in a bounded amount of memory.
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

/** The table grows from 4 KiB to 32 MiB. */
const firstSlots = 2 ** 8;
const defaultSlots = 2 ** 21;

/** Checks the entries of one pass over a file. */
export class Repeats {
  readonly #slots: number;
  #table: Int32Array;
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
    this.#table = new Int32Array(Math.min(slots, firstSlots) * slotLength);
    this.#part = part;
    this.#parts = parts;
  }

  /** Throws if an earlier line has given the entry's key another value. */
  add(entry: ImportedEntry, line: number): void {
    // Deno.openKv keys have a separate namespace, and come last in an export.
    const key = "openKv" in entry ? `\uffff${entry.openKv.key}` : entry.key;
    const earlier = this.findOther(key, "openKv" in entry ? entry.openKv.data : entry.value, line);
    if (earlier === null) return;
    const name = "openKv" in entry ? "its key" : `the key ${quote(key)}`;
    throw lineError(line, `${name} has another value on line ${earlier}; remove one, or give --last-wins`);
  }

  /** Adds a key, and returns the line that has given it another value. With a null value, every repeat counts. */
  findOther(key: string, data: string | Uint8Array | null, line: number): number | null {
    this.#lastKey = this.#lastKey !== null && key > this.#lastKey ? key : null;
    this.#count++;
    const first = hashOf(key, 0x9e3779b1);
    const second = hashOf(key, 0x5bd1e995);
    if ((second >>> 0) % this.#parts !== this.#part) return null;
    const value = data === null ? 0 : hashOf(data, 0x9e3779b1);
    const table = this.#table;
    const mask = table.length - 1;
    let at = first * slotLength & mask;
    for (; table[at] !== 0; at = at + slotLength & mask) {
      if (table[at + 1] !== first || table[at + 2] !== second) continue;
      return data !== null && table[at + 3] === value ? null : table[at] as number;
    }
    table[at] = line;
    table[at + 1] = first;
    table[at + 2] = second;
    table[at + 3] = value;
    this.#used++;
    const slots = table.length / slotLength;
    if (slots < this.#slots && this.#used > slots / 2) this.#grow(Math.min(4 * slots, this.#slots));
    if (this.#used < this.#slots * 7 / 8) return null;
    this.#table.fill(0);
    this.#used = 0;
    this.#isComplete = false;
    return null;
  }

  #grow(slots: number): void {
    const old = this.#table;
    const table = new Int32Array(slots * slotLength);
    const mask = table.length - 1;
    for (let from = 0; from < old.length; from += slotLength) {
      if (old[from] === 0) continue;
      let at = (old[from + 1] as number) * slotLength & mask;
      while (table[at] !== 0) at = at + slotLength & mask;
      for (let part = 0; part < slotLength; part++) table[at + part] = old[from + part] as number;
    }
    this.#table = table;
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
