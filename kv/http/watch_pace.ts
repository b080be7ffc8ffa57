/**
 * Paces the watches that span several shards. Opening or closing one takes milliseconds, so hundreds in one turn of the
 * event loop would cost a node its leadership.
 *
 * @module
 */
import type { Clock } from "../../raft/common/ports/clock.ts";

/** A turn takes no further watch once its watches span this many shards. Opening them takes about 10 ms. */
const shardsPerTurn = 256;

interface Waiter {
  readonly shards: number;
  /** Leaves the queue, and resumes the caller. */
  readonly release: () => void;
}

/** A queue in which nothing waits for the cluster, so a group that is down blocks no other watch. */
export class WatchPace {
  readonly #waiters = new Set<Waiter>();
  #shardsInTurn = 0;

  /** Resolves when a watch of this many shards may open or close, or earlier if `signal` gets aborted. */
  turn(shards: number, clock: Clock, signal?: AbortSignal): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const release = (): void => {
      this.#waiters.delete(waiter);
      signal?.removeEventListener("abort", release);
      resolve();
    };
    const waiter = { shards, release };
    signal?.addEventListener("abort", release);
    this.#waiters.add(waiter);
    this.#fillTurn(clock);
    return promise;
  }

  #fillTurn(clock: Clock): void {
    for (const { shards, release } of this.#waiters) {
      if (this.#shardsInTurn >= shardsPerTurn) return;
      // Deno hardly polls its sockets between callbacks of `setImmediate`.
      if (this.#shardsInTurn === 0) clock.after(0, () => this.#beginTurn(clock));
      this.#shardsInTurn += shards;
      release();
    }
  }

  #beginTurn(clock: Clock): void {
    this.#shardsInTurn = 0;
    this.#fillTurn(clock);
  }
}
