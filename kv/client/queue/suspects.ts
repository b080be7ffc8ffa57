/**
 * A job that kills its process takes its neighbours with it, whatever their queue. So a process runs only one *suspect*
 * at a time: a job that has seen two workers die, or one if only its last attempt is left.
 *
 * @module
 */
import { decodeTries, type Marker, untried } from "./keys.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";

/** `maxAttempts` is the option `attempts` of the job's worker. */
export function isSuspect({ value }: Marker, maxAttempts: number): boolean {
  if (value === untried) return false;
  const { attempts, crashes } = decodeTries(value);
  const isLastAttempt = attempts + 1 >= maxAttempts;
  return crashes >= (isLastAttempt ? 1 : 2);
}

/** The right to run a suspect, which the workers of a process share. */
export class SuspectSlot {
  static readonly #byClock = new WeakMap<Clock, SuspectSlot>();
  /** Called when the slot becomes free. */
  readonly listeners: Set<() => void> = new Set();
  #holder: object | null = null;

  /** A process has one clock, also in a simulation. */
  static of(clock: Clock): SuspectSlot {
    const slot = this.#byClock.get(clock) ?? new SuspectSlot();
    this.#byClock.set(clock, slot);
    return slot;
  }

  get isTaken(): boolean {
    return this.#holder !== null;
  }

  take(holder: object): void {
    this.#holder = holder;
  }

  /** Does nothing unless `holder` has the slot. */
  release(holder: object): void {
    if (this.#holder !== holder) return;
    this.#holder = null;
    for (const listener of this.listeners) listener();
  }
}
