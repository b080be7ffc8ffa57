/**
 * What the shell uses of MapReduce beyond its public API.
 *
 * @module
 */
export { CompressionError, compressionOf, decompressed } from "./input/compression.ts";
export { splitInputs } from "./input/splits.ts";
export { submitTasks } from "./coordinator/coordinator_client.ts";
