/**
 * The commands and results of `replicate()`, and their encoding.
 *
 * ```text
 * command = [0, state]                  sets the initial state, unless there is one
 *         | [1, name, argument]
 *         | [2, argument, name, key]    a call; `key` is its idempotency key, or ""
 *         | [3]                         makes the leader prepare the state for its program
 *         | [4, id] | [5, id]           cancels or retries a job. The id is UTF-8 bytes
 * result  = [0, value]
 *         | [1, message, code?]         the command threw
 *         | [2, message, code?]         the command was invalid
 *         | [1, message, code | null, details]    the command threw; see `error_details.ts`
 * ```
 *
 * @module
 */
import { CborError } from "../../common/encoding/cbor.ts";
import type { CborReader } from "../../common/encoding/cbor_reader.ts";
import { ShapeError } from "../../common/encoding/fields.ts";
import {
  bytes,
  converted,
  inline,
  type Layout,
  nullable,
  optional,
  text,
  writeVariant,
} from "../../common/encoding/layout.ts";
import { keyProblem } from "../../rsm/service/idempotency.ts";
import { truncate, truncatedMessageOf } from "../../common/encoding/truncate.ts";
import type { Protocol } from "../../rsm/service/served_machine.ts";
import { encodePlain } from "../state/codec.ts";
import { current, StateError } from "../state/copy.ts";
import { type FeedAnswer, feedAnswers, feedQueries, type FeedQuery } from "../feed/feed_protocol.ts";
import type { Job } from "./job_record.ts";
import { replicatedMessages } from "../state/replicated_messages.ts";

/** A call of one of the program's commands. */
export interface ObjectCall {
  readonly kind: "call";
  readonly name: string;
  readonly argument: Uint8Array;
  /** The idempotency key, or "" for none. */
  readonly key?: string;
}

/** A command to the machine. */
export type ObjectCommand =
  | { readonly kind: "initialize"; readonly state: Uint8Array }
  | ObjectCall
  | { readonly kind: "prepare" }
  /** Changes the job with this `Job.origin`. The result is a `JobChange`. */
  | { readonly kind: "cancel" | "retry"; readonly id: string }
  // Only the leader's scheduler issues the remaining kinds. They have no encoding, so no client can send them.
  /** Counts an attempt of a job before it begins. The result is the job's new slot, if the attempt may begin. */
  | { readonly kind: "claim"; readonly job: Job }
  /** Runs a timer. */
  | { readonly kind: "fire"; readonly job: Job }
  /** Records the outcome of an effect's attempt; `error` is null for a success. The result is the slot of its retry. */
  | { readonly kind: "settle"; readonly job: Job; readonly error: string | null }
  /** Gives back the attempt of a job, which is passed as it was before its claim. */
  | { readonly kind: "release"; readonly job: Job }
  /** Ends the backoff of some jobs. The result is the next cursor, if there is one. */
  | { readonly kind: "resume"; readonly cursor: string | undefined }
  /** Removes some expired idempotency keys. */
  | { readonly kind: "forget" };

/** The result of an {@link ObjectCommand}. */
export type ObjectResult =
  | { readonly kind: "done"; readonly value: Uint8Array }
  | {
    readonly kind: "threw" | "wrong";
    readonly message: string;
    /** The error's `code`, if it is a string or a number. */
    readonly code?: string | number;
    /** The error's name, stack and properties; see `error_details.ts`. */
    readonly details?: Uint8Array;
  };

/** Maximum size of the initial state, in bytes. The initial state must fit into one log entry. */
const maxInitialBytes = 1024 * 1024;

/** Returns why an initial state is rejected, or null if it is accepted. */
export function initialProblem(state: Uint8Array): string | null {
  if (state.length <= maxInitialBytes) return null;
  return `The initial state has ${state.length} bytes: ${maxInitialBytes} is the limit. Start with less, and add the ` +
    "rest with commands";
}

/**
 * Maximum size of a result, in bytes. The next two constants limit the length of an error message and of an error code,
 * in characters.
 */
export const maxResultBytes = 1024 * 1024;
const maxMessageLength = 2000;
const maxCodeLength = 200;

/** The encoding of `undefined`. */
export const encodedUndefined: Uint8Array = encodePlain(undefined, "encodedUndefined") as Uint8Array;

/** Returns the result of a command that has thrown `error`. */
export function failureOf(error: unknown, details?: Uint8Array): ObjectResult {
  const code = codeOf(error);
  const kind = error instanceof StateError ? "wrong" : "threw";
  return {
    kind,
    message: messageOf(error),
    ...code !== undefined && { code },
    ...kind === "threw" && details !== undefined && { details },
  };
}

/** Encodes the value that a command has returned. Throws a {@link StateError} if it is invalid or too large. */
export function encodeResult(returned: unknown): Uint8Array {
  const result = encodePlain(returned, "result", { observer: current.run?.valueObserver }) as Uint8Array;
  if (result.length <= maxResultBytes) return result;
  throw new StateError(replicatedMessages.resultTooLarge(result.length, maxResultBytes));
}

const initializeFields = inline({ state: bytes });
const callFields = inline({ name: text, argument: bytes });
const keyedCallFields = inline<Omit<ObjectCall, "kind">>({ argument: bytes, name: text, key: text });
const prepareFields = inline({});
const jobFields = inline({
  id: converted(bytes, (id: string) => new TextEncoder().encode(id), (id) => new TextDecoder().decode(id)),
});

const errorCode: Layout<string | number> = {
  write: (to, code) => to.value(code),
  read: (from) => from.isAtText() ? from.text() : from.float(),
};
const doneFields = inline({ value: bytes });
const failureFields = inline({
  message: text,
  code: optional(nullable(errorCode)),
  details: optional(converted(bytes, (details: Uint8Array) => details, (details) => details.slice())),
});

/** The encoding of commands and results. */
export const objectProtocol: Protocol<ObjectCommand, ObjectResult, FeedQuery, FeedAnswer> = {
  command: {
    write(to, command) {
      if (command.kind === "initialize") writeVariant(to, 0, initializeFields, command);
      else if (command.kind === "prepare") writeVariant(to, 3, prepareFields, command);
      else if (command.kind === "cancel") writeVariant(to, 4, jobFields, command);
      else if (command.kind === "retry") writeVariant(to, 5, jobFields, command);
      else if (command.kind !== "call") throw new ShapeError(`a command of kind ${command.kind} cannot be sent`);
      else if (command.key === undefined) writeVariant(to, 1, callFields, command);
      else writeVariant(to, 2, keyedCallFields, command);
    },
    read(from) {
      const command = readOwn(readCommand, from);
      const problem = command.kind === "call" && command.key ? keyProblem(command.key) : null;
      if (problem !== null) throw new ShapeError(`the idempotency key is invalid: ${problem}`);
      return command;
    },
  },
  result: {
    write(to, result) {
      if (result.kind === "done") return writeVariant(to, 0, doneFields, result);
      const { message, details, code = details && null } = result;
      writeVariant(to, result.kind === "threw" ? 1 : 2, failureFields, { message, code, details });
    },
    read(from) {
      const fields = from.array();
      const kind = from.unsigned();
      if (kind === 0) return { kind: "done", ...doneFields.read(from) };
      const { message, code = null, details } = failureFields.read(from, fields - 1);
      return { kind: kind === 1 ? "threw" : "wrong", message, ...code !== null && { code }, ...details && { details } };
    },
    // A UTF-16 code unit takes at most three bytes.
    bytesOf: (result) =>
      result.kind === "done"
        ? result.value.length
        : 3 * (result.message.length + String(result.code ?? "").length) + (result.details?.length ?? 0),
  },
  keptBytesOf: (result) => result.kind === "done" ? result.value.length : result.details?.length ?? 0,
  query: { ...feedQueries, read: (from) => readOwn(feedQueries.read, from) },
  answer: feedAnswers,
};

/** Not a `union`, which would reject the unknown kinds that earlier releases accept as calls. */
function readCommand(from: CborReader): ObjectCommand {
  const fields = from.array();
  const kind = from.unsigned();
  if (kind === 0) return { kind: "initialize", ...initializeFields.read(from) };
  if (kind === 3 && fields === 1) return { kind: "prepare" };
  if (kind === 4 && fields === 2) return { kind: "cancel", ...jobFields.read(from) };
  if (kind === 5 && fields === 2) return { kind: "retry", ...jobFields.read(from) };
  if (kind === 2 && fields === 4) return { kind: "call", ...keyedCallFields.read(from) };
  return { kind: "call", ...callFields.read(from) };
}

/**
 * Decodes a command or a query. If decoding fails, the sender is most likely a client of the key/value store, so the
 * error says that this cluster runs a program.
 */
function readOwn<Item>(read: (from: CborReader) => Item, from: CborReader): Item {
  try {
    return read(from);
  } catch (cause) {
    if (!(cause instanceof ShapeError || cause instanceof CborError)) throw cause;
    const advice = "this cluster runs a program, not the key/value store; use balsa state, balsa call or connect()";
    throw new ShapeError(`${advice} (${cause.message})`, { cause });
  }
}

/** Returns an error's message. A command may throw any value, and converting it to a string must not stop the node. */
export function messageOf(error: unknown): string {
  return truncatedMessageOf(error, maxMessageLength) ?? replicatedMessages.unprintable;
}

/** Returns an error's `code`, which programs use to distinguish errors. */
function codeOf(error: unknown): string | number | undefined {
  try {
    const code = typeof error === "object" && error !== null ? Reflect.get(error, "code") : undefined;
    if (typeof code === "string") return truncate(code, maxCodeLength);
    return typeof code === "number" && Number.isFinite(code) ? code : undefined;
  } catch {
    return undefined;
  }
}
