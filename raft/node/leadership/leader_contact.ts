/**
 * Tracks contact with the leader, so that a node can decide whether to redirect callers or let them wait.
 *
 * @module
 */
import type { RaftStatus } from "../../core/raft.ts";
import type { EntryId, LogIndex, NodeId, Term } from "../../core/types.ts";
import type { NodeContext } from "../contracts/context.ts";

/** After this many missed heartbeats the leader may be gone, and callers are no longer redirected to it. */
const missedHeartbeats = 3;

/** How long callers wait for a new leader, in milliseconds. Most elections finish within this time. */
const electionMs = 400;

/** Maximum number of indices whose wait is measured. Later ones count as being as old as the last of these. */
const maxAwaited = 1_024;

/** Tracks which leader a node has heard from, and how long the node has had no leader. */
export class LeaderContact {
  readonly #node: NodeContext;
  /** Ticks since this node last knew a {@link leader}, or since startup if it has never known one. */
  #ticksWithout = 0;
  #lastLeader: NodeId | null = null;
  /** The commit index and term of the first leader that this node heard from after startup; null until then. */
  #firstHeard: EntryId | null = null;
  /** The commit index that a leader sent last. */
  #leaderCommit: LogIndex = 0;
  #ticks = 0;
  /** Measures the lag: the indices that this node has yet to apply, oldest first, and the tick at which each was new. */
  readonly #awaited: { index: LogIndex; readonly tick: number }[] = [];
  /** The longest wait among the indices that were applied last, in ticks; 0 if no index is awaited. */
  #lastWaitTicks = 0;

  /** Starts without a leader. */
  constructor(node: NodeContext) {
    this.#node = node;
  }

  /** The leader, or null when there is none or it has been silent for too long. */
  get leader(): NodeId | null {
    const { raft } = this.#node;
    return raft.role === "leader" || raft.ticksSinceLeader <= this.silenceTicks ? raft.leader : null;
  }

  /** Number of ticks without a message after which the leader is presumed to be gone. */
  get silenceTicks(): number {
    return missedHeartbeats * this.#node.timing.heartbeatTicks;
  }

  /** Whether callers should wait, because an election is likely to complete soon. */
  get isElecting(): boolean {
    const { id, raft, timing } = this.#node;
    if (this.leader !== null || this.#ticksWithout * timing.tickMs > electionMs) return false;
    const { role, leader, votedFor } = raft;
    return this.#lastLeader !== id || !isCutOff({ id, role, leader, votedFor });
  }

  /** Records the commit index of the leader of `term`. That leader may be this node. */
  heard(commitIndex: LogIndex, term: Term): void {
    this.#firstHeard ??= { index: commitIndex, term };
    this.#leaderCommit = commitIndex;
  }

  /** The commit index that a leader sent last. */
  get leaderCommit(): LogIndex {
    return this.#leaderCommit;
  }

  /**
   * How far this node's state lags, in milliseconds: the time that it needs to apply an entry after it has learned of
   * its commit. On a leader, the time counts from the entry's proposal.
   */
  get lagMs(): number {
    return Math.max(this.#waitTicks, this.#lastWaitTicks) * this.#node.timing.tickMs;
  }

  /** For how many ticks the oldest awaited index has been waiting. */
  get #waitTicks(): number {
    return this.#ticks - (this.#awaited[0]?.tick ?? this.#ticks);
  }

  /**
   * Whether the state at `applied` includes everything that was committed when this node first heard from a leader
   * after startup.
   *
   * The commit index that a new leader sends may be too low until an entry of its own term is committed (thesis section
   * 6.4). So `applied` must also have reached that leader's term.
   */
  hasCaughtUp(applied: EntryId): boolean {
    const first = this.#firstHeard;
    return first !== null && applied.index >= first.index && applied.term >= first.term;
  }

  /** Called at each tick, before the core ticks. */
  tick(): void {
    const { leader } = this;
    if (leader !== null) {
      this.#lastLeader = leader;
      this.#ticksWithout = 0;
    }
    this.#ticksWithout += 1;
    this.#measureLag();
  }

  #measureLag(): void {
    const { role, log } = this.#node.raft;
    const newest = role === "leader" ? log.last.index : Math.max(log.commitIndex, this.#leaderCommit);
    const awaited = this.#awaited;
    this.#ticks += 1;
    // `newest` drops if this node is deposed with uncommitted entries, so this may also end waits for later indices.
    if (log.lastApplied >= newest) {
      awaited.length = 0;
      this.#lastWaitTicks = 0;
      return;
    }
    const last = awaited.at(-1);
    if (last !== undefined && awaited.length >= maxAwaited) last.index = newest;
    else if (last?.index !== newest) awaited.push({ index: newest, tick: this.#ticks });
    const applied = awaited.findIndex(({ index }) => index > log.lastApplied);
    if (applied === 0) return;
    // A node that applies its entries in late batches must not appear current after each batch.
    this.#lastWaitTicks = this.#waitTicks;
    awaited.splice(0, applied);
  }
}

/**
 * Whether a node has lost contact with the quorum after being the leader or a candidate in the current term. The other
 * nodes will learn sooner than this node whether its pending entries were committed.
 */
export function isCutOff(
  { id, role, leader, votedFor }: Pick<RaftStatus, "id" | "role" | "leader" | "votedFor">,
): boolean {
  return votedFor === id && leader === null && role !== "candidate";
}
