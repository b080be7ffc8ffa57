/**
 * Raft as a pure state machine. {@link Raft.step} takes an event, {@link Raft.propose} takes a command, and
 * {@link Raft.takeReady} returns the effects: messages to send, and entries to persist or apply. The *driver*, the code
 * that calls these methods, carries out the effects. This file holds the rules for all servers (Figure 2, "All
 * Servers") and delegates the rest to one file per role.
 *
 * @module
 */
import { countDurableOwnVote, handlePreVoteReply, handleRequestVoteReply } from "./candidate.ts";
import { compact, type Pin, pinsOf } from "./compaction.ts";
import { type RaftConfig, validateConfig } from "./config.ts";
import type { Membership } from "./configuration.ts";
import * as follower from "./follower.ts";
import { unreachable } from "./invariant.ts";
import * as leader from "./leader.ts";
import { leaseIndex, wantLease } from "./lease.ts";
import type { ReadableLog } from "./log.ts";
import type { Message, ProposalOutcome, RaftEvent } from "./message.ts";
import type { ProgressState } from "./progress.ts";
import type { Ready } from "./ready.ts";
import { type InitialState, RaftState } from "./state.ts";
import {
  type Configuration,
  type ConfigurationEntry,
  type EntryId,
  type LogIndex,
  type NodeId,
  type Role,
  type SnapshotMeta,
  type Term,
  zeroEntryId,
} from "./types.ts";

/** One member of a Raft cluster. Must not be used after it has thrown. */
export class Raft {
  readonly #state: RaftState;

  /** Starts as a follower from the stored state; all entries in the snapshot count as applied. */
  constructor(config: RaftConfig, initial: InitialState) {
    validateConfig(config);
    this.#state = new RaftState(config, initial);
  }

  /** The whole state, for invariant checks in tests only. Drivers use the getters below. */
  get state(): RaftState {
    return this.#state;
  }

  /** Handles one event. Its effects are in the next Ready. */
  step(event: RaftEvent): void {
    const state = this.#state;
    switch (event.type) {
      case "tick":
        state.tickedAtMs = event.nowMs;
        if (event.pausesTimeout) {
          return state.role === "leader" ? leader.tickHeartbeat(state) : follower.reportAlive(state);
        }
        state.ticksSinceLeader += 1;
        state.ticksSincePromise += 1;
        return state.role === "leader" ? leader.tickLeader(state) : follower.tickFollower(state);
      case "message":
        return this.#receive(event.message);
      case "readIndex":
        return this.#read(event.context);
      case "persisted":
        state.effects.persisted(event.last);
        state.log.persisted(event.last);
        if (state.role === "candidate") countDurableOwnVote(state);
        return state.role === "leader" ? leader.advanceCommitIndex(state) : undefined;
      case "applied":
        state.eviction.applied(event.index);
        return state.log.applied(event.index);
      case "resumed":
        return state.log.resumed(event.index);
      case "snapshotSaved":
        compact(state, event.snapshot, event.maxPinnedBytes ?? 0);
        return leader.restartUselessTransfers(state);
      case "entriesLoaded":
        if (event.to === state.config.id) return state.eviction.loaded(event.entries);
        return leader.entriesLoaded(state, event.to, event.from, event.entries);
      case "snapshotChunkStored":
        return follower.snapshotChunkStored(state, event.from, event.snapshot, event.nextOffset);
      case "snapshotReceived":
        return follower.snapshotReceived(state, event.snapshot);
      case "snapshotUnavailable":
        return leader.snapshotUnavailable(state, event.to, event.snapshot);
      case "peerGone":
        return state.role === "leader" ? leader.peerGone(state, event.peer) : follower.peerGone(state, event.peer);
      case "transferLeader":
        return leader.transferLeader(state, event.to);
      case "begin":
        return this.#bootstrap(event.entry);
      default:
        return unreachable(event);
    }
  }

  /** Appends a command to the leader's log. */
  propose(command: Uint8Array, clusterTimeMs: number, elapsedMs?: number): ProposalOutcome {
    return leader.propose(this.#state, command, clusterTimeMs, elapsedMs);
  }

  /** Starts a membership change through joint consensus. */
  changeConfiguration(membership: Membership, clusterTimeMs: number, elapsedMs?: number): ProposalOutcome {
    return leader.changeConfiguration(this.#state, membership, clusterTimeMs, elapsedMs);
  }

  /**
   * Sends a follower the commit index now, outside the budget for commit notices. Does nothing unless this node leads.
   *
   * @internal
   */
  sendHeartbeat(to: NodeId): void {
    const progress = this.#state.leadership?.progress.get(to);
    if (progress !== undefined) leader.sendHeartbeat(this.#state, progress);
  }

  /**
   * Whether this node leads, and is transferring its leadership.
   *
   * @internal
   */
  get isTransferring(): boolean {
    const { leadership } = this.#state;
    return leadership !== null && leadership.transfer !== null;
  }

  /** Whether {@link takeReady} would return any effect. */
  hasReady(): boolean {
    const state = this.#state;
    return state.effects.hasAny(state.hardState, state.log) || state.eviction.hasCommitted ||
      leader.hasToReplicate(state);
  }

  /**
   * Returns the effects since the last call; `ready.ts` specifies the order in which the driver must carry them out.
   */
  takeReady(): Ready {
    const state = this.#state;
    if (state.role === "leader") leader.replicate(state);
    const committedEntries = state.eviction.takeCommitted(state.effects);
    state.eviction.evict();
    return state.effects.take(state.hardState, state.log, committedEntries);
  }

  /**
   * Returns the index that this node must apply before it serves a lease read, or null if this node has no leader
   * lease; see {@link leaseIndex}. On the first call, the leader requests a lease from its followers. The lease takes
   * effect once a quorum has acknowledged the next round of heartbeats.
   */
  leaseIndex(nowMs: number): LogIndex | null {
    wantLease(this.#state);
    return leaseIndex(this.#state, nowMs);
  }

  /** The role. This getter and the following ones are cheap, unlike {@link status}. */
  get role(): Role {
    return this.#state.role;
  }

  /** Latest term seen. */
  get currentTerm(): Term {
    return this.#state.currentTerm;
  }

  /** The leader of the current term, or null if it is not known. */
  get leader(): NodeId | null {
    return this.#state.leader;
  }

  /** The candidate that this node voted for in the current term, or null. */
  get votedFor(): NodeId | null {
    return this.#state.votedFor;
  }

  /** Ticks since this node last heard from a leader of any term. */
  get ticksSinceLeader(): number {
    return this.#state.ticksSinceLeader;
  }

  /** Ticks since this node last heard from those that it depends on: a leader, or as the leader, a quorum. */
  get silentTicks(): number {
    const state = this.#state;
    return state.role === "leader" ? leader.quorumSilentTicks(state) : state.ticksSinceLeader;
  }

  /** Ticks until this node sends its next heartbeat or commit notice; null unless this node is the leader. */
  get ticksToNextSend(): number | null {
    return this.#state.role === "leader" ? leader.ticksToNextSend(this.#state) : null;
  }

  /** Index of the no-op that this leader appended at the start of its term; null unless this node is the leader. */
  get firstIndexOfTerm(): LogIndex | null {
    return this.#state.leadership?.firstIndex ?? null;
  }

  /** A read-only view of the log. */
  get log(): ReadableLog {
    return this.#state.log;
  }

  /** Returns what storage must keep for each follower that answers. Empty unless this node is the leader. */
  pins(): readonly Pin[] {
    return pinsOf(this.#state);
  }

  /** Returns a copy of the parts of the state that operators and drivers need. */
  status(): RaftStatus {
    return statusOf(this.#state);
  }

  /** "If RPC request or response contains term T > currentTerm: set currentTerm = T, convert to follower" (Figure 2). */
  #receive(message: Message): void {
    const state = this.#state;
    if (message.to !== state.config.id || message.from === state.config.id) return;
    if (waitsForVote(message, state)) return;
    if (message.term > state.currentTerm) {
      if (this.#isIgnored(message)) return;
      if (adoptsTerm(message)) {
        const isLeader = message.type === "AppendEntries" || message.type === "InstallSnapshot";
        state.becomeFollower(message.term, isLeader ? message.from : null);
      }
    } else if (message.term < state.currentTerm && message.type !== "ReadIndex") return this.#refuseStale(message);
    this.#dispatch(message);
  }

  /**
   * Returns whether to ignore a RequestVote because a leader is alive. The node then neither replies nor adopts the
   * candidate's term (thesis 4.2.3).
   */
  #isIgnored(message: Message): boolean {
    return message.type === "RequestVote" && !message.leadershipTransfer &&
      follower.hasLiveLeader(this.#state, message.term);
  }

  #dispatch(message: Message): void {
    const state = this.#state;
    switch (message.type) {
      case "PreVote":
        return follower.handlePreVote(state, message);
      case "PreVoteReply":
        return handlePreVoteReply(state, message);
      case "RequestVote":
        return follower.handleRequestVote(state, message);
      case "RequestVoteReply":
        return handleRequestVoteReply(state, message);
      case "AppendEntries":
        return follower.handleAppendEntries(state, message);
      case "AppendEntriesReply":
        return leader.handleAppendEntriesReply(state, message);
      case "InstallSnapshot":
        return follower.handleInstallSnapshot(state, message);
      case "InstallSnapshotReply":
        return leader.handleInstallSnapshotReply(state, message);
      case "AcknowledgedIndex":
        return follower.handleAcknowledgedIndex(state, message);
      case "TimeoutNow":
        return follower.handleTimeoutNow(state, message);
      case "ReadIndex":
        return leader.handleReadIndex(state, message);
      case "ReadIndexReply":
        return state.effects.answerRead({ kind: "ready", context: message.context, index: message.index });
      default:
        return unreachable(message);
    }
  }

  /**
   * Replies to a message from an earlier term with the current term. Otherwise a deposed leader, or a candidate with a
   * stale term, would never learn the current term (etcd issues 8243 and 9586).
   */
  #refuseStale(message: Message): void {
    const state = this.#state;
    const header = state.headerTo(message.from);
    switch (message.type) {
      case "PreVote":
        return state.effects.send({ ...header, type: "PreVoteReply", voteGranted: false });
      case "RequestVote":
        return state.effects.send({ ...header, type: "RequestVoteReply", voteGranted: false });
      case "AppendEntries":
      case "InstallSnapshot":
        return state.effects.send({
          ...header,
          type: "AppendEntriesReply",
          success: false,
          matchIndex: 0,
          hint: zeroEntryId,
          readRound: 0,
        });
      default:
        return;
    }
  }

  /**
   * Appends the configuration entry with which this node's cluster starts, unless the log already has that entry. All
   * initial members bootstrap with the same entry at index 1, term 1, so no leader has to send it. Disaster recovery is
   * a special case: it turns this node into a new single-node cluster and keeps the node's old log. The entry then
   * follows the old log, at a higher index.
   */
  #bootstrap(entry: ConfigurationEntry): void {
    const state = this.#state;
    if (state.log.last.index >= entry.index) return;
    state.log.append(entry);
    if (entry.term <= state.currentTerm) return;
    state.becomeFollower(entry.term, null);
    follower.prepareFirstElection(state);
  }

  #read(context: number): void {
    const { leadership, leader, effects } = this.#state;
    if (leadership !== null) leadership.reads.add({ from: null, context });
    else if (leader !== null) effects.send({ ...this.#state.headerTo(leader), type: "ReadIndex", context });
    else effects.answerRead({ kind: "refused", context });
  }
}

/**
 * Returns whether a node adopts the higher term of this message. A PreVote and a granted PreVoteReply carry the term of
 * an election that may never happen, so their term is not adopted.
 */
function adoptsTerm(message: Message): boolean {
  return message.type !== "PreVote" && !(message.type === "PreVoteReply" && message.voteGranted);
}

/**
 * Returns whether a node ignores a message, because its answer could undo the vote that it is casting. A granted
 * PreVote lets a new term begin. A refusal spreads the current term ahead of the vote requests: it deposes a leader that
 * is transferring its leadership, and lets the others campaign for the next term. All senders repeat their messages.
 *
 * If the write is stuck, the node does refuse a stale leader. Otherwise it could follow no leader until its disk works.
 */
function waitsForVote({ type, term }: Message, state: RaftState): boolean {
  if (type === "PreVote") return state.isWritingVote || state.isVoteInTransit;
  return term < state.currentTerm && state.isWritingVote && !state.isVoteStuck;
}

// The status that operators and drivers see.

/** A leader's view of one follower. */
export interface ProgressStatus {
  /** The follower. */
  readonly id: NodeId;
  /** The replication state. */
  readonly state: ProgressState;
  /** Highest index known to be durable on the follower. */
  readonly matchIndex: LogIndex;
  /** Next index to send. */
  readonly nextIndex: LogIndex;
  /** Ticks since the leader last heard from the follower, or since the follower became a member. */
  readonly silentTicks: number;
  /**
   * The longest time that the follower has recently needed to store entries, in milliseconds; 0 for a fast disk.
   *
   * @internal
   */
  readonly storeMs?: number;
}

/** A copy of a node's state. */
export interface RaftStatus {
  /** This node. */
  readonly id: NodeId;
  /** Its role. */
  readonly role: Role;
  /** Latest term seen. */
  readonly currentTerm: Term;
  /** The candidate that the node voted for in the current term, or null. */
  readonly votedFor: NodeId | null;
  /** The leader of the current term, or null if it is not known. */
  readonly leader: NodeId | null;
  /** Highest index known to be committed. */
  readonly commitIndex: LogIndex;
  /** Highest index applied. */
  readonly lastApplied: LogIndex;
  /** Highest index that is durable on this node. */
  readonly persistedIndex: LogIndex;
  /** Index of the first entry in memory. */
  readonly firstIndex: LogIndex;
  /** Last entry of the log. */
  readonly last: EntryId;
  /** The newest snapshot. */
  readonly snapshot: SnapshotMeta;
  /** The active configuration. `configuration.addresses.get(leader)` is the leader's address. */
  readonly configuration: Configuration;
  /** Index of the active configuration's entry. */
  readonly configurationIndex: LogIndex;
  /** Whether the node votes in the committed configuration; during a change, both before and after that change. */
  readonly hasVote?: boolean;
  /** Bytes of commands proposed and not committed; 0 unless this node is the leader. */
  readonly uncommittedBytes: number;
  /** The target of the leadership transfer in progress, or null. */
  readonly transferTarget: NodeId | null;
  /** The replication progress of each follower. Empty unless this node is the leader. */
  readonly progress: readonly ProgressStatus[];
}

function statusOf(state: RaftState): RaftStatus {
  const { log, leadership } = state;
  const { id } = state.config;
  const { voters, outgoing } = log.configurationAt(log.commitIndex);
  return {
    id,
    role: state.role,
    currentTerm: state.currentTerm,
    votedFor: state.votedFor,
    leader: state.leader,
    commitIndex: log.commitIndex,
    lastApplied: log.lastApplied,
    persistedIndex: log.persistedIndex,
    firstIndex: log.firstIndex,
    last: { index: log.last.index, term: log.last.term },
    snapshot: log.snapshot,
    configuration: log.configuration,
    configurationIndex: log.configurationIndex,
    hasVote: voters.includes(id) && (outgoing.length === 0 || outgoing.includes(id)),
    uncommittedBytes: leadership?.uncommittedBytes ?? 0,
    transferTarget: leadership?.transfer?.to ?? null,
    progress: [...(leadership?.progress.values() ?? [])].map((progress) => ({
      id: progress.id,
      state: progress.state,
      matchIndex: progress.matchIndex,
      nextIndex: progress.nextIndex,
      silentTicks: progress.silentTicks,
      storeMs: progress.storeTime.slowestTicks * state.config.tickMs,
    })),
  };
}
