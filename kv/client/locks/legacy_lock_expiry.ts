/**
 * Serves the observers of an election at servers of release 0.1, which expire a lock only when a client writes.
 *
 * @module
 */
import { ClerkError } from "../errors.ts";
import type { LockClerk } from "./lock.ts";
import type { CallOptions } from "../options.ts";

/** Makes an idle cluster notice that a lock has expired. */
export class LockExpiry {
  readonly #clerk: LockClerk;
  readonly #name: string;
  /** The state of the leader's lock at the last poll, and the time at which that state was first seen. */
  #lease = { token: 0, remainingMs: 0, sinceMs: 0 };

  constructor(clerk: LockClerk, name: string) {
    this.#clerk = clerk;
    this.#name = name;
  }

  /**
   * Sends a no-op write when the leader's lock is still reported as held although it should have expired by now.
   * Servers of earlier releases expire a lock only when a client writes. Without this write, they could report a dead
   * leader forever.
   */
  async advanceTime(limits: CallOptions): Promise<void> {
    const name = this.#name;
    const { token, remainingMs } = await this.#clerk.lockState(name, limits);
    const now = this.#clerk.clock.monotonicMs();
    const isSame = this.#lease.token === token && this.#lease.remainingMs === remainingMs;
    if (!isSame) this.#lease = { token, remainingMs, sinceMs: now };
    if (!isSame || token === 0 || now < this.#lease.sinceMs + remainingMs) return;
    await this.#clerk.releaseLock(name, 1, limits).catch((error) => {
      // Observing must also work for a client that is not allowed to write.
      if (!(error instanceof ClerkError && ["forbidden", "invalid", "unknown"].includes(error.code))) throw error;
    });
  }
}
