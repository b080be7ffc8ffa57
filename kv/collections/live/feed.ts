/**
 * The one watch that a Clerk has of a collection, and the views that it feeds.
 *
 * @module
 */
import type { Change } from "./rows.ts";
import type { RecordStore } from "./store.ts";
import { View, type ViewFeed } from "./view.ts";
import { ClerkError } from "../../client/errors.ts";
import { nextEvents, type Watch, type WatchEvent } from "../../client/watches/watch.ts";
import { formatPlan } from "../../operations/plans.ts";
import { endsWithId, parseObject } from "../../state/collections/index_keys.ts";
import type { Plan } from "../../state/query/plan.ts";

/** The feeds of each Clerk, by their prefixes. An app may declare a collection again for each request. */
const feeds = new WeakMap<object, Map<string, Feed>>();

/** Returns the view that equal queries of a Clerk share. The caller must join it at once. */
export function viewOf(store: RecordStore, plan: Plan): View {
  const { clerk, prefix } = store;
  const byPrefix = feeds.get(clerk) ?? new Map<string, Feed>();
  const feed = byPrefix.get(prefix) ?? new Feed(store, () => byPrefix.delete(prefix));
  feeds.set(clerk, byPrefix.set(prefix, feed));
  return feed.viewOf(store, plan);
}

/** It lasts while it has a view. */
class Feed {
  readonly #store: RecordStore;
  readonly #onEnd: () => void;
  /** By the text of their plans. */
  readonly #views = new Map<string, View>();
  #watch: Watch;

  constructor(store: RecordStore, onEnd: () => void) {
    this.#onEnd = onEnd;
    this.#store = store;
    this.#watch = this.#newWatch();
    void this.#follow();
  }

  viewOf(store: RecordStore, plan: Plan): View {
    const key = formatPlan(plan);
    const feed: ViewFeed = { watch: () => this.#watch, remove: () => this.#remove(key) };
    const view = this.#views.get(key) ?? new View(store, plan, feed);
    this.#views.set(key, view);
    return view;
  }

  #remove(key: string): void {
    this.#views.delete(key);
    if (this.#views.size > 0) return;
    this.#onEnd();
    void this.#watch.return();
  }

  /** It asks for no snapshot, which would have all records. */
  #newWatch(): Watch {
    return this.#store.clerk.watch({ prefix: this.#store.prefix });
  }

  async #follow(): Promise<void> {
    try {
      while (await this.#passOnChanges());
    } catch (error) {
      for (const view of this.#views.values()) view.fail(error);
    }
  }

  /** Returns false once the watch is closed. Unlike the body of a loop, it keeps no record while the watch is idle. */
  async #passOnChanges(): Promise<boolean> {
    try {
      const events = await nextEvents(this.#watch);
      const changes = changesOf(events, this.#store.prefix.length);
      for (const view of this.#views.values()) view.apply(changes);
    } catch (error) {
      const isCompacted = error instanceof ClerkError && error.code === "compacted";
      if (!isCompacted || this.#views.size === 0) throw error;
      this.#watch = this.#newWatch();
      for (const view of this.#views.values()) view.reload();
    }
    return this.#views.size > 0;
  }
}

/** Returns the last change of each record. The other keys belong to nested collections. */
function changesOf(events: readonly WatchEvent[], idStart: number): Change[] {
  const latest = new Map<string, Exclude<WatchEvent, { kind: "snapshot" }>>();
  for (const event of events) {
    if (event.kind !== "snapshot" && endsWithId(event.key, idStart)) latest.set(event.key, event);
  }
  return Array.from(latest.values(), (event) => {
    const stored = event.kind === "put" ? event.value : null;
    return { id: event.key.slice(idStart), index: event.index, stored, doc: parseObject(stored) };
  });
}
