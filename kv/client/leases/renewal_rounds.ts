/**
 * Lets a client's renewals share timers. The calls of one turn form one batch, so a *round* of renewals costs one
 * request and one log entry. Invariants:
 * 1. A round starts when its earliest member is due. So no member is late, and one that is alone is not early.
 * 2. A member is early by less than its own tolerance, whatever the others' are.
 * 3. A round only starts calls, and waits for none. Each keeps its own deadline and outcome, so a lease still counts
 *    from its own request, and a group that is slow or down delays no other.
 * 4. A round has a timer only while it has members, so it keeps the process alive no longer than they would.
 *
 * @module
 */
import type { Clock, Timer } from "../../../raft/common/ports/clock.ts";

/** A larger round would block the event loop for longer, and need a second batch anyway. */
const maxRoundSize = 256;

/** When a callback should run. */
export interface Schedule {
  /** The latest time, in monotonic milliseconds. */
  readonly dueMs: number;
  /** How much earlier it may run, in milliseconds. */
  readonly toleranceMs: number;
  /** The lock that it renews, if any. Only the locks of one shard can share a batch. */
  readonly lock?: string | undefined;
}

interface Round {
  readonly slot: string;
  readonly callbacks: Set<() => void>;
  dueMs: number;
  timer: Timer | null;
}

/**
 * The scheduled renewals of one client.
 *
 * @internal
 */
export class RenewalRounds {
  readonly #clock: Clock;
  readonly #shardOf: (lock: string) => number;
  /** The rounds that take further members, by slot. */
  readonly #open = new Map<string, Round>();

  constructor(clock: Clock, shardOf: (lock: string) => number = () => 0) {
    this.#clock = clock;
    this.#shardOf = shardOf;
  }

  /** Calls `callback` once, unless it is cancelled. It must not throw, nor be scheduled already. */
  join(schedule: Schedule, callback: () => void): Timer {
    const slot = this.#slotOf(schedule);
    const round = this.#open.get(slot) ?? { slot, callbacks: new Set(), dueMs: Infinity, timer: null };
    this.#open.set(slot, round);
    round.callbacks.add(callback);
    if (round.callbacks.size === maxRoundSize) this.#close(round);
    if (schedule.dueMs < round.dueMs) this.#startAt(round, schedule.dueMs);
    return { cancel: () => this.#leave(round, callback) };
  }

  /** Names a shard and a span of time. Its width is a power of two, so that leases of similar lengths share it. */
  #slotOf({ dueMs, toleranceMs, lock }: Schedule): string {
    const shard = lock === undefined ? 0 : this.#shardOf(lock);
    const widthMs = 2 ** Math.floor(Math.log2(toleranceMs));
    return `${shard} ${widthMs} ${Math.floor(dueMs / widthMs)}`;
  }

  #startAt(round: Round, dueMs: number): void {
    const clock = this.#clock;
    round.dueMs = dueMs;
    round.timer?.cancel();
    round.timer = clock.after(Math.max(0, dueMs - clock.monotonicMs()), () => {
      this.#close(round);
      for (const callback of round.callbacks) callback();
      round.callbacks.clear();
    });
  }

  #leave(round: Round, callback: () => void): void {
    const wasMember = round.callbacks.delete(callback);
    if (!wasMember || round.callbacks.size > 0) return;
    round.timer?.cancel();
    this.#close(round);
  }

  #close(round: Round): void {
    if (this.#open.get(round.slot) === round) this.#open.delete(round.slot);
  }
}
