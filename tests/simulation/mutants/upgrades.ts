/**
 * Bugs in what a leader may write while its cluster runs a mix of releases.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const decision = "raft/members/next_membership.ts";

export const upgradeMutants: readonly Mutant[] = [
  {
    name: "one-old-member-overlooked",
    origin: "a leader uses a new feature only when all members support it",
    file: decision,
    find: "const older = members.filter((id) => isHeard(id) && versionOf(id) < version);",
    replace: "const older = members.filter((id) => isHeard(id) && versionOf(id) < version).slice(1);",
    whyItMatters: "the older member cannot read the log and stops serving",
    focus: "upgrades",
    provokes: ["versions"],
  },
  {
    name: "silent-member-taken-for-new",
    origin: "a member that is down may come back with its old release",
    file: decision,
    find: "const silent = members.filter((id) => !isHeard(id));",
    replace: "const silent = members.filter((id) => !isHeard(id)).slice(0, 0);",
    whyItMatters: "the member cannot read the log when it comes back",
    focus: "upgrades",
  },
  {
    name: "new-command-written-at-once",
    origin: "the configuration raises the cluster version before any newer command is written",
    file: "raft/embed/replicated_state_machine.ts",
    find: "if (since > this.node.clusterVersion) {",
    replace: "if (since === Infinity) {",
    whyItMatters: "the first new command stops every older node",
    focus: "upgrades",
  },
];
