/**
 * A node's state (Figure 2, "State"), and the only functions that change a node's role.
 *
 * @module
 */
import { maxWaitTicks, type RaftConfig } from "./config.ts";
import { isVoter, membersOf } from "./configuration.ts";
import { ElectionTimer } from "./election_timer.ts";
import { Eviction } from "./eviction.ts";
import { invariant } from "./invariant.ts";
import { RaftLog } from "./log.ts";
import { type EvictedEntries, LogOutline } from "./log_outline.ts";
import type { MessageHeader, PreVote } from "./message.ts";
import { Progress } from "./progress.ts";
import { ReadIndexQueue, RoundTimes } from "./reads.ts";
import { Effects } from "./ready.ts";
import {
  type Entry,
  type HardState,
  type LogIndex,
  maxTerm,
  type NodeId,
  type Role,
  type SnapshotMeta,
  type Term,
} from "./types.ts";

/** The state found on stable storage. */
export interface InitialState {
  /** Term and vote. */
  readonly hardState: HardState;
  /** The newest snapshot. If there is no snapshot yet, this is a placeholder at index 0. */
  readonly snapshot: SnapshotMeta;
  /** The entries between the snapshot and `entries`, if there are any. */
  readonly evicted?: EvictedEntries | undefined;
  /** The rest of the log. */
  readonly entries: readonly Entry[];
}

/** A leader's lease for reads; see `lease.ts`. */
export interface LeaderLease {
  /**
   * The last heartbeat round before the lease was requested. Only later rounds count towards the lease, because only
   * their AppendEntries set `usesLease`, the flag that asks followers to honor the lease.
   */
  readonly afterRound: number;
  /** Ticks since the last lease read. */
  idleTicks: number;
}

/** State that only a leader has (Figure 2, "Volatile state on leaders"). */
export interface LeaderState {
  /**
   * Index of the no-op that this leader appended at the start of its term; reads wait until the no-op is committed
   * (thesis section 6.4).
   */
  readonly firstIndex: LogIndex;
  /** One record for each other member. */
  readonly progress: Map<NodeId, Progress>;
  /** Compacted entries that storage keeps for followers. They end with the base of the log. */
  readonly pinned: LogOutline;
  /** Linearizable reads that are not confirmed yet. */
  readonly reads: ReadIndexQueue;
  /** Start times of the latest heartbeat rounds, for the lease (thesis section 6.4.1). */
  readonly roundTimes: RoundTimes;
  /** Ticks since the last heartbeat. */
  heartbeatElapsedTicks: number;
  /**
   * Remaining ticks until CheckQuorum applies to a new leader. This grace period is needed because the followers' first
   * replies may take as long to arrive as their votes did.
   */
  graceTicks: number;
  /** Bytes of uncommitted commands; proposals are refused once this reaches RaftConfig.maxUncommittedBytes. */
  uncommittedBytes: number;
  /** The leadership transfer in progress, if any (thesis section 3.10). */
  transfer: {
    readonly to: NodeId;
    /** The last heartbeat round before the transfer. The target's reply to the next one measures the round trip. */
    readonly afterRound: number;
    roundTripTicks: number;
    elapsedTicks: number;
    timeoutNowSent: boolean;
  } | null;
  /** Non-null while the leader requests a lease from its followers. */
  lease: LeaderLease | null;
  /**
   * Whether this leader has sent a TimeoutNow. If so, the leader has no lease for the rest of its term, because the
   * receiver of the TimeoutNow may be elected at any moment (thesis section 6.4.1).
   */
  hasSentTimeoutNow: boolean;
}

/**
 * The election that a node has started in its current term. It is open until the node wins it, or learns of a leader or
 * a later term. So it outlasts the election timeout, after which the node asks for PreVotes again. It does not outlast
 * the process: a node that has led a term must never win that term a second time.
 */
export interface Election {
  /** The answers so far. This node's own vote is included once it is durable. */
  readonly votes: Map<NodeId, boolean>;
  /** Ticks since the election began, up to {@link maxWaitTicks}. */
  elapsedTicks: number;
}

/** The state of one node. */
export class RaftState {
  /** Settings. */
  readonly config: RaftConfig;
  /** The log. */
  readonly log: RaftLog;
  /** Limits the memory of the log. */
  readonly eviction: Eviction;
  /** Effects since the last Ready. */
  readonly effects: Effects;
  /** Latest term seen; only grows. */
  currentTerm: Term;
  /** Vote of this node in currentTerm; changes from null at most once per term. */
  votedFor: NodeId | null;
  /** See {@link Role}. */
  role: Role = "follower";
  /** The leader of currentTerm; null if it is not known. */
  leader: NodeId | null = null;
  /** Decides when this node campaigns. */
  readonly electionTimer: ElectionTimer;
  /**
   * Ticks since this node last heard from a leader of any term, or since it started. Except in a leadership transfer,
   * the node refuses to vote until this count reaches one election timeout, because the last leader may still hold a
   * lease. So unlike the election timer, the count is not reset by a campaign or a new term.
   */
  ticksSinceLeader = 0;
  /**
   * Ticks since this node's last *promise*. A promise lasts one election timeout. During that time the node neither
   * votes nor campaigns, even if it sees that its leader has died. Leader leases rely on this promise. The node makes
   * the promise at startup, on the first message from a new leader, and on each message with `usesLease`. This value is
   * never less than ticksSinceLeader.
   */
  ticksSincePromise = 0;
  /**
   * The last PreVote that this node ignored because a leader was alive. The node can still answer the PreVote if it
   * notices that the leader has exited. Reset to null when the leader sends another message.
   */
  unansweredPreVote: PreVote | null = null;
  /** The driver's monotonic time at the latest tick, in milliseconds. Initially -Infinity. */
  tickedAtMs = -Infinity;
  /** The lowest term that can have a leader in this cluster; null unless this process has bootstrapped its log. */
  firstElectionTerm: Term | null = null;
  /** The latest term for which this node abandoned its PreVote in favour of a rival; 0 for none. */
  yieldedInTerm: Term = 0;
  /** Whether the current campaign was started by a leadership transfer. */
  leadershipTransfer = false;
  /** The answers to the current PreVote, this node's own included. */
  readonly preVotes: Map<NodeId, boolean> = new Map();
  /** This node's open election, or null. Never null on a candidate. */
  election: Election | null = null;
  /** For how many ticks this node has been writing its vote. */
  #voteWriteTicks = 0;
  /** The remaining ticks of {@link isVoteInTransit}. */
  #voteTransitTicks = 0;
  /** The leader's state. Null unless this node is the leader. */
  leadership: LeaderState | null = null;

  /** Starts as a follower. */
  constructor(config: RaftConfig, initial: InitialState) {
    this.config = config;
    this.log = new RaftLog(initial.snapshot, initial.entries, initial.evicted);
    this.eviction = new Eviction(config, this.log);
    this.effects = new Effects(initial.hardState);
    // A crash can occur after a received snapshot is durable but before the leader's term is persisted. The log then
    // ends in a higher term than the stored one, so adopt the log's term. This node cannot have voted in that term,
    // because voting would have persisted the term.
    const isBehind = initial.hardState.currentTerm < this.log.last.term;
    this.currentTerm = isBehind ? this.log.last.term : initial.hardState.currentTerm;
    this.votedFor = isBehind ? null : initial.hardState.votedFor;
    this.electionTimer = new ElectionTimer(config);
  }

  /** Term and vote. */
  get hardState(): HardState {
    return { currentTerm: this.currentTerm, votedFor: this.votedFor };
  }

  /** Whether this node has voted in the current term, and that vote is not on disk yet. */
  get isWritingVote(): boolean {
    const { currentTerm, votedFor } = this.effects.durableHardState;
    const isDurable = currentTerm === this.currentTerm && votedFor === this.votedFor;
    return this.votedFor !== null && !isDurable;
  }

  /**
   * Whether this node has just sent a vote that was slow to write. Others may have timed out meanwhile, and lack only its
   * PreVote to depose the leader that this vote elects. It lasts as long as the write, up to an election timeout.
   */
  get isVoteInTransit(): boolean {
    return this.#voteTransitTicks > 0 && this.role === "follower" && this.leader === null;
  }

  /** Whether the write of this node's vote has taken so long that its disk must be full or hang. */
  get isVoteStuck(): boolean {
    return this.#voteWriteTicks >= maxWaitTicks(this.config);
  }

  /**
   * Whether this node is eligible to campaign. Every voter is eligible. If the active configuration has removed this
   * node from the voters, the node may still campaign until it knows that this configuration is committed. The reason
   * is that the node may have the only up-to-date log (thesis section 4.2.2). Such a node does not count its own vote.
   */
  get isPromotable(): boolean {
    const { log, config } = this;
    if (isVoter(log.configuration, config.id)) return true;
    return log.configurationIndex > log.commitIndex &&
      isVoter(log.configurationAt(log.configurationIndex - 1), config.id);
  }

  /** Returns the fields that every message has. */
  headerTo(to: NodeId): MessageHeader {
    return { from: this.config.id, to, term: this.currentTerm };
  }

  /** Members other than this node. */
  get others(): NodeId[] {
    return membersOf(this.log.configuration).filter((member) => member !== this.config.id);
  }

  /** Advances the election timer, the open election and the write of this node's vote by one tick. */
  tickElection(): void {
    const { election, electionTimer, isWritingVote } = this;
    electionTimer.tick();
    if (election !== null && election.elapsedTicks < maxWaitTicks(this.config)) election.elapsedTicks += 1;
    this.#voteWriteTicks = isWritingVote ? this.#voteWriteTicks + 1 : 0;
    if (isWritingVote) this.#voteTransitTicks = Math.min(this.#voteWriteTicks, this.config.electionTimeoutTicks);
    else if (this.#voteTransitTicks > 0) this.#voteTransitTicks -= 1;
    const awaitsOutcome = this.leader === null && this.role !== "preCandidate";
    if (awaitsOutcome && isWritingVote) electionTimer.wroteForOneTick();
  }

  /**
   * Becomes a follower in `term`, which must not be lower than the current term. `leader` is null if the leader is not
   * known yet.
   */
  becomeFollower(term: Term, leader: NodeId | null): void {
    invariant(term >= this.currentTerm, `currentTerm would fall from ${this.currentTerm} to ${term}`);
    if (term > this.currentTerm) {
      this.currentTerm = term;
      this.votedFor = null;
      this.election = null;
    }
    // If this node was the leader, its unconfirmed reads must start over: another leader may have committed writes in
    // the meantime.
    this.leadership?.reads.refuseAll(this.effects);
    this.leadership = null;
    this.role = "follower";
    this.leader = leader;
    if (leader !== null) {
      this.ticksSincePromise = 0;
      this.election = null;
    }
    this.electionTimer.reset();
  }

  /** Starts a PreVote: term and vote stay as they are (thesis section 9.6). */
  becomePreCandidate(): void {
    invariant(this.role !== "leader", "a leader does not campaign");
    if (this.role === "candidate") this.electionTimer.electionTimedOut();
    this.role = "preCandidate";
    this.leader = null;
    this.preVotes.clear();
    this.electionTimer.reset();
  }

  /** Figure 2, "Candidates": raises the term and votes for this node. The vote counts once it is durable. */
  becomeCandidate(leadershipTransfer: boolean): void {
    invariant(this.role !== "leader", "a leader does not campaign");
    invariant(this.isPromotable, "only a voter campaigns");
    invariant(this.currentTerm < maxTerm, `currentTerm ${this.currentTerm} is the largest one possible`);
    this.currentTerm += 1;
    this.votedFor = this.config.id;
    this.role = "candidate";
    this.leadershipTransfer = leadershipTransfer;
    this.leader = null;
    this.election = { votes: new Map(), elapsedTicks: 0 };
    this.electionTimer.electionStarted(leadershipTransfer);
  }

  /** Figure 2, "Leaders": starts the term with a no-op, and probes all followers. */
  becomeLeader(): void {
    const { election } = this;
    invariant(election !== null, `a ${this.role} without an open election cannot become leader`);
    invariant(this.effects.durableHardState.currentTerm === this.currentTerm, "this node's own vote is not durable");
    const { log } = this;
    const uncommittedBytes = log.bytesBetween(log.commitIndex, log.last.index);
    const firstIndex = log.last.index + 1;
    log.append({ kind: "noop", index: firstIndex, term: this.currentTerm, clusterTimeMs: 0 });
    this.role = "leader";
    this.leader = this.config.id;
    if (election.votes.size > 1) this.electionTimer.electionWon(election.elapsedTicks);
    this.election = null;
    this.#voteTransitTicks = 0;
    this.leadership = {
      firstIndex,
      progress: new Map(this.others.map((member) => [member, new Progress(member, firstIndex)])),
      pinned: new LogOutline(log.base),
      reads: new ReadIndexQueue(),
      roundTimes: new RoundTimes(this.config.electionTimeoutTicks),
      heartbeatElapsedTicks: 0,
      graceTicks: this.config.electionTimeoutTicks + election.elapsedTicks,
      uncommittedBytes,
      transfer: null,
      lease: null,
      hasSentTimeoutNow: false,
    };
  }
}
