/**
 * A client's calls, and the batches that they are sent in. A batch keeps its calls, their bytes and their serial
 * numbers, so it can be sent again unchanged. Sweeps find the calls whose time is up.
 *
 * @module
 */
import { CborError } from "../../encoding/cbor_value.ts";
import { CborWriter } from "../../encoding/cbor_writer.ts";
import type { Shape } from "../../encoding/shape.ts";
import { numberText, ShapeError } from "../../encoding/fields.ts";
import type { Consistency } from "../../embed/replicated_state_machine.ts";
import type { ClusterScope } from "./cluster_scope.ts";
import { type Clock, SharedTimer, type Timer } from "../../ports/clock.ts";

/** Why a call has failed. */
export type CallErrorReason =
  /** No answer arrived in time. */
  | "timeout"
  /** The caller's signal was aborted. */
  | "aborted"
  /** The client was closed. */
  | "closed"
  /** The leader's disk stayed full until the call's time was up. */
  | "diskFull"
  /** The command, the query or the answer is invalid; the message says what to correct. */
  | "invalid"
  /** The client's token does not allow the call, or the client has none. */
  | "forbidden"
  /** The client's session has ended: it was idle for too long, or the cluster was replaced by another one. */
  | "expired"
  /** All nodes have as many waiting queries as they allow. */
  | "tooManyWaiting";

/** The error of a failed call. */
export class CallError extends Error {
  /** The class name, for logs. */
  override readonly name = "CallError";
  /**
   * "notDone": the command was not executed and never will be. "unknown": it may have been executed, or may be later.
   */
  readonly outcome: "notDone" | "unknown";
  /** Why the call failed. */
  readonly reason: CallErrorReason;

  /** Called by clients. */
  constructor(outcome: CallError["outcome"], reason: CallErrorReason, message: string, options?: ErrorOptions) {
    super(message, options);
    this.outcome = outcome;
    this.reason = reason;
  }
}

/** Returns why a timeout is invalid, or null. */
export function timeoutProblem(timeoutMs: unknown): string | null {
  if (typeof timeoutMs === "number" && timeoutMs > 0) return null;
  return `timeoutMs is ${numberText(timeoutMs)}; give a positive number of milliseconds, or Infinity`;
}

/** One call, until its outcome is known. */
export class Call {
  /** The command or query, for messages. */
  readonly item: unknown;
  /** How long the call may take, in milliseconds; may be Infinity. */
  timeoutMs: number;
  /** When the call was made, or the longer call that it is a part of, in monotonic milliseconds. */
  readonly madeAtMs: number;
  /** The batch that the call is in. */
  batch: Batch;
  /** Where the bytes of the call begin and end in the batch. */
  begin = 0;
  end = 0;
  /** Whether the caller gave up before the call can have been executed. Null is then sent in its place. */
  isLeftOut = false;
  /** The cluster in which alone the call is valid, if there is one. */
  scope: ClusterScope | undefined = undefined;
  /** Whether a leader has refused the call because its disk is full. */
  wasRejectedDiskFull = false;
  /** Which server last refused the call, and why; empty if none has. */
  obstacle = "";
  /** For a query that waits: the servers that could not answer it, each with its answer or an error. */
  refusals: Map<string, unknown> | null = null;
  #settle: ((outcome: unknown, isRepeated: boolean) => void) | null;

  /** `settle` is called once, with a result or an error. */
  constructor(
    batch: Batch,
    item: unknown,
    madeAtMs: number,
    timeoutMs: number,
    settle: (outcome: unknown, isRepeated: boolean) => void,
  ) {
    this.batch = batch;
    this.item = item;
    this.madeAtMs = madeAtMs;
    this.timeoutMs = timeoutMs;
    this.#settle = settle;
  }

  /** When the call times out, in monotonic milliseconds; may be Infinity. */
  get deadlineMs(): number {
    return this.madeAtMs + this.timeoutMs;
  }

  /** Whether the call has an outcome. */
  get isOver(): boolean {
    return this.#settle === null;
  }

  /** Sets the outcome. Later calls have no effect. */
  settle(outcome: unknown): void {
    const settle = this.#settle;
    this.#settle = null;
    settle?.(outcome, this.batch.mayHaveRun);
  }

  /** Ends the call as failed. The outcome of a command that may have been executed is unknown. */
  fail(reason: CallErrorReason, message: string, cause?: unknown): void {
    if (this.isOver) return;
    const { kind, mayHaveRun, isInFlight } = this.batch;
    const isUnknown = kind === "commands" && (mayHaveRun || isInFlight && reason !== "invalid");
    this.isLeftOut = !isUnknown;
    this.settle(
      new CallError(isUnknown ? "unknown" : "notDone", reason, message, cause === undefined ? {} : { cause }),
    );
  }
}

/** What a batch contains: commands, queries of one consistency, a query that may wait, or the request for a session. */
export type BatchKind = "commands" | "open" | "wait" | Consistency;

/** Calls that are sent together. */
export class Batch implements Linked<Batch> {
  /** Neighbours in the linked list. */
  earlier: Batch | null = null;
  later: Batch | null = null;
  /** What the calls are. */
  readonly kind: BatchKind;
  /** By serial number. */
  readonly calls: Call[] = [];
  /** The encoded calls. */
  readonly writer: CborWriter;
  /** Whether the batch may have been executed: it was sent, and the reply may have been lost. */
  mayHaveRun = false;
  /** Whether the batch was sent and not answered yet. */
  isInFlight = false;
  /** When the batch was last sent, in monotonic milliseconds. */
  sentAtMs = 0;
  /** How long the server may let it wait, in milliseconds. */
  waitMs = 0;
  /** The session of the serial numbers; 0 before the batch is first sent. */
  session = 0;
  /** Serial number of the first call. */
  firstSerial = 0;
  /** Whether the client needs no more results of this batch. */
  hasEnded = false;

  /** Makes a batch without calls. */
  constructor(kind: BatchKind, writer: CborWriter = new CborWriter(128)) {
    this.kind = kind;
    this.writer = writer;
  }

  /** Adds a call and encodes its item, which may have up to `maxBytes`. Returns why this is impossible, or null. */
  add<Item>(call: Call, shape: Shape<Item>, item: Item, maxBytes: number): string | null {
    const begin = this.writer.length;
    try {
      shape.write(this.writer, item);
      const bytes = this.writer.length - begin;
      if (bytes > maxBytes) throw new ShapeError(`it has ${bytes} bytes; use at most ${maxBytes}`);
    } catch (error) {
      this.writer.reset(begin);
      if (error instanceof ShapeError || error instanceof CborError) return error.message;
      throw error;
    }
    call.begin = begin;
    call.end = this.writer.length;
    this.calls.push(call);
    return null;
  }

  /** Ends all calls as failed. */
  fail(reason: CallErrorReason, message: string): void {
    for (const call of this.calls) call.fail(reason, message);
  }

  /** When the server should have answered, in monotonic milliseconds. */
  get dueMs(): number {
    return this.sentAtMs + this.waitMs;
  }

  /** Whether all calls have an outcome. */
  get isOver(): boolean {
    return this.calls.every((call) => call.isOver);
  }

  /** Returns the encoded calls, with null for those that are left out. Valid until the next write. */
  items(): Uint8Array {
    const bytes = this.writer.view();
    if (this.kind !== "commands" || !this.calls.some((call) => call.isLeftOut)) return bytes;
    const writer = new CborWriter(bytes.length);
    for (const { isLeftOut, begin, end } of this.calls) {
      if (isLeftOut) writer.null();
      else writer.raw(bytes.subarray(begin, end));
    }
    return writer.view();
  }

  /** Returns a batch with the calls in [from, to). They keep their serial numbers. */
  part(from: number, to: number): Batch {
    const part = new Batch(this.kind);
    const bytes = this.writer.view();
    for (const call of this.calls.slice(from, to)) {
      const begin = part.writer.length;
      part.writer.raw(bytes.subarray(call.begin, call.end));
      call.begin = begin;
      call.end = part.writer.length;
      call.batch = part;
      part.calls.push(call);
    }
    part.mayHaveRun = this.mayHaveRun;
    part.session = this.session;
    part.firstSerial = this.firstSerial + from;
    return part;
  }
}

/**
 * A client's view of its session: which batches have serial numbers, and from which one on the cluster must keep
 * results.
 */
export class ClientSession {
  /** Its id. */
  readonly id: number;
  #nextSerial = 1;
  /** Batches by serial number. Those before #first have ended; later ones may have, too. */
  #batches: Batch[] = [];
  #first = 0;

  /** Made when the cluster has opened the session. */
  constructor(id: number) {
    this.id = id;
  }

  /** The client has the results of all serial numbers below this one. */
  get lowestSerial(): number {
    return this.#batches[this.#first]?.firstSerial ?? this.#nextSerial;
  }

  /** Whether `count` more commands may be outstanding, when `most` are allowed. */
  hasRoomFor(count: number, most: number): boolean {
    return this.#nextSerial + count - this.lowestSerial <= most;
  }

  /** Gives a batch its serial numbers. */
  enlist(batch: Batch): void {
    batch.session = this.id;
    batch.firstSerial = this.#nextSerial;
    this.#nextSerial += batch.calls.length;
    this.#batches.push(batch);
  }

  /** Ends a batch. `rest` replaces it if only a part of it was answered. */
  end(batch: Batch, rest: readonly Batch[] = []): void {
    batch.hasEnded = true;
    if (rest.length > 0) this.#batches.splice(this.#batches.indexOf(batch), 1, ...rest);
    while (this.#batches[this.#first]?.hasEnded === true) this.#first++;
    // Batches that have ended hold their commands. Kept for long, they cost the garbage collector a fifth of all time.
    if (2 * this.#first < this.#batches.length) return;
    this.#batches = this.#batches.slice(this.#first);
    this.#first = 0;
  }
}

/** The time between regular sweeps, in milliseconds. */
export const timeoutScanMs = 100;

/**
 * When a client looks at its calls. All clients of a process share the timer for regular sweeps; a client has one of its own only
 * for what is due between two of them. Times are in monotonic milliseconds.
 */
export class TimeoutScanner {
  readonly #clock: Clock;
  readonly #sweep: () => void;
  #regular: Timer | null = null;
  #single: Timer | null = null;
  /** When #single fires; Infinity without one. */
  #singleMs = Infinity;
  #isClosed = false;

  /** Does not call `sweep` until it is asked to. */
  constructor(clock: Clock, sweep: () => void) {
    this.#clock = clock;
    this.#sweep = sweep;
  }

  /** Sweeps regularly from `nowMs` on, and at `dueMs` if the next regular sweep may be too late for that. */
  repeat(nowMs: number, dueMs: number): void {
    if (this.#isClosed) return;
    this.#regular ??= SharedTimer.of(this.#clock, timeoutScanMs, "ref").add(this.#sweep);
    if (dueMs < nowMs + timeoutScanMs) this.at(dueMs);
  }

  /** Makes sure of a sweep at `dueMs` or earlier. */
  at(dueMs: number): void {
    if (this.#singleMs <= dueMs || this.#isClosed) return;
    this.#single?.cancel();
    this.#singleMs = dueMs;
    this.#single = this.#clock.after(Math.max(0, dueMs - this.#clock.monotonicMs()), () => {
      this.#single = null;
      this.#singleMs = Infinity;
      this.#sweep();
    });
  }

  /** Sweeps next at `dueMs`. */
  restUntil(dueMs: number): void {
    this.stop();
    this.at(dueMs);
  }

  /** Cancels all sweeps. */
  stop(): void {
    this.#regular?.cancel();
    this.#single?.cancel();
    this.#regular = this.#single = null;
    this.#singleMs = Infinity;
  }

  /** Cancels all sweeps for good. */
  close(): void {
    this.stop();
    this.#isClosed = true;
  }
}

/** An item of a {@link LinkedList}. It can be in one list at a time. Only the list changes these properties. */
export interface Linked<Item> {
  /** The previous item. */
  earlier: Item | null;
  /** The next item. */
  later: Item | null;
}

/**
 * A list in order of insertion that can remove any item in constant time.
 *
 * It replaces a Set for the sake of the garbage collector. A Set that is filled at one end and emptied at the other
 * allocates a new table again and again, and each old table refers to the next one and to its former items. Once an old
 * table is in the old generation, it keeps all that follow alive until a full collection, and with them everything that
 * was ever in the Set. With a thousand calls under way, this took half of a client's time.
 */
export class LinkedList<Item extends Linked<Item>> {
  #oldest: Item | null = null;
  #newest: Item | null = null;

  /** The first item; null when the list is empty. */
  get oldest(): Item | null {
    return this.#oldest;
  }

  /** Appends an item, which must not be in a list. */
  add(item: Item): void {
    item.earlier = this.#newest;
    if (this.#newest === null) this.#oldest = item;
    else this.#newest.later = item;
    this.#newest = item;
  }

  /** Removes an item; without effect if it is in no list. */
  remove(item: Item): void {
    const { earlier, later } = item;
    if (earlier !== null) earlier.later = later;
    else if (this.#oldest === item) this.#oldest = later;
    if (later !== null) later.earlier = earlier;
    else if (this.#newest === item) this.#newest = earlier;
    item.earlier = null;
    item.later = null;
  }

  /** Yields the items in order. The current item may be removed during the iteration. */
  *[Symbol.iterator](): IterableIterator<Item> {
    for (let item = this.#oldest; item !== null;) {
      const { later } = item;
      yield item;
      item = later;
    }
  }
}
