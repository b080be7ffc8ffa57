/**
 * Bugs in terms, votes and elections.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const raft = "raft/core/raft.ts";
const state = "raft/core/state.ts";
const candidate = "raft/core/candidate.ts";
const follower = "raft/core/follower.ts";
const leader = "raft/core/leader.ts";
const log = "raft/core/log.ts";

export const electionMutants: readonly Mutant[] = [
  {
    name: "stale-term-accepted",
    origin: "paper Figure 2, AppendEntries and RequestVote, receiver step 1",
    file: raft,
    find:
      `} else if (message.term < state.currentTerm && message.type !== "ReadIndex") return this.#refuseStale(message);`,
    replace: "}",
    whyItMatters: "a deposed leader keeps writing, and old votes count in a new election",
  },
  {
    name: "stale-term-ignored",
    origin: "etcd 8243 and 9586",
    knownBug: 9,
    file: raft,
    find: `    const header = state.headerTo(message.from);
    switch (message.type) {`,
    replace: `    const header = state.headerTo(message.from);
    if (message.term < state.currentTerm) return;
    switch (message.type) {`,
    whyItMatters:
      "a node with a stale term never learns the current term; if no other node can win, no leader is elected",
    focus: "elections",
  },
  {
    name: "leader-ignores-later-term",
    origin: "paper 5.1: a leader that finds its term out of date reverts to follower",
    file: raft,
    find: "if (adoptsTerm(message)) {",
    replace: `if (adoptsTerm(message) && state.role !== "leader") {`,
    whyItMatters: "two leaders coexist, and the old one accepts replies from another term",
  },
  {
    name: "pre-vote-terms-adopted",
    origin: "thesis 9.6: the terms of pre-candidates are hypothetical",
    file: raft,
    find: `return message.type !== "PreVote" && !(message.type === "PreVoteReply" && message.voteGranted);`,
    replace: "return message.type !== null;",
    whyItMatters: "each PreVote raises all terms, and no node gets elected",
  },
  {
    name: "without-pre-vote",
    origin: "thesis 9.6; etcd 12959",
    knownBug: 10,
    file: candidate,
    find: `if (tally(state) === "won") return startElection(state, false);
  request`,
    replace: `if (tally(state) !== null) return startElection(state, false);
  request`,
    whyItMatters: "a partitioned node rejoins with a higher term and deposes a healthy leader",
  },
  {
    name: "leader-not-sticky",
    origin: "thesis 4.2.3; etcd 14893",
    knownBug: 10,
    file: follower,
    find: `return state.role === "leader" || state.ticksSinceLeader < state.config.electionTimeoutTicks;`,
    replace: `return state.role === "leader";`,
    whyItMatters: "a node that cannot hear the leader deposes it repeatedly",
  },
  {
    name: "without-check-quorum",
    origin: "thesis 6.2",
    file: leader,
    find: "if (leadership.graceTicks === 0 && !isQuorumActive(state, leadership)) {",
    replace: "if (leadership.graceTicks < 0 && !isQuorumActive(state, leadership)) {",
    whyItMatters:
      "a leader that receives no replies does not step down, and prevents the other nodes from electing a new leader",
    focus: "calm",
  },
  {
    name: "vote-kept-across-terms",
    origin: "paper Figure 2: votedFor is the vote in the current term",
    file: state,
    find: `      this.currentTerm = term;
      this.votedFor = null;`,
    replace: "      this.currentTerm = term;",
    whyItMatters: "a node that has voted once never votes for another candidate",
  },
  {
    name: "second-vote-in-a-term",
    origin: "paper 5.2: each server votes for at most one candidate in a term",
    file: follower,
    find: "const isFree = request.term > state.currentTerm || state.votedFor === request.from ||",
    replace: "const isFree = request.term >= state.currentTerm || state.votedFor === request.from ||",
    whyItMatters: "two candidates win the same term",
    provokes: ["election-safety"],
  },
  {
    name: "vote-forgotten-at-restart",
    origin: "paper Figure 2, persistent state",
    knownBug: 17,
    file: state,
    find: "this.votedFor = isBehind ? null : initial.hardState.votedFor;",
    replace: "this.votedFor = null;",
    whyItMatters: "a node that crashes votes twice in a term",
  },
  {
    name: "term-forgotten-at-restart",
    origin: "paper Figure 2, persistent state",
    knownBug: 17,
    file: state,
    find: "this.currentTerm = isBehind ? this.log.last.term : initial.hardState.currentTerm;",
    replace: "this.currentTerm = this.log.last.term;",
    also: [{
      file: state,
      find: "this.votedFor = isBehind ? null : initial.hardState.votedFor;",
      replace: "this.votedFor = null;",
    }],
    whyItMatters: "after a crash, a node votes again in terms in which it has already voted",
  },
  {
    name: "vote-told-before-durable",
    origin: "paper 5.2 and Figure 2: state is updated on stable storage before responding",
    knownBug: 17,
    file: follower,
    find: `state.effects.sendAfterPersist({ ...state.headerTo(request.from), type: "RequestVoteReply", voteGranted });`,
    replace: `state.effects.send({ ...state.headerTo(request.from), type: "RequestVoteReply", voteGranted });`,
    whyItMatters: "a power loss between the reply and the write lets the node vote again",
    provokes: ["durable-vote"],
  },
  {
    name: "candidacy-told-before-durable",
    origin: "paper Figure 2: a candidate's own vote is a vote like any other",
    knownBug: 17,
    file: candidate,
    find: "effects.sendAfterPersist({",
    replace: "effects.send({",
    whyItMatters: "a candidate that loses power forgets its own vote and votes for another candidate",
  },
  {
    name: "leads-before-own-vote-is-durable",
    origin: "paper Figure 2: a candidate's own vote is a vote like any other",
    knownBug: 17,
    file: candidate,
    find: "  state.becomeCandidate(leadershipTransfer);\n",
    replace: `  state.becomeCandidate(leadershipTransfer);
  state.votes.set(state.config.id, true);
  if (tally(state) === "won") return state.becomeLeader();
`,
    also: [{
      file: "raft/core/state.ts",
      find:
        `    invariant(this.effects.durableHardState.currentTerm === this.currentTerm, "this node's own vote is not durable");\n`,
      replace: "",
    }],
    whyItMatters: "after a power loss, a leader may lead the same term again",
    focus: "reboots",
  },
  {
    name: "up-to-date-without-terms",
    origin: "paper 5.4.1",
    file: log,
    find: "return candidate.term > last.term || (candidate.term === last.term && candidate.index >= last.index);",
    replace: "return candidate.index >= last.index;",
    whyItMatters: "a node with a long log from an old term is elected although it lacks a committed entry",
    focus: "elections",
    provokes: ["leader-completeness"],
  },
  {
    name: "up-to-date-without-indexes",
    origin: "paper 5.4.1; Redis-Raft 14",
    knownBug: 13,
    file: log,
    find: "return candidate.term > last.term || (candidate.term === last.term && candidate.index >= last.index);",
    replace: "return candidate.term >= last.term;",
    whyItMatters: "a node that lacks committed entries of the last term is elected, and those entries are lost",
  },
  {
    name: "quorum-off-by-one",
    origin: "paper 5.2: a majority",
    file: "raft/core/configuration.ts",
    find: "const majority = Math.floor(count / 2) + 1;",
    replace: "const majority = Math.ceil(count / 2);",
    whyItMatters: "both halves of an even-sized cluster form a quorum",
  },
  {
    name: "heartbeats-do-not-count",
    origin: "paper 5.2: a server remains a follower as long as it receives valid RPCs",
    knownBug: 13,
    file: follower,
    find: `  state.electionElapsedTicks = 0;
}`,
    replace: "}",
    whyItMatters: "a healthy cluster holds elections forever",
  },
  {
    name: "election-timeout-not-random",
    origin: "paper 5.2: randomized election timeouts",
    knownBug: 13,
    file: state,
    find: "this.electionDeadlineTicks = minTicks + Math.floor(random() * minTicks);",
    replace: "this.electionDeadlineTicks = minTicks + Math.floor(random() * 0);",
    whyItMatters: "split votes repeat indefinitely",
    focus: "elections",
    provokes: ["random-timeouts"],
  },
  {
    name: "pre-candidates-never-yield",
    origin: "Balsa's own tie-break between pre-candidates, which thesis 9.6 does not have",
    file: follower,
    find: "if (voteGranted && mustYield(state, request)) {",
    replace: "if (voteGranted && mustYield(state, request) && request.term < 0) {",
    whyItMatters: "half of all elections between distant nodes take a second term",
    focus: "distances",
  },
  {
    name: "fastest-victory-never-forgotten",
    origin: "Balsa's own rule: a candidate must wait for the most distant voter of its quorum",
    file: state,
    find: `    if (this.role === "candidate") this.#minVoteTicks = Infinity;\n`,
    replace: "",
    whyItMatters:
      "a former leader always gives up before a distant vote arrives, and a connected majority has no leader",
    focus: "distances",
  },
];
