/**
 * Mistakes in who belongs to a cluster: how it is founded, who enters it, and what its leader changes.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const codec = "raft/encoding/entry_codec.ts";
const founding = "raft/members/bootstrap.ts";
const joining = "raft/members/discovery.ts";
const members = "raft/members/members.ts";
const next = "raft/members/next_membership.ts";

const mutants: readonly Mutant[] = [
  {
    name: "votes-counted-by-name",
    origin: "a vote is a promise that one directory keeps; TigerBeetle and etcd give a lost disk another identity",
    file: founding,
    find: "return `${name}${idMark}${randomText(random)}`;",
    replace: "return `${name}${idMark}${random.next() < 1 ? 0 : 1}`;",
    whyItMatters: "a node that has lost its disk helps to elect a leader without what it had acknowledged",
  },
  {
    name: "founder-not-looked-for",
    origin: "both ends must mean each other; Balsa's own",
    file: founding,
    find: "    if (!leadsToFounder) return refused(`its --peers do not lead to ${round.founder}`);\n",
    replace: "",
    whyItMatters: "a second process under the founder's name founds a cluster with the others",
    focus: "founding",
  },
  {
    name: "founded-before-all-agree",
    origin: "the quorum of a founding is all of its nodes",
    file: founding,
    find: `    if (failed >= 0) return await this.#refusedBy(others[failed]?.hello.nodeId ?? "", held[failed]);\n`,
    replace: "",
    whyItMatters: "the cluster counts on a voter that does not know of it",
    focus: "founding",
  },
  {
    name: "first-entry-differs",
    origin: "paper Figure 3, Log Matching: all first logs begin with the same entry",
    file: founding,
    find: "return { clusterId, firstEntry: firstEntryOf(draft), promised: null, draft: null };",
    replace: `const firstEntry = { ...firstEntryOf(draft), clusterTimeMs: memberId.charCodeAt(1) };
    return { clusterId, firstEntry, promised: null, draft: null };`,
    whyItMatters: "entries of the same index and term are not the same",
  },
  {
    name: "first-entry-forgotten",
    origin: "a log without a configuration has no quorum",
    file: founding,
    find: "return { clusterId, firstEntry: firstEntryOf(draft), promised: null, draft: null };",
    replace: "return { clusterId, firstEntry: null, promised: null, draft: null };",
    whyItMatters: "a cluster is founded, and no node of it knows a voter",
  },
  {
    name: "unnamed-node-enters",
    origin: "a directory enters when the cluster names it, not when it finds one",
    file: joining,
    find: "if (configuration.learners.includes(memberId)) {",
    replace: "if (configuration.voters.length > 0) {",
    whyItMatters: "one wrong address in --peers makes a node part of another deployment's cluster",
    provokes: ["members"],
  },
  {
    name: "copy-taken-for-the-original",
    origin: "a directory that was copied does not know what the original has promised since",
    file: "raft/storage/directory.ts",
    find: "if (foundMeta.isCopy && options.acceptsCopy !== true) {",
    replace: "if (foundMeta.isCopy && options.acceptsCopy === false) {",
    whyItMatters: "a backup in a node's place takes back what the node has acknowledged",
  },
  {
    name: "empty-directory-never-taken-in",
    origin: "a lost disk needs no operator; Balsa's own",
    file: next,
    find: "...replaced(view), ",
    replace: "",
    whyItMatters: "each lost disk leaves the cluster with one voter less",
  },
  {
    name: "replaced-voters-stay",
    origin: "thesis 4.1: a server that is gone for ever still counts towards the majority",
    file: next,
    find: "[...voters.filter((id) => !former.includes(id)), learner],",
    replace: "[...voters, learner],",
    whyItMatters: "lost disks pile up among the voters until they are a majority",
  },
  {
    name: "learner-never-promoted",
    origin: "thesis 4.2.1: a new server joins as a non-voting member, until it has caught up",
    file: next,
    find: "if (!isHeard(learner) || !hasCaughtUp(learner)) continue;",
    replace: "if (isHeard(learner) || !hasCaughtUp(learner)) continue;",
    whyItMatters: "a new member never helps to decide",
  },
  {
    name: "change-without-a-connected-majority",
    origin: "a joint configuration that cannot commit blocks every later change",
    file: next,
    find: "return hasQuorum(jointConfiguration(configuration, membership), isHeard);",
    replace: "return hasQuorum(jointConfiguration(configuration, membership), () => true);",
    whyItMatters: "a member is removed while another one's disk is lost, and the cluster never decides anything again",
  },
  {
    name: "former-addresses-forgotten",
    origin: "flags are outdated as soon as a node moves",
    file: next,
    find: "formerAddresses: formerAddresses.slice(0, maxFormerAddresses) };",
    replace: "formerAddresses: formerAddresses.slice(0, 0) };",
    whyItMatters: "a node goes on dialling where its operator once told it to",
  },
  {
    name: "links-lead-to-former-addresses",
    origin: "thesis 4.1: the latest configuration in the log counts, also for where its members are",
    file: members,
    find: "    this.transport?.refresh(membersOf(view.configuration));\n",
    replace: "",
    whyItMatters: "a leader never finds a member that has moved",
  },
  {
    name: "demoted-voter-forgotten",
    origin: "what is written must be what is read",
    file: codec,
    find: "if (before.has(member) && learns.has(member)) writer.integer(demoted);",
    replace: "if (before.has(member) && learns.has(member)) writer.integer(votedBefore);",
    whyItMatters: "a voter that is to become a learner is one for the leader, and no member for all others",
    focus: "members",
  },
  {
    name: "first-entry-appended-again",
    origin: "a cluster begins once",
    file: "raft/core/raft.ts",
    find: "if (state.log.last.index >= entry.index) return;",
    replace: "if (state.log.last.index >= entry.index + 9) return;",
    whyItMatters: "a node that starts again has an entry that was never proposed",
  },
];

/** Unless they say otherwise they show where an operator makes mistakes. */
export const memberMutants: readonly Mutant[] = mutants.map((mutant) => ({ focus: "operator", ...mutant }));
