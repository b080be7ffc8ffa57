/**
 * Bugs in cluster membership: bootstrap, joining, and the changes that the leader makes.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const codec = "raft/encoding/entry_codec.ts";
const bootstrap = "raft/members/bootstrap.ts";
const joining = "raft/members/discovery.ts";
const members = "raft/members/members.ts";
const next = "raft/members/next_membership.ts";

const mutants: readonly Mutant[] = [
  {
    name: "votes-counted-by-name",
    origin: "a vote belongs to one data directory; TigerBeetle and etcd give a replaced disk a new identity",
    file: bootstrap,
    find: "return `${name}${idMark}${randomText(random)}`;",
    replace: "return `${name}${idMark}${random.next() < 1 ? 0 : 1}`;",
    whyItMatters: "a node that lost its disk helps to elect a leader that lacks entries the node had acknowledged",
  },
  {
    name: "founder-not-looked-for",
    origin: "the peer lists of both nodes must refer to each other (specific to Balsa)",
    file: bootstrap,
    find: "    if (!leadsToFounder) return refused(wrongFounderAddress(round.founder));\n",
    replace: "",
    whyItMatters: "a second process that has the bootstrapping node's name forms a cluster with the other nodes",
    focus: "founding",
  },
  {
    name: "founded-before-all-agree",
    origin: "bootstrap needs the agreement of all nodes",
    file: bootstrap,
    find: `    if (failed >= 0) return await this.#refusedBy(others[failed]?.hello.nodeId ?? "", held[failed]);\n`,
    replace: "",
    whyItMatters: "the cluster relies on a voter that does not know about the cluster",
    focus: "founding",
  },
  {
    name: "first-entry-differs",
    origin: "paper Figure 3, Log Matching: all initial logs start with the same entry",
    file: bootstrap,
    find: "return { clusterId, firstEntry: firstEntryOf(draft), promised: null, draft: null };",
    replace: `const firstEntry = { ...firstEntryOf(draft), clusterTimeMs: memberId.charCodeAt(1) };
    return { clusterId, firstEntry, promised: null, draft: null };`,
    whyItMatters: "entries with the same index and term differ",
  },
  {
    name: "first-entry-forgotten",
    origin: "a log without a configuration has no quorum",
    file: bootstrap,
    find: "return { clusterId, firstEntry: firstEntryOf(draft), promised: null, draft: null };",
    replace: "return { clusterId, firstEntry: null, promised: null, draft: null };",
    whyItMatters: "a cluster is bootstrapped, and none of its nodes knows any voter",
  },
  {
    name: "unnamed-node-enters",
    origin: "a node joins a cluster only when that cluster's configuration lists it",
    file: joining,
    find: "if (configuration.learners.includes(memberId)) {",
    replace: "if (configuration.voters.length > 0) {",
    whyItMatters: "one wrong address in --peers makes a node part of another deployment's cluster",
    provokes: ["members"],
  },
  {
    name: "copy-taken-for-the-original",
    origin: "a copied directory lacks the promises that the original has made since the copy was taken",
    file: "raft/storage/directory.ts",
    find: "if (foundMeta.isCopy && options.acceptsCopy !== true) {",
    replace: "if (foundMeta.isCopy && options.acceptsCopy === false) {",
    whyItMatters: "a node started on a copy of its directory loses entries that it has acknowledged",
  },
  {
    name: "empty-directory-never-taken-in",
    origin: "a lost disk is replaced without an operator (specific to Balsa)",
    file: next,
    find: "...replaced(view), ",
    replace: "",
    whyItMatters: "each lost disk leaves the cluster with one fewer voter",
  },
  {
    name: "replaced-voters-stay",
    origin: "thesis 4.1: a server that is gone forever still counts towards the majority",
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
    whyItMatters: "a new member never becomes a voter",
  },
  {
    name: "change-without-a-connected-majority",
    origin: "a joint configuration that cannot commit blocks every later change",
    file: next,
    find: "return hasQuorum(jointConfiguration(configuration, membership), isHeard);",
    replace: "return hasQuorum(jointConfiguration(configuration, membership), () => true);",
    whyItMatters: "a member is removed while another member's disk is lost, and the cluster never commits again",
    focus: "removals",
  },
  {
    name: "former-addresses-forgotten",
    origin: "the addresses in command-line flags are outdated as soon as a node moves",
    file: next,
    find: "formerAddresses: formerAddresses.slice(0, maxFormerAddresses) };",
    replace: "formerAddresses: formerAddresses.slice(0, 0) };",
    whyItMatters: "a node keeps dialling the outdated address in its flags",
    focus: "addresses",
  },
  {
    name: "links-lead-to-former-addresses",
    origin: "thesis 4.1: the latest configuration in the log applies, including its addresses",
    file: members,
    find: "    this.transport?.refresh(membersOf(view.configuration));\n",
    replace: "",
    // A node also looks a member's addresses up again when that member connects or sends a request. Either would hide
    // the bug.
    also: [{
      file: "raft/wire/tcp_transport.ts",
      find: "    this.#dropLinkIfMoved(nodeId);\n",
      replace: "",
    }, {
      file: "raft/members/known_cluster.ts",
      find: "    this.transport?.refresh(members);\n",
      replace: "",
    }],
    whyItMatters: "a leader never finds a member that has moved",
    focus: "addresses",
  },
  {
    name: "demoted-voter-forgotten",
    origin: "an entry must decode to what was encoded",
    file: codec,
    find: "if (before.has(member) && learns.has(member)) writer.integer(demoted);",
    replace: "if (before.has(member) && learns.has(member)) writer.integer(votedBefore);",
    whyItMatters: "a demoted voter is a learner on the leader, and not a member on any other node",
    focus: "members",
  },
  {
    name: "first-entry-appended-again",
    origin: "a cluster is bootstrapped only once",
    file: "raft/core/raft.ts",
    find: "if (state.log.last.index >= entry.index) return;",
    replace: "if (state.log.last.index >= entry.index + 9) return;",
    whyItMatters: "a restarted node has an entry that was never proposed",
  },
];

/**
 * A mutant's `focus` is the kind of run that exposes it. The default here is "operator": runs with operator mistakes.
 */
export const memberMutants: readonly Mutant[] = mutants.map((mutant) => ({ focus: "operator", ...mutant }));
