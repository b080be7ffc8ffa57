/**
 * Stands in for `@std/encoding` where JSR cannot be reached: hex, using the methods of `Uint8Array`.
 *
 * @module
 */
export { decodeHex, encodeHex } from "./hex.ts";
