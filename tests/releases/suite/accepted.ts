/**
 * The released tests that may fail against this code. A regression does not belong here.
 *
 * @module
 */

/** The release whose tests run. It changes when work on the next one begins, so that recording hides nothing. */
export const release = "0.11.0";

/** The reason for each failure: `{ "tests/…_test.ts": { "the name that the check prints": "The reason." } }`. */
export const acceptedFailures: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "tests/simulation/operations/generators_test.ts": {
    "operations scenario: every public method has a generator": "It lists the Clerk's methods, and `queue` is new.",
  },
};
