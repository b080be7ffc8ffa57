/**
 * A query whose result stays current.
 *
 * A Clerk has one watch for each collection (`feed.ts`), and one view for each distinct query (`view.ts`). A view reads
 * its page once, and then applies the watch's changes to it (`rows.ts`). Each iteration or event stream is a reader of a
 * view (`reader.ts`).
 *
 * Invariants:
 * 1. **A result is what `list` gives at one index**, which is never lower than that of the previous result. One
 *    exception: like a watch, a view sees an expiry only when the store deletes the record, which is moments later.
 * 2. **A reader's first result has all writes that were complete when it began to read.**
 * 3. **A change reads the store only to refill a page.**
 * 4. **A reader delays no other, and buffers nothing.** It gets the latest result, unless that equals its previous one.
 * 5. **The last reader frees its view, and the last view the watch.**
 *
 * @module
 */
import { Reader } from "./reader.ts";
import type { RecordStore } from "./store.ts";
import { liveControls } from "../../client/watches/live_controls.ts";
import type { Plan } from "../../state/query/plan.ts";

/** Settings of a live query. */
export interface LiveOptions {
  /** Ends the query when aborted; the iteration rejects with "aborted". */
  readonly signal?: AbortSignal | undefined;
}

/** A result of a live query. */
export interface LiveResult<Row> {
  /** The records, in the order of the query. */
  readonly records: Row[];
}

/** See `Collection.live`. */
export class LiveQuery<Row> implements AsyncIterableIterator<LiveResult<Row>>, AsyncDisposable {
  readonly #reader: Reader;

  /**
   * Created by `Collection.live`.
   *
   * @internal
   */
  constructor(store: RecordStore, plan: Plan, { signal }: LiveOptions) {
    const open = (): Reader => new Reader(store, plan, signal);
    this.#reader = open();
    liveControls.attach(this, { clerk: store.clerk, open });
  }

  /** Returns the first result, or the latest once it has changed. A failure ends the query. */
  async next(): Promise<IteratorResult<LiveResult<Row>, undefined>> {
    const result = await this.#reader.next();
    if (result === null) return { done: true, value: undefined };
    return { done: false, value: { records: result.rows.map((row) => row.toRecord() as Row) } };
  }

  /** Ends the iteration. */
  return(): Promise<IteratorResult<LiveResult<Row>, undefined>> {
    this.#reader.close();
    return Promise.resolve({ done: true, value: undefined });
  }

  /** Returns the query itself. */
  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Ends the iteration. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }
}
