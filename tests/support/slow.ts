/**
 * Marks the tests that need only Deno, but take too long for the quick run. `deno task test` leaves them out when it is
 * given neither a path nor a filter.
 *
 * @module
 */
import process from "node:process";

/** Marks the tests of any function that registers them: `slow(test)("name", body)`. */
export function slow<Register>(register: Register): Register {
  return process.env.SKIP_SLOW_TESTS === "1" ? (() => {}) as Register : register;
}

/** `Deno.test` for a slow test. `deno fmt` lays out a call as a test only under the name `test`. */
slow.test = slow(Deno.test);
