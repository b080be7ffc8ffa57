/**
 * The body of a response with server-sent events, which a watch or a live query feeds. `watch.ts` and
 * `event_stream.ts` format the events.
 *
 * Invariants:
 * 1. **The client sets the pace.** The stream asks for an event only when the client has read the previous one. So it
 *    buffers at most one batch of changes.
 * 2. **A stream has one end, which frees its watch, timer and listeners at once.** The causes are: the client cancels,
 *    or reads nothing for {@link stalledMs}; the cluster does not answer for the timeout; the events end or fail; the
 *    Clerk begins to close, moves on to a restored store, or its server without a port is gone. None of them waits for
 *    the client.
 * 3. **It ends between two events, and never with an error.** An error would be uncaught in a Node server that uses
 *    `pipe`. Nor would it help: Deno and Bun keep a connection whose socket is full, however its body ends. Only the
 *    deadline of a close bounds a web server's wait for such a connection.
 * 4. **A keepalive's id is never ahead of the events sent**, so resuming from it misses nothing.
 *
 * @module
 */
import type { EventIds } from "./event_ids.ts";
import { safeHeaders } from "./replies.ts";
import type { Clerk } from "../client/clerk.ts";
import { coreOf } from "../client/core.ts";
import type { KeyCalls } from "../client/key_calls.ts";
import type { CallOptions } from "../client/options.ts";
import type { LiveReader } from "../client/watches/live_controls.ts";
import { progressOf, type Watch, type WatchTarget } from "../client/watches/watch.ts";
import type { ShardClerk } from "../shards/client/clerk.ts";
import type { Timer } from "../../raft/common/ports/clock.ts";

/** A stream ends if the client has read nothing for this many milliseconds. */
export const stalledMs = 30_000;

/** Makes an `EventSource` reconnect one second after its stream has ended. */
export const retryLine = "retry: 1000\n";

export const streamHeaders = {
  // The standard fixes the encoding, but Python's `requests` reads text without a charset as ISO-8859-1.
  "content-type": "text/event-stream; charset=utf-8",
  "x-accel-buffering": "no",
  ...safeHeaders,
} as const;

const encoder = new TextEncoder();

/** What currently feeds a stream: the reader of a live query, or a watch. */
export interface Feed {
  reader?: LiveReader;
  watch?: Watch;
  /** The first index that the watch reports; undefined until the client may resume from the watch's position. */
  startIndex?: number | undefined;
  /** The ids of the watch's store; set together with `startIndex`. */
  ids?: EventIds | undefined;
}

/** What an {@link EventBody} sends, and when it ends. */
export interface StreamSource {
  readonly clerk: KeyCalls;
  /** The answer to the first read. */
  readonly opening: string;
  /** The further events. They must keep `feed` current, and stop waiting when `stop` is aborted. */
  readonly events: AsyncGenerator<string | Uint8Array, void>;
  readonly feed: Feed;
  /** Aborting it ends the stream, and each end aborts it. */
  readonly stop: AbortController;
  /** How long the cluster may leave a request unanswered, in milliseconds. */
  readonly timeoutMs: number;
  /** The interval between keepalives, in milliseconds. They keep proxies from closing an idle stream. */
  readonly keepaliveMs: number;
  /** A further reason to end, which is checked as often as keepalives are sent. */
  readonly mustEnd: () => boolean;
}

/** Who acts next: the client must read, or the stream must send. */
type Turn = "client" | "stream";

/** It holds nothing until it is read, or {@link start} is called. */
export class EventBody {
  readonly readable: ReadableStream<Uint8Array>;
  readonly #source: StreamSource;
  /** Null once the stream is closed or cancelled. */
  #controller: ReadableStreamDefaultController<Uint8Array> | null = null;
  /** When {@link start} was called, in monotonic milliseconds. */
  #startedMs: number | null = null;
  #isOpeningSent = false;
  #isFetching = false;
  #turn: Turn = "client";
  /** When a keepalive is due, or the client counts as stalled, in monotonic milliseconds. */
  #turnEndMs = Infinity;
  /** Runs until the next check of the turn and the cluster. */
  #timer: Timer | undefined;
  readonly #removeListeners: (() => void)[] = [];

  constructor(source: StreamSource) {
    this.#source = source;
    this.readable = new ReadableStream<Uint8Array>(
      {
        start: (controller) => {
          this.#controller = controller;
        },
        pull: () => this.#pull(),
        cancel: () => {
          this.#controller = null;
          source.stop.abort();
        },
      },
      { highWaterMark: 0 },
    );
  }

  /** Starts the timer and listeners that end the stream. It is idempotent. */
  start(): void {
    if (this.#startedMs !== null) return;
    const { clerk, stop } = this.#source;
    const { intake, server } = coreOf(clerk).lifetime;
    this.#startedMs = clerk.clock.monotonicMs();
    if (intake.hasEnded || server?.isGone) stop.abort();
    if (stop.signal.aborted) return this.#end();
    stop.signal.addEventListener("abort", () => this.#end());
    this.#removeListeners.push(intake.onEnd(() => stop.abort()));
    if (server !== undefined) this.#removeListeners.push(server.onGone(() => stop.abort()));
    this.#setTurn("client");
    this.#check(this.#startedMs);
  }

  #pull(): void {
    if (this.#isOpeningSent) {
      this.#setTurn("stream");
      if (!this.#isFetching) void this.#fetch();
      return;
    }
    this.#isOpeningSent = true;
    this.#send(this.#source.opening);
    this.start();
  }

  /** After an error the stream just ends, because its status has been sent. */
  async #fetch(): Promise<void> {
    const { events, feed, stop } = this.#source;
    this.#isFetching = true;
    const result = await events.next().catch(() => null);
    this.#isFetching = false;
    if (result?.done === false && !feed.ids?.isOutdated) this.#send(result.value);
    else stop.abort();
  }

  #send(event: string | Uint8Array): void {
    if (this.#controller === null) return;
    // This comes first, because `enqueue` may call `pull`.
    this.#setTurn("client");
    this.#controller.enqueue(typeof event === "string" ? encoder.encode(event) : event);
  }

  #setTurn(turn: Turn): void {
    const { clerk, keepaliveMs } = this.#source;
    this.#turn = turn;
    this.#turnEndMs = clerk.clock.monotonicMs() + (turn === "stream" ? keepaliveMs : stalledMs);
  }

  /** It runs at least once in the shortest turn. So no turn ends unnoticed, and an event needs no timer of its own. */
  #check(startedMs: number): void {
    const { clerk: { clock }, feed, stop, timeoutMs, keepaliveMs, mustEnd } = this.#source;
    const nowMs = clock.monotonicMs();
    const dueMs = feed.watch ? progressOf(feed.watch).dueMs : feed.reader?.dueMs() ?? startedMs;
    // A watch retries without limit. Ending the stream lets the client move to another node.
    const outageMs = dueMs + timeoutMs;
    if (nowMs >= outageMs || feed.ids?.isOutdated || mustEnd()) return stop.abort();
    if (nowMs >= this.#turnEndMs) {
      if (this.#turn === "client") return stop.abort();
      this.#send(keepalive(feed));
    }
    const delayMs = Math.min(outageMs - nowMs, this.#turnEndMs - nowMs, keepaliveMs, stalledMs);
    this.#timer = clock.after(delayMs, () => this.#check(startedMs));
  }

  #end(): void {
    this.#timer?.cancel();
    for (const remove of this.#removeListeners) remove();
    this.#source.events.return().catch(() => {});
    this.#controller?.close();
    this.#controller = null;
  }
}

/**
 * Returns a keepalive. A block without data moves the last event id of an `EventSource`, and fires no event. So a watcher
 * of quiet keys can resume after any time.
 */
function keepalive({ watch, startIndex = Infinity, ids }: Feed): string {
  const index = (watch && progressOf(watch).index) ?? 0;
  return ids === undefined || index <= startIndex ? ":\n\n" : `:\nid: ${ids.of(index - 1)}\n\n`;
}

/** It avoids `instanceof`, because a program's Clerk may come from a bundle, and this module from the sources. */
export function isSharded(clerk: Clerk | ShardClerk): clerk is ShardClerk {
  return coreOf(clerk).isSharded;
}

/**
 * Whether the store has reached `fromIndex`, so that a watch can resume there. `nextIndex` is where a watch from now has
 * started. If `fromIndex` is ahead of that, either it came from another cluster, or the node that answered is lagging. A
 * linearizable read tells the two cases apart.
 */
export async function hasReached(
  clerk: Clerk | ShardClerk,
  target: WatchTarget,
  { fromIndex, nextIndex }: { readonly fromIndex: number; readonly nextIndex: number },
  options: CallOptions,
): Promise<boolean> {
  if (fromIndex <= nextIndex) return true;
  if (isSharded(clerk)) return false;
  const latest = await clerk.keys({ prefix: "key" in target ? target.key : target.prefix, limit: 1, ...options });
  return fromIndex <= latest.index + 1;
}
