/**
 * The released tests that may fail against this code. A regression does not belong here.
 *
 * @module
 */

/** The release whose tests run. It changes when work on the next one begins, so that recording hides nothing. */
export const release = "0.11.0";

const commitNotice = "It expects the exact messages, and a leader now announces a commit with an extra heartbeat.";
const newQueries = "It lists all kinds of queries, and the two that report expiry are new.";
const clusterId = "It dials through the internal `Connections` without the cluster id, which is now required.";
const bundlesSurvey = "It bundles the released cluster_survey_test.ts, which imports a module that has moved.";
const connectedPeers = "Its node reports connections to the peers that it expects the notice to count as down.";

/** `{ "tests/…_test.ts": { "the name that the check prints": "The reason." } }` */
type Reasons = Readonly<Record<string, Readonly<Record<string, string>>>>;

/** Tests with a race of their own, which may pass or fail. Today's form has the same assertions, without the race. */
export const racyTests: Reasons = {
  "tests/shell/cli/wrong_values_test.ts": {
    "disk export: warns that a wrong value may have displaced the last writes to a full store":
      "A late snapshot can follow the deletion of the wrong value, and then there is nothing to warn of.",
  },
};

/** Tests that fail because of a deliberate change. */
export const acceptedFailures: Reasons = {
  "tests/e2e/commands/guard_long_test.ts": {
    "guard: the program gets every variable, including those that a shell drops or resets":
      "It also parses standard error as JSON, where `connect` now warns of a program that opens no database.",
  },
  "tests/kv/connect/http_test.ts": {
    "KV Connect over HTTP: a connection that has reached its watch limit cannot open a new watch until it closes one":
      "The message wrongly gave the limit to the program, instead of each Deno.openKv().",
  },
  "tests/kv/protocol_test.ts": {
    "protocol: every item has the documented bytes, and decodes to the same item": newQueries,
  },
  "tests/kv/shards/backup/source_test.ts": {
    "shards restore: a fetch is refused with the reason if the backup cannot be read, and can be retried": clusterId,
  },
  "tests/kv/shards/refusals_test.ts": {
    "group: refuses requests for another group's copy, or for bytes past the end of its own copy, and keeps that copy":
      clusterId,
  },
  "tests/kv/shards/server/access_long_test.ts": {
    "shards: the admin right is required to change groups, members or tokens, and to fetch a shard's data": clusterId,
    "shards: over TLS, groups authorize each other by certificate, and clients cannot fetch shards": clusterId,
  },
  "tests/raft/common/monitoring/alerts_and_dashboard_test.ts": {
    "docs/metrics.md lists every metric and every event, exactly as the code defines them":
      "The released page described the gauge of the store's size wrongly, and its help text has been corrected.",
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
  "tests/raft/rsm/service/client/servers/cluster_survey_test.ts": {
    "(the whole file)": "It imports an internal module that has moved. Today's file differs only in that import.",
  },
  "tests/runtimes/library_long_test.ts": {
    "quick: the library's tests pass on node@latest": bundlesSurvey,
    "quick: the library's tests pass on bun@latest": bundlesSurvey,
  },
  "tests/shell/common/waiting_test.ts": {
    "without a quorum, the notice says how many nodes answer and how many are needed": connectedPeers,
    "the notice does not count non-voters": connectedPeers,
    "the notice counts all members of the cluster, not only the listed servers": connectedPeers,
    "if the nodes can reach the leader but the client cannot, the notice does not blame the cluster":
      "It expects the advice to forward the leader's port, which a relay makes needless.",
  },
  "tests/simulation/operations/generators_test.ts": {
    "operations scenario: every public method has a generator": "It lists the Clerk's methods, and `queue` is new.",
    "operations scenario: every kind of operation and query has a generator": newQueries,
  },
};
