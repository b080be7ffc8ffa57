/**
 * The rules for candidates (Raft paper, Figure 2), with the PreVote of thesis section 9.6.
 *
 * @module
 */
import { hasQuorum, isVoter } from "./configuration.ts";
import type { PreVoteReply, RequestVoteReply } from "./message.ts";
import type { RaftState } from "./state.ts";
import type { NodeId } from "./types.ts";

/** State of an election. */
type Tally = "won" | "lost" | "open";

function tally(state: RaftState, votes: ReadonlyMap<NodeId, boolean>): Tally {
  const { configuration } = state.log;
  if (hasQuorum(configuration, (member) => votes.get(member) === true)) return "won";
  return hasQuorum(configuration, (member) => votes.get(member) !== false) ? "open" : "lost";
}

function otherVoters(state: RaftState): NodeId[] {
  return state.others.filter((member) => isVoter(state.log.configuration, member));
}

/** Starts a PreVote after the election timeout. */
export function campaign(state: RaftState): void {
  // Some nodes, such as learners, are not allowed to campaign. Such a node just forgets its unresponsive leader, so
  // that it is free to vote. Its vote may be needed, because it may have been promoted to voter without knowing it.
  if (!state.isPromotable) return state.becomeFollower(state.currentTerm, null);
  state.becomePreCandidate();
  state.preVotes.set(state.config.id, true);
  if (tally(state, state.preVotes) === "won") return startElection(state, false);
  requestVotes(state);
}

/**
 * Increments the term, votes for this node and requests votes from all other voters (Figure 2, "On conversion to
 * candidate").
 */
export function startElection(state: RaftState, leadershipTransfer: boolean): void {
  state.becomeCandidate(leadershipTransfer);
  requestVotes(state);
}

/** Sends PreVote or RequestVote to the voters that have not answered. */
function requestVotes(state: RaftState): void {
  const { log, effects, currentTerm, leadershipTransfer } = state;
  const lastLog = { index: log.last.index, term: log.last.term };
  const answers = state.role === "preCandidate" ? state.preVotes : state.election?.votes;
  for (const to of otherVoters(state)) {
    if (answers?.has(to)) continue;
    const header = state.headerTo(to);
    if (state.role === "preCandidate") effects.send({ ...header, type: "PreVote", term: currentTerm + 1, lastLog });
    else effects.sendAfterPersist({ ...header, type: "RequestVote", lastLog, leadershipTransfer });
  }
}

/**
 * Advances a campaign by one tick. Resends the vote requests 1, 2, 4, 8, … ticks after the campaign started, because
 * requests and replies may be lost, and an unresponsive voter may come back.
 */
export function tickCampaign(state: RaftState): void {
  if (Number.isInteger(Math.log2(state.electionTimer.elapsedTicks))) requestVotes(state);
}

/**
 * Counts a candidate's own vote once the write that stores it is durable. If the vote counted earlier, the node could
 * win, crash before the write, and win the same term again after its restart.
 */
export function countDurableOwnVote(state: RaftState): void {
  const { currentTerm, votedFor } = state.effects.durableHardState;
  if (currentTerm !== state.currentTerm || votedFor !== state.config.id) return;
  countVote(state, state.config.id, true);
}

/**
 * Counts a PreVote reply. A rejection with a higher term needs no handling here, because the caller has already made
 * this node a follower.
 */
export function handlePreVoteReply(state: RaftState, reply: PreVoteReply): void {
  // A late answer still shows that the voter is alive; see `isSplit`.
  if (state.role === "candidate") state.preVotes.set(reply.from, reply.voteGranted);
  if (state.role !== "preCandidate") return;
  if (reply.voteGranted && reply.term !== state.currentTerm + 1) return;
  state.preVotes.set(reply.from, reply.voteGranted);
  const result = tally(state, state.preVotes);
  if (result === "won") startElection(state, false);
  else if (result === "lost") state.becomeFollower(state.currentTerm, null);
}

/** Counts a RequestVote reply of the current term. */
export function handleRequestVoteReply(state: RaftState, reply: RequestVoteReply): void {
  countVote(state, reply.from, reply.voteGranted);
}

/** A vote counts even if it arrives after the election timeout, as long as the election is open. */
function countVote(state: RaftState, voter: NodeId, isGranted: boolean): void {
  const { election } = state;
  if (election === null) return;
  election.votes.set(voter, isGranted);
  const result = tally(state, election.votes);
  if (result === "won") return state.becomeLeader();
  if (state.role !== "candidate") return;
  if (result === "lost") state.becomeFollower(state.currentTerm, null);
  else if (isSplit(state, election.votes)) state.electionTimer.voteSplit();
}

/** Whether all voters that answered the PreVote have voted, so that the election depends on those that are silent. */
function isSplit({ leadershipTransfer, preVotes }: RaftState, votes: ReadonlyMap<NodeId, boolean>): boolean {
  return !leadershipTransfer && [...preVotes.keys()].every((voter) => votes.has(voter));
}
