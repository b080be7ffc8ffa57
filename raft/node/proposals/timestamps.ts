/**
 * Timestamps for new entries, and how the state machine's leases stay correct when wall clocks jump.
 *
 * *Cluster time* is the latest timestamp of any applied entry. It follows the wall clocks (`members/clocks.ts`), so it
 * can jump: when a clock is set, or when a node with a different clock becomes the leader. Such a jump must not shorten
 * a lease.
 *
 * So whenever the time may have jumped since the previous timestamp, the leader adds the field `elapsedMs` to the new
 * entry. The field holds the time since the leader received or appended the previous timestamp, measured with its
 * monotonic clock. If the two timestamps differ by more than `elapsedMs`, the excess is a *step*. For example, if the
 * timestamps are 60 s apart and `elapsedMs` is 1 s, the step is 59 s. Every replica reports the step to its state
 * machine (`StateMachine.timeStepped`), which postpones the expiry of its leases by the length of the step.
 *
 * Invariants:
 *
 * 1. **No lease ends early.** Excluding steps, cluster time advances between any two entries by at most the real time
 *    that has passed. This holds to within {@link roundingMs} and the rate error of monotonic clocks.
 * 2. **Every lease ends eventually.** A change of leader extends leases only by the time that the last entry took to
 *    reach the new leader. If the new leader has restarted since it received that entry, it cannot measure the time
 *    from the entry to its restart. That time counts as a step, so it extends leases too.
 * 3. **Replicas agree.** Cluster time and its steps are functions of the log. Entries without `elapsedMs` have no step.
 * 4. **Cluster time stays a wall-clock time.** It still jumps with the clocks; `elapsedMs` only marks the jump as a
 *    step.
 *
 * @module
 */
import type { RaftEvent } from "../../core/message.ts";
import type { Term } from "../../core/types.ts";
import { rulesOf } from "../../legacy/versions.ts";
import type { Clock } from "../../common/ports/clock.ts";

/**
 * Tolerance for rounding, in milliseconds. The wall clock counts whole milliseconds, so its offset from the monotonic
 * clock varies even without a step. The variation is below this tolerance.
 */
const roundingMs = 2;

/** The time fields of a new entry; see `EntryHeader`. */
export interface Timestamp {
  readonly clusterTimeMs: number;
  readonly elapsedMs: number | undefined;
}

/** Creates the timestamps of one node's entries. */
export class Timestamps {
  readonly #clock: Clock;
  /**
   * The monotonic time from which `elapsedMs` is measured: when this node last received or appended a timestamp.
   * Initially, it is the node's start time. All timestamps in the node's log were created at or before this moment.
   */
  #previousMs: number;
  /** The term in which this node appended its last timestamp; 0 if it has appended none. */
  #term = 0;
  /**
   * The baseline for detecting a forward step. Whenever this node appends an entry, it computes the offset of its
   * clocks: wall time minus monotonic time. The baseline is the smallest offset since the node last appended an entry
   * with `elapsedMs`.
   */
  #offsetMs = 0;
  /** The clock readings of the last {@link next}. */
  #monotonicMs = 0;
  #wallMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#previousMs = clock.monotonicMs();
  }

  /** Records when timestamps from another leader arrive. Call it with each event that is passed to the Raft core. */
  observe(event: RaftEvent): void {
    const hasTimestamps = event.type === "message" && event.message.type === "AppendEntries"
      ? event.message.entries.some((entry) => entry.clusterTimeMs > 0)
      : event.type === "snapshotReceived";
    if (hasTimestamps) this.#previousMs = this.#clock.monotonicMs();
  }

  /** Returns the timestamp for the next entry. If that entry is appended, call {@link appended}. */
  next(term: Term, clusterVersion: number): Timestamp {
    // Read the monotonic clock first. A pause between the two readings then looks like a forward step, which can only
    // extend leases.
    this.#monotonicMs = this.#clock.monotonicMs();
    this.#wallMs = this.#clock.wallMs();
    const clusterTimeMs = this.#wallMs;
    if (!rulesOf(clusterVersion).recordsTimeSteps || this.#isContinuous(term)) {
      return { clusterTimeMs, elapsedMs: undefined };
    }
    return { clusterTimeMs, elapsedMs: Math.max(0, Math.floor(this.#monotonicMs - this.#previousMs) - roundingMs) };
  }

  /** Records that an entry was appended in `term`, with the timestamp that {@link next} last returned. */
  appended(term: Term): void {
    const offsetMs = this.#wallMs - this.#monotonicMs;
    this.#offsetMs = this.#isContinuous(term) ? Math.min(this.#offsetMs, offsetMs) : offsetMs;
    this.#term = term;
    this.#previousMs = this.#monotonicMs;
  }

  /** Whether this node created the previous timestamp, and its wall clock has not stepped forward since. */
  #isContinuous(term: Term): boolean {
    return term === this.#term && this.#wallMs - this.#monotonicMs < this.#offsetMs + roundingMs;
  }
}
