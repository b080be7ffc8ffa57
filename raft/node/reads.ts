/**
 * Batches and retries linearizable reads, which need no log entry (ReadIndex, thesis section 6.4). A *round* is one
 * request to the Raft core for a read index. A *turn* is the microtask in which the node passes its queued work to the
 * core. All reads that arrive between two turns share one round. An unanswered round is retried. A read is served once
 * the state machine has applied the entry at the read index.
 *
 * Each round is identified by a number, its *context*, which the reply repeats. A retry gets a new context, so that a
 * late reply to the old round is ignored. Suppose that this process is paused while the reply is in transit, and that
 * other clients write during the pause. After the pause, new reads join the retry. If they used the read index from the
 * late reply, they would miss those writes.
 *
 * @module
 */
import type { RaftEvent } from "../core/message.ts";
import type { ReadState } from "../core/ready.ts";
import type { LogIndex, NodeId } from "../core/types.ts";
import type { Random } from "../ports/clock.ts";

/** The outcome of a request for a read index. */
export type ReadIndexOutcome =
  /** The state machine has applied `index`: a read now is linearizable. */
  | { readonly kind: "ready"; readonly index: LogIndex }
  /** This node cannot confirm reads now. `leader` is the node to ask instead, if known. */
  | { readonly kind: "refused"; readonly reason: "notLeader" | "stopped"; readonly leader: NodeId | null }
  /** The timeout expired before a round was answered or before the read index was applied. */
  | { readonly kind: "timeout" };

/** Called exactly once. Must not throw, because an exception stops the node. */
export type ReadIndexCallback = (outcome: ReadIndexOutcome) => void;

interface Reader {
  readonly callback: ReadIndexCallback;
  readonly requestedMs: number;
  readonly deadlineMs: number;
}

interface Round {
  readonly context: number;
  readonly startedMs: number;
  readonly readers: readonly Reader[];
}

interface Confirmed {
  readonly index: LogIndex;
  readonly readers: readonly Reader[];
}

/**
 * Tracks unfinished reads. A read first waits for the next turn, then for the answer to its round, and finally for the
 * state machine to apply the read index.
 */
export class Reads {
  readonly #retryMs: number;
  readonly #onServed: (requestedMs: readonly number[]) => void;
  #waiting: Reader[] = [];
  /** The unanswered rounds, in ascending order of context. There are only a few at a time. */
  #rounds: Round[] = [];
  #confirmed: Confirmed[] = [];
  #nextContext: number;

  /**
   * `retryMs` is how long to wait for a reply. `onServed` receives the times at which the served reads were requested.
   * Contexts start at a random number, so that a restarted node does not mistake a reply to one of its earlier rounds
   * for a reply to a new round.
   */
  constructor(random: Random, retryMs: number, onServed: (requestedMs: readonly number[]) => void = () => {}) {
    this.#retryMs = retryMs;
    this.#onServed = onServed;
    this.#nextContext = 1 + Math.floor(random.next() * 2 ** 31) * 2 ** 20;
  }

  /** Adds a read to the next round. */
  add(callback: ReadIndexCallback, requestedMs: number, timeoutMs: number): void {
    this.#waiting.push({ callback, requestedMs, deadlineMs: requestedMs + timeoutMs });
  }

  /** Starts one round for all waiting reads. */
  stepAll(step: (event: RaftEvent) => void, nowMs: number): void {
    if (this.#waiting.length === 0) return;
    const context = this.#nextContext++;
    this.#rounds.push({ context, startedMs: nowMs, readers: this.#waiting });
    this.#waiting = [];
    step({ type: "readIndex", context });
  }

  /** Handles the core's answer. Reads whose index is not applied yet wait for {@link serve}. */
  answer(state: ReadState, leader: NodeId | null): void {
    const position = this.#rounds.findIndex(({ context }) => context === state.context);
    const [round] = position < 0 ? [] : this.#rounds.splice(position, 1);
    if (round === undefined) return;
    if (state.kind === "ready") {
      this.#confirmed.push({ index: state.index, readers: round.readers });
      return;
    }
    for (const reader of round.readers) reader.callback({ kind: "refused", reason: "notLeader", leader });
  }

  /** Serves all reads whose index is at most `appliedIndex`. */
  serve(appliedIndex: LogIndex): void {
    if (this.#confirmed.length === 0) return;
    const confirmed = this.#confirmed;
    this.#confirmed = confirmed.filter((one) => one.index > appliedIndex);
    for (const { index, readers } of confirmed) {
      if (index > appliedIndex) continue;
      this.#onServed(readers.map(({ requestedMs }) => requestedMs));
      for (const reader of readers) reader.callback({ kind: "ready", index });
    }
  }

  /**
   * Times out expired reads. Also retries each round that has been unanswered for `retryMs`: its reads move to the next
   * round.
   */
  expire(nowMs: number): void {
    const late: Reader[] = [];
    const inTime = (reader: Reader): boolean => {
      if (reader.deadlineMs > nowMs) return true;
      late.push(reader);
      return false;
    };
    const rounds = this.#rounds;
    this.#rounds = [];
    for (const { context, startedMs, readers } of rounds) {
      const left = readers.filter(inTime);
      if (nowMs - startedMs < this.#retryMs) this.#rounds.push({ context, startedMs, readers: left });
      else this.#waiting = this.#waiting.concat(left);
    }
    if (this.#confirmed.length > 0) {
      this.#confirmed = this.#confirmed.map(({ index, readers }) => ({ index, readers: readers.filter(inTime) }));
    }
    for (const reader of late) reader.callback({ kind: "timeout" });
  }

  /**
   * Called when the leader changes. Retries unanswered rounds immediately, because the previous leader may never reply.
   */
  restart(): void {
    this.#waiting = this.#waiting.concat(this.#rounds.flatMap(({ readers }) => readers));
    this.#rounds = [];
  }

  /** Whether any read is unfinished. */
  get isBusy(): boolean {
    return this.#waiting.length > 0 || this.#rounds.length > 0 || this.#confirmed.length > 0;
  }

  /** Whether any read is waiting for {@link stepAll}. */
  get hasWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  /** Called when the node stops. */
  abandon(): void {
    const readers = [...this.#waiting, ...[...this.#rounds, ...this.#confirmed].flatMap((one) => one.readers)];
    this.#waiting = [];
    this.#rounds = [];
    this.#confirmed = [];
    for (const reader of readers) reader.callback({ kind: "refused", reason: "stopped", leader: null });
  }
}
