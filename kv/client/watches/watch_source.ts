/**
 * The source of a watch of one store or shard. A watch of a sharded store can have hundreds, so it is kept small.
 *
 * @module
 */
import type { InternalCallOptions, Page, RangeOptions } from "../options.ts";
import { fromNow, type WatchedState, type WatchProgress, type WatchSource } from "./watch.ts";
import type { WatchPoller } from "./watch_poller.ts";
import { readWatched } from "./watch_snapshot.ts";
import type { RangeEntry } from "../../operations/answers.ts";
import type { WatchPosition, WatchReading, WatchSelection } from "../../state/watches.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";
import { ClusterScope } from "../../../raft/rsm/service/client/contracts/cluster_scope.ts";

interface StoreClient {
  readonly clock: Clock;
  range(options: RangeOptions & InternalCallOptions): Promise<Page<RangeEntry>>;
}

/** See {@link WatchSource}. */
export class StoreWatchSource implements WatchSource {
  readonly #selection: WatchSelection;
  readonly #poller: WatchPoller;
  readonly #client: StoreClient;
  #scope = new ClusterScope();
  /** See {@link WatchProgress}. */
  #dueMs = Infinity;

  constructor(selection: WatchSelection, poller: WatchPoller, client: StoreClient) {
    this.#selection = selection;
    this.#poller = poller;
    this.#client = client;
  }

  async ask(from: WatchPosition, waitMs: number, signal: AbortSignal): ReturnType<WatchSource["ask"]> {
    try {
      return await this.#poll(from, waitMs, signal);
    } catch (error) {
      this.#switchClusterOrThrow(error);
      const now = await this.#poll(fromNow, 0, signal);
      return { kind: "compacted", firstIndex: now.kind === "changes" ? now.index : now.firstIndex, isReplaced: true };
    }
  }

  async readAll(signal: AbortSignal): Promise<WatchedState> {
    const range = (query: RangeOptions): Promise<Page<RangeEntry>> =>
      this.#timed(0, this.#client.range({ ...query, timeoutMs: Infinity, scope: this.#scope, isBookkeeping: true }));
    try {
      return await readWatched(this.#poll.bind(this), range, this.#selection, signal);
    } catch (error) {
      this.#switchClusterOrThrow(error);
      return await this.readAll(signal);
    }
  }

  progress(): WatchProgress {
    return this.#poller.progress ?? { dueMs: this.#dueMs, index: null };
  }

  #poll(from: WatchPosition, waitMs: number, signal: AbortSignal): Promise<WatchReading> {
    return this.#timed(waitMs, this.#poller.ask(from, waitMs, signal, this.#scope));
  }

  #timed<Result>(waitMs: number, request: Promise<Result>): Promise<Result> {
    this.#dueMs = this.#client.clock.monotonicMs() + waitMs;
    const end = (): void => {
      this.#dueMs = Infinity;
    };
    request.then(end, end);
    return request;
  }

  /** A request fails if another cluster has taken over the addresses, because positions are meaningless there. */
  #switchClusterOrThrow(error: unknown): void {
    if (!this.#scope.isReplaced) throw error;
    this.#scope = new ClusterScope();
  }
}
