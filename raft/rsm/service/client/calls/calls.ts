/**
 * A client's calls, and the batches in which they are sent. Each command in a session has a *serial number*, by which
 * the cluster deduplicates retries. A batch keeps its calls, their bytes and their serial numbers, so it can be resent
 * unchanged.
 *
 * @module
 */
import type { Linked } from "../../../../common/containers/linked_list.ts";
import { CborError } from "../../../../common/encoding/cbor_value.ts";
import { CborWriter } from "../../../../common/encoding/cbor_writer.ts";
import type { Shape } from "../../../../common/encoding/shape.ts";
import { ShapeError } from "../../../../common/encoding/fields.ts";
import { offAbort, onAbort } from "../../../../common/runtime/abort_listeners.ts";
import type { Consistency } from "../../../machine/replicated_state_machine.ts";
import { CallError, type CallErrorReason } from "../contracts/call_error.ts";
import { clientLimits } from "../contracts/options.ts";
import type { PollRefusals } from "./poll_refusals.ts";

/** A call's position among the other calls on its keys; see `../order/call_order.ts`. */
export interface OrderedCall {
  /** Whether it has not yet entered the send queue. */
  readonly isHeld: boolean;
  /** Whether an earlier call that it must follow has no outcome yet. */
  readonly awaitsEarlierCall: boolean;
  /** Whether a query waits for its outcome. */
  readonly holdsBackQuery: boolean;
  /** Records the call's result or answer; null if it has failed. `mayTakeEffect` says whether it still may. */
  ended(outcome: unknown, mayTakeEffect?: boolean): void;
}

/** Maps a result or an answer to what the caller gets; see `ServiceClient.execute`. */
export type Convert = (outcome: unknown, item: unknown, isRepeated: boolean) => unknown;

const ignore = (): void => {};

/** One call, until its outcome is known. */
export class Call implements Linked<Call> {
  /** Neighbours among the held calls. */
  previous: Call | null = null;
  next: Call | null = null;
  /** Null if the call is not ordered. */
  ticket: OrderedCall | null = null;
  /** What `DirectReads.callStarted` has returned; null if it was not called. */
  commandsAtStart: number | null = null;
  /** The command or query, for use in error messages. */
  readonly item: unknown;
  /** How long the call may take, in milliseconds; may be Infinity. */
  timeoutMs: number;
  /**
   * Start time of the call, in monotonic milliseconds. If the call is one step of a longer operation, this is the start
   * time of that operation.
   */
  readonly startedMs: number;
  /** The batch that the call is in. */
  batch: Batch;
  /** Start and end offset of the call's bytes in the batch. */
  begin = 0;
  end = 0;
  /**
   * Whether the call has failed. If the batch is sent later, it contains null in place of this command. After the
   * outcome "notDone", the caller relies on that. After "unknown", it saves work that nobody waits for.
   */
  isAbandoned = false;
  /** See `Protocol.weightOf`. */
  weight = 1;
  /** See `ServiceCallOptions`. */
  isBookkeeping = false;
  /** What the cluster lacked when it last refused the call, if anything. */
  shortage: "diskFull" | "overloaded" | null = null;
  /** Which server last refused the call, and why; empty if no server has. */
  lastRefusal = "";
  /** The servers that could not serve this long-poll query, if any. */
  refusals: PollRefusals | null = null;
  /** Resolves the caller's promise. Like {@link convert}, it is dropped afterwards, because the batch may live on. */
  resolve: (value: unknown) => void;
  convert: Convert | undefined;
  #onSettled: ((call: Call, outcome: unknown) => void) | null;
  #stopListening: (() => void) | null = null;

  /** `onSettled` is called once, with a result or an error. */
  constructor(
    batch: Batch,
    item: unknown,
    startedMs: number,
    timeoutMs: number,
    onSettled: (call: Call, outcome: unknown) => void,
    resolve: (value: unknown) => void = ignore,
    convert?: Convert,
  ) {
    this.batch = batch;
    this.item = item;
    this.startedMs = startedMs;
    this.timeoutMs = timeoutMs;
    this.#onSettled = onSettled;
    this.resolve = resolve;
    this.convert = convert;
  }

  /** When the call times out, in monotonic milliseconds; may be Infinity. */
  get deadlineMs(): number {
    return this.startedMs + this.timeoutMs;
  }

  /** Whether the call has an outcome. */
  get isSettled(): boolean {
    return this.#onSettled === null;
  }

  /** Fails the call when `signal` is aborted, or now if it is already. */
  abortOn(signal: AbortSignal): void {
    const abort = (): void => this.fail("aborted", "its signal was aborted", signal.reason);
    if (signal.aborted) return abort();
    onAbort(signal, abort);
    this.#stopListening = () => offAbort(signal, abort);
  }

  /** Sets the outcome. Only the first invocation has an effect. */
  settle(outcome: unknown): void {
    const onSettled = this.#onSettled;
    if (onSettled === null) return;
    this.#onSettled = null;
    this.#stopListening?.();
    this.#stopListening = null;
    onSettled(this, outcome);
    this.resolve = ignore;
    this.convert = undefined;
  }

  /** Fails the call. If it is a command that may have been executed, the outcome is "unknown". */
  fail(reason: CallErrorReason, message: string, cause?: unknown): void {
    if (this.isSettled) return;
    const { kind, mayHaveRun, isInFlight } = this.batch;
    const mayStillRun = isInFlight && reason !== "invalid";
    const mayTakeEffect = mayHaveRun || mayStillRun;
    const isUnknown = kind === "commands" && mayTakeEffect;
    const outcome = isUnknown ? "unknown" : "notDone";
    this.abandon(new CallError(outcome, reason, message, cause === undefined ? {} : { cause }));
  }

  /** Fails the call with a given error. */
  abandon(error: CallError): void {
    this.isAbandoned = true;
    this.settle(error);
  }
}

/**
 * The contents of a batch: commands, queries of one consistency level, a long-poll query, or a request to open a
 * session.
 */
export type BatchKind = "commands" | "open" | "wait" | Consistency;

/** Writes and reads are queued and limited separately, so that a read never waits for a slow or full disk. */
export const lanes = ["writes", "reads"] as const;
/** One of the {@link lanes}. */
export type Lane = typeof lanes[number];

/** Calls that are sent together. Only its methods change it; they are named after the events that do so. */
export class Batch implements Linked<Batch> {
  /** Neighbours in the linked list. */
  previous: Batch | null = null;
  next: Batch | null = null;
  readonly kind: BatchKind;
  readonly lane: Lane;
  /** The calls, in serial number order. */
  readonly calls: Call[] = [];
  /** The encoded calls. */
  readonly writer: CborWriter;
  /** Whether the calls overtake others; see `Protocol.isUrgent`. */
  readonly isUrgent: boolean;
  /** Whether the batch may have been executed: it was sent, and the reply may have been lost. */
  mayHaveRun = false;
  /** For stale reads that are sent as linearizable: the number of answers that they cover (`stale_reads.ts`). */
  upgradedAt: number | null = null;
  /** Whether the batch has been sent and awaits its reply. */
  isInFlight = false;
  /** When the batch was last sent, in monotonic milliseconds. */
  sentAtMs = 0;
  /** The latency of the client's latest answer when the batch was last sent, in milliseconds. */
  priorLatencyMs = 0;
  /** The cost in flight when the batch was last sent, including this batch. */
  load = 0;
  /** The sum of the calls' weights. */
  weight = 0;
  /** How long the server may hold a long-poll query, in milliseconds. */
  waitMs = 0;
  /** The session that the serial numbers belong to; 0 while the batch has none. */
  session = 0;
  /** Serial number of the first call. */
  firstSerial = 0;
  /** Whether the client is finished with this batch, so that the cluster may discard the batch's results. */
  isComplete = false;
  #isSplitOff = false;

  /** Creates an empty batch. */
  constructor(kind: BatchKind, isUrgent = false, writer: CborWriter = new CborWriter(128)) {
    this.kind = kind;
    this.lane = kind === "commands" || kind === "open" ? "writes" : "reads";
    this.isUrgent = isUrgent;
    this.writer = writer;
  }

  /** Whether another call fits. */
  get hasSpace(): boolean {
    return this.weight < clientLimits.callsPerBatch && this.writer.length < clientLimits.bytesPerBatch;
  }

  /** Whether the batch would fit in one log entry with a further call, which is encoded already. */
  fitsEntryWith({ weight, begin, end }: Call): boolean {
    const { callsPerEntry, bytesPerEntry } = clientLimits;
    return this.weight + weight <= callsPerEntry && this.writer.length + end - begin <= bytesPerEntry;
  }

  /** Whether the batch is a part of a {@link split}, and must wait for another part with a call on the same key. */
  get awaitsEarlierPart(): boolean {
    if (!this.#isSplitOff) return false;
    return this.calls.some((call) => !call.isSettled && call.ticket?.awaitsEarlierCall);
  }

  /** Lets the server hold the batch's long-poll query for this many milliseconds. */
  allowWait(waitMs: number): void {
    this.waitMs = waitMs;
  }

  /** A session has given the calls consecutive serial numbers. */
  joinedSession(session: number, firstSerial: number): void {
    this.session = session;
    this.firstSerial = firstSerial;
  }

  /** The session is lost, so the calls need new serial numbers before they are sent again. */
  leftSession(): void {
    this.session = 0;
  }

  /** The stale reads will be sent as linearizable, and then cover this many answers. */
  upgraded(answers: number): void {
    this.upgradedAt = answers;
  }

  /** The stale reads are routed again, so an earlier upgrade no longer applies. */
  rerouted(): void {
    this.upgradedAt = null;
  }

  /** A request with the batch was sent. */
  sent(nowMs: number): void {
    this.isInFlight = true;
    this.sentAtMs = nowMs;
  }

  /** Flow control has counted the request; see {@link load} and {@link priorLatencyMs}. */
  enteredWindow(load: number, priorLatencyMs: number): void {
    this.load = load;
    this.priorLatencyMs = priorLatencyMs;
  }

  /** The request has ended, with or without a reply. */
  ended(): void {
    this.isInFlight = false;
  }

  /** The request has ended without a result, and may have been executed. No later refusal undoes this. */
  outcomeLost(): void {
    this.mayHaveRun = true;
  }

  /** The client no longer needs the batch's results. */
  completed(): void {
    this.isComplete = true;
  }

  /** Adds a call and encodes its item, which must fit in `maxBytes`. Returns an error message, or null on success. */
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
    this.weight += call.weight;
    return null;
  }

  /** Fails all calls. */
  fail(reason: CallErrorReason, message: string): void {
    for (const call of this.calls) call.fail(reason, message);
  }

  /** The time from which the reply counts as late, in monotonic milliseconds: the send time plus any long-poll wait. */
  get dueMs(): number {
    return this.sentAtMs + this.waitMs;
  }

  /** The earliest deadline of the calls without an outcome, in monotonic milliseconds; may be Infinity. */
  get deadlineMs(): number {
    let deadlineMs = Infinity;
    for (const call of this.calls) if (!call.isSettled) deadlineMs = Math.min(deadlineMs, call.deadlineMs);
    return deadlineMs;
  }

  /** The kind of the request that carries the batch. */
  get requestKind(): BatchKind {
    return this.upgradedAt === null ? this.kind : "linearizable";
  }

  /** Whether only a server in contact with a leader can answer. */
  get needsLeader(): boolean {
    return this.kind !== "stale" && this.kind !== "wait";
  }

  /** Whether all calls have an outcome. */
  get isSettled(): boolean {
    return this.calls.every((call) => call.isSettled);
  }

  /**
   * Returns the encoded calls, with null in place of abandoned commands. The bytes are valid until the next write to
   * {@link writer}.
   */
  items(): Uint8Array {
    const bytes = this.writer.view();
    if (this.kind !== "commands" || !this.calls.some((call) => call.isAbandoned)) return bytes;
    const writer = new CborWriter(bytes.length);
    for (const { isAbandoned, begin, end } of this.calls) {
      if (isAbandoned) writer.null();
      else writer.raw(bytes.subarray(begin, end));
    }
    return writer.view();
  }

  /** Returns a batch with the calls in [from, to). They keep their serial numbers. */
  part(from: number, to: number): Batch {
    const part = new Batch(this.kind, this.isUrgent);
    for (const call of this.calls.slice(from, to)) part.adopt(call);
    part.mayHaveRun = this.mayHaveRun;
    part.session = this.session;
    part.firstSerial = this.firstSerial + from;
    return part;
  }

  /** Returns a batch for each call. */
  split(): Batch[] {
    const parts = this.calls.map((_, at) => this.part(at, at + 1));
    for (const part of parts) part.#isSplitOff = true;
    return parts;
  }

  /** Takes over a call, with its bytes, from a batch that will not be sent. */
  adopt(call: Call): void {
    const begin = this.writer.length;
    this.writer.raw(call.batch.writer.view().subarray(call.begin, call.end));
    call.begin = begin;
    call.end = this.writer.length;
    call.batch = this;
    this.calls.push(call);
    this.weight += call.weight;
  }
}
