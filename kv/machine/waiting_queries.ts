/**
 * Holds the long polls that wait for changes, for a lock, or for a key of `Deno.openKv`. A lock's waiter is identified by
 * its *ticket*, the number that it got when it joined the lock's queue.
 *
 * @module
 */
import { maxWaitingGrants, maxWaitingWatches } from "../limits.ts";
import { answerShape, type KvAnswer } from "../operations/answers.ts";
import { answerOf, type KvQuery } from "../operations/queries.ts";
import type { ReadableState } from "../operations/query.ts";
import { isWatchQuery } from "../operations/watch_queries.ts";
import type { ScanQueue } from "./scan_queue.ts";
import { WaitingScans } from "./scans.ts";
import type { WatchRegistry } from "./watch_registry.ts";
import type { Clock } from "../../raft/common/ports/clock.ts";
import type { Waiter, Waiting } from "../../raft/rsm/service/served_machine.ts";
import { byteCost, type LongPoll, LongPolls } from "../../raft/rsm/service/server/long_polls.ts";

/** Holds `lockGrant` and `connectWatch` queries, and passes watches and scans on. */
export class WaitingQueries implements Waiting<KvQuery, KvAnswer> {
  readonly #state: ReadableState;
  readonly #grants: KeyedPolls<number>;
  readonly #tableWatches: KeyedPolls<string>;
  readonly #watches: WatchRegistry;
  readonly #scans: WaitingScans;

  constructor(state: ReadableState, clock: Clock, watches: WatchRegistry, scanQueue?: ScanQueue) {
    this.#state = state;
    this.#grants = new KeyedPolls(clock, () => maxWaitingGrants);
    this.#tableWatches = new KeyedPolls(clock, () => maxWaitingWatches);
    this.#watches = watches;
    this.#scans = new WaitingScans(state, clock, scanQueue);
    this.restored();
  }

  /** Call it when the tables have been replaced. */
  restored(): void {
    this.#state.locks.onGranted = (ticket) => this.#grants.wakeKey(ticket);
    this.#state.table.onChanged = (key) => this.#tableWatches.wakeKey(key);
    this.#grants.wakeAll();
    this.#tableWatches.wakeAll();
    this.discarded();
  }

  /** Call it when the tables have been dropped. Their memory must not be kept by a scan. */
  discarded(): void {
    this.#scans.close();
  }

  /**
   * See {@link Waiting}. A replica applies only committed grants, so it is safe even for a lagging replica to report a
   * grant. But it would report an older value of the table as a change, so those are left to {@link wait}.
   */
  check(query: KvQuery): KvAnswer | null {
    // Index 0 requests the current position and never waits.
    if (isWatchQuery(query) && query.index !== 0) {
      const found = this.#state.history.read(query, query, query.maxBytes);
      return found.kind === "compacted" || found.changes.length > 0 ? found : null;
    }
    if (query.kind !== "lockGrant") return null;
    const answer = answerOf(this.#state, query);
    return "token" in answer && answer.token !== 0 ? answer : null;
  }

  /** See {@link Waiting}. */
  wait(query: KvQuery, waiter: Waiter<KvAnswer>, current?: KvAnswer): boolean {
    if (query.kind === "find") return this.#scans.wait(query, waiter, current);
    if (isWatchQuery(query)) {
      // The caller has already checked that there is no matching change so far.
      const from = { index: Math.max(query.index, this.#state.history.index + 1), offset: 0 };
      return this.#watches.wait({ ...waiter, selection: query, from, maxBytes: query.maxBytes });
    }
    const answer = (isClosing: boolean): number => {
      const found = isClosing ? null : answerOf(this.#state, query);
      waiter.answer(found);
      return 1 + byteCost * ((found && answerShape.bytesOf?.(found)) ?? 0);
    };
    if (query.kind === "lockGrant") return this.#grants.holdFor([query.ticket], { ...waiter, answer });
    if (query.kind !== "connectWatch") return false;
    if (this.#state.table.holdsAll(query.unless)) {
      return this.#tableWatches.holdFor(query.unless.map(({ key }) => key), { ...waiter, answer });
    }
    answer(false);
    return true;
  }

  /** See {@link Waiting}. */
  close(): void {
    this.#grants.close();
    this.#tableWatches.close();
    this.#watches.close();
    this.#scans.close();
  }
}

/** Long polls that are woken by key. */
class KeyedPolls<Key> extends LongPolls {
  /** No set is empty. */
  readonly #byKey = new Map<Key, Set<LongPoll>>();

  /** Holds a poll until one of its keys is woken. Returns false if there are too many. */
  holdFor(keys: readonly Key[], unheld: LongPoll): boolean {
    const release = (): void => {
      for (const key of keys) {
        const polls = this.#byKey.get(key);
        if (polls?.delete(poll) && polls.size === 0) this.#byKey.delete(key);
      }
    };
    const poll = { ...unheld, release };
    if (!this.hold(poll)) return false;
    for (const key of keys) this.#byKey.set(key, (this.#byKey.get(key) ?? new Set<LongPoll>()).add(poll));
    return true;
  }

  wakeKey(key: Key): void {
    if (this.size > 0) this.#byKey.get(key)?.forEach((poll) => this.wake(poll));
  }
}
