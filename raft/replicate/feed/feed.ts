/**
 * Publishes the changes of a node's state: to `follow()` iterators in the same process, and to `connect()` clients
 * (`feed_protocol.ts`).
 *
 * - Each committed change gives the state a new id. A client sends the id of its copy, and gets the changes since then
 *   from the history. The history is a gapless sequence of changes that ends at the current state. The history and each
 *   answer are limited in size, both in bytes and in items. The cost of an answer does not depend on the length of the
 *   history.
 * - The answer "none" (unknown id) makes a client reload the whole state. A long-poll query gets this answer only after
 *   the node has confirmed that it is up to date, so a lagging follower does not cause a reload.
 * - Only a query for id 0 starts a transfer of the whole state; see `transfers.ts`.
 *
 * @module
 */
import { Pool } from "../../common/encoding/cbor_writer.ts";
import { cacheBudget } from "../../common/platform/memory_limit.ts";
import type { Clock, Random } from "../../common/ports/clock.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import type { Waiter, Waiting } from "../../rsm/service/served_machine.ts";
import { byteCost, LongPolls } from "../../rsm/service/server/long_polls.ts";
import { bytesOfChanges, type FeedAnswer, type FeedQuery, type KeptChanges } from "./feed_protocol.ts";
import { type DownloadedState, Transfers } from "./transfers.ts";

const thresholds = defineThresholds("feed", {
  /** Maximum size of the history, in bytes and in items. The newest item is always kept, whatever its size. */
  historyBytes: { normal: 4 * 1024 * 1024, tiny: 256 },
  historyItems: { normal: 65_536, tiny: 2 },
  /**
   * Size limits of an answer, in bytes and in items. Each item takes up two of the 65,536 elements that a CBOR array
   * may have.
   */
  answerBytes: { normal: 512 * 1024, tiny: 32 },
  answerItems: { normal: 8192, tiny: 1 },
  /** Maximum number of waiting queries. */
  maxWaiting: { normal: 10_000, tiny: 2 },
});

/**
 * A full history is trimmed to this fraction of its limits. Trimming is batched, because shifting a long array is slow.
 */
const keptShare = 0.75;

/** The heap that an item of the history takes besides its changes, in bytes, rounded up. */
const itemHeapBytes = 256;

const none = { kind: "none" } as const;

/** Keeps a history of recent changes, and answers queries about the state. */
export class Feed implements Waiting<FeedQuery, FeedAnswer> {
  readonly #polls: LongPolls;
  readonly #transfers: Transfers;
  /** The id of the state. */
  #id = 0;
  /** The id of the state just before the first item of {@link #history}. */
  #baseId = 0;
  /** Recent changes, oldest first. */
  #history: KeptChanges[] = [];
  #historyBytes = 0;
  readonly #fittingItems: number;
  /** How many changes were dropped from the history. */
  #dropped = 0;
  /**
   * Maps {@link #baseId} and each id in the history to the position of the changes that follow that state. A position
   * is an index into the history plus {@link #dropped}.
   */
  readonly #positions = new Map<number, number>();
  readonly #pool = new Pool();
  /** Set while something in this process is waiting for the next change. */
  #change: PromiseWithResolvers<void> | null = null;

  /** `freeze` returns the current state, or null if the state is not initialized yet. */
  constructor(clock: Clock, random: Random, freeze: () => DownloadedState | null, budgetBytes: number = cacheBudget()) {
    this.#fittingItems = budgetBytes / itemHeapBytes;
    this.#polls = new LongPolls(clock, () => thresholds.maxWaiting);
    this.#transfers = new Transfers(clock, random, freeze);
  }

  /** Resolves when the state has changed. */
  get changed(): Promise<void> {
    this.#change ??= Promise.withResolvers();
    return this.#change.promise;
  }

  /** Announces that the state now has the id `id`. `changes` is null if the state was replaced as a whole. */
  publish(id: number, changes: Uint8Array | null): void {
    if (changes === null || id === 0) {
      this.#history = [];
      this.#historyBytes = 0;
      this.#dropped = 0;
      this.#positions.clear();
      this.#baseId = id;
    } else {
      // Copy the changes, because they share memory with the log entry and would keep the whole entry alive.
      this.#history.push({ id, changes: this.#pool.copy(changes, 0, changes.length) });
      this.#historyBytes += changes.length;
      if (this.#exceeds(1, 0)) this.#dropOldest();
    }
    if (id > 0) this.#positions.set(id, this.#dropped + this.#history.length);
    this.#id = id;
    this.#transfers.advance(id);
    this.#change?.resolve();
    this.#change = null;
    this.#polls.wakeAll();
  }

  /**
   * Whether the history would still exceed the fraction `share` of its limits after its first `count` items are
   * dropped.
   */
  #exceeds(share: number, count: number): boolean {
    return this.#historyBytes > share * thresholds.historyBytes ||
      this.#history.length - count > share * Math.min(thresholds.historyItems, this.#fittingItems);
  }

  #dropOldest(): void {
    let count = 0;
    for (const { id, changes } of this.#history) {
      if (count === this.#history.length - 1 || !this.#exceeds(keptShare, count)) break;
      this.#positions.delete(this.#baseId);
      this.#baseId = id;
      this.#historyBytes -= changes.length;
      count++;
    }
    this.#history.splice(0, count);
    this.#dropped += count;
  }

  /** Frees the former states that no client is loading, or that keep too much memory. */
  dropTransfers(): void {
    this.#transfers.dropDispensable();
  }

  /** Answers a query. */
  answer(query: FeedQuery): FeedAnswer {
    if (query.kind === "jobs") return none;
    if (query.kind === "chunk") return this.#transfers.chunk(query.transfer, query.at) ?? none;
    if (query.id === 0) return this.#transfers.start() ?? none;
    const position = this.#positions.get(query.id);
    if (position === undefined) return none;
    const changes: KeptChanges[] = [];
    let at = position - this.#dropped;
    let bytes = 0;
    while (bytes < thresholds.answerBytes && changes.length < thresholds.answerItems) {
      const next = this.#history[at];
      if (next === undefined) break;
      changes.push(next);
      bytes += bytesOfChanges(next);
      at++;
    }
    return { kind: "changes", isLast: at === this.#history.length, changes };
  }

  /**
   * See {@link Waiting}. Returns null for an unknown id, because this node may be behind the client and may still reach
   * that state.
   */
  check(query: FeedQuery): FeedAnswer | null {
    if (query.kind !== "since" || query.id === 0) return this.answer(query);
    return query.id === this.#id || !this.#positions.has(query.id) ? null : this.answer(query);
  }

  /**
   * See {@link Waiting}. The caller has confirmed that this node is up to date, so a query for an unknown id is
   * answered without delay.
   */
  wait(query: FeedQuery, waiter: Waiter<FeedAnswer>): boolean {
    return this.#polls.hold({
      waitMs: query.kind === "since" && query.id === this.#id ? waiter.waitMs : 0,
      isWanted: waiter.isWanted,
      answer: (isClosing) => {
        const answer = isClosing ? null : this.answer(query);
        waiter.answer(answer);
        const changes = answer?.kind === "changes" ? answer.changes : [];
        return changes.reduce((cost, item) => cost + byteCost * bytesOfChanges(item), 1);
      },
    });
  }

  /** See {@link Waiting}. */
  close(): void {
    this.#polls.close();
  }
}
