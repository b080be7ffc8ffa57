/**
 * A history records the calls of clients, their results, and the order of these events (Herlihy & Wing 1990, section
 * 2). Events follow Jepsen's format: an invocation, and later a completion by the same process.
 *
 * {@linkcode HistoryRecorder} records a history. The text format is JSON Lines: one event per line, each terminated by
 * a line feed.
 *
 * @module
 */

/** Any value that JSON can carry. */
export type JsonValue =
  | null
  | boolean
  | number
  | string
  | readonly JsonValue[]
  | { readonly [name: string]: JsonValue };

/**
 * The type of an event. `invoke` starts a call, and the other types complete it. `ok` means that the call succeeded,
 * and `fail` that it certainly had no effect. `info` means that the outcome is unknown: the call may take effect at any
 * later time, or never.
 */
export type EventType = "invoke" | "ok" | "fail" | "info";

/** The types an event may have. */
export const eventTypes: readonly EventType[] = ["invoke", "ok", "fail", "info"];

/** One line of a history. */
export interface HistoryEvent {
  /**
   * The client thread, a non-negative integer. A process has at most one open call, and makes no further calls after an
   * `info` event.
   */
  readonly process: number;
  /** Whether the event is an invocation or a completion, and in the latter case, the kind of completion. */
  readonly type: EventType;
  /** The function called: "put", "get", "append", "delete", "putIfVersion", "getWithVersion", "acquire", "release" … */
  readonly f: string;
  /** The key that the function was called on. */
  readonly key: string | number;
  /** The argument of an `invoke` event or the result of an `ok` event. It is null if the event has neither. */
  readonly value: JsonValue;
  /** Timestamp in integer nanoseconds from any fixed origin. Timestamps never decrease from one event to the next. */
  readonly time: number;
}

/** The outcome of a call. It is `unknown` if the call completed with `info` or never completed. */
export type OperationStatus = "ok" | "fail" | "unknown";

/** One call with its completion. */
export interface Operation {
  /** The call's zero-based index among the history's calls, in order of invocation. */
  readonly index: number;
  /** The calling process. */
  readonly process: number;
  /** The function called. */
  readonly f: string;
  /** The key that the function was called on. */
  readonly key: string | number;
  /** The argument. */
  readonly value: JsonValue;
  /** The outcome. */
  readonly status: OperationStatus;
  /** The result; null unless `status` is "ok". */
  readonly result: JsonValue;
  /** One-based line number of the invocation. Events are ordered by line, because timestamps can tie. */
  readonly invokeLine: number;
  /** Line number of the completion, greater than `invokeLine`; Infinity if the outcome is unknown. */
  readonly returnLine: number;
  /** Time of the invocation. */
  readonly invokeTimeNanoseconds: number;
  /** Time of the completion, or Infinity if the outcome is unknown. It is never before the invocation. */
  readonly returnTimeNanoseconds: number;
}

/** A complete, well-formed history. */
export interface History {
  /** Every event, in order. */
  readonly events: readonly HistoryEvent[];
  /** Every call, in order of invocation. */
  readonly operations: readonly Operation[];
}

/**
 * Thrown for a history that is truncated, out of order or malformed. No part of such a history is checked for
 * linearizability.
 */
export class HistoryError extends Error {
  /** The class name, for logs. */
  override readonly name = "HistoryError";

  /** Creates an error for the one-based line `lineNumber`. */
  constructor(
    /** The one-based number of the invalid line. */
    readonly lineNumber: number,
    /** What is wrong with the line, and what was expected. */
    readonly reason: string,
  ) {
    super(`Cannot read history: line ${lineNumber}: ${reason}`);
  }
}

/** A call whose completion has not been seen. */
interface OpenCall {
  readonly index: number;
  readonly line: number;
  readonly event: HistoryEvent;
}

/**
 * Accepts events one at a time and pairs each completion with its invocation. Throws {@linkcode HistoryError} at the
 * first invalid event.
 */
export class HistoryBuilder {
  readonly #events: HistoryEvent[] = [];
  readonly #operations: Operation[] = [];
  readonly #openCalls = new Map<number, OpenCall>();
  /**
   * For each process that has had an `info` event, the line number of that event. Such a process is retired: it must
   * not make another call, because its last call may still be running.
   */
  readonly #retiredAtLine = new Map<number, number>();
  #lastTimeNanoseconds = 0;

  /** Adds the next event. */
  add(event: HistoryEvent): void {
    const line = this.#events.length + 1;
    if (event.time < this.#lastTimeNanoseconds) {
      throw new HistoryError(
        line,
        `time runs backwards: ${event.time} after ${this.#lastTimeNanoseconds}; events must be in order of time`,
      );
    }
    if (event.type === "invoke") this.#invoke(event, line);
    else this.#complete(event, line);
    this.#events.push(event);
    this.#lastTimeNanoseconds = event.time;
  }

  /** Returns the history so far; open calls count as unknown. */
  build(): History {
    return { events: [...this.#events], operations: [...this.#operations] };
  }

  #invoke(event: HistoryEvent, line: number): void {
    const open = this.#openCalls.get(event.process);
    if (open !== undefined) {
      throw new HistoryError(
        line,
        `process ${event.process} invokes "${event.f}" while its "${open.event.f}" call on line ${open.line} is ` +
          "still open; a process may have only one open call at a time",
      );
    }
    const retired = this.#retiredAtLine.get(event.process);
    if (retired !== undefined) {
      throw new HistoryError(
        line,
        `process ${event.process} invokes "${event.f}" after its "info" event on line ${retired}; ` +
          "its last call may still be running, so further calls need a new process number",
      );
    }
    const index = this.#operations.length;
    this.#openCalls.set(event.process, { index, line, event });
    this.#operations.push({
      index,
      process: event.process,
      f: event.f,
      key: event.key,
      value: event.value,
      status: "unknown",
      result: null,
      invokeLine: line,
      returnLine: Infinity,
      invokeTimeNanoseconds: event.time,
      returnTimeNanoseconds: Infinity,
    });
  }

  #complete(event: HistoryEvent, line: number): void {
    const open = this.#openCalls.get(event.process);
    const operation = open === undefined ? undefined : this.#operations[open.index];
    if (open === undefined || operation === undefined) {
      throw new HistoryError(line, `process ${event.process} completes "${event.f}" but has no call open`);
    }
    if (event.f !== operation.f || event.key !== operation.key) {
      throw new HistoryError(
        line,
        `process ${event.process} completes "${event.f}" of key ${JSON.stringify(event.key)}, but its open call on ` +
          `line ${open.line} is "${operation.f}" of key ${JSON.stringify(operation.key)}`,
      );
    }
    this.#openCalls.delete(event.process);
    if (event.type === "info") {
      this.#retiredAtLine.set(event.process, line);
      return;
    }
    this.#operations[open.index] = {
      ...operation,
      status: event.type === "ok" ? "ok" : "fail",
      result: event.type === "ok" ? event.value : null,
      returnLine: line,
      returnTimeNanoseconds: event.time,
    };
  }
}

/**
 * Builds a history from events in memory. If an event is invalid, throws {@linkcode HistoryError} with that event's
 * one-based position as the line number.
 */
export function historyOf(events: Iterable<HistoryEvent>): History {
  const builder = new HistoryBuilder();
  for (const event of events) builder.add(event);
  return builder.build();
}

// The text format.

/** Formats an event as one line, without the line feed. */
export function formatEvent(event: HistoryEvent): string {
  // Listing the fields fixes their order in the file, and drops any extra fields.
  const { process, type, f, key, value, time } = event;
  return JSON.stringify({ process, type, f, key, value, time });
}

/** Formats events as JSON Lines. */
export function formatHistory(events: Iterable<HistoryEvent>): string {
  let text = "";
  for (const event of events) text += formatEvent(event) + "\n";
  return text;
}

/** Reads a history held in one string; throws {@linkcode HistoryError} with the number of the first bad line. */
export function parseHistory(text: string): History {
  const reader = new LineReader();
  reader.push(text);
  return reader.finish();
}

/**
 * Reads a history from arbitrary chunks of text, such as a file's decoded stream. Rejects with a {@linkcode
 * HistoryError} that names the first invalid line.
 */
export async function readHistory(pieces: AsyncIterable<string> | Iterable<string>): Promise<History> {
  const reader = new LineReader();
  for await (const chunk of pieces) reader.push(chunk);
  return reader.finish();
}

/** Splits text into lines and feeds them to a {@linkcode HistoryBuilder}. */
class LineReader {
  readonly #builder = new HistoryBuilder();
  #rest = "";
  #lineCount = 0;

  push(chunk: string): void {
    const lines = (this.#rest + chunk).split("\n");
    this.#rest = lines.pop() ?? "";
    for (const line of lines) this.#line(line, false);
  }

  finish(): History {
    if (this.#rest !== "") this.#line(this.#rest, true);
    return this.#builder.build();
  }

  #line(line: string, isUnterminated: boolean): void {
    this.#lineCount++;
    this.#builder.add(parseEvent(line, this.#lineCount, isUnterminated));
  }
}

/**
 * Parses one line. `isUnterminated` means that no line feed followed, as when the writer died in the middle of the
 * line.
 */
function parseEvent(line: string, lineNumber: number, isUnterminated: boolean): HistoryEvent {
  if (line.trim() === "") throw new HistoryError(lineNumber, "the line is empty; each line must hold one event");
  let parsed: JsonValue;
  try {
    parsed = JSON.parse(line);
  } catch (error) {
    const detail = error instanceof Error ? error.message : String(error);
    throw new HistoryError(
      lineNumber,
      isUnterminated
        ? `the file ends in the middle of an event (${detail}); it was truncated, so calls and answers may be missing`
        : `not JSON (${detail})`,
    );
  }
  if (!isRecord(parsed)) throw new HistoryError(lineNumber, `an event must be a JSON object: found ${show(parsed)}`);
  return {
    process: count(parsed, "process", lineNumber),
    type: eventType(parsed, lineNumber),
    f: name(parsed, lineNumber),
    key: key(parsed, lineNumber),
    value: field(parsed, "value", lineNumber),
    time: count(parsed, "time", lineNumber),
  };
}

/** A JSON object. */
type JsonRecord = { readonly [name: string]: JsonValue };

function isRecord(value: JsonValue): value is JsonRecord {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function show(value: JsonValue): string {
  const text = JSON.stringify(value);
  return text.length > 60 ? `${text.slice(0, 57)}…` : text;
}

function field(record: JsonRecord, fieldName: string, lineNumber: number): JsonValue {
  const value = Object.hasOwn(record, fieldName) ? record[fieldName] : undefined;
  if (value === undefined) {
    throw new HistoryError(
      lineNumber,
      `field "${fieldName}" is missing; an event has process, type, f, key, value, time`,
    );
  }
  return value;
}

/**
 * Reads an integer from 0 to 2^53 - 1. For `time`, that range covers 104 days, which is enough for a relative
 * timestamp.
 */
function count(record: JsonRecord, fieldName: "process" | "time", lineNumber: number): number {
  const value = field(record, fieldName, lineNumber);
  if (typeof value !== "number" || !Number.isSafeInteger(value) || value < 0) {
    throw new HistoryError(
      lineNumber,
      `field "${fieldName}" must be a whole number from 0 to 2^53 - 1: found ${show(value)}`,
    );
  }
  return value;
}

function eventType(record: JsonRecord, lineNumber: number): EventType {
  const value = field(record, "type", lineNumber);
  const type = eventTypes.find((known) => known === value);
  if (type === undefined) {
    throw new HistoryError(lineNumber, `field "type" must be one of ${eventTypes.join(", ")}: found ${show(value)}`);
  }
  return type;
}

function name(record: JsonRecord, lineNumber: number): string {
  const value = field(record, "f", lineNumber);
  if (typeof value !== "string" || value === "") {
    throw new HistoryError(lineNumber, `field "f" must name a function: found ${show(value)}`);
  }
  return value;
}

function key(record: JsonRecord, lineNumber: number): string | number {
  const value = field(record, "key", lineNumber);
  if (typeof value !== "string" && typeof value !== "number") {
    throw new HistoryError(lineNumber, `field "key" must be a string or a number: found ${show(value)}`);
  }
  return value;
}

// Recording.

/** Describes a call that a client is about to make. */
export interface CallDescription {
  /** The function: "put", "get", "append" … */
  readonly f: string;
  /** The key that the function is called on. */
  readonly key: string | number;
  /** The argument. Default: null, for a function without an argument. */
  readonly value?: JsonValue;
}

/**
 * A call in progress. Complete it at most once, with `ok`, `fail` or `info`. If it is never completed, its outcome
 * counts as unknown.
 */
export interface RecordedCall {
  /** The process number the call was given. */
  readonly process: number;
  /** Records that the call succeeded and returned `value`. Omit `value` if the function returns nothing. */
  ok(value?: JsonValue): void;
  /** Records that the call had no effect and never will have one. */
  fail(): void;
  /**
   * Records that the outcome is unknown: the call may have taken effect already, may do so later, or may never do so.
   */
  info(): void;
}

/**
 * Records invocations and completions in the order in which they happen.
 *
 * A client (a `Clerk`) may have many calls in flight, but a process in a history may have only one. The recorder
 * therefore assigns the process numbers. Each call gets the lowest free number. If a call completes with `info`, its
 * number is never reused, because the call may still be running.
 *
 * @example
 * ```ts
 * import { checkLinearizability, HistoryRecorder } from "./mod.ts";
 *
 * const recorder = new HistoryRecorder(() => performance.now() * 1e6);
 * const call = recorder.begin({ f: "put", key: "color", value: "blue" });
 * call.ok();
 * console.log(checkLinearizability(recorder.history()).kind); // "linearizable"
 * ```
 */
export class HistoryRecorder {
  readonly #nowNanoseconds: () => number;
  readonly #events: HistoryEvent[] = [];
  readonly #freeProcesses: number[] = [];
  #processCount = 0;
  #lastTimeNanoseconds = 0;

  /** `nowNanoseconds` timestamps each event. It should be monotonic, and may have any origin. */
  constructor(nowNanoseconds: () => number) {
    this.#nowNanoseconds = nowNanoseconds;
  }

  /** Records an invocation. Call it just before sending the request. */
  begin(description: CallDescription): RecordedCall {
    const process = this.#allocateProcess();
    const { f, key, value = null } = description;
    this.#record({ process, type: "invoke", f, key, value });
    let ended: string | undefined;
    const end = (type: "ok" | "fail" | "info", result: JsonValue): void => {
      if (ended !== undefined) {
        throw new TypeError(
          `Cannot end "${f}" of key ${
            JSON.stringify(key)
          } as ${type}: it has already ended as ${ended}; begin a new call`,
        );
      }
      ended = type;
      this.#record({ process, type, f, key, value: result });
      if (type !== "info") this.#freeProcesses.push(process);
    };
    return {
      process,
      ok: (result: JsonValue = null): void => end("ok", result),
      fail: (): void => end("fail", null),
      info: (): void => end("info", null),
    };
  }

  /** Returns the events recorded so far. */
  events(): readonly HistoryEvent[] {
    return [...this.#events];
  }

  /** Returns the history recorded so far; open calls count as unknown. */
  history(): History {
    return historyOf(this.#events);
  }

  #allocateProcess(): number {
    let lowest = 0;
    for (let index = 1; index < this.#freeProcesses.length; index++) {
      if ((this.#freeProcesses[index] ?? 0) < (this.#freeProcesses[lowest] ?? 0)) lowest = index;
    }
    return this.#freeProcesses.splice(lowest, 1)[0] ?? this.#processCount++;
  }

  #record(event: Omit<HistoryEvent, "time">): void {
    // The recorded order is authoritative, so timestamps must not decrease even if the clock steps back.
    const time = Math.max(this.#lastTimeNanoseconds, Math.floor(this.#nowNanoseconds()));
    this.#lastTimeNanoseconds = time;
    this.#events.push({ ...event, time });
  }
}
