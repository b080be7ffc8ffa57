/**
 * Mistakes in what a leader may write while nodes of several releases are in its cluster.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const decision = "raft/members/next_membership.ts";

export const upgradeMutants: readonly Mutant[] = [
  {
    name: "one-old-member-overlooked",
    origin: "a leader proposes what is new only when all members understand it",
    file: decision,
    find: "const older = members.filter((id) => isHeard(id) && versionOf(id) < version);",
    replace: "const older = members.filter((id) => isHeard(id) && versionOf(id) < version).slice(1);",
    whyItMatters: "the member that does not understand serves nothing any more",
    focus: "upgrades",
    provokes: ["versions"],
  },
  {
    name: "silent-member-taken-for-new",
    origin: "a member that is down may come back as what it was",
    file: decision,
    find: "const silent = members.filter((id) => !isHeard(id));",
    replace: "const silent = members.filter((id) => !isHeard(id)).slice(0, 0);",
    whyItMatters: "the member does not understand the log when it is back",
    focus: "upgrades",
  },
  {
    name: "new-command-written-at-once",
    origin: "the configuration says first that something newer may follow",
    file: "raft/embed/replicated_state_machine.ts",
    find: "if (since > this.node.clusterVersion) {",
    replace: "if (since > this.node.clusterVersion + 1) {",
    whyItMatters: "the first new command stops every older node",
    focus: "upgrades",
  },
];
