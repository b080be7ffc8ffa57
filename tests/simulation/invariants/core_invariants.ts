/**
 * Invariants of a node's state, and of the transition between any two of its states. Core tests and the simulation
 * check them after every step (like LogCabin's RaftConsensusInvariants).
 *
 * @module
 */
import type { Progress } from "../../../raft/core/progress.ts";
import type { RaftState } from "../../../raft/core/state.ts";
import type { EntryId, LogIndex, NodeId, Role, Term } from "../../../raft/core/types.ts";

/** The parts of a node's earlier state that {@link checkDelta} compares with a later state. */
export interface StateCapture {
  readonly currentTerm: Term;
  readonly votedFor: NodeId | null;
  readonly role: Role;
  /** The last log entry. */
  readonly last: EntryId;
  /** commitIndex, with the term of that entry. */
  readonly committed: EntryId;
  readonly lastApplied: LogIndex;
  /** Index of the last compacted entry. */
  readonly baseIndex: LogIndex;
}

/** Captures the current state for {@link checkDelta}. */
export function capture(state: RaftState): StateCapture {
  const { log } = state;
  return {
    currentTerm: state.currentTerm,
    votedFor: state.votedFor,
    role: state.role,
    last: { index: log.last.index, term: log.last.term },
    committed: { index: log.commitIndex, term: log.termAt(log.commitIndex) ?? 0 },
    lastApplied: log.lastApplied,
    baseIndex: log.base.index,
  };
}

/** Returns the invariants that a state violates, if any. */
export function checkBasic(state: RaftState): string[] {
  const problems: string[] = [];
  const expect = (holds: boolean, problem: string): void => {
    if (!holds) problems.push(`${state.config.id}: ${problem}`);
  };
  const { log, leadership, role } = state;
  expect(log.snapshot.last.index <= log.commitIndex, "commitIndex is behind the snapshot");
  expect(log.commitIndex <= log.last.index, "commitIndex is beyond the last entry");
  expect(log.lastApplied <= log.commitIndex, "lastApplied is beyond commitIndex");
  expect(log.persistedIndex <= log.last.index, "persistedIndex is beyond the last entry");
  expect(log.last.term <= state.currentTerm, "the last entry is of a later term than currentTerm");
  // A new member has no configuration until it receives the log.
  expect(log.configuration.voters.length > 0 || log.last.index === 0, "the configuration has no voters");
  expect((role === "leader") === (leadership !== null), "leadership and role disagree");
  expect(role !== "leader" || state.leader === state.config.id, "a leader does not know that it leads");
  expect(role === "leader" || state.leader !== state.config.id, "a node that does not lead believes it does");
  expect(role !== "candidate" || state.votedFor === state.config.id, "a candidate has not voted for itself");
  // Whenever a node hears from a leader, it must also reset its election timer. Otherwise the node could campaign while
  // that leader relies on a lease (thesis section 6.4.1).
  expect(
    state.ticksSinceLeader >= state.electionTimer.elapsedTicks,
    "ticksSinceLeader was reset, but the election timer was not",
  );
  expect(
    state.ticksSincePromise >= state.ticksSinceLeader,
    "ticksSincePromise was reset, but ticksSinceLeader was not",
  );
  expect(state.effects.durableHardState.currentTerm <= state.currentTerm, "the durable term is ahead of currentTerm");
  for (const progress of leadership?.progress.values() ?? []) checkProgress(state, progress, expect);
  return problems;
}

function checkProgress(
  state: RaftState,
  progress: Progress,
  expect: (holds: boolean, problem: string) => void,
): void {
  const { log } = state;
  const name = `progress of ${progress.id}:`;
  expect(progress.matchIndex < progress.nextIndex, `${name} matchIndex ${progress.matchIndex} is not behind nextIndex`);
  expect(progress.matchIndex <= log.last.index, `${name} matchIndex is beyond the log`);
  expect(progress.nextIndex <= log.last.index + 1, `${name} nextIndex is beyond the end of the log`);
  const hasSnapshot = progress.pendingSnapshot !== null;
  expect((progress.state === "snapshot") === hasSnapshot, `${name} pendingSnapshot and state disagree`);
  expect(
    progress.inflightCount <= state.config.maxInflightAppends,
    `${name} more than maxInflightAppends appends are in flight`,
  );
  expect(progress.ackedRoundStartMs <= state.tickedAtMs, `${name} acked a round whose start time is in the future`);
  expect(
    progress.ackedReadRound <= (state.leadership?.reads.lastRound ?? 0),
    `${name} acked a read round that has not started`,
  );
}

/** Returns the invariants violated by the transition from `before` to `state`, if any. */
export function checkDelta(before: StateCapture, state: RaftState): string[] {
  const problems: string[] = [];
  const expect = (holds: boolean, problem: string): void => {
    if (!holds) problems.push(`${state.config.id}: ${problem}`);
  };
  const { log } = state;
  const isSameTerm = state.currentTerm === before.currentTerm;
  expect(state.currentTerm >= before.currentTerm, `currentTerm fell from ${before.currentTerm}`);
  expect(
    !isSameTerm || before.votedFor === null || state.votedFor === before.votedFor,
    `changed its vote from ${before.votedFor} to ${state.votedFor} within term ${state.currentTerm}`,
  );
  expect(log.commitIndex >= before.committed.index, `commitIndex fell from ${before.committed.index}`);
  expect(log.lastApplied >= before.lastApplied, `lastApplied fell from ${before.lastApplied}`);
  expect(log.base.index >= before.baseIndex, `the log's base fell from ${before.baseIndex}`);
  expect(log.contains(before.committed), `committed entry ${before.committed.index} was replaced`);
  // Leader Append-Only (paper, Figure 3): a leader never overwrites or deletes entries of its log.
  const staysLeader = isSameTerm && before.role === "leader" && state.role === "leader";
  expect(!staysLeader || log.contains(before.last), `a leader lost its entry ${before.last.index}`);
  expect(
    !isSameTerm || before.role !== "leader" || state.role === "leader" || state.role === "follower",
    "a leader became a candidate within its term",
  );
  return problems;
}
