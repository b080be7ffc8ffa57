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

const renamedTestimony = "It spells the internal field `testimony.witnesses`, which is now `successor.givenNodes`.";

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
  "tests/raft/members/shared/cluster_rule_test.ts": {
    "cluster rule: use, if the survey has admitted its cluster":
      "It spells the internal field `isVouchedFor`, which is now `isAlreadyAdmitted`.",
    "cluster rule: use, if a given node belongs to it": renamedTestimony,
    "cluster rule: refuse, if it has another name": renamedTestimony,
    "cluster rule: use, if a given node has given way to it": renamedTestimony,
    "cluster rule: refuse, if the own cluster has a leader": renamedTestimony,
    "cluster rule: refuse, if it has run beside the own cluster": renamedTestimony,
    "cluster rule: use, if it runs on a member's directory": renamedTestimony,
    "cluster rule: use, if it is a recovery, and the given nodes wait": renamedTestimony,
    "cluster rule: refuse, if a given node is in the own cluster": renamedTestimony,
    "cluster rule: use, if no given node has survived": renamedTestimony,
    "cluster rule: a recovery is refused while a given node is a running member that does not know it":
      renamedTestimony,
  },
  "tests/raft/common/monitoring/alerts_and_dashboard_test.ts": {
    "docs/metrics.md lists every metric and every event, exactly as the code defines them":
      "It compares with the released page, whose descriptions of `fieldMissing` and `callRanTwice` were reworded.",
  },
  "tests/raft/server/start_and_close_test.ts": {
    "start and close: a joining group gets its shards soon after a restarted group's election":
      "It expects a join during the source's election, which now waits for the sizes and so ends about 100 ms later.",
  },
};
