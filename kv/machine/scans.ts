/**
 * Answers the query `find`.
 *
 * An ordinary read runs one slice of a `Scan`. If that is not enough, the answer is "unfinished", and the client repeats
 * the query as a long poll, which holds up no other reply. That runs all slices, one in each turn of the event loop, on
 * a pinned view of the collection. So its answer is that of one log index, and writes neither wait for it nor know of it.
 *
 * @module
 */
import { maxScanMs, maxWaitingScans } from "../limits.ts";
import type { KvAnswer } from "../operations/answers.ts";
import { type FindQuery, parsePlan } from "../operations/plans.ts";
import type { ReadableState } from "../operations/query.ts";
import type { KeptCount } from "../state/pinned_collections.ts";
import { Scan } from "../state/query/scan.ts";
import { type PinnedSource, pinnedSourceOf, sourceOf } from "../state/query/source.ts";
import { type ScanJob, ScanQueue } from "./scan_queue.ts";
import { defineThresholds } from "../../raft/common/hooks/thresholds.ts";
import type { Clock } from "../../raft/common/ports/clock.ts";
import { replyThresholds } from "../../raft/rsm/service/replies.ts";
import type { Waiter } from "../../raft/rsm/service/served_machine.ts";
import { type LongPoll, LongPolls } from "../../raft/rsm/service/server/long_polls.ts";

const thresholds = defineThresholds("kvScans", {
  /** The number of a view's leaves that count as one slice when they are released, which may repack them. */
  releasedLeaves: { normal: 512, tiny: 4 },
});

/** The slice of an ordinary read is larger than the others, because its work is lost unless it finishes. */
const firstSliceSize = 2.5;

/** Answers a query that is sent as an ordinary read. */
export function findAtOnce(state: ReadableState, query: FindQuery): KvAnswer {
  const { key, stage } = query;
  const plan = parsePlan(query.plan);
  const { expiredByMs } = state.live;
  const source = sourceOf(state, key, plan.index, expiredByMs);
  if (source === null) return { kind: "noIndex" };
  const scan = stage === "first" ? new Scan(source, plan, query.atLogTime) : null;
  const result = scan?.runSlice(firstSliceSize) ?? null;
  const workBytes = Math.ceil((scan?.sliceShare ?? 0) * replyThresholds.bytes);
  if (result === null) return { kind: "unfinished", workBytes, expiredByMs };
  return { kind: "found", ...result, index: state.history.index, workBytes };
}

/** The polls beyond `maxWaitingScans`, so that one collection cannot take all places. */
const reservedPolls = maxWaitingScans / 10;

const delayedMessage = `it has not finished in ${maxScanMs} ms, because it waited for other work, or started ` +
  "again when the server had no memory left for the records that were overwritten meanwhile; try again later, or " +
  "narrow it with an index";

/** The long polls for `find` of one store or shard. */
export class WaitingScans {
  readonly #state: ReadableState;
  readonly #queue: ScanQueue;
  readonly #polls: LongPolls;
  readonly #queries = new Map<LongPoll, FindQuery>();
  /** Ends each job at once. A job outlives its poll while it releases its view. */
  readonly #aborts = new Set<() => void>();

  constructor(state: ReadableState, clock: Clock, queue: ScanQueue = new ScanQueue(clock)) {
    this.#state = state;
    this.#queue = queue;
    this.#polls = new LongPolls(clock, () => maxWaitingScans + reservedPolls);
  }

  /**
   * See `Waiting.wait`. The answer is "unfinished" if the time runs out, which ends a live query. So a query that was
   * denied a part of the maximum time is refused instead.
   */
  wait(query: FindQuery, waiter: Waiter<KvAnswer>, current: KvAnswer = { kind: "unfinished" }): boolean {
    if (query.stage === "cancel") this.#cancel(query);
    if (query.stage === "cancel" || !("kind" in current) || current.kind !== "unfinished") {
      waiter.answer(current);
      return true;
    }
    if (!this.#hasPlaceFor(query.key)) return false;
    const scan = new PinnedScan(this.#state, query, current.expiredByMs);
    let answer: KvAnswer | null = null;
    let isHeld = true;
    let isRestarting = false;
    const poll: LongPoll = {
      ...waiter,
      release: () => {
        isHeld = false;
        // Only the limit on polls bounds the queue.
        if (!scan.isPinned) abort();
      },
      answer: (isClosing) => {
        const wasCancelled = !this.#queries.delete(poll);
        if (isClosing) return waiter.answer(null);
        if (answer !== null) return waiter.answer(answer);
        const isDelayed = !wasCancelled && waiter.waitMs >= maxScanMs && this.#queue.wasDelayed(job);
        if (isDelayed && waiter.refuse !== undefined) waiter.refuse(delayedMessage);
        else waiter.answer({ kind: "unfinished" });
      },
    };
    const job: ScanJob = {
      collection: query.key,
      keptBytes: () => scan.keptBytes,
      restart: () => void (isRestarting = true),
      step: () => {
        if (isHeld && !waiter.isWanted()) this.#polls.answer(poll, true);
        if (isHeld && !isRestarting) {
          answer = scan.runSlice();
          if (answer !== null) this.#polls.answer(poll);
          return scan.sliceShare;
        }
        if (scan.release(thresholds.releasedLeaves)) return 1;
        isRestarting = false;
        if (isHeld) return "again";
        this.#aborts.delete(abort);
        return "ended";
      },
    };
    const abort = (): void => {
      this.#aborts.delete(abort);
      this.#queue.remove(job);
      scan.abandon();
    };
    if (!this.#polls.hold(poll)) return false;
    this.#queries.set(poll, query);
    this.#aborts.add(abort);
    this.#queue.add(job);
    return true;
  }

  /** Ends all scans, because the state is replaced or no longer served. Their clients try again. */
  close(): void {
    this.#polls.close();
    for (const abort of this.#aborts) abort();
  }

  #hasPlaceFor(collection: string): boolean {
    if (this.#polls.size < maxWaitingScans || this.#queue.isIdle(collection)) return true;
    this.#polls.removeAbandoned();
    return this.#polls.size < maxWaitingScans;
  }

  #cancel({ key, id }: FindQuery): void {
    for (const [poll, held] of this.#queries) {
      if (held.id !== id || held.key !== key) continue;
      this.#queries.delete(poll);
      this.#polls.answer(poll);
    }
  }
}

/** A scan of the state as it is at the first slice. After a release, the next slice is a first one again. */
class PinnedScan {
  readonly #state: ReadableState;
  readonly #query: FindQuery;
  readonly #expiredByMs: number;
  #views: PinnedSource["views"] = [];
  #scan: Scan | null = null;
  #kept: KeptCount | null = null;
  #index = 0;
  /** The work of the last slice, as a share of a full one. */
  sliceShare = 0;

  /** `expiredByMs` is later than the log's time if the read goes by the clock. */
  constructor(state: ReadableState, query: FindQuery, expiredByMs = 0) {
    this.#state = state;
    this.#query = query;
    this.#expiredByMs = expiredByMs;
  }

  get isPinned(): boolean {
    return this.#kept !== null;
  }

  /** See {@link ScanJob.keptBytes}. */
  get keptBytes(): number {
    return this.#kept?.bytes() ?? 0;
  }

  /** Returns null if there are more. */
  runSlice(): KvAnswer | null {
    if (this.#scan === null) return this.#pin();
    const result = this.#scan.runSlice();
    this.sliceShare = this.#scan.sliceShare;
    return result === null ? null : { kind: "found", ...result, index: this.#index };
  }

  /** Releases this many leaves of each view. Returns whether more are left. */
  release(leaves: number): boolean {
    const hasMore = this.#views.filter((view) => view.release(leaves)).length > 0;
    if (!hasMore) this.abandon();
    return hasMore;
  }

  /** Releases everything, and leaves any repacking to later writes. */
  abandon(): void {
    for (const view of this.#views) view.release(Infinity, false);
    this.#views = [];
    this.#scan = null;
    this.#kept?.release();
    this.#kept = null;
  }

  #pin(): KvAnswer | null {
    const state = this.#state;
    const { key } = this.#query;
    const plan = parsePlan(this.#query.plan);
    const expiredByMs = Math.max(this.#expiredByMs, state.live.expiredByMs ?? 0);
    const source = pinnedSourceOf(state, key, plan.index, expiredByMs === 0 ? undefined : expiredByMs);
    if (source === null) return { kind: "noIndex" };
    this.#views = source.views;
    this.#kept = state.store.countKept(key);
    this.#index = state.history.index;
    this.#scan = new Scan(source, plan, this.#query.atLogTime);
    this.sliceShare = source.records.size / keysPinnedPerSlice;
    return null;
  }
}

/** Pinning about this many records takes as long as a slice. */
const keysPinnedPerSlice = 500_000;
