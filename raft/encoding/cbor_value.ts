/**
 * Values and limits of the CBOR subset that `cbor.ts` describes.
 *
 * @module
 */

/** A value that can be encoded. */
export type CborValue =
  | null
  | boolean
  | number
  | string
  | Uint8Array
  | readonly CborValue[]
  | { readonly [key: string]: CborValue };

/** Maximum nesting depth of arrays and maps. The outermost array or map has depth 1. */
export const maxDepth = 16;

/**
 * Maximum number of items in an array, and in a whole value, counting array elements and map keys and values. A
 * one-byte item takes about forty bytes on the heap, so this limits the memory that a hostile frame can consume.
 */
export const maxItems = 65_536;

/** Thrown when bytes are outside the subset, or when the subset cannot express a value. */
export class CborError extends Error {
  override readonly name = "CborError";
}
