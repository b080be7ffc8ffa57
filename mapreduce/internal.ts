/**
 * What the shell uses of MapReduce beyond its public API.
 *
 * @module
 */
export { CompressionError, compressionOf, decompressed } from "./input/compression.ts";
