/**
 * All invariants of a run.
 *
 * @module
 */
import type { CommittedLog } from "../checks/committed_log.ts";
import type { NodeView } from "../checks/node_view.ts";
import { commitAgreement } from "./commit_agreement.ts";
import { commitRule } from "./commit_rule.ts";
import { candidateIsVoter, configurationMatchesLog } from "./configurations.ts";
import { durableLog } from "./durable_log.ts";
import { durableVote } from "./durable_vote.ts";
import { electionSafety } from "./election_safety.ts";
import { exactlyOnce } from "./exactly_once.ts";
import type { Invariant } from "./invariant.ts";
import { keyVersions } from "./key_versions.ts";
import { leaderAppendOnly } from "./leader_append_only.ts";
import { leaderCompleteness } from "./leader_completeness.ts";
import { leaderLease } from "./leader_lease.ts";
import { leasePromise } from "./lease_promise.ts";
import { logBound } from "./log_bound.ts";
import { logMatching } from "./log_matching.ts";
import { monotonicCommit } from "./monotonic_commit.ts";
import { nodeState, nodeStep } from "./node_consistency.ts";
import { type IsRequested, nonVoters } from "./non_voters.ts";
import { randomTimeouts } from "./random_timeouts.ts";
import { replicaState } from "./replica_state.ts";
import { stateMachineSafety } from "./state_machine_safety.ts";
import { versions } from "./versions.ts";

/** The dependencies of the invariants. */
export interface InvariantContext {
  readonly committed: CommittedLog;
  /** Returns the latest incarnation of a node. An incarnation is one run of its process, from start to exit. */
  readonly viewOf: (id: string) => NodeView | undefined;
  /** Whether a node holds a leader lease at this moment. */
  readonly holdsLease: (node: NodeView) => boolean;
  /** The nodes that currently hold a leader lease. */
  readonly leaseHolders: () => readonly NodeView[];
  readonly isRequested: IsRequested;
  /** Called when a duplicate write was answered with the original result. */
  readonly onRepeat: () => void;
  /** The nodes' snapshot threshold, in bytes; see `MachineOptions`. */
  readonly maxRaftState: number;
  /** Whether that is the minimum of the default threshold. */
  readonly hasProportionalSnapshots?: boolean | undefined;
  /** Returns the highest cluster version that an incarnation supports, given its `NodeView.label`. */
  readonly versionOf: (label: string) => number;
  /** Whether nodes may be downgraded to an older release. */
  readonly allowsDowngrades: boolean;
}

/**
 * Creates the invariants for one run. The more specific invariants come first, so that a report names the most precise
 * violation.
 */
export function allInvariants(context: InvariantContext): Invariant[] {
  const { committed, viewOf, onRepeat, maxRaftState, versionOf, allowsDowngrades } = context;
  return [
    electionSafety(),
    leaderLease(context),
    leasePromise(viewOf),
    leaderCompleteness(committed),
    leaderAppendOnly(),
    logMatching(),
    commitRule(committed, viewOf),
    commitAgreement(committed),
    monotonicCommit(),
    configurationMatchesLog(committed),
    candidateIsVoter(),
    nonVoters(context.isRequested),
    randomTimeouts(),
    durableVote(),
    durableLog(),
    stateMachineSafety(),
    exactlyOnce(onRepeat),
    keyVersions(),
    versions(versionOf, allowsDowngrades),
    replicaState(),
    logBound(maxRaftState, context.hasProportionalSnapshots === true),
    nodeState(),
    nodeStep(),
  ];
}
