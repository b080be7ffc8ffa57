/**
 * Bugs in configuration changes and leadership transfer.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const log = "raft/core/log.ts";
const leader = "raft/core/leader.ts";

export const membershipMutants: readonly Mutant[] = [
  {
    name: "change-without-joint-consensus",
    origin: "thesis 4.3; Ongaro, raft-dev 2015",
    knownBug: 1,
    file: leader,
    find: "return appendConfiguration(state, leadership, joint, clusterTimeMs, elapsedMs);",
    replace: "return appendConfiguration(state, leadership, { ...joint, outgoing: [] }, clusterTimeMs, elapsedMs);",
    whyItMatters: "the old and the new voters each elect a leader",
  },
  {
    name: "joint-consensus-of-one-majority",
    origin: "thesis 4.3: agreement requires separate majorities from both configurations",
    knownBug: 1,
    file: "raft/core/configuration.ts",
    find: "return outgoing.length === 0 ? reached : Math.min(reached, majorityMin(outgoing, valueOf));",
    replace: "return reached;",
    whyItMatters: "the old and the new voters each elect a leader",
  },
  {
    name: "change-during-a-change",
    origin: "thesis 4.3: one change at a time",
    knownBug: 1,
    file: leader,
    find: "if (isUndecided || isJoint(log.configuration)) return",
    replace: "if (isUndecided && log.commitIndex < 0) return",
    also: [{
      file: "raft/core/configuration.ts",
      find: `  invariant(!isJoint(current), "a joint configuration must be left before the next change");\n`,
      replace: "",
    }],
    whyItMatters: "a change is committed by a majority of a different configuration than the one in which it started",
    focus: "members",
  },
  {
    name: "configuration-active-when-committed",
    origin: "thesis 4.1: a server uses the latest configuration in its log; etcd",
    knownBug: 2,
    file: log,
    find: "return this.#configurations.active;",
    replace: "return this.#configurations.at(this.#commitIndex);",
    whyItMatters: "nodes that missed the commit elect a leader under an outdated configuration",
  },
  {
    name: "configuration-kept-at-truncation",
    origin: "thesis 4.1: a server that deletes a configuration from its log falls back to the previous one",
    knownBug: 2,
    file: log,
    find: "    this.#configurations.truncateFrom(index);\n",
    replace: "",
    whyItMatters: "a node uses a configuration that was never committed",
    provokes: ["configuration-matches-log"],
  },
  {
    name: "non-voter-campaigns",
    origin: "hashicorp/raft 398",
    knownBug: 11,
    file: "raft/core/state.ts",
    find: "if (isVoter(log.configuration, config.id)) return true;",
    replace: "if (config.id.length > 0) return true;",
    whyItMatters: "a removed node or a learner becomes leader",
    provokes: ["candidate-is-voter"],
  },
  {
    name: "joint-configuration-never-left",
    origin: "thesis 4.3: once C-old,new is committed, the leader appends C-new",
    file: leader,
    find: "if (isJoint(log.configuration)) appendConfiguration(state, leadership, leaveJoint(log.configuration), 0);",
    replace: "if (isJoint(log.configuration)) return;",
    whyItMatters: "every quorum depends on the removed nodes forever",
  },
  {
    name: "snapshot-with-an-old-configuration",
    origin: "thesis 5: the snapshot includes the latest configuration",
    knownBug: 12,
    file: "raft/node/apply.ts",
    find: `if (entry.kind === "configuration") this.#configuration = entry.configuration;`,
    replace: "",
    whyItMatters: "a restarted node computes quorums from an outdated configuration",
  },
  {
    name: "restored-configuration-ignored",
    origin: "paper Figure 13, receiver step 8: load the snapshot's cluster configuration",
    knownBug: 12,
    file: log,
    find: `    this.#configurations.truncateFrom(0);
    this.#configurations.append(index, snapshot.configuration);
    this.#configurations.compactTo(index);
    this.#snapshot = snapshot;`,
    replace: "    this.#snapshot = snapshot;",
    whyItMatters: "a node that caught up from a snapshot computes quorums from an outdated configuration",
  },
  {
    name: "new-member-gets-nothing",
    origin: "thesis 4.1: the leader replicates to the servers of the latest configuration",
    file: leader,
    find: "if (!progress.has(id)) progress.set(id, new Progress(id, index));",
    replace: "if (progress.has(id)) progress.set(id, new Progress(id, index));",
    whyItMatters: "a change that needs the new member's vote is never committed",
  },
];
