/**
 * What the shell uses of MapReduce beyond its public API.
 *
 * @module
 */
export { formatOf } from "./compression.ts";
