/**
 * What a command has changed, so that other replicas can repeat it without running the command: writes in their order,
 * as plain CBOR (`codec.ts`). Each is
 *
 *     code, [key, …] | null, …
 *
 * The keys lead from the state to the object; null is the object of the write before, also of another command.
 *
 * | code | what follows |
 * |---|---|
 * | 0 set | key and value, of an object or a Map; for an array an existing index |
 * | 1 add | member of a Set |
 * | 2 delete | key or member |
 * | 3 clear | |
 * | 4 splice | `[index, number of removed items]`, inserted items |
 * | 5 order | the former index of each item of an array |
 * | 6 assign | the new content of a Date, of bytes, or what has changed in a ReplicatedMap |
 *
 * These stand alone:
 *
 * | code | what follows |
 * |---|---|
 * | 7 maps | new ReplicatedMaps, which the writes that follow take in this order: a snapshot (`state.ts`) of their list |
 * | 8 initial | the initial state, as a snapshot |
 * | 9 check | the digest of the state so far; 0 before it has one |
 *
 * @module
 */
import { CborReader } from "../encoding/cbor_reader.ts";
import type { CborWriter } from "../encoding/cbor_writer.ts";
import { defineThresholds } from "../ports/thresholds.ts";
import { PlainReader, PlainWriter } from "./codec.ts";
import { allOf, type Container, hasKey, putKey, readKey, removeKey, restore } from "./container.ts";
import {
  assignOpaque,
  copyOpaque,
  isOpaque,
  isSameOpaque,
  LargeCollection,
  type Opaque,
  type Place,
  StateError,
} from "./copy.ts";

/** The kinds of writes. */
export const changeCodes = { set: 0, add: 1, delete: 2, clear: 3, splice: 4, order: 5, assign: 6 } as const;
const mapsCode = 7;
const initialCode = 8;
const checkCode = 9;

/** One write. */
export interface Change {
  /** The object of the state that is written; null for a part of another change. */
  readonly container: object | null;
  /** One of {@link changeCodes}. */
  readonly code: number;
  /** The keys that lead to the object. */
  readonly keys: readonly unknown[];
  /** What follows in the table above. */
  readonly first?: unknown;
  readonly second?: unknown;
  /** What the object had in place of {@link second}, as the other replicas have it. */
  readonly old?: unknown;
}

/** Returns the keys that lead from the state to a place. Items of arrays may have moved since the place was seen. */
export function keysTo(place: Place): unknown[] {
  const keys: unknown[] = [];
  for (let at = place; typeof at.parent !== "string"; at = at.parent) {
    const { target } = at.parent;
    const hasMoved = Array.isArray(target) && target[at.key as number] !== at.target;
    keys.push(hasMoved ? target.indexOf(at.target) : at.key);
  }
  return keys.reverse();
}

/** Where {@link writeChanges} appends the writes of several commands. */
export interface ChangeWriter {
  /** Receives the writes. */
  readonly to: CborWriter;
  /** The object of the last write; null if the next one must name its own. */
  last: object | null;
}

/** How {@link writeChanges} and {@link repeatChanges} handle a whole state. */
export interface WholeState {
  /** Returns the bytes of a state: see `state.ts`. */
  readonly encode: (root: object) => Uint8Array;
  /** Returns the state of such bytes. */
  readonly decode: (bytes: Uint8Array) => object;
}

/** Appends the writes of a command that has ended. Throws a {@link StateError} if they have more than `maxBytes`. */
export function writeChanges(
  changeWriter: ChangeWriter,
  changes: readonly Change[],
  maxBytes: number,
  { encode }: Pick<WholeState, "encode">,
): void {
  const { to } = changeWriter;
  const begin = to.length;
  let { last } = changeWriter;
  const maps: LargeCollection[] = [];
  const writer = new PlainWriter(to, maps);
  const write = (change: Change): void => {
    const { container, code, keys, first, second } = change;
    const smaller = code === changeCodes.set ? differences(change) : null;
    if (smaller !== null) return smaller.forEach(write);
    to.integer(code);
    if (container !== null && container === last) to.null();
    else {
      to.array(keys.length);
      for (const key of keys) writer.write(key);
    }
    last = container;
    if (code !== changeCodes.clear) writer.write(first);
    if (hasSecond(code)) writer.write(second);
  };
  changes.forEach(write);
  if (maps.length > 0) {
    const writes = to.view().slice(begin);
    to.reset(begin);
    to.integer(mapsCode);
    to.bytes(encode(maps));
    to.raw(writes);
  }
  const bytes = to.length - begin;
  if (bytes <= maxBytes) return void (changeWriter.last = last);
  throw new StateError(
    `The command changes ${bytes} bytes at once, and ${maxBytes} is the limit: divide the work between several calls`,
  );
}

/** Appends the whole initial state. */
export function writeInitial(to: CborWriter, state: Uint8Array): void {
  to.integer(initialCode);
  to.bytes(state);
}

/** Appends the digest of the state that the next changes need. */
export function writeCheck(to: CborWriter, digest: number): void {
  to.integer(checkCode);
  to.integer(digest);
}

/** What {@link repeatChanges} works on. */
export interface Repeating extends Pick<WholeState, "decode"> {
  /** The state. */
  root: object;
  /** Called with the digest that the state must have at this point. */
  readonly check: (digest: number) => void;
}

/** Repeats writes on an equal state. Throws if they do not fit it, and undoes those before. */
export function repeatChanges(bytes: Uint8Array, state: Repeating): void {
  const reader = new CborReader(bytes, 0, { copyBytes: true });
  const maps: LargeCollection[] = [];
  const plain = new PlainReader(reader, maps);
  const { root } = state;
  const inverses: (() => void)[] = [];
  let target: unknown = null;
  try {
    while (reader.offset < bytes.length) {
      const code = reader.unsigned();
      if (code === mapsCode) maps.push(...state.decode(reader.bytes()) as LargeCollection[]);
      else if (code === initialCode) state.root = state.decode(reader.bytes());
      else if (code === checkCode) state.check(reader.unsigned());
      else {
        if (!reader.skipNull()) {
          target = state.root;
          for (let count = reader.array(); count > 0; count--) target = innerOf(target, plain.read(1));
        }
        // Values are at least at this depth of the state.
        const first = code === changeCodes.clear ? undefined : plain.read(1);
        const second = hasSecond(code) ? plain.read(1) : undefined;
        inverses.push(repeat(code, target, first, second));
      }
    }
  } catch (error) {
    state.root = root;
    for (const inverse of inverses.reverse()) inverse();
    throw error;
  }
}

function innerOf(container: unknown, key: unknown): unknown {
  if (container instanceof Map) return container.get(key);
  return typeof container === "object" && container !== null ? Reflect.get(container, key as string) : undefined;
}

function hasSecond(code: number): boolean {
  return code === changeCodes.set || code === changeCodes.splice;
}

/** Returns the inverse. It puts a deleted key last, on all replicas alike. */
function repeat(code: number, target: unknown, first: unknown, second: unknown): () => void {
  if (Array.isArray(target)) return repeatOnArray(code, target, first, second);
  if (isOpaque(target)) {
    if (code !== changeCodes.assign) throw misfit(code, target);
    const before = copyOpaque(target);
    if (target instanceof LargeCollection) target.repeat(first as unknown[]);
    else assignOpaque(target, first as object);
    return () => assignOpaque(target, before);
  }
  if (typeof target !== "object" || target === null) throw misfit(code, target);
  const container = target as Container;
  const isSet = container instanceof Set;
  switch (code) {
    case isSet ? changeCodes.add : changeCodes.set:
    case changeCodes.delete: {
      const [isThere, old] = [hasKey(container, first), readKey(container, first)];
      if (code === changeCodes.delete) removeKey(container, first);
      else putKey(container, first, second);
      return () => isThere ? putKey(container, first, old) : removeKey(container, first);
    }
    case changeCodes.clear: {
      const all = allOf(container);
      restore(container, []);
      return () => restore(container, all);
    }
  }
  throw misfit(code, target);
}

function repeatOnArray(code: number, items: unknown[], first: unknown, second: unknown): () => void {
  if (code === changeCodes.set && (first as number) < items.length) {
    const [at, old] = [first as number, items[first as number]];
    items[at] = second;
    return () => items[at] = old;
  }
  if (code === changeCodes.splice) {
    const [[at, count], added] = [first as [number, number], second as unknown[]];
    if (at + count <= items.length) {
      const removed = items.splice(at, count, ...added);
      return () => items.splice(at, added.length, ...removed);
    }
  }
  if (code === changeCodes.order && (first as number[]).length === items.length) {
    const before = [...items];
    for (const [at, from] of (first as number[]).entries()) items[at] = before[from];
    return () => restore(items, [...before.entries()]);
  }
  throw misfit(code, items);
}

function misfit(code: number, target: unknown): StateError {
  const found = typeof target === "object" && target !== null ? target.constructor?.name ?? "an object" : typeof target;
  return new StateError(`Cannot repeat a change of kind ${code} on ${found}`);
}

// What is new when a command replaces a whole object by a changed copy, as in `todos = todos.filter(…)` or
// `accounts = { ...accounts, ann: 5 }`. The log then gets the difference, not the copy.

const thresholds = defineThresholds("changes", {
  /** Objects with fewer entries are written as a whole. */
  minCompared: { normal: 8, tiny: 1 },
});

/** Returns writes that have the same effect as the replacement of an object; null if that is simpler. */
function differences({ keys, first: key, second: value, old }: Change): Change[] | null {
  if (!isContainer(old) || !isContainer(value) || typeOf(old) !== typeOf(value)) return null;
  const inner = [...keys, key];
  if (Array.isArray(old) && Array.isArray(value)) {
    return old.length < thresholds.minCompared ? null : differentItems(inner, old, value);
  }
  return sizeOf(old) < thresholds.minCompared ? null : differentKeys(inner, old as Container, value as Container);
}

function differentItems(keys: readonly unknown[], old: readonly unknown[], value: readonly unknown[]): Change[] | null {
  if (old.length === value.length) {
    const changes: Change[] = [];
    for (const [at, item] of value.entries()) {
      if (isSame(old[at], item)) continue;
      changes.push({ container: null, code: changeCodes.set, keys, first: at, second: item, old: old[at] });
      if (2 * changes.length > value.length) return null;
    }
    return changes;
  }
  const most = Math.min(old.length, value.length);
  let [start, end] = [0, 0];
  while (start < most && isSame(old[start], value[start])) start++;
  while (end < most - start && isSame(old.at(-1 - end), value.at(-1 - end))) end++;
  const items = value.slice(start, value.length - end);
  return [{ container: null, code: changeCodes.splice, keys, first: [start, old.length - start - end], second: items }];
}

/** Keys that stay must have the same order, and new ones must come last. */
function differentKeys(keys: readonly unknown[], old: Container, value: Container): Change[] | null {
  const changes: Change[] = [];
  const kept: unknown[] = [];
  for (const [key] of allOf(old)) {
    if (hasKey(value, key)) kept.push(key);
    else changes.push({ container: null, code: changeCodes.delete, keys, first: key });
  }
  for (const [at, [key, item]] of allOf(value).entries()) {
    const isKept = at < kept.length;
    if (isKept ? !Object.is(kept[at], key) : hasKey(old, key)) return null;
    const before = isKept ? readKey(old, key) : undefined;
    if (isKept && isSame(before, item)) continue;
    if (old instanceof Set) changes.push({ container: null, code: changeCodes.add, keys, first: key });
    else changes.push({ container: null, code: changeCodes.set, keys, first: key, second: item, old: before });
    if (2 * changes.length > kept.length) return null;
  }
  return changes;
}

function isContainer(value: unknown): value is object {
  return typeof value === "object" && value !== null && !isOpaque(value);
}

function typeOf(value: object): unknown {
  return Object.getPrototypeOf(value);
}

function sizeOf(value: object): number {
  return value instanceof Map || value instanceof Set ? value.size : Object.keys(value).length;
}

/** Whether two values of the state have the same bytes in a snapshot. */
function isSame(left: unknown, right: unknown): boolean {
  if (Object.is(left, right)) return true;
  if (typeof left !== "object" || typeof right !== "object" || left === null || right === null) return false;
  if (typeOf(left) !== typeOf(right) || left instanceof LargeCollection) return false;
  if (isOpaque(left)) return isSameOpaque(left as Opaque, right);
  if (Array.isArray(left)) {
    const items = right as unknown[];
    return left.length === items.length && left.every((item, at) => isSame(item, items[at]));
  }
  const [before, after] = [allOf(left), allOf(right)];
  return before.length === after.length &&
    before.every(([key, item], at) => Object.is(key, after[at]?.[0]) && isSame(item, after[at]?.[1]));
}
