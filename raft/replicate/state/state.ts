/**
 * The state of a program (an application that uses `replicate()`), as ordinary objects that commands change in place. A
 * command that throws changes nothing. The cost of a command depends only on what it touches. It is typically a few
 * microseconds, whether the state has 10 entries or 10,000.
 *
 * @example A command that throws
 * ```ts
 * import { PlainState } from "./state.ts";
 *
 * const bank = new PlainState({ accounts: { ann: 5, bob: 0 } });
 * try {
 *   bank.run(({ accounts }) => {
 *     accounts.bob += 10;
 *     accounts.ann -= 10;
 *     if (accounts.ann < 0) throw new Error("not enough money");
 *   });
 * } catch {
 *   console.log(bank.read(({ accounts }) => accounts.bob)); // 0
 * }
 * ```
 *
 * During a command, the state behaves like ordinary objects. A command may store its own objects in the state, and they
 * are copied when the command finishes. The copies share nothing with the program's own objects, and an object that was
 * stored twice becomes two objects.
 *
 * Differences from ordinary objects:
 *
 * - A property that is set to undefined is deleted.
 * - Keys of Maps and members of Sets are strings, numbers and other scalars, never objects.
 * - Names such as `constructor` are ordinary keys when used as data: `accounts[name]` is undefined for an unknown user
 *   called "constructor". See `inherited.ts`.
 * - Some values are accepted but behave differently once stored, and cause a warning. `alterations.ts` lists them.
 *
 * @module
 */
import { rejoinAdvice } from "../../common/errors/advice.ts";
import { invariant } from "../../core/invariant.ts";
import { mixWord } from "../../common/encoding/checksums.ts";
import { type ChangeWriter, largeCollectionsIn, replayChanges, type ReplayTarget, writeChanges } from "./changes.ts";
import { encodeInSlices } from "./codec.ts";
import { entriesOf } from "./container.ts";
import {
  type Alteration,
  copyAt,
  type CopyObserver,
  copyPlain,
  current,
  isOpaque,
  isScalar,
  type LargeCollection,
  StateBrokenError,
  StateError,
} from "./copy.ts";
import { InheritedNames, type Invocation } from "./inherited.ts";
import { moveFinder } from "./moved_maps.ts";
import { createLegacyProxy } from "../legacy/proxies.ts";
import { createProxy } from "./proxies.ts";
import { type Growth, growthOf, sizeOf } from "./size.ts";
import { ReplicatedMap } from "./replicated_map.ts";
import { bytesOf, encodeState, FrozenState, StateReader } from "./slices.ts";
import { installClone, restoreClone } from "./structured_clone.ts";
import { Transaction } from "./transaction.ts";
import { replicatedMessages } from "./replicated_messages.ts";

/**
 * Returns a 32-bit digest of a state, and its encoded size without its ReplicatedMaps. Different states collide with a
 * probability of 2^-32.
 */
function measureState(root: object): { readonly digest: number; readonly bytes: number } {
  const maps: LargeCollection[] = [];
  let digest = 0;
  let bytes = 0;
  encodeInSlices(root, maps, (totalBytes) => {
    bytes = totalBytes;
    digest = totalBytes;
    return (slice) => void (digest = mixBytes(digest, slice));
  });
  for (const map of maps) digest = mixWord(digest, map.digest);
  return { digest, bytes };
}

function mixBytes(before: number, bytes: Uint8Array): number {
  const { length } = bytes;
  const words = new DataView(bytes.buffer, bytes.byteOffset, length);
  let digest = before | 0;
  let at = 0;
  for (; at + 4 <= length; at += 4) digest = mixWord(digest, words.getInt32(at));
  for (; at < length; at++) digest = mixWord(digest, words.getInt8(at));
  return digest;
}

/**
 * Maximum number of properties, items and members in the whole state, excluding the entries of ReplicatedMaps. A
 * snapshot encodes all of them in a single step, so a larger number would stall the node.
 */
export const maxEntries = 10_000;

/** From this number of entries on, the state counts as nearly full. */
export const manyEntries: number = 0.8 * maxEntries;

/** Where {@link PlainState.run} records a command's changes. */
export interface ChangeRecorder extends ChangeWriter {
  /** Returns the size limit of the changes, in bytes. Called after the command. */
  readonly maxBytes: () => number;
  /** Called last before the command commits. It throws to refuse the command. */
  readonly admit?: (growth: Growth) => void;
  /** Called with each value that behaves differently in the state than in plain JavaScript; see `alterations.ts`. */
  readonly onAltered?: (alteration: Alteration) => void;
}

/** A state of plain objects, arrays, Maps, Sets, Dates, Uint8Arrays and scalars. */
export class PlainState<State extends object> {
  #root: object;
  /** Number of properties, items and members; null if they must be counted. */
  #entries: number | null;
  #bytes = 0;
  /** Null if it must be measured. */
  #size: number | null = null;
  #isRunning = false;

  /** Copies `initial`. If a part of it is invalid, throws a {@link StateError} with the path of that part. */
  constructor(initial: State, observer?: CopyObserver) {
    const options = { rejectsGetters: true, observer };
    const { copy, entries } = copyAt(initial, { parent: "state", depth: 1 }, undefined, options);
    if (isScalar(copy)) throw new StateError("The state must be an object");
    if (entries > maxEntries) throw new StateError(replicatedMessages.tooManyEntries(entries, maxEntries));
    this.#root = copy as object;
    this.#entries = entries;
  }

  /** The number of properties, items and members. It is at most {@link maxEntries}. */
  get entries(): number {
    this.#entries ??= countEntries(this.#root);
    return this.#entries;
  }

  /** The estimated memory, in bytes. */
  get size(): number {
    this.#size ??= sizeOf(this.#root);
    return this.#size;
  }

  /** The encoded size without ReplicatedMaps as of the last {@link digest}, which each checkpoint and snapshot takes. */
  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Runs a command on the state and returns a plain copy of its result. If the command throws, all its writes are
   * undone and the error is rethrown.
   *
   * If `changes` is omitted, the command comes from a log entry that predates cluster version 4, and every replica runs
   * it. In that case this method throws a {@link StateBrokenError} on a stack overflow: the stack size depends on the
   * host, so the command may have succeeded on other replicas. An overflow that the command catches itself is not
   * detected.
   *
   * At first, state objects hide inherited methods such as `hasOwnProperty`, because such a name may be a data key. If
   * the command calls a hidden method, the command is undone and runs again with that method visible. `invocation`
   * holds the command's code and argument, which help to guess what must be visible; see `inherited.ts`.
   */
  run<Result>(command: (state: State) => Result, changes?: ChangeRecorder, invocation?: Invocation): Result {
    if (changes === undefined) {
      return this.#run(command, new Transaction(this.entries, "oldCommand", createLegacyProxy));
    }
    const names = new InheritedNames(invocation ?? { code: command });
    return untilConsistent(
      names,
      () =>
        this.#run(command, new Transaction(this.entries, "command", createProxy, names, changes.onAltered), changes),
    );
  }

  #run<Result>(command: (state: State) => Result, transaction: Transaction, changes?: ChangeRecorder): Result {
    const result = this.#within(transaction, () => {
      try {
        const result = copyResult(command(transaction.wrap(this.#root, "state") as State));
        transaction.names?.assertConsistent();
        transaction.finish(maxEntries);
        if (changes !== undefined) writeTo(changes, transaction, this.#root);
        transaction.commit();
        return result;
      } catch (error) {
        undo(transaction, error);
        throw error;
      }
    });
    this.#entries = transaction.entries;
    this.#size = null;
    return result;
  }

  /**
   * Replays changes that {@link run} has recorded. This state must equal the state on which the command ran. Returns
   * false, and changes nothing, if the changes do not match this state. Throws a {@link StateBrokenError} if the
   * changes contain a digest of the leader's state that differs from this state's digest.
   */
  repeat(changes: Uint8Array): boolean {
    invariant(!this.#isRunning, "cannot replay changes during a command");
    const target: ReplayTarget = {
      root: this.#root,
      check: (digest) => assertSameState(measureState(target.root).digest, digest),
    };
    try {
      replayChanges(changes, target);
    } catch (error) {
      if (error instanceof StateBrokenError) throw error;
      return false;
    }
    this.#root = target.root;
    this.#size = null;
    this.#entries = null;
    return true;
  }

  /** Returns an equal state that shares nothing with this one. ReplicatedMaps are copied in constant time. */
  copy(): PlainState<State> {
    return new PlainState(this.#root as State);
  }

  /** Returns the names of the top-level fields. A state that is an array, a Map or a Set has none. */
  fields(): string[] {
    return hasFields(this.#root) ? Object.keys(this.#root) : [];
  }

  /** Returns the name and the entry count of the largest top-level field; null if there are no fields. */
  largestField(): readonly [name: string, entries: number] | null {
    const sizes = this.fields().map((name) => [name, countEntries(Reflect.get(this.#root, name))] as const);
    return sizes.sort((left, right) => right[1] - left[1])[0] ?? null;
  }

  /**
   * Whether the top-level field `name` is missing. Always false for a state that cannot have fields, such as an array.
   */
  lacks(name: string): boolean {
    return !Object.hasOwn(this.#root, name) && hasFields(this.#root);
  }

  /** Returns a copy of a top-level field. */
  field(name: string): unknown {
    return copyPlain(Reflect.get(this.#root, name), "state");
  }

  /** Applies `inspect` to a top-level field without copying it. `inspect` must neither change nor keep the value. */
  inspectField<Answer>(name: string, inspect: (value: unknown) => Answer): Answer {
    return inspect(Reflect.get(this.#root, name));
  }

  /**
   * Returns a view of this state. In the view, each top-level field listed in `names` has its value from `other`. The
   * view shares objects with both states, so it is only for reads.
   */
  withFieldsOf(other: PlainState<State>, names: readonly string[]): PlainState<State> {
    const view = new PlainState({} as State);
    Object.assign(view.#root, this.#root);
    for (const name of names) Reflect.set(view.#root, name, Reflect.get(other.#root, name));
    return view;
  }

  /** Reads the state and returns a plain copy of the answer. Any write by the selector throws an error. */
  read<Answer>(selector: (state: State) => Answer): Answer {
    const names = new InheritedNames({ code: selector });
    return untilConsistent(names, () => {
      const transaction = new Transaction(0, "read", createProxy, names);
      return this.#within(transaction, () => {
        const answer = copyResult(selector(transaction.wrap(this.#root, "state") as State));
        transaction.assertUnchanged();
        names.assertConsistent();
        return answer;
      });
    });
  }

  #within<Result>(transaction: Transaction, action: () => Result): Result {
    if (this.#isRunning) throw new StateError(replicatedMessages.nested);
    this.#isRunning = true;
    const outer = current.run;
    current.run = transaction;
    const { structuredClone } = globalThis;
    if (transaction.kind !== "oldCommand") installClone(structuredClone);
    try {
      return action();
    } finally {
      restoreClone(structuredClone);
      current.run = outer;
      this.#isRunning = false;
      transaction.close();
    }
  }

  /** Returns a 32-bit digest of the state. */
  digest(): number {
    const { digest, bytes } = measureState(this.#root);
    this.#bytes = bytes;
    return digest;
  }

  /** Returns the current state as bytes, for one iteration. It keeps only the values that it has yet to yield. */
  slices(): Iterable<Uint8Array> {
    invariant(!this.#isRunning, "cannot take a snapshot during a command");
    return bytesOf(new FrozenState(this.#root, { isSinglePass: true }));
  }

  /** Returns a point-in-time copy that can be encoded later, from any position and repeatedly. */
  freeze(): FrozenState {
    invariant(!this.#isRunning, "cannot take a snapshot during a command");
    return new FrozenState(this.#root);
  }

  /** Frees the entries of all ReplicatedMaps before a {@link restore}. Until then, {@link size} stays as it was. */
  discardMaps(): void {
    this.#size = this.size;
    for (const map of largeCollectionsIn(this.#root)) map.assign(new ReplicatedMap());
  }

  /** Returns {@link slices} as one array. */
  encode(): Uint8Array {
    invariant(!this.#isRunning, "cannot encode the state during a command");
    return encodeState(this.#root);
  }

  /**
   * Replaces the whole state with the state that `reader` has received. If the received state is incomplete or invalid,
   * throws and changes nothing.
   */
  restore(reader: StateReader): void {
    invariant(!this.#isRunning, "cannot restore a snapshot during a command");
    this.#root = reader.end();
    this.#size = null;
    this.#entries = null;
  }

  /**
   * Replaces the whole state with the output of {@link encode}. If the bytes are invalid, throws and changes nothing.
   */
  decode(bytes: Uint8Array): void {
    const reader = new StateReader();
    reader.push(bytes);
    this.restore(reader);
  }
}

/**
 * Calls `run`, and retries it after a wrong guess. The guesses are made by `names`, which decides whether a name such
 * as `constructor` is a data key or an inherited member (see `inherited.ts`). If `run` throws and a guess may be the
 * cause, this function reverses that guess before the retry.
 */
function untilConsistent<Result>(names: InheritedNames, run: () => Result): Result {
  let first: TypeError | null = null;
  for (;;) {
    try {
      const result = run();
      names.warnOfHidden();
      return result;
    } catch (error) {
      if (error instanceof StateBrokenError) throw error;
      // A TypeError can cause a retry that treats an inherited name as a data key. If the retry also throws a
      // TypeError, the guess was not the cause: the program has a bug. Report the first TypeError, which shows that
      // bug.
      if (!names.correct(error)) {
        names.warnOfHidden();
        // The program may have thrown because of a wrong comparison.
        const doubt = error instanceof StateError ? null : names.doubt(error);
        throw doubt ?? (error instanceof TypeError ? first ?? error : error);
      }
      if (error instanceof TypeError && names.hasWithdrawn) first ??= error;
    }
  }
}

function writeTo(recorder: ChangeRecorder, transaction: Transaction, root: object): void {
  const { to, last } = recorder;
  const begin = to.length;
  const maxBytes = recorder.maxBytes();
  try {
    writeChanges(recorder, transaction.changes, maxBytes, moveFinder(transaction.mapsOf(root)));
    recorder.admit?.(growthOf(root, transaction, to.length - begin));
  } catch (error) {
    to.reset(begin);
    recorder.last = last;
    throw error;
  }
}

function assertSameState(found: number, expected: number): void {
  if (found >>> 0 === expected) return;
  throw new StateBrokenError(
    "This node's state differs from the leader's. Commands in its log from before cluster version 4 may have run here " +
      "with another version of the program. Start the node once with the previous version, and then with the new one. " +
      `If that does not help, ${rejoinAdvice({ name: "this node" })}: it gets the state from the others`,
  );
}

function copyResult<Result>(result: Result): Result {
  if (!(result instanceof Promise)) return copyPlain(result, "result", { observer: current.run?.valueObserver });
  // The async function will throw if it uses the state after its first `await`, because the transaction has ended by
  // then. Ignore that rejection: the caller gets the error below.
  result.catch(() => {});
  throw new StateError(replicatedMessages.async);
}

/**
 * Undoes a command. Throws {@link StateBrokenError} if the undo fails. It also throws that error if an "oldCommand" has
 * overflowed the stack. Every replica runs such a command, and it may have succeeded on a host with a larger stack.
 */
function undo(transaction: Transaction, error: unknown): void {
  try {
    transaction.undo();
  } catch (cause) {
    throw new StateBrokenError("A command could not be undone", { cause });
  }
  if (transaction.kind === "oldCommand" && isOverflow(error)) {
    throw new StateBrokenError(
      "A command has overflowed the stack. The stack size depends on the host, so other replicas may have executed " +
        "it. Make it less recursive, and start the node with the new version",
      { cause: error },
    );
  }
}

/** Whether the error, or a cause of it, is a stack overflow. */
function isOverflow(error: unknown): boolean {
  const seen = new Set<unknown>();
  for (let cause = error; cause instanceof Error && !seen.has(cause); cause = cause.cause) {
    if (cause instanceof RangeError && cause.message.startsWith("Maximum call stack size exceeded")) return true;
    seen.add(cause);
  }
  return false;
}

function hasFields(root: object): boolean {
  return !(Array.isArray(root) || root instanceof Map || root instanceof Set || isOpaque(root));
}

/** Returns the number of properties, items and members in a value of the state. */
export function countEntries(value: unknown): number {
  if (isScalar(value) || isOpaque(value)) return 0;
  return entriesOf(value as object).reduce((sum, [, inner]) => sum + 1 + countEntries(inner), 0);
}
