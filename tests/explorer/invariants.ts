/**
 * What must hold in every state that the explorer visits.
 *
 * | Invariant                   | Statement                                                                     |
 * | --------------------------- | ----------------------------------------------------------------------------- |
 * | `election-safety`           | A term is won at most once, even by the same node.                            |
 * | `commit-agreement`          | Whatever any two nodes have ever committed at an index is the same entry.     |
 * | `leader-completeness`       | Whoever could be elected after a power failure has every committed entry.     |
 * | `linearizable-read`         | A read sees every entry that was committed before it began.                   |
 * | `configuration-matches-log` | A node uses the last configuration in its log.                                |
 * | `candidate-is-voter`        | Only a voter campaigns, or a former one until it sees its removal committed.  |
 * | `durable-log`               | What a node counts as durable, or has acknowledged, is on its disk.           |
 * | `core-invariants`           | The core throws nothing, and passes the checks of `core_invariants.ts`.       |
 *
 * An entry is identified by its index and term. That is enough, because a term is won once, and `core-invariants`
 * includes that a leader only appends. Majorities and active configurations are computed here, because the core's own
 * functions for them are under test.
 *
 * @module
 */
import type { RaftLog } from "../../raft/core/log.ts";
import type { Configuration, EntryId, LogIndex, NodeId, Term } from "../../raft/core/types.ts";
import { capture, checkBasic, checkDelta } from "../simulation/invariants/core_invariants.ts";
import { configurationOf, type Disk, lastOf, termOnDisk } from "./disk.ts";
import { identityOf } from "./identity.ts";
import type { Node, Step } from "./node.ts";

/** A broken invariant. */
export interface Violation {
  readonly invariant: string;
  readonly message: string;
}

// Invariants of one node. Each returns what is wrong with a step, or null.

const nodeInvariants: Record<string, (step: Step) => string | null> = {
  "core-invariants": coreInvariants,
  "configuration-matches-log": configurationMatchesLog,
  "candidate-is-voter": candidateIsVoter,
  "durable-log": durableLog,
};

function coreInvariants({ before, event, after, error }: Step): string | null {
  if (error !== null) return `the core of ${before.id} throws "${error}"`;
  // A restart may lose whatever was not durable.
  const changes = event.type === "crash" ? [] : checkDelta(capture(before.raft.state), after.raft.state);
  return checkBasic(after.raft.state)[0] ?? changes[0] ?? null;
}

function configurationMatchesLog({ after }: Step): string | null {
  const { log } = after.raft.state;
  const [last] = configurationsFrom(log, log.last.index);
  if (identityOf(log.configuration) === identityOf(last)) return null;
  return `${after.id} uses a configuration that is not the last one in its log`;
}

function candidateIsVoter({ event, after: { id, raft } }: Step): string | null {
  if (event.type !== "campaign" && raft.role !== "candidate") return null;
  const possible = configurationsFrom(raft.state.log, raft.log.commitIndex);
  if (possible.some(({ voters, outgoing }) => voters.includes(id) || outgoing.includes(id))) return null;
  return `${id} campaigns, but is no voter`;
}

/** Returns the configuration that is active at `index`, and all later ones. */
function configurationsFrom(log: RaftLog, index: LogIndex): Configuration[] {
  let configurations = [log.snapshot.configuration];
  for (const entry of log.slice(log.firstIndex, Infinity, Infinity)) {
    if (entry.kind !== "configuration") continue;
    if (entry.index <= index) configurations = [];
    configurations.push(entry.configuration);
  }
  return configurations;
}

function durableLog(step: Step): string | null {
  const { id, raft: { state: { log } }, disk } = step.after;
  if (step.hasLostEntries) return `${id} has acknowledged entries that it no longer has`;
  const claimed = Math.max(log.persistedIndex, acknowledgedIn(step));
  for (let index = disk.snapshot.last.index + 1; index <= claimed; index++) {
    const term = termOnDisk(disk, index);
    if (term === undefined || term !== log.termAt(index)) {
      return `${id} counts entry ${index} as durable, but it is not`;
    }
  }
  return null;
}

/**
 * Returns the highest index that a step acknowledges in the node's current term, or 0. The entries of an earlier term's
 * acknowledgement may have been replaced while it waited for its write.
 */
function acknowledgedIn({ sent, after }: Step): LogIndex {
  const replies = sent.filter((message) => message.type === "AppendEntriesReply");
  const current = replies.filter(({ success, term }) => success && term === after.raft.currentTerm);
  return Math.max(0, ...current.map(({ matchIndex }) => matchIndex));
}

// Invariants of the cluster's history. Nodes forget, so the past is part of a state, like a history variable in TLA+.

/** What the invariants need to know of the past. */
export interface History {
  /** The leader of each term that has had one. */
  readonly leaders: ReadonlyMap<Term, NodeId>;
  /** Every entry that some node has committed, in order from index 1. */
  readonly committed: readonly EntryId[];
  /** The highest committed index when the read began; null before that. A run has at most one read. */
  readonly committedBeforeRead: LogIndex | null;
  /** The invariant that the last step broke, if any. */
  readonly violation: Violation | null;
}

/** What a step adds to the history. Many steps have the same observation. */
export interface Observation {
  readonly id: NodeId;
  /** The term that the node begins to lead in the step, or null. */
  readonly wins: Term | null;
  /** The node's committed entries, from the last one of its snapshot on. */
  readonly committed: readonly EntryId[];
  readonly startsRead: boolean;
  /** The index at which the node may now serve the read, or null. */
  readonly readIndex: LogIndex | null;
  /** The invariant of one node that the step breaks, if any. */
  readonly violation: Violation | null;
}

const historyInvariants: Record<string, (history: History, observation: Observation) => string | null> = {
  "election-safety": electionSafety,
  "commit-agreement": commitAgreement,
  "linearizable-read": linearizableRead,
};

function electionSafety({ leaders }: History, { id, wins }: Observation): string | null {
  const leader = wins === null ? undefined : leaders.get(wins);
  if (leader === undefined) return null;
  return leader === id ? `${id} has won term ${wins} twice` : `${leader} and ${id} have both led term ${wins}`;
}

function commitAgreement(history: History, { id, committed }: Observation): string | null {
  for (const { index, term } of committed) {
    const earlier = history.committed[index - 1];
    if (earlier === undefined || earlier.term === term) continue;
    return `${id} commits entry ${index} of term ${term}, but entry ${index} of term ${earlier.term} is committed`;
  }
  return null;
}

function linearizableRead({ committedBeforeRead }: History, { id, readIndex }: Observation): string | null {
  if (readIndex === null || committedBeforeRead === null || readIndex >= committedBeforeRead) return null;
  return `${id} reads at index ${readIndex}, but entry ${committedBeforeRead} was committed before the read began`;
}

/** Returns the history of a cluster that has only its first entry. */
export function initialHistory(first: EntryId): History {
  return { leaders: new Map(), committed: [first], committedBeforeRead: null, violation: null };
}

/** Checks the invariants of one node, and returns what the step adds to the history. */
export function observe(step: Step): Observation {
  const { id, raft } = step.after;
  const committed: EntryId[] = [];
  for (let index = raft.log.snapshot.last.index; index <= raft.log.commitIndex; index++) {
    committed.push({ index, term: raft.log.termAt(index) ?? 0 });
  }
  return {
    id,
    wins: termLedBy(step.after) === termLedBy(step.before) ? null : termLedBy(step.after),
    committed,
    startsRead: step.event.type === "read",
    readIndex: step.read?.kind === "ready" ? step.read.index : null,
    violation: firstViolation(nodeInvariants, step),
  };
}

function termLedBy({ raft }: Node): Term | null {
  return raft.role === "leader" ? raft.currentTerm : null;
}

/** Checks the invariants of the history, and returns it with one more observation. */
export function historyAfter(before: History, observation: Observation): History {
  const { id, wins, committed, startsRead } = observation;
  const history = startsRead ? { ...before, committedBeforeRead: before.committed.length } : before;
  return {
    leaders: wins === null ? history.leaders : new Map(history.leaders).set(wins, id),
    committed: [...history.committed, ...committed.filter(({ index }) => index > history.committed.length)],
    committedBeforeRead: history.committedBeforeRead,
    violation: observation.violation ?? firstViolation(historyInvariants, history, observation),
  };
}

function firstViolation<Facts extends unknown[]>(
  invariants: Record<string, (...facts: Facts) => string | null>,
  ...facts: Facts
): Violation | null {
  for (const [invariant, check] of Object.entries(invariants)) {
    const message = check(...facts);
    if (message !== null) return { invariant, message };
  }
  return null;
}

// The invariant of all disks together.

/**
 * The paper's Leader Completeness speaks of elected leaders. This stronger form fails as soon as such an election is
 * possible, which is many steps and a term earlier. So small bounds suffice to find Figure 8.
 */
export function leaderCompleteness(nodes: readonly Node[], { committed }: History): Violation | null {
  for (const { id, disk } of nodes) {
    const missing = committed.find((entry) => !isOnDisk(disk, entry));
    if (missing === undefined || !couldBeElected(disk, nodes)) continue;
    return {
      invariant: "leader-completeness",
      message:
        `${id} could be elected, but its disk lacks the committed entry ${missing.index} of term ${missing.term}`,
    };
  }
  return null;
}

/** What a snapshot covers was compared with the history when it was committed. */
function isOnDisk(disk: Disk, { index, term }: EntryId): boolean {
  return index <= disk.snapshot.last.index || termOnDisk(disk, index) === term;
}

/** Whether a quorum would vote for a node that restarts from `disk` (paper section 5.4.1, thesis section 4.3). */
function couldBeElected(disk: Disk, nodes: readonly Node[]): boolean {
  const { voters, outgoing } = configurationOf(disk);
  const last = lastOf(disk);
  const hasMajorityOf = (members: readonly NodeId[]): boolean => {
    let votes = 0;
    for (const voter of nodes) {
      if (isUpToDate(last, lastOf(voter.disk)) && members.includes(voter.id)) votes += 1;
    }
    return 2 * votes > members.length;
  };
  return hasMajorityOf(voters) && (outgoing.length === 0 || hasMajorityOf(outgoing));
}

function isUpToDate(candidate: EntryId, voter: EntryId): boolean {
  return candidate.term === voter.term ? candidate.index >= voter.index : candidate.term > voter.term;
}
