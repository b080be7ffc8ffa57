/**
 * The charges of the tables beside the keys. Replicated; `memory.ts` has the invariants.
 *
 * Each has a *compact* form from cluster version 12 on, and a *legacy* form before. The compact one is never higher, so
 * the switch fills no store. That undercharges two things by up to a third: a leased key of hundreds of bytes that
 * shares no prefix with its neighbours, and a long key of Deno KV that is mostly not ASCII.
 *
 * @module
 */
import { binaryOverheadBytes, keyOverheadBytes } from "../limits.ts";
import { utf8Bytes } from "../../raft/common/encoding/fields.ts";

/** A number of bytes in both forms. */
export interface Charge {
  readonly legacy: number;
  readonly compact: number;
}

/** The sum of a table's charges. */
export class ChargeTotal implements Charge {
  legacy = 0;
  compact = 0;

  /** If `sign` is -1, subtracts the charge. */
  add({ legacy, compact }: Charge, sign: 1 | -1): void {
    this.legacy += sign * legacy;
    this.compact += sign * compact;
  }
}

/** The charge of nothing. */
export const noCharge: Charge = { legacy: 0, compact: 0 };

/** Returns the charge of text with this many UTF-16 code units and UTF-8 bytes. */
export function legacyTextCharge(length: number, bytes: number): number {
  return bytes === length ? bytes : Math.max(bytes, 2 * length);
}

/** The overhead of listing a key in a map. */
const listing = { legacy: 96, compact: 32 };

function chargeOf(legacy: number, compact: number): Charge {
  return { legacy, compact: Math.min(legacy, compact) };
}

/** The TTL of a key is in two maps: by key, and by time. */
export function ttlCharge(key: string): Charge {
  const bytes = utf8Bytes(key);
  return chargeOf(2 * (legacyTextCharge(key.length, bytes) + listing.legacy), 2 * (bytes + listing.compact));
}

/** The lease of a key is in two maps: by key, and by lease. */
export function attachmentCharge(key: string): Charge {
  const bytes = utf8Bytes(key);
  return chargeOf(legacyTextCharge(key.length, bytes) + listing.legacy, 2 * (bytes + listing.compact));
}

/** An idempotency key is in two maps: by key, and by time. */
export function idempotencyCharge(key: string, recordBytes: number): Charge {
  const bytes = 2 * key.length + recordBytes;
  return chargeOf(bytes + 256, bytes + 96);
}

/** An entry of Deno KV. Its key has a character for each byte, and those beyond ASCII take two bytes in a leaf. */
export function openKvCharge(key: string, valueBytes: number, expires: boolean): Charge {
  const keyBytes = utf8Bytes(key);
  const legacy = key.length + keyOverheadBytes + valueBytes + binaryOverheadBytes;
  const compact = keyBytes + valueBytes + 56;
  if (!expires) return chargeOf(legacy, compact);
  return chargeOf(legacy + 2 * key.length + listing.legacy, compact + keyBytes + listing.compact);
}
