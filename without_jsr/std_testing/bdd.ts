/**
 * Stands in for `@std/testing/bdd` where JSR cannot be reached.
 *
 * @module
 */
export { beforeEach, describe, it } from "node:test";
