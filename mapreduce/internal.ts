/**
 * What the shell uses of MapReduce beyond its public API.
 *
 * @module
 */
export { formatOf } from "./input/compression.ts";
