/**
 * The watches of KV Connect. A watch is one long response, with a frame for each change of its keys.
 *
 * @module
 */
import { type ConnectStore, failure, portable, rangeOf, type Reply } from "./calls.ts";
import { type Check, readSuccess, type Watch, watchOutput } from "../state/open_kv/messages.ts";
import { isOutage } from "../../raft/rsm/service/client/contracts/call_error.ts";
import { type Clock, sleep } from "../../raft/common/ports/clock.ts";
import { within } from "../../raft/common/async/waiting.ts";
import { cancellable } from "../../raft/common/async/cancellable.ts";

/** Keepalive interval, in milliseconds. A watch sends an empty frame if it has sent nothing for this long. */
export const watchPingMs = 5_000;

/** While a watch finds no change, it reads at most once in this many milliseconds. */
const watchPollMs = 50;

/** The result of one step of a watch. A watch polls its keys, and each poll is a step. */
export interface WatchStep {
  /** A frame for the client; null if nothing has changed. */
  readonly frame: Uint8Array | null;
  /** The key versions that the client has now seen. They are the input of the next step. */
  readonly seen: readonly Check[];
}

/**
 * Reads the watched keys once. `seen` comes from the previous step, and is initially empty. Rejects with a
 * `CallError`.
 */
export async function watchStep(
  store: ConnectStore,
  { keys }: Watch,
  seen: readonly Check[],
  signal?: AbortSignal,
): Promise<WatchStep> {
  const { ranges } = await store.read({ ranges: keys.map(({ key }) => rangeOf(key)), unless: seen }, signal);
  if (ranges.length === 0) return { frame: null, seen };
  // Mark every key as changed and send its entry. If a key were marked as unchanged, Deno would tell the program that
  // the key is missing.
  const outputs = ranges.map(({ values: [entry = null] }) => ({ changed: true, entry: entry && portable(entry) }));
  const message = watchOutput.encode({ status: readSuccess, keys: outputs });
  const frame = new Uint8Array(4 + message.length);
  new DataView(frame.buffer).setUint32(0, message.length, true);
  frame.set(message, 4);
  return { frame, seen: keys.map(({ key }, at) => ({ key, version: outputs[at]?.entry?.version ?? 0 })) };
}

/** One watch of one client. */
export class OpenWatch {
  readonly #store: ConnectStore;
  readonly #watch: Watch;
  readonly #clock: Clock;
  readonly #ending = new AbortController();
  readonly #first: Promise<WatchStep | Reply>;

  /** Starts the first step. */
  constructor(store: ConnectStore, watch: Watch, clock: Clock) {
    this.#store = store;
    this.#watch = watch;
    this.#clock = clock;
    this.#first = this.#step([]);
  }

  /** Returns the reply if the first step is refused. A stream cannot carry an error, so ask before {@link frames}. */
  async refusal(): Promise<Reply | null> {
    if (!await this.#endsBy(this.#first, this.#clock.monotonicMs() + watchPingMs)) return null;
    const first = await this.#first;
    return "status" in first ? first : null;
  }

  /**
   * Yields the frames, and calls `onEnd` once. Ends at a refusal: the client then opens the watch again, and gets the
   * refusal as an HTTP status.
   */
  frames(onEnd: () => void): AsyncGenerator<Uint8Array> {
    return cancellable((ended) => {
      ended.addEventListener("abort", () => {
        this.#ending.abort(ended.reason);
        onEnd();
      });
      return this.#frames();
    });
  }

  async *#frames(): AsyncGenerator<Uint8Array> {
    let pingAtMs = this.#clock.monotonicMs() + watchPingMs;
    for (let pending = this.#first;;) {
      const askedMs = this.#clock.monotonicMs();
      // In an outage, one step can take longer than many keepalive intervals.
      while (!await this.#endsBy(pending, pingAtMs)) {
        yield new Uint8Array(4);
        pingAtMs = this.#clock.monotonicMs() + watchPingMs;
      }
      const step = await pending;
      if ("status" in step) return;
      if (step.frame === null) {
        const pauseMs = askedMs + watchPollMs - this.#clock.monotonicMs();
        if (pauseMs > 0) await sleep(this.#clock, pauseMs, this.#ending.signal);
      } else {
        yield step.frame;
        pingAtMs = this.#clock.monotonicMs() + watchPingMs;
      }
      pending = this.#step(step.seen);
    }
  }

  /** Never rejects. An outage counts as a step without a change. */
  #step(seen: readonly Check[]): Promise<WatchStep | Reply> {
    return watchStep(this.#store, this.#watch, seen, this.#ending.signal)
      .catch((error) => isOutage(error) ? { frame: null, seen } : failure(error));
  }

  async #endsBy(step: Promise<unknown>, deadlineMs: number): Promise<boolean> {
    const remainingMs = deadlineMs - this.#clock.monotonicMs();
    return remainingMs > 0 && await within(this.#clock, remainingMs, step.then(() => true)) === true;
  }
}

/**
 * Maximum number of watches per connection. Each `Deno.openKv()` has one connection, on which `server.ts` allows
 * 200 concurrent streams. If watches used all of them, further calls would block forever.
 */
export const maxWatches = 150;

/** Counts the watches on each connection. */
export class WatchCounts {
  readonly #counts = new Map<string | undefined, number>();

  /**
   * Counts a new watch and returns a function to call once at its end. Returns null if the connection has too many watches.
   */
  acquire(connection: string | undefined): (() => void) | null {
    const count = this.#counts.get(connection) ?? 0;
    if (connection !== undefined && count >= maxWatches) return null;
    this.#counts.set(connection, count + 1);
    return () => {
      const rest = (this.#counts.get(connection) ?? 1) - 1;
      if (rest > 0) this.#counts.set(connection, rest);
      else this.#counts.delete(connection);
    };
  }
}
