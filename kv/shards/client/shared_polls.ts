/**
 * Combines the long polls of a prefix watch, so that it has one request in flight per group instead of one per shard.
 *
 * A poll ends when any of its shards has changes, and each shard then gets its reading. The next poll is sent when all
 * of them have asked again. A shard that the answer omits has moved or is compacted. It makes one request of its own,
 * which follows the move or reports the error, and then joins the poll of the group that has answered.
 *
 * @module
 */
import { expectAnswer } from "../../client/results.ts";
import type { WatchSource } from "../../client/watch.ts";
import { clerkWatchBytes } from "../../limits.ts";
import type { ShardReading } from "../../operations/answers.ts";
import type { WatchPosition } from "../../state/watches.ts";
import type { GroupId } from "../config.ts";
import type { SingleShardClient } from "./single_shard.ts";
import type { Clock, Timer } from "../../../raft/ports/clock.ts";

/** How long a shard waits before it joins a poll, in milliseconds. Joining replaces the poll, so joins are batched. */
const joinDelayMs = 20;

/** How long each shard polls alone after a group has refused a shared poll, as earlier releases do, in milliseconds. */
const fallbackMs = 60_000;

/**
 * How long a poll may be overdue before each shard asks on its own, in milliseconds. The poll is sent by the client of
 * one shard. If that shard is reassigned to a group that is down, the other shards must not wait for that group.
 */
const overdueMs = 2_000;

/** A shard's request for its next reading. */
interface Request {
  readonly client: SingleShardClient;
  readonly from: WatchPosition;
  readonly waitMs: number;
  readonly signal: AbortSignal;
  /** Called with null if the shard must ask on its own. */
  readonly resolve: (reading: ShardReading | null) => void;
}

/** The shared polls of one watch. All requests must be aborted together. */
export class SharedPolls {
  readonly #prefix: string;
  readonly #clock: Clock;
  readonly #groupOf: (shard: number) => GroupId;
  readonly #polls = new Map<GroupId, GroupPoll>();

  /** `groupOf` returns the group that last answered for a shard. */
  constructor(prefix: string, clock: Clock, groupOf: (shard: number) => GroupId) {
    this.#prefix = prefix;
    this.#clock = clock;
    this.#groupOf = groupOf;
  }

  /** Returns the source of a shard's changes. */
  sourceOf(client: SingleShardClient): WatchSource {
    const own = client.watchSource({ isPrefix: true, key: this.#prefix });
    /** The poll that the shard waits in, or that gave it its last reading. */
    let poll: GroupPoll | null = null;
    let wasOmitted = false;
    const ask: WatchSource["ask"] = async (from, waitMs, signal) => {
      if (waitMs === 0) return await own.ask(from, waitMs, signal);
      const joined = poll ??= this.#pollOf(client.number);
      const reading = await new Promise<ShardReading | null>((resolve) => {
        joined.add({ client, from, waitMs, signal, resolve });
      });
      if (reading !== null) {
        wasOmitted = false;
        return { kind: "changes", ...reading, isAll: false };
      }
      poll = null;
      // Wait if the shard cannot rejoin, so that the requests do not follow each other without a pause.
      const isAlone = wasOmitted || joined.isRefused;
      wasOmitted = true;
      return await own.ask(from, isAlone ? waitMs : 0, signal);
    };
    const progress = () => ({ dueMs: Math.min(own.progress().dueMs, poll?.dueMs ?? Infinity), index: null });
    return { ask, progress, readAll: own.readAll };
  }

  #pollOf(shard: number): GroupPoll {
    const group = this.#groupOf(shard);
    const poll = this.#polls.get(group) ?? new GroupPoll(this.#prefix, this.#clock);
    this.#polls.set(group, poll);
    return poll;
  }
}

/** The poll of one group. */
class GroupPoll {
  /** When the request in flight should be answered, in monotonic milliseconds; Infinity if there is none. */
  dueMs = Infinity;
  readonly #prefix: string;
  readonly #clock: Clock;
  /** In the order of arrival, so that shards which had changes come last, and none starves when an answer is full. */
  readonly #requests: Request[] = [];
  /** The shards that have received a reading, and have not asked again. */
  readonly #awaited = new Set<number>();
  #inFlight: AbortController | null = null;
  #joining: Timer | null = null;
  #overdue: Timer | null = null;
  #refusedUntilMs = -Infinity;

  constructor(prefix: string, clock: Clock) {
    this.#prefix = prefix;
    this.#clock = clock;
  }

  /** Whether the group has recently refused a shared poll. */
  get isRefused(): boolean {
    return this.#clock.monotonicMs() < this.#refusedUntilMs;
  }

  add(request: Request): void {
    if (this.isRefused || request.signal.aborted) return request.resolve(null);
    this.#requests.push(request);
    if (this.#requests.length === 1) request.signal.addEventListener("abort", this.#release, { once: true });
    const wasAwaited = this.#awaited.delete(request.client.number);
    if (this.#awaited.size > 0) return;
    if (wasAwaited) void this.#send();
    else this.#joining ??= this.#clock.after(joinDelayMs, () => void this.#send());
  }

  /** Ends the poll, and lets each shard ask on its own. */
  readonly #release = (): void => this.#settle([]);

  async #send(): Promise<void> {
    this.#cancel();
    const [first] = this.#requests;
    if (first === undefined) return;
    const inFlight = this.#inFlight = new AbortController();
    const sent = this.#requests.length;
    const positions = this.#requests.map(({ client, from }) => ({ shard: client.number, ...from }));
    const query = { kind: "watchShards", prefix: this.#prefix, positions, maxBytes: clerkWatchBytes } as const;
    this.dueMs = this.#clock.monotonicMs() + first.waitMs;
    this.#overdue = this.#clock.after(first.waitMs + overdueMs, this.#release);
    try {
      const answer = await first.client.longPoll(query, { waitMs: first.waitMs, signal: inFlight.signal });
      if (inFlight.signal.aborted) return;
      // Shards that have joined since keep their positions.
      const joined = this.#requests.slice(sent).map(({ client, from }) => ({
        shard: client.number,
        ...from,
        changes: [],
      }));
      this.#settle([...expectAnswer("shardChanges", answer).shards, ...joined]);
    } catch {
      if (inFlight.signal.aborted) return;
      // The shards' own requests report the error, unless it concerns only shared polls.
      this.#refusedUntilMs = this.#clock.monotonicMs() + fallbackMs;
      this.#release();
    }
  }

  #settle(readings: readonly ShardReading[]): void {
    this.#cancel();
    const byShard = new Map(readings.map((reading) => [reading.shard, reading]));
    const requests = this.#requests.splice(0);
    requests[0]?.signal.removeEventListener("abort", this.#release);
    for (const { client: { number }, resolve } of requests) {
      if (byShard.has(number)) this.#awaited.add(number);
      resolve(byShard.get(number) ?? null);
    }
  }

  #cancel(): void {
    this.#joining?.cancel();
    this.#overdue?.cancel();
    this.#inFlight?.abort();
    this.#joining = this.#overdue = this.#inFlight = null;
    this.dueMs = Infinity;
  }
}
