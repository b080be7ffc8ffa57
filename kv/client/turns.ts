/**
 * Lets one Clerk's updates of a key take turns, so that they do not invalidate each other's reads. Turns only save
 * attempts: the key version still decides which write succeeds.
 *
 * @module
 */
import type { CallOptions } from "./options.ts";
import type { SharedDeadline } from "./shared_time.ts";
import type { Clock } from "../../raft/ports/clock.ts";

/** A first-in, first-out queue for each key. */
export class Turns {
  /** For each key with a queue, a promise that resolves when all of its turns have ended. */
  readonly #tails = new Map<string, Promise<unknown>>();

  /**
   * Waits until the earlier turns have ended, the call times out, or its signal is aborted. In each case, the caller
   * must end its turn with the returned function, which is idempotent.
   */
  async take(
    key: string,
    clock: Clock,
    { signal, sinceMs, timeoutMs }: SharedDeadline<CallOptions>,
  ): Promise<() => void> {
    const previous = this.#tails.get(key);
    const turn = Promise.withResolvers<void>();
    const tail: Promise<unknown> = Promise.all([previous, turn.promise]).then(() => {
      if (this.#tails.get(key) === tail) this.#tails.delete(key);
    });
    this.#tails.set(key, tail);
    if (previous === undefined || signal?.aborted) return turn.resolve;
    const interrupted = Promise.withResolvers<void>();
    const interrupt = (): void => interrupted.resolve();
    const remainingMs = Math.max(0, sinceMs + timeoutMs - clock.monotonicMs());
    const timer = remainingMs < Infinity ? clock.after(remainingMs + 1, interrupt) : null;
    signal?.addEventListener("abort", interrupt);
    await Promise.race([previous, interrupted.promise]);
    signal?.removeEventListener("abort", interrupt);
    timer?.cancel();
    return turn.resolve;
  }
}
