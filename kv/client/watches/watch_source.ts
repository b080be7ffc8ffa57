/**
 * The source of a watch of one store or shard. A watch of a sharded store can have hundreds, so it is kept small.
 *
 * @module
 */
import type { InternalCallOptions, Page, RangeOptions } from "../options.ts";
import type { WatchedState, WatchProgress, WatchSource } from "./watch.ts";
import type { WatchPoller } from "./watch_poller.ts";
import { readWatched } from "./watch_snapshot.ts";
import type { RangeEntry } from "../../operations/answers.ts";
import type { WatchPosition, WatchReading, WatchSelection } from "../../state/watches.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";

/** The part of a client that reads the snapshots of its watches. */
export interface PageReader {
  readonly clock: Clock;
  range(options: RangeOptions & InternalCallOptions): Promise<Page<RangeEntry>>;
}

/** See {@link WatchSource}. */
export class StoreWatchSource implements WatchSource {
  readonly #selection: WatchSelection;
  readonly #poller: WatchPoller;
  readonly #client: PageReader;
  /** See {@link WatchProgress}. */
  #dueMs = Infinity;

  constructor(selection: WatchSelection, poller: WatchPoller, client: PageReader) {
    this.#selection = selection;
    this.#poller = poller;
    this.#client = client;
  }

  ask(from: WatchPosition, waitMs: number, signal: AbortSignal): Promise<WatchReading> {
    const reading = this.#poller.ask(from, waitMs, signal);
    // A set has its own deadline.
    return this.#poller.progress === null ? this.#timed(waitMs, reading) : reading;
  }

  readAll(signal: AbortSignal): Promise<WatchedState> {
    const range = (query: RangeOptions): Promise<Page<RangeEntry>> =>
      this.#timed(0, this.#client.range({ ...query, timeoutMs: Infinity, isBookkeeping: true }));
    return readWatched(this.ask.bind(this), range, this.#selection, signal);
  }

  progress(): WatchProgress {
    return this.#poller.progress ?? { dueMs: this.#dueMs, index: null };
  }

  #timed<Result>(waitMs: number, request: Promise<Result>): Promise<Result> {
    this.#dueMs = this.#client.clock.monotonicMs() + waitMs;
    const end = (): void => {
      this.#dueMs = Infinity;
    };
    request.then(end, end);
    return request;
  }
}
