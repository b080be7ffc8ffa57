/**
 * The charges of keys and their values, from cluster version 12 on. Replicated; `memory.ts` has the invariants.
 *
 * An *index entry* is any key that begins with a *stem* (`kv/stems.ts`). Leaves store a stem once, so it is charged once.
 * No set of keys is charged more than before version 12: a stem and its first entry have an overhead of 132, not 144.
 *
 * @module
 */
import { continueHash, emptyHash, hashUnit, type Value } from "../values.ts";
import { type BorrowedEntry, IdEntry } from "./entry.ts";
import { stemLengthOf } from "../stems.ts";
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

  /** A caller that has the hash of an ASCII key may pass it. */
  constructor(text: string, asciiHash?: number) {
    const stem = stemOf(text);
    let hash = asciiHash ?? stem.hash;
    let allUnits = 0;
    // Every write reads its key, so one loop serves the hash and the size.
    for (let at = asciiHash === undefined ? stem.text.length : text.length; at < text.length; at++) {
      const unit = text.charCodeAt(at);
      allUnits |= unit;
      hash = hashUnit(hash, unit);
    }
    this.text = text;
    this.bytes = allUnits < 0x80 ? stem.bytes + text.length - stem.text.length : utf8Bytes(text);
    this.hash = hash;
    this.stem = stem.text;
    this.stemBytes = stem.bytes;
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

interface Stem {
  readonly text: string;
  readonly bytes: number;
  readonly hash: number;
}

const noStem: Stem = { text: "", bytes: 0, hash: emptyHash };

/** A stem in use is measured once, and its entries get the same string, which a `Map` need not hash again. */
const recentStems = new Map<string, Stem>();
const maxRecentStems = 256;
let lastStem = noStem;

/** Returns a key's stem. Its text is "" if there is none. */
export function stemOf(key: string): Stem {
  const length = stemLengthOf(key);
  if (length === 0) return noStem;
  const text = key.slice(0, length);
  if (text !== lastStem.text) lastStem = recentStems.get(text) ?? addRecentStem(text);
  return lastStem;
}

function addRecentStem(text: string): Stem {
  const stem = { text, bytes: utf8Bytes(text), hash: continueHash(emptyHash, text) };
  if (recentStems.size >= maxRecentStems) recentStems.clear();
  recentStems.set(text, stem);
  return stem;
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
