/**
 * The released tests that may fail against this code. A regression does not belong here.
 *
 * @module
 */

/** The release whose tests run. It changes when work on the next one begins, so that recording hides nothing. */
export const release = "0.14.0";

/** `{ "tests/…_test.ts": { "the name that the check prints": "The reason." } }` */
type Reasons = Readonly<Record<string, Readonly<Record<string, string>>>>;

/** Tests with a race of their own, which may pass or fail. Today's form has the same assertions, without the race. */
export const racyTests: Reasons = {};

const loneWaitFor = "It expects no warning of a waitFor without graceMs, which is still ignored.";
const badGrace = "It expects close() to reject a bad graceMs and to stay open. It now warns, and closes.";

/** Tests that fail because of a deliberate change. */
export const acceptedFailures: Reasons = {
  "tests/kv/client/closing/graceful_close_test.ts": {
    "queue: without graceMs, a close is immediate, whatever else is passed": loneWaitFor,
    "sharded queue: without graceMs, a close is immediate, whatever else is passed": loneWaitFor,
    "queue: a bad graceMs is refused, and a bad waitFor causes a warning": badGrace,
  },
  "tests/kv/client/queue/endings_test.ts": {
    "queue: close() works as a listener, and refuses a bad grace period": badGrace,
  },
  "tests/kv/server/graceful_close_test.ts": {
    "graceful close: a plain close leaves the Clerks open, and a later graceful one does not wait":
      "It expects a graceful close after a plain one to leave the Clerks running.",
    "graceful close: a voter does not stay for a dead worker, or for a queue that it has not opened":
      "It expects a voter without a queue to leave at once. It now stays 0.6 s, for the other instances.",
    "graceful close: after a graceful close of the server has begun, plain closes and disposals wait":
      "It expects a Clerk's disposal to wait for its server's stop, which may be waiting for that disposal.",
  },
  "tests/raft/rsm/machine/elastic_log_test.ts": {
    "under heavy writes the pause lasts for a longer log, unless the threshold is given or the state is durable":
      "A snapshot is now postponed if the last one ended less than 30 times its duration ago.",
  },
};
