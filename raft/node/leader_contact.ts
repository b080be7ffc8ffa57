/**
 * What a node may tell its callers about the leader.
 *
 * @module
 */
import type { RaftStatus } from "../core/raft.ts";
import type { EntryId, LogIndex, NodeId, Term } from "../core/types.ts";
import type { NodeContext } from "./context.ts";

/** After this many heartbeats without a message, the leader may be gone: callers are no longer sent to it. */
const missedHeartbeats = 3;

/** How long callers wait for a new leader, in milliseconds. Few elections take longer. */
const electionMs = 400;

/** Tracks which leader a node has heard from, and how long it has been without one. */
export class LeaderContact {
  readonly #node: NodeContext;
  /** Ticks since {@link leader} was last known, or since the start. */
  #ticksWithout = 0;
  #lastLeader: NodeId | null = null;
  /** The commit index and term of the first leader since the start, as first heard; null before. */
  #firstHeard: EntryId | null = null;

  /** Starts without a leader. */
  constructor(node: NodeContext) {
    this.#node = node;
  }

  /** The leader, or null when there is none or it has been silent for too long. */
  get leader(): NodeId | null {
    const { raft } = this.#node;
    return raft.role === "leader" || raft.ticksSinceLeader <= this.silenceTicks ? raft.leader : null;
  }

  /** Ticks without a message after which a leader may be gone. */
  get silenceTicks(): number {
    return missedHeartbeats * this.#node.timing.heartbeatTicks;
  }

  /** Whether callers should wait, because this node will soon lead or know the leader. */
  get isElecting(): boolean {
    const { id, raft, timing } = this.#node;
    if (this.leader !== null || this.#ticksWithout * timing.tickMs > electionMs) return false;
    const { role, leader, votedFor } = raft;
    return this.#lastLeader !== id || !isCutOff({ id, role, leader, votedFor });
  }

  /** Notes what a leader of `term`, possibly this node, has committed. */
  heard(commitIndex: LogIndex, term: Term): void {
    this.#firstHeard ??= { index: commitIndex, term };
  }

  /**
   * Whether a state up to `applied` has all that was committed when this node first heard from a leader after its start.
   *
   * A new leader knows what is committed only once an entry of its own term is (thesis section 6.4), so such an entry
   * must be applied, too.
   */
  hasCaughtUp(applied: EntryId): boolean {
    const first = this.#firstHeard;
    return first !== null && applied.index >= first.index && applied.term >= first.term;
  }

  /** Called at each tick, before the core's. */
  tick(): void {
    const { leader } = this;
    if (leader !== null) {
      this.#lastLeader = leader;
      this.#ticksWithout = 0;
    }
    this.#ticksWithout += 1;
  }
}

/**
 * Whether a node was a leader or candidate of the current term and has lost contact with the quorum. Other nodes then
 * know better what becomes of its log.
 */
export function isCutOff(
  { id, role, leader, votedFor }: Pick<RaftStatus, "id" | "role" | "leader" | "votedFor">,
): boolean {
  return votedFor === id && leader === null && role !== "candidate";
}

/** Returns the voter with the longest log, among those that the leader has heard from within `silentTicks`; null if none. */
export function successorIn(
  { progress, configuration: { voters } }: Pick<RaftStatus, "progress" | "configuration">,
  silentTicks: number,
): NodeId | null {
  const able = progress.filter((one) => voters.includes(one.id) && one.matchIndex > 0 && one.silentTicks < silentTicks);
  return able.toSorted((one, other) => other.matchIndex - one.matchIndex)[0]?.id ?? null;
}
