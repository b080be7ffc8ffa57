/**
 * Backpressure from the state machine. A command that times out in the log has an unknown outcome, and costs its work
 * all the same. So the excess stays in the queue, where a refusal is certain and free. The *backlog* is the number of
 * entries that this node must apply before a command that leaves the queue now.
 *
 * - **Hold.** A command leaves the queue once the backlog takes only a share of its remaining time. Holding is
 *   harmless, because the machine has work meanwhile. So this rule is cautious: it uses the mean pace, and does not
 *   extrapolate far from a few entries.
 * - **Refuse.** A held command is refused once it cannot be applied within nine tenths of its timeout. A refusal is
 *   final, so this rule needs evidence: it uses the fastest of several samples, all taken since the queue was held. One
 *   slow command, or a slow phase that is short or has ended, refuses nothing early.
 *
 * The rules hold for a follower that forwards commands too, because its callers wait for its own machine. A leader also
 * holds the commands that would leave a majority's machines too far behind (`follower_limits.ts`).
 *
 * @module
 */
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import type { ApplyPace } from "../apply/apply_pace.ts";
import type { NodeCommands, Queued } from "../pending/commands.ts";

const thresholds = defineThresholds("backpressure", {
  /** The largest backlog of a machine whose pace is not known yet, in entries for each second that it may take. */
  coldBacklog: { normal: 32, tiny: 1 },
});

/**
 * The share of a command's remaining time that the backlog may take. A follower allows more. Otherwise, its commands
 * would first wait there for the leader's backlog, and then be refused by the leader.
 */
export const backlogShares = { leader: 1 / 2, follower: 3 / 4 } as const;

/** A backlog of up to this many milliseconds is no overload, however short a timeout is. */
const minBacklogMs = 10;

/** The share of a timeout that a held command may use up. The rest is for replication and estimation errors. */
const timeoutShare = 9 / 10;

/** The pace refuses a command only once the queue has been held for this share of the command's timeout. */
const evidenceShare = 1 / 5;

/** The bound on the queue, in bytes of commands. It is enforced at each tick. */
const maxQueuedBytes = 64 * 1024 * 1024;

/** Decides which queued commands may go on, and which are refused as `overloaded`. */
export class Backpressure {
  readonly #commands: NodeCommands;
  readonly #pace: ApplyPace;
  readonly #timeoutMs: number;
  readonly #backlog: () => number;
  #isHolding = false;
  /** The followers' lag in milliseconds, if that is why the queue is held; otherwise 0. */
  #followerLagMs = 0;
  /** See {@link prepareStop}. */
  #drainMs = Infinity;
  /** The first tick since the queue was held, in monotonic milliseconds; null while it is not held. */
  #heldSinceMs: number | null = null;

  /** `timeoutMs` is the default timeout of calls. */
  constructor(commands: NodeCommands, pace: ApplyPace, timeoutMs: number, backlog: () => number) {
    this.#commands = commands;
    this.#pace = pace;
    this.#timeoutMs = timeoutMs;
    this.#backlog = backlog;
  }

  /** Whether the first queued command may leave the queue. If not, the queue is held. */
  admits({ deadlineMs }: Queued, nowMs: number, role: keyof typeof backlogShares): boolean {
    this.#followerLagMs = 0;
    this.#isHolding = deadlineMs !== undefined &&
      this.#isBacklogTooLong(Math.min(this.#drainMs, deadlineMs - nowMs), backlogShares[role]);
    if (this.#isHolding) this.#pace.held();
    return !this.#isHolding;
  }

  /**
   * Records that the node is closing, and will wait only `drainMs` for its commands. It admits no more than it can
   * apply in that time. The others stay in the queue, where their outcome is certain.
   */
  prepareStop(drainMs: number): void {
    this.#drainMs = drainMs;
  }

  /** Records that the queue is held for another lack of capacity, such as the followers' lag. */
  hold(followerLagMs = 0): void {
    this.#followerLagMs = followerLagMs;
    this.#isHolding = true;
  }

  /** Refuses the commands that cannot be applied in time, and those beyond the queue's bound. */
  tick(nowMs: number): void {
    if (this.#commands.hasWaiting) this.#shed(nowMs);
    if (!this.#commands.hasWaiting) this.#isHolding = false;
    if (!this.#isHolding) this.#pace.restartSustained();
    this.#heldSinceMs = this.#isHolding ? this.#heldSinceMs ?? nowMs : null;
  }

  #isBacklogTooLong(remainingMs: number, share: number): boolean {
    const backlog = this.#backlog();
    // Reads wait for the backlog too, so a command with a long timeout must not lengthen it.
    const allowedMs = share * Math.min(remainingMs, this.#timeoutMs);
    const coldBacklog = thresholds.coldBacklog * Math.max(1, allowedMs / 1_000);
    // Each step of this limit costs a burst one round trip, so it grows steeply with the number of measured entries.
    if (backlog >= Math.max(coldBacklog, this.#pace.entries ** 2)) return true;
    return backlog * this.#pace.meanMs > Math.max(minBacklogMs, allowedMs);
  }

  #shed(nowMs: number): void {
    const { sustainedMs } = this.#pace;
    const heldMs = nowMs - (this.#heldSinceMs ?? nowMs);
    let entries = this.#backlog();
    let bytes = 0;
    this.#commands.refuseWaiting("overloaded", (command) => {
      const { encoded, startedMs = 0, deadlineMs = Infinity } = command;
      const timeoutMs = deadlineMs - startedMs;
      // The caller of a forwarded command waits for a follower's machine.
      const followerMs = "onProposed" in command ? this.#followerLagMs : 0;
      const expectedMs = Math.max((entries + 1) * sustainedMs, followerMs);
      const appliedAtMs = nowMs + (heldMs >= evidenceShare * timeoutMs ? expectedMs : 0);
      const isLate = appliedAtMs > startedMs + timeoutShare * timeoutMs;
      if (this.#isHolding && isLate) return true;
      if (bytes >= maxQueuedBytes) return true;
      entries++;
      bytes += encoded.length;
      return false;
    });
  }
}
