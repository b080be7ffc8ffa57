/**
 * The watch histories of shards that have moved away. A watch whose consumer was busy during the move still has a
 * position from before the move, and only the former owner can tell what has changed since.
 *
 * @module
 */
import type { WatchHistory } from "../../state/watches.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";

/** How long a history is kept after its shard's copy was dropped, in milliseconds. */
const retentionMs = 60_000;

/** Keeps at most one history per shard. None of them grows, so they take no more memory than before the move. */
export class FormerHistories {
  readonly #clock: Clock;
  /** By shard, oldest first. */
  readonly #kept = new Map<number, { readonly history: WatchHistory; readonly untilMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Keeps the history of a copy that is being dropped. Copies may be dropped out of order, and the newest one counts.
   */
  keep(shard: number, history: WatchHistory): void {
    if ((this.get(shard)?.index ?? 0) > history.index) return;
    this.#kept.delete(shard);
    this.#kept.set(shard, { history, untilMs: this.#clock.monotonicMs() + retentionMs });
  }

  /** Returns the history of a shard's last dropped copy, if it is still kept. */
  get(shard: number): WatchHistory | undefined {
    this.prune();
    return this.#kept.get(shard)?.history;
  }

  /** Frees the histories whose time is up. */
  prune(): void {
    for (const [shard, { untilMs }] of this.#kept) {
      if (untilMs > this.#clock.monotonicMs()) return;
      this.#kept.delete(shard);
    }
  }
}
