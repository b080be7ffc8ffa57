/**
 * Computes a digest of an arbitrary state machine result. Equal values have equal digests on every node. Different
 * values have different digests, provided that the digest covers the difference. The probability of a collision is
 * about 2^-32.
 *
 * The digest covers numbers, strings, booleans, bigints, null and undefined, bytes, dates, arrays, maps, sets and the
 * enumerable properties of other objects. It ignores the order of properties and of the items in maps and sets. It does
 * not cover functions, symbols or private fields. Computing the digest must be cheaper than producing the result, so
 * the digest covers only part of a large result: {@link maxItems} items, {@link maxDepth} levels, and the length, start
 * and end of a long string or byte array.
 *
 * @module
 */
import { finishMix, mixWord } from "../../common/encoding/checksums.ts";

const maxItems = 256;
const maxDepth = 8;
/** Number of code units or bytes hashed at each end of a long string or byte array. Short values are hashed in full. */
const edgeUnits = 256;

/** The initial value of each type's digest. */
const seeds = {
  undefined: 0x1f,
  null: 0x2f,
  true: 0x3f,
  false: 0x4f,
  number: 0x5f,
  string: 0x6f,
  bytes: 0x7f,
  array: 0x8f,
  object: 0x9f,
  bigint: 0xaf,
  opaque: 0xbf,
} as const;

const float = new DataView(new ArrayBuffer(8));

/** Returns the digest of `value`, a signed 32-bit integer. */
export function digestOf(value: unknown, depth: number = maxDepth): number {
  switch (typeof value) {
    case "number":
      return digestOfNumber(value);
    case "string":
      return digestOfString(value);
    case "boolean":
      return value ? seeds.true : seeds.false;
    case "undefined":
      return seeds.undefined;
    case "bigint":
      return mixWord(seeds.bigint, digestOfString(String(value)));
    case "object":
      if (value === null) return seeds.null;
      return depth === 0 ? seeds.opaque : digestOfObject(value, depth - 1);
    default:
      return seeds.opaque;
  }
}

function digestOfNumber(value: number): number {
  // Fast path for small integers. -0 differs from 0, and all NaNs are equal.
  if ((value | 0) === value && !Object.is(value, -0)) return mixWord(seeds.number, value);
  float.setFloat64(0, Number.isNaN(value) ? NaN : value);
  return mixWord(mixWord(seeds.number, float.getInt32(0)), float.getInt32(4));
}

function digestOfString(text: string): number {
  return digestOfUnits(mixWord(seeds.string, text.length), text.length, (at) => text.charCodeAt(at));
}

function digestOfBytes(bytes: Uint8Array): number {
  return digestOfUnits(mixWord(seeds.bytes, bytes.length), bytes.length, (at) => bytes[at] ?? 0);
}

function digestOfUnits(seed: number, length: number, unitAt: (at: number) => number): number {
  const isLong = length > 2 * edgeUnits;
  let state = seed;
  for (let at = 0; at < (isLong ? edgeUnits : length); at++) state = Math.imul(state ^ unitAt(at), 0x01000193);
  for (let at = isLong ? length - edgeUnits : length; at < length; at++) {
    state = Math.imul(state ^ unitAt(at), 0x01000193);
  }
  return finishMix(state);
}

function digestOfObject(value: object, depth: number): number {
  if (Array.isArray(value)) return digestOfArray(value, depth);
  if (value instanceof Uint8Array) return digestOfBytes(value);
  if (value instanceof Date) return mixWord(seeds.object, digestOfNumber(value.getTime()));
  if (value instanceof Map || value instanceof Set) return digestOfItems(value, depth);
  return digestOfProperties(value, depth);
}

function digestOfArray(items: readonly unknown[], depth: number): number {
  let state = mixWord(seeds.array, items.length);
  const end = Math.min(items.length, maxItems);
  for (let at = 0; at < end; at++) state = mixWord(state, digestOf(items[at], depth));
  return state;
}

/**
 * Sums the items' digests, so that the sum does not depend on their order. Each digest is first scrambled with
 * `finishMix`, so that swapping the values of two map keys changes the sum.
 */
function digestOfItems(items: ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>, depth: number): number {
  let sum = mixWord(seeds.object, items.size);
  // Hash only the size of a large collection. Hashing its first items would make the digest depend on the insertion
  // order.
  if (items.size > maxItems) return sum;
  for (const item of items) sum = (sum + finishMix(digestOf(item, depth))) | 0;
  return sum;
}

function digestOfProperties(value: object, depth: number): number {
  const properties: readonly (readonly [string, unknown])[] = Object.entries(value);
  if (properties.length > maxItems) return mixWord(seeds.object, properties.length);
  let sum: number = seeds.object;
  for (const [name, item] of properties) {
    sum = (sum + finishMix(mixWord(digestOfString(name), digestOf(item, depth)))) | 0;
  }
  return sum;
}
