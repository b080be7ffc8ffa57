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
 * Maximum number of items in one array, and also in a whole value. Each array element, map key and map value counts as
 * an item. A one-byte item takes about forty bytes on the heap, so this maximum limits the memory that a hostile frame
 * can consume.
 */
export const maxItems = 65_536;

/** Thrown when the input is not valid CBOR of the subset, or when the subset cannot express a value. */
export class CborError extends Error {
  override readonly name = "CborError";
}
