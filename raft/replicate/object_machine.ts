/**
 * Adapts a state and its commands to the state machine interface of the service layer.
 *
 * A command is encoded as `[0, state]`, which sets the initial state, or as `[1, name, argument]`. The result is
 * `[0, value]` on success, and `[2, message]` if the command was invalid. If the command threw, the result is
 * `[1, message]` or `[1, message, code]`.
 *
 * The leader runs each command once, on a speculative copy of the state ({@link ObjectMachine.running}), and all
 * replicas replay its changes. Until all members support speculative execution (`raft/core/version.ts`), the log
 * contains the commands themselves, and every replica runs them ({@link ObjectMachine.apply}).
 *
 * The initial state is set by the first command in the log. If each node took the initial state from its own program, a
 * new version of the program could start from a different state.
 *
 * @module
 */
import { CborWriter } from "../encoding/cbor_writer.ts";
import { ShapeError } from "../encoding/fields.ts";
import { digestOf } from "../node/value_digest.ts";
import { writeCheck, writeInitial } from "./changes.ts";
import { Feed } from "./feed.ts";
import { type FeedAnswer, feedAnswers, feedQueries, type FeedQuery } from "./feed_protocol.ts";
import { type CommandSources, deterministic, randomFrom, sourcesOf } from "./old_commands.ts";
import { type ChangeRecorder, decodePlain, encodePlain, PlainState, StateReader } from "./state.ts";
import { StateBrokenError, StateError } from "./copy.ts";
import { type Clock, type Random, realClock, realRandom } from "../ports/clock.ts";
import type {
  CommandContext,
  Protocol,
  RepeatContext,
  Restoring,
  Running,
  ServedMachine,
} from "../service/served_machine.ts";
import { truncate, truncatedMessageOf } from "../encoding/truncate.ts";

/** The context that a command receives as its third parameter, after the state and the argument. */
export interface ReplicatedContext {
  /** The cluster's time in milliseconds since the Unix epoch. Unlike `Date.now()`, it never goes back. */
  readonly clusterTimeMs: number;
  /** Returns a number like `Math.random()`. Do not use it for secrets. */
  random(): number;
}

/**
 * Changes the state, or throws and leaves it unchanged. (Declared as a method, so that commands can narrow the type of
 * their argument.)
 */
export type ReplicatedCommand<State> = {
  command(state: State, argument: unknown, context: ReplicatedContext): CommandResult;
}["command"];

/**
 * The return type of a command. It cannot be a promise, because commands are synchronous. Do any asynchronous work
 * before you call the command.
 */
export type CommandResult = string | number | bigint | boolean | null | undefined | void | NotAPromise;

/** An object without the method `then`. */
export type NotAPromise = object & { readonly then?: never };

/** A command as it is stored in the log. */
export type ObjectCommand =
  | { readonly kind: "initialize"; readonly state: Uint8Array }
  | { readonly kind: "call"; readonly name: string; readonly argument: Uint8Array };

/** The result of an {@link ObjectCommand}. */
export type ObjectResult =
  | { readonly kind: "done"; readonly value: Uint8Array }
  | {
    readonly kind: "threw" | "wrong";
    readonly message: string;
    /** The error's `code`, if it is a string or a number. */
    readonly code?: string | number;
  };

/** Maximum size of the initial state, in bytes. The initial state must fit into one log entry. */
const maxInitialBytes = 1024 * 1024;

/** Returns why an initial state is rejected, or null if it is accepted. */
export function initialProblem(state: Uint8Array): string | null {
  return state.length <= maxInitialBytes ? null : tooLarge(state.length);
}

function tooLarge(bytes: number): string {
  return `The initial state has ${bytes} bytes: ${maxInitialBytes} is the limit. Start with less, and add the rest with ` +
    "commands";
}

/**
 * Maximum size of a result, in bytes. The next two constants limit the length of an error message and of an error code,
 * in characters.
 */
const maxResultBytes = 1024 * 1024;
const maxMessageLength = 2000;
const maxCodeLength = 200;

const encodedUndefined = encodePlain(undefined, "encodedUndefined") as Uint8Array;

/** A state with its commands. */
export class ObjectMachine<State extends object>
  implements ServedMachine<ObjectCommand, ObjectResult, FeedQuery, FeedAnswer> {
  /** Encodes commands and results. */
  readonly protocol: Protocol<ObjectCommand, ObjectResult, FeedQuery, FeedAnswer> = objectProtocol;
  /** The replicated state. */
  readonly state: PlainState<State>;
  /** Checksums of the source code of the commands. */
  readonly sources: CommandSources;
  /** Publishes the changes of the state. */
  readonly waiting: Feed;
  readonly #commands: Readonly<Record<string, ReplicatedCommand<State>>>;
  #isInitialized = false;

  /** Throws a {@link StateError} if `initial` contains a value that the state cannot store. */
  constructor(
    initial: State,
    commands: Readonly<Record<string, ReplicatedCommand<State>>>,
    clock: Clock = realClock,
    random: Random = realRandom,
  ) {
    this.state = new PlainState(initial);
    this.#commands = commands;
    this.waiting = new Feed(clock, random, () => this.#isInitialized ? this.state.freeze() : null);
    this.sources = sourcesOf(commands);
  }

  /** Whether the initial state is set. */
  get isInitialized(): boolean {
    return this.#isInitialized;
  }

  /**
   * Executes a command of an old log entry exactly as release 88bbc65 did, because the meaning of an entry never
   * changes.
   */
  apply(command: ObjectCommand, { sequence, clusterTimeMs }: CommandContext): ObjectResult {
    if (command.kind === "initialize") {
      if (!this.#isInitialized) this.state.decode(command.state);
      this.#isInitialized = true;
      this.waiting.publish(0, null);
      return { kind: "done", value: encodedUndefined };
    }
    if (!this.#isInitialized) return { kind: "threw", message: "The initial state is not set yet" };
    const run = Object.hasOwn(this.#commands, command.name) ? this.#commands[command.name] : undefined;
    if (run === undefined) {
      throw new ShapeError(
        `${
          this.#missingCommand("this version of the program", command.name)
        }. If another version has it, start this node with ` +
          "that one",
      );
    }
    const context = { clusterTimeMs, random: randomFrom(sequence, 0) };
    try {
      const value = this.state.run((state) => {
        const argument = decodePlain(command.argument);
        const returned = deterministic(() => run(state, argument, context));
        // `PlainState.run` throws if the result is a promise, and suppresses any later rejection of that promise.
        if (returned instanceof Promise) return returned as never;
        return encodeResult(returned);
      });
      this.waiting.publish(0, null);
      return { kind: "done", value };
    } catch (error) {
      if (error instanceof StateBrokenError) throw error;
      return { kind: error instanceof StateError ? "wrong" : "threw", message: messageOf(error) };
    }
  }

  /** See {@link ServedMachine.running}. */
  running(isChecked: boolean): Running<ObjectCommand, ObjectResult> & { readonly state: PlainState<State> } {
    const state = this.state.copy();
    let isInitialized = this.#isInitialized;
    let isCheckDue = isChecked && isInitialized;
    // The result and the changes of a command must fit into a log entry, together with those of other commands.
    let remainingBytes = maxResultBytes;
    const recorder = { to: new CborWriter(), last: null as object | null, maxBytes: () => remainingBytes };
    const keep = (result: Uint8Array): Uint8Array => {
      remainingBytes = maxResultBytes - result.length;
      return result;
    };
    return {
      state,
      digest: () => state.digest(),
      run: (command, { clusterTimeMs }, changes) => {
        recorder.to = changes;
        if (changes.length === 0) recorder.last = null;
        if (isCheckDue) writeCheck(changes, state.digest() >>> 0);
        isCheckDue = false;
        if (!isInitialized) {
          const initial = command.kind === "initialize" ? command.state : state.encode();
          if (initial.length > maxInitialBytes) return { kind: "wrong", message: tooLarge(initial.length) };
          state.decode(initial);
          writeInitial(changes, initial);
          recorder.last = null;
          isInitialized = true;
        }
        if (command.kind === "call") return this.#run(state, command, clusterTimeMs, recorder, keep);
        return { kind: "done", value: encodedUndefined };
      },
    };
  }

  #run(
    state: PlainState<State>,
    { name, argument }: Extract<ObjectCommand, { readonly kind: "call" }>,
    clusterTimeMs: number,
    recorder: ChangeRecorder,
    keep: (result: Uint8Array) => Uint8Array,
  ): ObjectResult {
    const run = Object.hasOwn(this.#commands, name) ? this.#commands[name] : undefined;
    if (run === undefined) {
      const message = `${
        this.#missingCommand("the program of the leader", name)
      }. Start every node with the same program`;
      return { kind: "wrong", message };
    }
    try {
      let value = encodedUndefined;
      state.run((state) => {
        const context = { clusterTimeMs, random: Math.random };
        const returned = run.call(this.#commands, state, decodePlain(argument), context);
        // `PlainState.run` throws if the result is a promise, and suppresses any later rejection of that promise.
        if (returned instanceof Promise) return returned as never;
        value = keep(returned === undefined ? encodedUndefined : encodeResult(returned));
        return undefined;
      }, recorder);
      return { kind: "done", value };
    } catch (error) {
      if (error instanceof StateBrokenError) throw error;
      const code = codeOf(error);
      const kind = error instanceof StateError ? "wrong" : "threw";
      return { kind, message: messageOf(error), ...code !== undefined && { code } };
    }
  }

  /** Rejects an unknown command before it enters the log, where it would stop the replicas. */
  refusalOf(command: ObjectCommand): ObjectResult | null {
    if (command.kind === "initialize" || Object.hasOwn(this.#commands, command.name)) return null;
    return { kind: "wrong", message: this.#missingCommand("the program of the leader", command.name) };
  }

  /** Returns the command that sets the initial state, or null if it is already set. */
  firstCommand(): ObjectCommand | null {
    return this.#isInitialized ? null : { kind: "initialize", state: this.state.encode() };
  }

  /** Reports this program's commands to other nodes; see `MemberPrograms`. */
  figures(): { readonly commands: string } {
    return { commands: JSON.stringify(this.sources) };
  }

  /** See {@link ServedMachine.repeat}. */
  repeat(changes: Uint8Array, { id }: RepeatContext): boolean {
    if (!this.state.repeat(changes)) return false;
    this.#isInitialized = true;
    this.waiting.publish(id, changes);
    return true;
  }

  #missingCommand(who: string, name: string): string {
    return `${who} has no command ${JSON.stringify(name)}; it has ${Object.keys(this.#commands).join(", ") || "none"}`;
  }

  /** Answers the queries of `connect()` clients. */
  query(query: FeedQuery): FeedAnswer {
    return this.waiting.answer(query);
  }

  /**
   * Returns a digest of the whole state, so that the next checkpoint detects a replica that restored or computed a
   * different state.
   */
  digest(): number {
    return this.state.digest();
  }

  /**
   * Returns a digest of a result. Error messages are left out, because some come from the JavaScript engine and differ
   * between engine versions.
   */
  digestOfResult(result: ObjectResult): number {
    return digestOf(result.kind === "done" ? result.value : result.kind);
  }

  /** Returns the encoded state in slices. There are no slices if the initial state is not set yet. */
  snapshot(): Iterable<Uint8Array> {
    return this.#isInitialized ? this.state.slices() : [];
  }

  /** See {@link ServedMachine}. */
  restoring(): Restoring {
    let reader: StateReader | null = null;
    return {
      push: (bytes) => (reader ??= new StateReader()).push(bytes),
      end: (_sequence, id = 0) => {
        if (reader !== null) this.state.restore(reader);
        this.#isInitialized = reader !== null;
        this.waiting.publish(id, null);
      },
    };
  }
}

function encodeResult(returned: unknown): Uint8Array {
  const result = encodePlain(returned, "result") as Uint8Array;
  if (result.length <= maxResultBytes) return result;
  throw new StateError(`The result has ${result.length} bytes: ${maxResultBytes} is the limit`);
}

/** The encoding of commands and results. */
export const objectProtocol: Protocol<ObjectCommand, ObjectResult, FeedQuery, FeedAnswer> = {
  command: {
    write(to, command) {
      if (command.kind === "initialize") write(to, 0, command.state);
      else write(to, 1, command.name, command.argument);
    },
    read(from) {
      from.array();
      if (from.unsigned() === 0) return { kind: "initialize", state: from.bytes() };
      return { kind: "call", name: from.text(), argument: from.bytes() };
    },
  },
  result: {
    write(to, result) {
      if (result.kind === "done") return write(to, 0, result.value);
      const { message, code } = result;
      write(to, result.kind === "threw" ? 1 : 2, message, ...code === undefined ? [] : [code]);
    },
    read(from) {
      const fields = from.array();
      const kind = from.unsigned();
      if (kind === 0) return { kind: "done", value: from.bytes() };
      const refusal = { kind: kind === 1 ? "threw" : "wrong", message: from.text() } as const;
      if (fields < 3) return refusal;
      return { ...refusal, code: from.isAtText() ? from.text() : from.float() };
    },
    // A UTF-16 code unit takes at most three bytes.
    bytesOf: (result) =>
      result.kind === "done" ? result.value.length : 3 * (result.message.length + String(result.code ?? "").length),
  },
  keptBytesOf: (result) => result.kind === "done" ? result.value.length : 0,
  query: feedQueries,
  answer: feedAnswers,
};

function write(to: CborWriter, kind: number, ...fields: readonly (string | number | Uint8Array)[]): void {
  to.array(1 + fields.length);
  to.integer(kind);
  for (const field of fields) {
    if (typeof field === "string") to.text(field);
    else if (typeof field === "number") to.float(field);
    else to.bytes(field);
  }
}

/** Returns an error's message. A command may throw any value, and converting it to a string must not stop the node. */
function messageOf(error: unknown): string {
  return truncatedMessageOf(error, maxMessageLength) ?? "The command threw a value that cannot be converted to text";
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
