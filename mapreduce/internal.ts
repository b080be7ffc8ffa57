/**
 * What the shell uses of MapReduce beyond its public API.
 *
 * @module
 */
export { CompressionError, decompressed } from "./input/compression.ts";
