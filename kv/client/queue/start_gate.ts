/**
 * Lets the renewals of the workers' locks through between the starts of handlers. The claims of one batch are answered
 * in one turn of the event loop, so handlers that block would otherwise add up to a lost lease.
 *
 * Starts pause only while a renewal is late, and never for longer than handlers have blocked since the last pause. So a
 * slow or unreachable store hardly delays handlers that do not block.
 *
 * @module
 */
import type { HeldLock } from "../locks/lock.ts";
import { renewalShare } from "../leases/renewed_lease.ts";
import { type Clock, sleep } from "../../../raft/common/ports/clock.ts";

/** A renewal is late once this share of the lease has passed. The margin is for its round trip. */
const lateShare = 1.2 * renewalShare;

/** A pause checks the locks at this interval, and has this maximum, in milliseconds. */
const pollMs = 2;
const maxPauseMs = 1_000;

/** The workers of a process share the gate, because they share the event loop. */
export class StartGate {
  static readonly #byClock = new WeakMap<Clock, StartGate>();
  /** The workers' locks, with their leases in milliseconds. */
  readonly #leasesMs = new Map<HeldLock, number>();
  readonly #clock: Clock;
  /** For how long handlers have blocked since the last pause. */
  #blockedMs = 0;
  #pause: Promise<void> | null = null;

  private constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** A process has one clock, also in a simulation. */
  static of(clock: Clock): StartGate {
    const gate = this.#byClock.get(clock) ?? new StartGate(clock);
    this.#byClock.set(clock, gate);
    return gate;
  }

  /** Protects the renewals of `lock` until the result is disposed of. */
  protect(lock: HeldLock, leaseMs: number): Disposable {
    this.#leasesMs.set(lock, leaseMs);
    return { [Symbol.dispose]: () => void this.#leasesMs.delete(lock) };
  }

  /** Calls `start` as soon as handlers may start, and measures how long it blocks. */
  pass(start: () => Promise<void>): Promise<void> {
    if (this.#blockedMs >= pollMs && this.#isRenewalLate) {
      this.#pause ??= this.#awaitRenewals().then(() => void (this.#pause = null));
    }
    if (this.#pause !== null) return this.#pause.then(() => this.pass(start));
    const startedMs = this.#clock.monotonicMs();
    const running = start();
    this.#blockedMs += this.#clock.monotonicMs() - startedMs;
    return running;
  }

  get #isRenewalLate(): boolean {
    for (const [lock, leaseMs] of this.#leasesMs) {
      if (lock.remainingMs < (1 - lateShare) * leaseMs && lock.isHeld) return true;
    }
    return false;
  }

  async #awaitRenewals(): Promise<void> {
    const clock = this.#clock;
    const endMs = clock.monotonicMs() + Math.min(this.#blockedMs, maxPauseMs);
    this.#blockedMs = 0;
    while (this.#isRenewalLate && clock.monotonicMs() < endMs) await sleep(clock, pollMs);
  }
}
