/**
 * The types of the state as commands and reads see it. They exist only to give useful compile errors.
 *
 * @module
 */
import type { LargeCollection } from "./copy.ts";

/** The primitive types. */
export type Scalar = string | number | bigint | boolean | symbol | null | undefined;

/**
 * The state's type, restricted to what can be stored. The type of each function or method is replaced by a string
 * literal, which the compiler then shows in its error message.
 */
export type StorableState<State> = unknown extends State ? State
  : State extends Scalar | Date | Uint8Array | LargeCollection ? State
  : State extends (...values: never) => unknown ? "The state cannot contain functions or class instances"
  : State extends ReadonlyMap<infer Key, infer Value> ? Map<Key, StorableState<Value>>
  : State extends ReadonlySet<unknown> ? State
  : { [Key in keyof State]: StorableState<State[Key]> };

/**
 * An empty array of unknown type, as in `{ todos: [] }`. TypeScript rejects every item that is added to such an array.
 * With this type, the compile error includes a hint on how to fix the problem.
 */
export type UntypedList = never[] & {
  /** Rejects every item. */
  push(item: "Give the empty list its type, as in `todos: [] as Todo[]`"): number;
  /** Rejects every item. */
  unshift(item: "Give the empty list its type, as in `todos: [] as Todo[]`"): number;
};

/** Whether `Value` is an empty array of unknown type; see {@link UntypedList}. */
export type IsUntyped<Value> = Value extends readonly (infer Item)[]
  ? [Item, number] extends [never, Value["length"]] ? true : false
  : false;

/** The state as commands see it. */
export type CommandState<State> = true extends { [Key in keyof State]-?: IsUntyped<State[Key]> }[keyof State]
  ? { [Key in keyof State]: IsUntyped<State[Key]> extends true ? UntypedList : State[Key] }
  : State;

/** The state as reads see it: properties cannot be assigned. */
export type ReadonlyState<State> = unknown extends State ? State
  : State extends Scalar | Date | Uint8Array | LargeCollection | ((...values: never) => unknown) ? State
  : State extends Map<infer Key, infer Value> ? Map<Key, ReadonlyState<Value>>
  : State extends ReadonlySet<unknown> ? State
  : State extends readonly unknown[] ? { [Key in keyof State]: ReadonlyState<State[Key]> }
  : { readonly [Key in keyof State]: ReadonlyState<State[Key]> };

/** The answer of a read. It is a copy, which the caller may modify. */
export type CopiedAnswer<Answer> = unknown extends Answer ? Answer
  : Answer extends Scalar | Date | Uint8Array | LargeCollection | ((...values: never) => unknown) ? Answer
  : Answer extends Map<infer Key, infer Value> ? Map<Key, CopiedAnswer<Value>>
  : Answer extends ReadonlySet<unknown> ? Answer
  : Answer extends readonly unknown[] ? { [Key in keyof Answer]: CopiedAnswer<Answer[Key]> }
  : { -readonly [Key in keyof Answer]: CopiedAnswer<Answer[Key]> };

/**
 * A selector, which is a function that reads the state. The type is declared as a method, because TypeScript checks the
 * parameters of methods less strictly (bivariantly). A selector can therefore annotate its parameter with a state type
 * of its own.
 */
export type ReadFunction<State, Answer> = { selector(state: ReadonlyState<State>): Answer }["selector"];
