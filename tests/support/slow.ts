/**
 * Marks the tests that need only Deno, but take too long for the quick run. `deno task test` leaves them out when it is
 * given neither a path nor a filter, and `deno task test --slow` leaves out the quick ones.
 *
 * @module
 */
import process from "node:process";

let isRegisteringSlowTest = false;

/** Whether this run leaves out the test that is being registered, because it is a quick one. */
export function skipsAsQuick(): boolean {
  return process.env.SKIP_QUICK_TESTS === "1" && !isRegisteringSlowTest;
}

/** Marks the tests of any function that registers them: `slow(test)("name", body)`. */
export function slow<Register>(register: Register): Register {
  if (process.env.SKIP_SLOW_TESTS === "1") return (() => {}) as Register;
  if (process.env.SKIP_QUICK_TESTS !== "1") return register;
  return ((...parts: unknown[]): void => {
    isRegisteringSlowTest = true;
    (register as (...parts: unknown[]) => void)(...parts);
    isRegisteringSlowTest = false;
  }) as Register;
}

/** `Deno.test` for a slow test. `deno fmt` lays out a call as a test only under the name `test`. */
slow.test = slow(Deno.test);
