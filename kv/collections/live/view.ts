/**
 * Keeps the result of one query current, for all its readers.
 *
 * A read begins after the watch has started, and is linearizable. So it has all changes that the watch has reported by
 * then, and the watch reports all that it lacks. While a read is in flight, the old rows go on following the changes,
 * if they can. The new rows then catch up with those.
 *
 * @module
 */
import { type Change, type Row, Rows, type RowSource, sourceOf, withSpareRows } from "./rows.ts";
import type { RecordStore } from "./store.ts";
import { coreOf } from "../../client/core.ts";
import type { SharedResult } from "../../client/watches/live_controls.ts";
import { progressOf, type Watch } from "../../client/watches/watch.ts";
import type { Plan } from "../../state/query/plan.ts";

/** The page of a query at one index. */
export interface ViewResult extends SharedResult {
  readonly rows: readonly Row[];
}

/** A reader, as its view sees it. It must leave after an error. */
export interface ViewListener {
  onResult(result: ViewResult): void;
  onError(error: unknown): void;
}

/** What a view needs of its feed. */
export interface ViewFeed {
  /** Returns the watch whose changes the view now gets. */
  watch(): Watch;
  /** Reports that the view has ended. */
  remove(): void;
}

/** It lasts while it has a listener. */
export class View {
  readonly #source: RowSource;
  readonly #feed: ViewFeed;
  readonly #ended = new AbortController();
  readonly #listeners = new Set<ViewListener>();
  /** They get no result before a read that has begun after they joined, because the watch may lag. */
  readonly #joiners = new Set<ViewListener>();
  /** Null while only a read can give the next result. */
  #rows: Rows | null = null;
  #result: ViewResult | null = null;
  /** The index of the last result since the read in flight began, or 0. */
  #shownIndex = 0;
  /** The last change of each record since the read in flight began; null if there is no such read. */
  #missed: Map<string, Change> | null = null;
  /** When the view began to wait for a read, in monotonic milliseconds; Infinity if it does not wait. */
  #readingSinceMs = Infinity;

  constructor(store: RecordStore, plan: Plan, feed: ViewFeed) {
    this.#source = sourceOf(store, plan);
    this.#feed = feed;
  }

  /** See `LiveReader.dueMs`. */
  dueMsOf(listener: ViewListener): number {
    const needsRead = this.#rows === null || this.#joiners.has(listener);
    return Math.min(needsRead ? this.#readingSinceMs : Infinity, progressOf(this.#feed.watch()).dueMs);
  }

  join(listener: ViewListener): void {
    this.#joiners.add(listener);
    this.#startReading();
  }

  leave(listener: ViewListener): void {
    this.#joiners.delete(listener);
    this.#listeners.delete(listener);
    if (this.#joiners.size + this.#listeners.size > 0) return;
    this.#ended.abort();
    this.#feed.remove();
  }

  /** Applies the changes of one or more whole commands. */
  apply(changes: readonly Change[]): void {
    for (const change of changes) this.#missed?.set(change.id, change);
    this.#update(() => {
      if (this.#rows?.apply(changes)) this.#show(this.#rows);
    });
  }

  /** Replaces the rows with those of a new read. */
  reload(): void {
    this.#rows = null;
    this.#startReading();
  }

  fail(error: unknown): void {
    for (const listener of [...this.#listeners, ...this.#joiners]) listener.onError(error);
  }

  /** A bad record ends this view, but no other. */
  #update(change: () => void): void {
    try {
      change();
    } catch (error) {
      this.fail(error);
    }
  }

  #startReading(): void {
    if (this.#readingSinceMs === Infinity) void this.#readWhileNeeded();
  }

  async #readWhileNeeded(): Promise<void> {
    const { clerk } = this.#source.store;
    const { signal } = this.#ended;
    while (!signal.aborted && (this.#rows === null || this.#joiners.size > 0)) {
      this.#readingSinceMs = clerk.clock.monotonicMs();
      try {
        await this.#read();
      } catch (error) {
        this.#missed = null;
        await coreOf(clerk).lifetime.outlastStop(signal);
        // While the rows follow the watch, only the joiners need a read.
        if (this.#rows === null) this.fail(error);
        else for (const joiner of [...this.#joiners]) joiner.onError(error);
      }
    }
    this.#readingSinceMs = Infinity;
  }

  async #read(): Promise<void> {
    const watch = this.#feed.watch();
    await watch.started;
    const joiners = [...this.#joiners];
    const missed = new Map<string, Change>();
    this.#missed = missed;
    this.#shownIndex = 0;
    const { store, plan: { plan } } = this.#source;
    const rows = new Rows(this.#source, await store.read(withSpareRows(plan), this.#ended.signal));
    this.#missed = null;
    this.#rows = rows;
    this.#update(() => {
      // The missed changes may call for the next read, again and again. So each read is shown first.
      if (rows.index >= this.#shownIndex) this.#show(rows);
      if (watch !== this.#feed.watch()) this.#rows = null;
      else if (rows.apply(missed.values())) this.#show(rows);
    });
    for (const joiner of joiners) this.#admit(joiner);
  }

  #admit(joiner: ViewListener): void {
    if (this.#result === null || !this.#joiners.delete(joiner)) return;
    this.#listeners.add(joiner);
    joiner.onResult(this.#result);
  }

  #show(all: Rows): void {
    const rows = all.page();
    if (rows === null) return this.reload();
    this.#shownIndex = all.index;
    const old = this.#result;
    if (rows.length === old?.rows.length && rows.every((row, at) => row.equals(old.rows[at] as Row))) return;
    const result = { rows, json: `{"records":[${rows.map(({ json }) => json).join()}]}` };
    this.#result = result;
    for (const listener of this.#listeners) listener.onResult(result);
  }
}
