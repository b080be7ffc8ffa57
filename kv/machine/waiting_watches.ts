/**
 * Connects the service layer's long polls to the store's watches.
 *
 * @module
 */
import { WatchRegistry } from "./watch_registry.ts";
import { WatchHistory } from "../state/watches.ts";
import type { KvAnswer } from "../operations/answers.ts";
import type { KvQuery } from "../operations/queries.ts";
import { isWatchQuery } from "../operations/watch_queries.ts";
import type { Waiter, Waiting } from "../../raft/rsm/service/served_machine.ts";

/** Holds watches until they have changes to report. */
export class WaitingWatches implements Waiting<KvQuery, KvAnswer> {
  readonly #history: WatchHistory;
  readonly #registry: WatchRegistry;

  constructor(history: WatchHistory, registry: WatchRegistry) {
    this.#history = history;
    this.#registry = registry;
  }

  check(query: KvQuery): KvAnswer | null {
    // Index 0 requests the current position and never waits.
    if (!isWatchQuery(query) || query.index === 0) return null;
    const found = this.#history.read(query, query, query.maxBytes);
    return found.kind === "compacted" || found.changes.length > 0 ? found : null;
  }

  wait(query: KvQuery, waiter: Waiter<KvAnswer>): boolean {
    if (!isWatchQuery(query)) return false;
    // The caller has already checked that there is no matching change so far.
    const from = { index: Math.max(query.index, this.#history.index + 1), offset: 0 };
    return this.#registry.wait({ ...waiter, selection: query, from, maxBytes: query.maxBytes });
  }

  close(): void {
    this.#registry.close();
  }
}
