/**
 * The released tests that may fail against this code. A regression does not belong here.
 *
 * @module
 */

/** The release whose tests run. It changes when work on the next one begins, so that recording hides nothing. */
export const release = "0.12.0";

const askLeader = "It uses the shell's internal `askThroughServers`, which `askLeader` has replaced.";
const deadWorkersJob = "It expects no report, and `onError` now gets the job of a dead worker.";
const olderChecker = "Its checker takes the type parameter of `putJson` and the conditional type of `Queue.work` for " +
  "narrowings. `put_json_types_test.ts` and `earlier_programs_test.ts` compile the released uses.";

/** `{ "tests/…_test.ts": { "the name that the check prints": "The reason." } }` */
type Reasons = Readonly<Record<string, Readonly<Record<string, string>>>>;

/** Tests with a race of their own, which may pass or fail. Today's form has the same assertions, without the race. */
export const racyTests: Reasons = {};

/** Tests that fail because of a deliberate change. */
export const acceptedFailures: Reasons = {
  "tests/kv/client/queue/input_test.ts": {
    "queue: bad data, ids and options change nothing":
      "It expects an error for a negative `delayMs`, which counts as zero.",
  },
  "tests/kv/client/queue/worker_test.ts": {
    "queue: a later worker fails the attempts of dead ones, and deletes their keys": deadWorkersJob,
    "sharded queue: a later worker fails the attempts of dead ones, and deletes their keys": deadWorkersJob,
  },
  "tests/raft/core/scenarios_test.ts": {
    "scenario read_index.txt": "It records the round of heartbeats that a follower's read no longer needs.",
  },
  "tests/releases/api_test.ts": {
    "API of 0.9.0: no export, member, parameter or option is removed or narrowed": olderChecker,
    "API of 0.10.0: no export, member, parameter or option is removed or narrowed": olderChecker,
    "API of 0.11.0: no export, member, parameter or option is removed or narrowed": olderChecker,
    "API of 0.12.0: no export, member, parameter or option is removed or narrowed": olderChecker,
  },
  "tests/shell/commands/members_test.ts": {
    "status --check: fails for a degraded store, also if only a follower of a shard group is named": askLeader,
    "status --check: ignores another cluster at the address of a group's leader, and uses a relay": askLeader,
  },
  "tests/shell/common/session_test.ts": {
    "a shell gets the leader's status through a follower": askLeader,
  },
};
