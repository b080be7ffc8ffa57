/**
 * The released tests that may fail against this code. A regression does not belong here.
 *
 * @module
 */

/** The release whose tests run. It changes when work on the next one begins, so that recording hides nothing. */
export const release = "0.13.0";

/** `{ "tests/…_test.ts": { "the name that the check prints": "The reason." } }` */
type Reasons = Readonly<Record<string, Readonly<Record<string, string>>>>;

/** Tests with a race of their own, which may pass or fail. Today's form has the same assertions, without the race. */
export const racyTests: Reasons = {};

/** Tests that fail because of a deliberate change. */
export const acceptedFailures: Reasons = {
  "tests/kv/shards/stalls_test.ts": {
    "stalled shards: a shard that has not yet reached its owner can be moved on":
      "It expects no warning of a move from a dead group, whose sizes cannot be checked.",
  },
  "tests/raft/common/ports/cancellable_test.ts": {
    "withSignal: gives Node no cause to warn of too many listeners, on either signal":
      "It expects no listener on the caller's signal. All running iterators now share one, of which Node does not warn.",
  },
};
