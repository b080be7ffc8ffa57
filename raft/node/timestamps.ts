/**
 * Timestamps for new entries, and how leases stay correct when wall clocks step.
 *
 * Cluster time follows the wall clocks (`members/clocks.ts`), so it can jump: when a clock is set, or when a node with
 * a different clock becomes the leader. A lease must not count such a jump. So whenever the leader cannot vouch for the
 * difference between two consecutive timestamps, it adds `elapsedMs` to the entry: the time since it received or
 * appended the previous timestamp, measured with its monotonic clock. The rest of the difference is a *step*. Every
 * replica reports the step to its state machine (`StateMachine.timeStepped`), which postpones its leases by as much.
 *
 * Invariants, from cluster version 7 on:
 *
 * 1. **No lease ends early.** Between any two entries, cluster time minus the steps advances by no more than the real
 *    time that has passed, apart from {@link roundingMs} and the rate error of monotonic clocks.
 * 2. **Leases end.** A change of leader costs only the time that the last entry took to reach the new leader. A restart
 *    costs the time since the last entry, because downtime cannot be told from a step.
 * 3. **Replicas agree.** Cluster time and its steps are functions of the log. Entries without `elapsedMs` have no step.
 * 4. **Cluster time stays a wall-clock time.** Steps are marked, not suppressed.
 *
 * @module
 */
import type { RaftEvent } from "../core/message.ts";
import type { Term } from "../core/types.ts";
import { timeStepsVersion } from "../core/version.ts";
import type { Clock } from "../ports/clock.ts";

/** Wall clocks count whole milliseconds, so the offset between the two clocks varies by less than this. */
const roundingMs = 2;

/** The time fields of a new entry; see `EntryHeader`. */
export interface Timestamp {
  readonly clusterTimeMs: number;
  readonly elapsedMs: number | undefined;
}

/** Creates the timestamps of one node's entries. */
export class Timestamps {
  readonly #clock: Clock;
  /** A monotonic time at which all timestamps in this node's log had already been created. */
  #previousMs: number;
  /** The term in which this node appended its last timestamp; 0 if it has appended none. */
  #term = 0;
  /** The minimum of wall time minus monotonic time over this node's entries since its last `elapsedMs`. */
  #offsetMs = 0;
  /** The clock readings of the last {@link next}. */
  #monotonicMs = 0;
  #wallMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#previousMs = clock.monotonicMs();
  }

  /** Call it with each event of the core, to note the arrival of other leaders' timestamps. */
  observe(event: RaftEvent): void {
    const hasTimestamps = event.type === "message" && event.message.type === "AppendEntries"
      ? event.message.entries.some((entry) => entry.clusterTimeMs > 0)
      : event.type === "snapshotReceived";
    if (hasTimestamps) this.#previousMs = this.#clock.monotonicMs();
  }

  /** Returns the timestamp for the next entry. If that entry is appended, call {@link appended}. */
  next(term: Term, clusterVersion: number): Timestamp {
    // In this order, a pause between the two readings looks like a step, which is harmless.
    this.#monotonicMs = this.#clock.monotonicMs();
    const clusterTimeMs = this.#wallMs = this.#clock.wallMs();
    if (clusterVersion < timeStepsVersion || this.#isContinuous(term)) return { clusterTimeMs, elapsedMs: undefined };
    return { clusterTimeMs, elapsedMs: Math.max(0, Math.floor(this.#monotonicMs - this.#previousMs) - roundingMs) };
  }

  /** Records that an entry with the last timestamp was appended in `term`. */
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
