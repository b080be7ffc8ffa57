/**
 * Reports that this node's state machine is behind the log: to the leader (`follower_limits.ts`), and as an event if the
 * lag lasts. A machine that keeps up sends nothing.
 *
 * @module
 */
import type { LogIndex } from "../../core/types.ts";
import { type ForwardChannel, nsPerMs } from "../../wire/forward_messages.ts";
import type { ApplyPace } from "./apply_pace.ts";
import type { NodeContext } from "../contracts/context.ts";

/** A machine is behind once an entry has waited this long, in milliseconds. */
const behindMs = 100;

/** A lag of `warningMs` is logged once it has lasted for `lastingMs`. */
const warningMs = 2_000;
const lastingMs = 10_000;

/** Reports the lag of one state machine. */
export class ApplyLag {
  readonly #node: NodeContext;
  readonly #pace: ApplyPace;
  readonly #channel: ForwardChannel | null;
  /** When the last report was sent, in monotonic milliseconds; null if that said that the machine has caught up. */
  #reportedMs: number | null = null;
  /** Since when the lag is at least {@link warningMs}, in monotonic milliseconds; null if it is less. */
  #highSinceMs: number | null = null;
  #isLogged = false;
  /** The applied index at the last tick. */
  #appliedIndex: LogIndex = 0;

  constructor(node: NodeContext, pace: ApplyPace, channel: ForwardChannel | null) {
    this.#node = node;
    this.#pace = pace;
    this.#channel = channel;
  }

  /** `lagMs` is how long committed entries wait for the machine; null during a restore, which replaces them. */
  tick(nowMs: number, lagMs: number | null): void {
    this.#report(nowMs, lagMs !== null && lagMs >= behindMs);
    if (lagMs === null) this.#highSinceMs = null;
    else this.#log(nowMs, lagMs);
    this.#appliedIndex = this.#node.raft.log.lastApplied;
  }

  /** Sends a report once per heartbeat interval while the machine is behind, and one when it has caught up. */
  #report(nowMs: number, isBehind: boolean): void {
    const { id: from, timing, raft } = this.#node;
    const { leader: to, currentTerm: term, log } = raft;
    const intervalMs = timing.heartbeatTicks * timing.tickMs;
    const isDue = this.#reportedMs === null ? isBehind : nowMs - this.#reportedMs >= intervalMs;
    if (!isDue || to === null || to === from) return;
    this.#reportedMs = isBehind ? nowMs : null;
    const paceNs = isBehind ? Math.min(Number.MAX_SAFE_INTEGER, Math.round(this.#pace.meanMs * nsPerMs)) : 0;
    this.#channel?.send({ type: "ApplyReport", from, to, term, appliedIndex: log.lastApplied, paceNs });
  }

  #log(nowMs: number, lagMs: number): void {
    const { emit, raft: { log } } = this.#node;
    this.#highSinceMs = lagMs >= warningMs ? this.#highSinceMs ?? nowMs : null;
    if (this.#isLogged && lagMs < behindMs) {
      this.#isLogged = false;
      emit?.("applyCaughtUp", "The state machine has caught up with the log");
    }
    if (this.#isLogged || nowMs - (this.#highSinceMs ?? nowMs) < lastingMs) return;
    // A machine that does not advance is stuck, which has its own event.
    if (log.lastApplied === this.#appliedIndex) return;
    this.#isLogged = true;
    emit?.(
      "applyLagging",
      `The state machine is ${log.commitIndex - log.lastApplied} entries (${(lagMs / 1000).toFixed(1)} s) behind the ` +
        "log, and calls on this node wait for it. If it does not catch up, send fewer commands, or make `apply` faster",
    );
  }
}
