/**
 * Lets one Clerk's updates of a key take turns, so that they do not invalidate each other's reads. Turns only save
 * attempts: the key version still decides which write succeeds.
 *
 * A turn passes the key's value on to the next, so a busy key takes one round trip for each update. If calls come
 * faster than that, the excess times out in the queue, unexecuted.
 *
 * A turn also keeps its call's place among the Clerk's other calls on the key.
 *
 * @module
 */
import type { CallOptions } from "../options.ts";
import { keyClaims } from "../ordering.ts";
import type { SharedDeadline } from "../shared_time.ts";
import type { ReadResult } from "../../state/store.ts";
import { type Clock, sleep } from "../../../raft/common/ports/clock.ts";
import type { CallOrder, Place } from "../../../raft/rsm/service/client/order/call_order.ts";
import { within } from "../../../raft/common/async/waiting.ts";

/**
 * A call is *late* if it has used half of its timeout, and has less time left than this many updates take. Late calls
 * fail if another can go instead. Otherwise, under overload, each call would get its turn just in time to send a write and miss the answer.
 */
const marginUpdates = 4;

/**
 * After this many updates in a row, the queue pauses for as long as the fastest of them took. Otherwise one of its
 * writes would always fall between another client's read and write, and that client could never update the key.
 */
const maxStreak = 8;

/** The updates of one key. */
interface Queue {
  /** In order of arrival. */
  readonly waiting: Set<Turn>;
  running: Turn | null;
  /** The number of turns so far. */
  arrivals: number;
  /** The key's last known state, and the value of `arrivals` when the request that found it was sent. */
  known: { readonly state: ReadResult; readonly arrivals: number } | null;
  /** How long the last successful update took from the start of its turn, in milliseconds. */
  updateMs: number;
  /** The same for each successful update since the last pause. */
  readonly streakMs: number[];
  /** How long turns have waited for their early reads since then. That time counts towards the next pause. */
  gapsMs: number;
  readonly onEmpty: () => void;
}

/** A queue for each key that is being updated. */
export class Turns {
  readonly #queues = new Map<string, Queue>();
  readonly #order: CallOrder;

  constructor(order: CallOrder) {
    this.#order = order;
  }

  /** Joins the queue of a key. The caller must end the turn. */
  join(key: string, clock: Clock, limits: SharedDeadline<CallOptions>): Turn {
    const queue = this.#queues.get(key) ?? {
      waiting: new Set(),
      running: null,
      arrivals: 0,
      known: null,
      updateMs: Infinity,
      streakMs: [],
      gapsMs: 0,
      onEmpty: () => this.#queues.delete(key),
    };
    this.#queues.set(key, queue);
    return new Turn(queue, this.#order.take(keyClaims("write", key)), clock, limits);
  }
}

/** One call's place in a queue. */
export class Turn {
  /** The place of the call's requests, until the turn ends. */
  readonly place: Place;
  readonly #queue: Queue;
  readonly #clock: Clock;
  readonly #limits: SharedDeadline<CallOptions>;
  readonly #arrival: number;
  #startedMs = 0;
  #wake: (() => void) | null = null;
  #isSkipped = false;

  constructor(queue: Queue, place: Place, clock: Clock, limits: SharedDeadline<CallOptions>) {
    this.place = place;
    this.#queue = queue;
    this.#clock = clock;
    this.#limits = limits;
    queue.arrivals++;
    this.#arrival = queue.arrivals;
    if (queue.running === null) this.#start();
    else queue.waiting.add(this);
  }

  get isWaiting(): boolean {
    return this.#queue.waiting.has(this);
  }

  /** Whether the call was late, and a later one has gone ahead. It must not write any more. */
  get isSkipped(): boolean {
    return this.#isSkipped;
  }

  get isNext(): boolean {
    const [oldest] = this.#queue.waiting;
    return oldest === this;
  }

  /**
   * Returns the key's last known state if the key has had it since this call began, which makes it as good as a
   * linearizable read; otherwise null. `early` is what the call has read while it waited.
   */
  knownState(early: ReadResult | null): ReadResult | null {
    const { known, running } = this.#queue;
    if (known === null || running !== this) return null;
    if (known.arrivals >= this.#arrival) return known.state;
    return early?.version === known.state.version ? early : null;
  }

  /** Waits until the turn starts, the call times out, or its signal is aborted. */
  async wait(): Promise<void> {
    await this.#waitInLine();
    const { running, streakMs } = this.#queue;
    if (running !== this) return;
    this.#queue.gapsMs += this.#clock.monotonicMs() - this.#startedMs;
    if (streakMs.length < maxStreak) return;
    const pauseMs = Math.min(...streakMs.splice(0)) - this.#queue.gapsMs;
    this.#queue.gapsMs = 0;
    if (pauseMs <= 0) return;
    // An overloaded key has no time to spare: the pause would only make more calls fail.
    if (this.#remainingMs - pauseMs < this.#limits.timeoutMs / 2) return;
    // The caller checks the signal.
    await sleep(this.#clock, pauseMs, this.#limits.signal).catch(() => {});
    this.#startedMs = this.#clock.monotonicMs();
  }

  async #waitInLine(): Promise<void> {
    const { signal } = this.#limits;
    if (!this.isWaiting || signal?.aborted) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#wake = resolve;
    await within(this.#clock, this.#remainingMs + 1, promise, signal);
  }

  /** Call this before sending a request. The returned function passes on the state in which it has left the key. */
  beginRequest(): (state: ReadResult) => void {
    const { arrivals } = this.#queue;
    this.#queue.known = null;
    return (state) => {
      this.#queue.known = { state, arrivals };
    };
  }

  /** Records how long the update has taken. */
  recordSuccess(): void {
    this.#queue.updateMs = this.#clock.monotonicMs() - this.#startedMs;
    // A call that has lost its turn to a slow function has left a gap already.
    if (this.#queue.running === this) this.#queue.streakMs.push(this.#queue.updateMs);
  }

  /** Leaves the queue. It is idempotent. With `yields`, the next call continues in a later task of the event loop. */
  end({ yields = false } = {}): void {
    const { waiting, running, onEmpty } = this.#queue;
    waiting.delete(this);
    this.place[Symbol.dispose]();
    if (running !== this) return;
    this.#queue.running = null;
    const [oldest] = waiting;
    const next = waiting.values().find((turn) => !turn.#isLate) ?? oldest;
    if (next === undefined) return onEmpty();
    for (const turn of waiting) {
      if (turn === next) break;
      turn.#isSkipped = true;
      turn.end();
      turn.#wake?.();
    }
    next.#start();
    if (yields) this.#clock.after(0, () => next.#wake?.());
    else next.#wake?.();
  }

  #start(): void {
    this.#queue.waiting.delete(this);
    this.#queue.running = this;
    // Another write comes first, and may change the key.
    if (!this.place.followsNoCommand) this.#queue.known = null;
    this.#startedMs = this.#clock.monotonicMs();
  }

  get #remainingMs(): number {
    return Math.max(0, this.#limits.sinceMs + this.#limits.timeoutMs - this.#clock.monotonicMs());
  }

  get #isLate(): boolean {
    return this.#remainingMs < Math.min(this.#limits.timeoutMs / 2, marginUpdates * this.#queue.updateMs);
  }
}
