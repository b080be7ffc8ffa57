/**
 * Stands in for `@std/assert` where JSR cannot be reached: the assertions that the tests use, built on `node:assert`.
 *
 * Where the stand-in differs from the real package, it is stricter, so that a test that passes here also passes with
 * the real package. For example, `0` and `-0` are different values here, and an object without a prototype differs from
 * a plain object.
 *
 * @module
 */
export { AssertionError } from "./assertion_error.ts";
export { assertArrayIncludes, assertEquals, assertNotEquals } from "./equality.ts";
export { assertRejects, assertThrows } from "./errors.ts";
export {
  assertAlmostEquals,
  assertGreater,
  assertGreaterOrEqual,
  assertLess,
  assertLessOrEqual,
  assertMatch,
  assertStringIncludes,
} from "./comparison.ts";
export { assert, assertInstanceOf, assertNotStrictEquals, assertStrictEquals } from "./truth.ts";
