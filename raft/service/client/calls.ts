/**
 * A client's calls, and the batches that they are sent in. A batch keeps its calls, their bytes and their serial
 * numbers, so it can be sent again unchanged. Sweeps find the calls whose time is up.
 *
 * @module
 */
import type { Linked } from "../../collections/linked_list.ts";
import { CborError } from "../../encoding/cbor_value.ts";
import { CborWriter } from "../../encoding/cbor_writer.ts";
import type { Shape } from "../../encoding/shape.ts";
import { ShapeError } from "../../encoding/fields.ts";
import type { Consistency } from "../../embed/replicated_state_machine.ts";
import { CallError, type CallErrorReason } from "./call_error.ts";
import type { ClusterScope } from "./cluster_scope.ts";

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
