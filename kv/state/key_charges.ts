/**
 * The charges of keys and their values, from cluster version 12 on. Replicated; `memory.ts` has the invariants.
 *
 * An *index entry* is any key that begins with a *stem* (`packed/stems.ts`). Leaves store a stem once, so it is charged once.
 * No set of keys is charged more than before version 12: a stem and its first entry have an overhead of 132, not 144.
 *
 * @module
 */
import { emptyHash, hashUnit, type Value } from "../values.ts";
import { type BorrowedEntry, IdEntry } from "./entry.ts";
import { stemLengthOf } from "./packed/stems.ts";
import { utf8Bytes } from "../../raft/common/encoding/fields.ts";

const keyOverhead = 48;
const indexEntryOverhead = 32;
const stemOverhead = 100;

/** A key, with what its charge and the store's hash need of it. */
export class MeasuredKey {
  readonly text: string;
  /** The size in UTF-8. */
  readonly bytes: number;
  /** See `continueHash`. */
  readonly hash: number;
  /** "" unless the key is an index entry. */
  readonly stem: string;
  readonly stemBytes: number;

  constructor(text: string) {
    let hash = emptyHash;
    let allUnits = 0;
    // Every write reads its key, so one loop serves the hash and the size.
    for (let at = 0; at < text.length; at++) {
      const unit = text.charCodeAt(at);
      allUnits |= unit;
      hash = hashUnit(hash, unit);
    }
    this.text = text;
    this.bytes = allUnits < 0x80 ? text.length : utf8Bytes(text);
    this.hash = hash;
    this.stem = stemOf(text);
    this.stemBytes = this.bytes === text.length ? this.stem.length : utf8Bytes(this.stem);
  }

  /** Returns the charge of the key with a value of this size, without the stem. */
  chargeWith(valueBytes: number): number {
    return this.bytes + valueBytes + (this.stemBytes === 0 ? keyOverhead : indexEntryOverhead - this.stemBytes);
  }

  /** Like {@link chargeWith}, for an entry of the store; 0 for none. */
  chargeOf(entry: BorrowedEntry | undefined): number {
    if (entry === undefined) return 0;
    return this.chargeWith(entry instanceof IdEntry ? 0 : entry.bytes);
  }
}

/** A run of entries gets the same string, which a `Map` need not hash again. */
let lastStem = "";

/** Returns a key's stem, or "". */
export function stemOf(key: string): string {
  const length = stemLengthOf(key);
  if (length === 0) return "";
  const stem = key.slice(0, length);
  if (stem !== lastStem) lastStem = stem;
  return lastStem;
}

/** Whether a key is an index entry that ends with its value, which then costs nothing. */
export function holdsId({ text, stemBytes }: MeasuredKey, value: Value): boolean {
  return stemBytes > 0 && typeof value === "string" && value !== "" && text.endsWith(value);
}

/** Returns how the charge of a stem changes with the number of its entries. */
export function stemChargeBetween(stem: string, countBefore: number, countAfter: number): number {
  const sign = Math.sign(countAfter) - Math.sign(countBefore);
  return sign === 0 ? 0 : sign * (utf8Bytes(stem) + stemOverhead);
}
