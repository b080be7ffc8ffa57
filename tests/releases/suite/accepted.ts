/**
 * The released tests that may fail against this code. A regression does not belong here.
 *
 * @module
 */

/** The release whose tests run. It changes when work on the next one begins, so that recording hides nothing. */
export const release = "0.11.0";

const commitNotice = "It expects the exact messages, and a leader now announces a commit with an extra heartbeat.";

/** The reason for each failure: `{ "tests/…_test.ts": { "the name that the check prints": "The reason." } }`. */
export const acceptedFailures: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "tests/e2e/commands/guard_long_test.ts": {
    "guard: the program gets every variable, including those that a shell drops or resets":
      "It also parses standard error as JSON, where `connect` now warns of a program that opens no database.",
  },
  "tests/kv/connect/http_test.ts": {
    "KV Connect over HTTP: a connection that has reached its watch limit cannot open a new watch until it closes one":
      "The message wrongly gave the limit to the program, instead of each Deno.openKv().",
  },
  "tests/raft/common/ports/read_slice_test.ts": {
    "read slice: waiting selectors see a whole state across a snapshot, and end when the node closes":
      "It relies on its seed's schedule. A stale read now also sees the snapshot before the entry that follows it.",
  },
  "tests/raft/core/pinned_log_test.ts": {
    "at most half of maxUncommittedBytes is in flight to a follower": commitNotice,
    "loaded entries are dropped if the follower has advanced meanwhile": commitNotice,
  },
  "tests/raft/core/scenarios_test.ts": {
    "scenario election.txt": commitNotice,
    "scenario figure_8.txt": commitNotice,
    "scenario leader_gone.txt": commitNotice,
    "scenario leadership_transfer.txt": commitNotice,
    "scenario log_repair.txt": commitNotice,
    "scenario read_index.txt": commitNotice,
    "scenario snapshot.txt": commitNotice,
  },
  "tests/simulation/operations/generators_test.ts": {
    "operations scenario: every public method has a generator": "It lists the Clerk's methods, and `queue` is new.",
  },
};
