/**
 * Stands in for `@std/encoding` where JSR cannot be reached: hex and base64, using the methods of `Uint8Array`.
 *
 * @module
 */
export { decodeHex, encodeHex } from "./hex.ts";
export { decodeBase64 } from "./base64.ts";
