/**
 * The code of keys in a slab. Its bytes sort as the UTF-16 code units do, which those of UTF-8 do not, and it can hold
 * the lone surrogate of a range's bound. A well-formed key takes exactly its UTF-8 size.
 *
 * | code unit | bytes |
 * |---|---|
 * | up to 0x7f | the unit |
 * | up to 0x7ff | 0x80 to 0x87 for its high byte; its low byte |
 * | up to 0xd7ff | 0x88; its high byte; its low byte |
 * | a surrogate | 0xd8 to 0xdf, which is its high byte; its low byte |
 * | from 0xe000 | 0xe0; its high byte; its low byte |
 *
 * @module
 */

const twoByteLead = 0x80;
const belowSurrogatesLead = 0x88;
const aboveSurrogatesLead = 0xe0;

const isSurrogate = (unit: number): boolean => unit >= 0xd800 && unit <= 0xdfff;

/** Up to this length, a loop is faster than the regular expression. */
const maxLoopLength = 16;
const nonAscii = /[\u0080-\uffff]/;

/** Returns the size of the code for a range of a key's units. */
export function codeSize(key: string, from: number, until: number): number {
  let size = until - from;
  if (size > maxLoopLength && !nonAscii.test(key)) return size;
  for (let at = from; at < until; at++) {
    const unit = key.charCodeAt(at);
    if (unit >= 0x80) size += unit < 0x800 || isSurrogate(unit) ? 1 : 2;
  }
  return size;
}

/** Writes the code for a range of a key's units at `start`. Returns where it ends. */
export function writeCode(key: string, from: number, until: number, bytes: Uint8Array, start: number): number {
  let end = start;
  for (let at = from; at < until; at++) {
    const unit = key.charCodeAt(at);
    if (unit >= 0x80) {
      if (unit >= 0x800 && !isSurrogate(unit)) bytes[end++] = unit < 0xd800 ? belowSurrogatesLead : aboveSurrogatesLead;
      bytes[end++] = (unit < 0x800 ? twoByteLead : 0) + (unit >>> 8);
    }
    bytes[end++] = unit;
  }
  return end;
}

/** Decodes the first `size` bytes. */
export function readCode(bytes: Uint8Array, size: number): string {
  const units: number[] = [];
  for (let at = 0; at < size;) {
    const lead = bytes[at++] ?? 0;
    if (lead < twoByteLead) {
      units.push(lead);
      continue;
    }
    let high = lead < belowSurrogatesLead ? lead - twoByteLead : lead;
    if (lead === belowSurrogatesLead || lead === aboveSurrogatesLead) high = bytes[at++] ?? 0;
    units.push(high << 8 | (bytes[at++] ?? 0));
  }
  return String.fromCharCode(...units);
}
