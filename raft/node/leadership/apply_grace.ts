/**
 * Gives the other nodes time to apply a large entry.
 *
 * A node applies an entry without interruption, and sends no heartbeat or answer meanwhile. With cold code on a small
 * machine, a megabyte of writes can take longer than the election timeout. An election would not help, because the next
 * leader must apply the same entry. So for a time that follows the entry's size, the election timeout is paused, as in
 * `poll_check.ts`. A leader whose process exits gets no such time.
 *
 * @module
 */
import { entryBytes } from "../../core/log.ts";
import type { Entry } from "../../core/types.ts";

/** A smaller entry is applied well within an election timeout. */
const minBytes = 128 * 1024;
/** A tenth of the rate at which an idle core applies small writes with cold code. */
const bytesPerMs = 1024;

/** The time that is left for the latest large entries. It counts ticks, so this node's own stalls use none of it. */
export class ApplyGrace {
  readonly #tickMs: number;
  readonly #awaitsPeers: () => boolean;
  #ticksLeft = 0;

  constructor(tickMs: number, awaitsPeers: () => boolean) {
    this.#tickMs = tickMs;
    this.#awaitsPeers = awaitsPeers;
  }

  /** Records entries that were appended, which the leader applies next, or committed, which the followers apply next. */
  expect(entries: readonly Entry[]): void {
    for (const entry of entries) {
      const bytes = entryBytes(entry);
      // An entry cannot explain a silence that began before it. It would keep a leader without a quorum in office.
      if (bytes < minBytes || this.#awaitsPeers()) continue;
      this.#ticksLeft = Math.max(this.#ticksLeft, bytes / bytesPerMs / this.#tickMs);
    }
  }

  /** Stops waiting, because the leader's process has exited. */
  end(): void {
    this.#ticksLeft = 0;
  }

  /** Counts a tick. Returns whether the others may still be applying. */
  tick(): boolean {
    this.#ticksLeft -= 1;
    return this.#ticksLeft >= 0;
  }
}
