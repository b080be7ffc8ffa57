/**
 * Keeps a leader at the pace of a majority's state machines, because a new leader must apply its whole backlog before
 * it serves. A follower that is behind reports its applied index. From that, the leader derives the follower's *limit*,
 * the last index that it allows. `backpressure.ts` holds the commands beyond a majority's limit.
 *
 * - A follower allows a *window* of entries beyond its applied index: as many as it applies in the maximum lag.
 * - A follower that is further behind, as after a restart, still allows a share of what it applies. So the excess
 *   shrinks, but causes no outage.
 * - A follower that reports no progress has no limit. It may be healthy, stuck or down. A limit
 *   outlasts a slow command, though: otherwise each one would let the leader run further ahead.
 * - Acknowledgements and votes do not depend on reports, so a wrong one can only delay or refuse a command.
 *
 * @module
 */
import { quorumMin } from "../../core/configuration.ts";
import type { LogIndex, NodeId, Term } from "../../core/types.ts";
import { type ApplyReport, nsPerMs } from "../../wire/forward_messages.ts";
import type { NodeContext } from "../contracts/context.ts";
import { stuckMs } from "../apply/machine_wait.ts";
import { electionTimeoutMs } from "../contracts/timing.ts";

/** The entries that a follower beyond its window allows, for each one that it applies. */
const catchUpShare = 3 / 4;

/** What one follower allows. */
export interface FollowerLimit {
  /** The last index that the leader may append. It may have a fraction. */
  readonly index: number;
  /** The time that the follower needs for its backlog, up to the maximum lag, in milliseconds. */
  readonly lagMs: number;
}

interface Follower {
  readonly appliedIndex: LogIndex;
  /** When that index was first reported, in monotonic milliseconds. */
  readonly advancedMs: number;
  /** Null until a second report shows that the follower advances. */
  readonly limit: FollowerLimit | null;
}

/** A leader's record of the followers that are behind. */
export class FollowerLimits {
  /** The longest backlog that a follower should have, in milliseconds. */
  readonly maxLagMs: number;
  readonly #raft: NodeContext["raft"];
  readonly #followers = new Map<NodeId, Follower>();
  #term: Term = 0;

  /** `ownBacklogMs` is the longest backlog that the leader allows itself. */
  constructor({ raft, timing }: Pick<NodeContext, "raft" | "timing">, ownBacklogMs: number) {
    this.#raft = raft;
    // The margin is for the round trip of a commit and a report, so a follower as fast as its leader never limits it.
    this.maxLagMs = ownBacklogMs + 2 * electionTimeoutMs(timing);
  }

  /** Handles a report, which may be late or repeated. */
  receive(report: ApplyReport, nowMs: number): void {
    const { from, term, appliedIndex, paceNs } = report;
    if (this.#raft.role !== "leader" || term !== this.#raft.currentTerm) return;
    if (term !== this.#term) this.#followers.clear();
    this.#term = term;
    if (paceNs === 0) return void this.#followers.delete(from);
    const previous = this.#recent(from, nowMs);
    // If the follower has restarted at an earlier index, its record expires.
    if (previous !== undefined && appliedIndex <= previous.appliedIndex) return;
    const limit = previous === undefined ? null : this.#nextLimit(previous, report, nowMs);
    this.#followers.set(from, { appliedIndex, advancedMs: nowMs, limit });
  }

  /** Returns the highest limit that a majority allows, or null if a majority has none. */
  ofMajority(nowMs: number): FollowerLimit | null {
    if (this.#followers.size === 0 || this.#term !== this.#raft.currentTerm) return null;
    const limitOf = (id: NodeId): FollowerLimit | null => this.#recent(id, nowMs)?.limit ?? null;
    const index = quorumMin(this.#raft.log.configuration, (id) => limitOf(id)?.index ?? Infinity);
    return [...this.#followers.keys()].map(limitOf).find((limit) => limit?.index === index) ?? null;
  }

  #nextLimit(previous: Follower, { appliedIndex, paceNs }: ApplyReport, nowMs: number): FollowerLimit {
    const paceMs = paceNs / nsPerMs;
    const window = Math.ceil(this.maxLagMs / paceMs);
    const lastIndex = this.#raft.log.last.index;
    // Entries that were appended under no limit are not held against a follower. Those that another follower has
    // allowed are, or the shares of the two would add up.
    const isLimited = lastIndex <= (this.ofMajority(nowMs)?.index ?? 0);
    const base = isLimited ? previous.limit?.index ?? lastIndex : lastIndex;
    const earned = catchUpShare * (appliedIndex - previous.appliedIndex);
    return {
      index: Math.max(appliedIndex + window, Math.min(base + earned, lastIndex + window)),
      lagMs: Math.min(this.maxLagMs, (lastIndex - appliedIndex) * paceMs),
    };
  }

  #recent(id: NodeId, nowMs: number): Follower | undefined {
    const follower = this.#followers.get(id);
    return follower !== undefined && nowMs - follower.advancedMs < stuckMs ? follower : undefined;
  }
}
