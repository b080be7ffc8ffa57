/**
 * Waits for a lock without its queue, which the clusters of release 0.1 lack.
 *
 * @module
 */
import type { KeyCalls } from "../key_calls.ts";
import type { CallOptions } from "../options.ts";

/**
 * While the holder's lease lasts, a waiter only reads the lock's state, which is cheaper than trying to acquire it.
 * After that it must try, because in such a cluster only writes advance cluster time.
 */
export class PolledLock {
  /** When the holder's lease is due to expire, in monotonic milliseconds; 0 if that is unknown. */
  heldUntilMs = 0;
  readonly #clerk: Pick<KeyCalls, "clock" | "lockState">;
  readonly #name: string;

  constructor(clerk: Pick<KeyCalls, "clock" | "lockState">, name: string) {
    this.#clerk = clerk;
    this.#name = name;
  }

  get isWithinLease(): boolean {
    return this.#clerk.clock.monotonicMs() < this.heldUntilMs;
  }

  async isHeld(limits: CallOptions): Promise<boolean> {
    return (await this.#clerk.lockState(this.#name, limits)).token !== 0;
  }
}
