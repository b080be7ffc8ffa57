/**
 * Encodes the changes that a command made, so that other replicas can replay them without running the command. The
 * changes are a sequence of writes in plain CBOR (`codec.ts`). Each write has this form:
 *
 *     code, [key, …] | null, …
 *
 * The keys are the path from the root of the state to the object that the write modifies. Null means the same object as
 * in the previous write, even if that write belongs to another command.
 *
 * | code | what follows |
 * |---|---|
 * | 0 set | key and value for an object or a Map, or an existing index and value for an array |
 * | 1 add | member of a Set |
 * | 2 delete | key or member |
 * | 3 clear | |
 * | 4 splice | `[index, number of removed items]`, inserted items |
 * | 5 order | the former index of each item of an array |
 * | 6 assign | the new content of a Date or a Uint8Array, or the changes to a ReplicatedMap |
 * | 11 patch | the changed ranges of a Uint8Array (`byte_patch.ts`) |
 *
 * These codes have no path:
 *
 * | code | what follows |
 * |---|---|
 * | 7 maps | a list of new ReplicatedMaps, as a snapshot (`state.ts`) |
 * | 8 initial | the initial state, as a snapshot |
 * | 9 check | the digest that the state must have at this point; 0 if the state has no digest yet |
 * | 10 moved | a new map, as the digest and size of an existing ReplicatedMap plus changes to a copy of it |
 *
 * Codes 7 and 10 add maps to a queue. In the values of later writes, each ReplicatedMap is encoded as a mere marker.
 * The reader replaces each marker with the next map from the queue.
 *
 * Codes 10 and 11 require cluster version 7.
 *
 * @module
 */
import { CborReader } from "../../common/encoding/cbor_reader.ts";
import type { CborWriter } from "../../common/encoding/cbor_writer.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import { applyPatch, patchOf } from "./byte_patch.ts";
import { PlainReader, PlainWriter } from "./codec.ts";
import { type Container, entriesOf, hasKey, putKey, readKey, removeKey, restore } from "./container.ts";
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
import { decodeState, encodeState } from "./slices.ts";

/** The kinds of writes. */
export const changeCodes = { set: 0, add: 1, delete: 2, clear: 3, splice: 4, order: 5, assign: 6, patch: 11 } as const;
const mapsCode = 7;
const initialCode = 8;
const checkCode = 9;
const movedCode = 10;

/** A compact description of a newly stored ReplicatedMap: a map that was already in the state, plus changes to it. */
export interface Move {
  /**
   * The earlier map. Replicas find it by digest and size, so all maps with this digest and size must have the same
   * entries.
   */
  readonly from: LargeCollection;
  /** See {@link LargeCollection.recorded}. */
  readonly recorded: readonly unknown[];
}

/** Describes a map as a {@link Move}. Returns null if the map must be written whole. */
type MoveOf = (map: LargeCollection) => Move | null;

/** One write. */
export interface Change {
  /** The state object that the write modifies; null for a write that {@link diff} or {@link patch} has produced. */
  readonly container: object | null;
  /** One of {@link changeCodes}. */
  readonly code: number;
  /** The path to the object. */
  readonly keys: readonly unknown[];
  /** The operands; see the table above. */
  readonly first?: unknown;
  readonly second?: unknown;
  /** The value that {@link second} replaces, in the form in which the other replicas store it. */
  readonly old?: unknown;
}

/**
 * Returns the path from the root of the state to a place. If an array item has moved since the place was recorded, the
 * path has the item's current index.
 */
export function keysTo(place: Place): unknown[] {
  const keys: unknown[] = [];
  for (let at = place; typeof at.parent !== "string"; at = at.parent) {
    const { target } = at.parent;
    const hasMoved = Array.isArray(target) && target[at.key as number] !== at.target;
    keys.push(hasMoved ? target.indexOf(at.target) : at.key);
  }
  return keys.reverse();
}

/** The destination to which {@link writeChanges} appends the writes of several commands. */
export interface ChangeWriter {
  /** Receives the writes. */
  readonly to: CborWriter;
  /** The object that the last write modified; null if the next write needs an explicit path. */
  last: object | null;
}

/** Appends the writes of a finished command. Throws a {@link StateError} if they exceed `maxBytes`. */
export function writeChanges(
  changeWriter: ChangeWriter,
  changes: readonly Change[],
  maxBytes: number,
  moveOf: MoveOf,
): void {
  const { to } = changeWriter;
  const begin = to.length;
  let { last } = changeWriter;
  const maps: LargeCollection[] = [];
  const writer = new PlainWriter(to, maps);
  const write = (change: Change): void => {
    const { container, code, keys, first, second } = change;
    const smaller = patch(change) ?? (code === changeCodes.set ? diff(change) : null);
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
    writeMaps(to, maps, maxBytes, moveOf);
    to.raw(writes);
  }
  const bytes = to.length - begin;
  if (bytes <= maxBytes) {
    changeWriter.last = last;
    return;
  }
  throw new StateError(
    `The command changes ${bytes} bytes at once, and ${maxBytes} is the limit: divide the work between several calls`,
  );
}

/** Appends a command's new ReplicatedMaps. They must precede the writes that refer to them. */
function writeMaps(to: CborWriter, maps: readonly LargeCollection[], maxBytes: number, moveOf: MoveOf): void {
  const whole: LargeCollection[] = [];
  const flush = (): void => {
    if (whole.length === 0) return;
    to.integer(mapsCode);
    to.bytes(encodeState(whole.splice(0), maxBytes));
  };
  for (const map of maps) {
    const move = moveOf(map);
    if (move === null) {
      whole.push(map);
      continue;
    }
    flush();
    for (const number of [movedCode, move.from.digest >>> 0, move.from.size]) to.integer(number);
    new PlainWriter(to, undefined).write(move.recorded);
  }
  flush();
}

/** Returns the large collections in a value of the state. */
export function largeCollectionsIn(value: unknown, found: LargeCollection[] = []): LargeCollection[] {
  if (value instanceof LargeCollection) found.push(value);
  else if (isContainer(value) && !(value instanceof Set)) {
    for (const inner of value instanceof Map ? value.values() : Object.values(value)) largeCollectionsIn(inner, found);
  }
  return found;
}

/**
 * Reads a {@link Move}. Finds the original map in `stored`, which lists the maps of the state. Returns a copy of that
 * map with the changes applied.
 */
function readMoved(reader: CborReader, plain: PlainReader, stored: readonly LargeCollection[]): LargeCollection {
  const digest = reader.unsigned();
  const size = reader.unsigned();
  const map = stored.find((one) => one.digest >>> 0 === digest && one.size === size)?.copy();
  if (map === undefined) throw mismatch(movedCode, undefined);
  map.repeat(plain.read(1) as unknown[]);
  return map;
}

/** Appends the whole initial state. */
export function writeInitial(to: CborWriter, state: Uint8Array): void {
  to.integer(initialCode);
  to.bytes(state);
}

/** Appends the digest that the state must have before the following changes. */
export function writeCheck(to: CborWriter, digest: number): void {
  to.integer(checkCode);
  to.integer(digest);
}

/** The state that {@link replayChanges} modifies. */
export interface ReplayTarget {
  /** The state. */
  root: object;
  /** Called with the digest that the state must have at this point. */
  readonly check: (digest: number) => void;
}

/**
 * Replays writes on a state, which must equal the state on which they were recorded. If a write does not match the
 * state, undoes the earlier writes and throws.
 */
export function replayChanges(bytes: Uint8Array, state: ReplayTarget): void {
  const reader = new CborReader(bytes, 0, { copyBytes: true });
  const maps: LargeCollection[] = [];
  const plain = new PlainReader(reader, maps);
  const { root } = state;
  const inverses: (() => void)[] = [];
  let target: unknown = null;
  /** A cached list of the maps in the state. Reset to null by each write, which may change the maps. */
  let stored: LargeCollection[] | null = null;
  try {
    while (reader.offset < bytes.length) {
      const code = reader.unsigned();
      if (code !== movedCode && code !== mapsCode) stored = null;
      if (code === movedCode) {
        stored ??= largeCollectionsIn(state.root);
        maps.push(readMoved(reader, plain, stored));
      } else if (code === mapsCode) maps.push(...decodeState(reader.bytes()) as LargeCollection[]);
      else if (code === initialCode) state.root = decodeState(reader.bytes());
      else if (code === checkCode) state.check(reader.unsigned());
      else {
        if (!reader.skipNull()) {
          target = state.root;
          for (let count = reader.array(); count > 0; count--) target = childOf(target, plain.read(1));
        }
        if (code === changeCodes.assign && target instanceof LargeCollection) {
          inverses.push(replay(code, target, readRecorded(bytes, reader), undefined));
          continue;
        }
        // The exact depth of the values is not tracked, so pass the minimum depth of 1.
        const first = code === changeCodes.clear ? undefined : plain.read(1);
        const second = hasSecond(code) ? plain.read(1) : undefined;
        inverses.push(replay(code, target, first, second));
      }
    }
  } catch (error) {
    state.root = root;
    for (const inverse of inverses.reverse()) inverse();
    throw error;
  }
}

/** Reads the changes of a large collection without copying their bytes, which the collection does not keep. */
function readRecorded(bytes: Uint8Array, reader: CborReader): unknown {
  const sharing = new CborReader(bytes, reader.offset);
  const recorded = new PlainReader(sharing, []).read(1);
  reader.rewind(sharing.offset);
  return recorded;
}

function childOf(container: unknown, key: unknown): unknown {
  if (container instanceof Map) return container.get(key);
  return typeof container === "object" && container !== null ? Reflect.get(container, key as string) : undefined;
}

function hasSecond(code: number): boolean {
  return code === changeCodes.set || code === changeCodes.splice;
}

/**
 * Applies one write and returns a function that undoes it. Undoing a deletion reinserts the key at the end of the key
 * order. This is harmless, because all replicas do the same.
 */
function replay(code: number, target: unknown, first: unknown, second: unknown): () => void {
  if (Array.isArray(target)) return replayOnArray(code, target, first, second);
  if (isOpaque(target)) {
    const inverse = code === changeCodes.patch && target instanceof Uint8Array ? applyPatch(target, first) : null;
    if (inverse !== null) return inverse;
    if (code !== changeCodes.assign) throw mismatch(code, target);
    const before = copyOpaque(target);
    if (target instanceof LargeCollection) target.repeat(first as unknown[]);
    else assignOpaque(target, first as object);
    return () => assignOpaque(target, before);
  }
  if (typeof target !== "object" || target === null) throw mismatch(code, target);
  const container = target as Container;
  const isSet = container instanceof Set;
  switch (code) {
    case isSet ? changeCodes.add : changeCodes.set:
    case changeCodes.delete: {
      const exists = hasKey(container, first);
      const old = readKey(container, first);
      if (code === changeCodes.delete) removeKey(container, first);
      else putKey(container, first, second);
      return () => exists ? putKey(container, first, old) : removeKey(container, first);
    }
    case changeCodes.clear: {
      const all = entriesOf(container);
      restore(container, []);
      return () => restore(container, all);
    }
  }
  throw mismatch(code, target);
}

function replayOnArray(code: number, items: unknown[], first: unknown, second: unknown): () => void {
  if (code === changeCodes.set && (first as number) < items.length) {
    const at = first as number;
    const old = items[first as number];
    items[at] = second;
    return () => {
      items[at] = old;
    };
  }
  if (code === changeCodes.splice) {
    const [at, count] = first as [number, number];
    const added = second as unknown[];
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
  throw mismatch(code, items);
}

function mismatch(code: number, target: unknown): StateError {
  const found = typeof target === "object" && target !== null ? target.constructor?.name ?? "an object" : typeof target;
  return new StateError(`Cannot replay a change of kind ${code} on ${found}`);
}

// Diffing. Some commands replace a whole object with a modified copy, as in `todos = todos.filter(…)`. The log then
// gets the difference instead of the copy.

const thresholds = defineThresholds("changes", {
  /** Minimum number of entries that an object must have to be diffed. Smaller objects are written as a whole. */
  minCompared: { normal: 8, tiny: 1 },
});

/**
 * Converts a write that changes or replaces a Uint8Array into an equivalent patch. Returns null for any other write, or
 * if a patch would not be much smaller.
 */
function patch({ container, code, keys, first, second, old }: Change): Change[] | null {
  const isAssign = code === changeCodes.assign;
  const before = isAssign ? container : old;
  const after = isAssign ? first : second;
  const ranges = before instanceof Uint8Array && after instanceof Uint8Array ? patchOf(before, after) : null;
  if (ranges === null) return null;
  return [{ container: null, code: changeCodes.patch, keys: isAssign ? keys : [...keys, first], first: ranges }];
}

/** Returns writes that have the same effect as replacing an object; null if the replacement itself is simpler. */
function diff({ keys, first: key, second: value, old }: Change): Change[] | null {
  if (!isContainer(old) || !isContainer(value) || typeOf(old) !== typeOf(value)) return null;
  const inner = [...keys, key];
  if (Array.isArray(old) && Array.isArray(value)) {
    return old.length < thresholds.minCompared ? null : diffItems(inner, old, value);
  }
  return sizeOf(old) < thresholds.minCompared ? null : diffKeys(inner, old as Container, value as Container);
}

function diffItems(keys: readonly unknown[], old: readonly unknown[], value: readonly unknown[]): Change[] | null {
  if (old.length === value.length) {
    const changes: Change[] = [];
    for (const [at, item] of value.entries()) {
      if (isSame(old[at], item)) continue;
      changes.push({ container: null, code: changeCodes.set, keys, first: at, second: item, old: old[at] });
      if (2 * changes.length > value.length) return null;
    }
    return changes;
  }
  const shared = Math.min(old.length, value.length);
  let start = 0;
  let end = 0;
  while (start < shared && isSame(old[start], value[start])) start++;
  while (end < shared - start && isSame(old.at(-1 - end), value.at(-1 - end))) end++;
  const items = value.slice(start, value.length - end);
  return [{ container: null, code: changeCodes.splice, keys, first: [start, old.length - start - end], second: items }];
}

/**
 * Diffs two objects, Maps or Sets. This is possible only if the remaining keys keep their order and new keys come last.
 */
function diffKeys(keys: readonly unknown[], old: Container, value: Container): Change[] | null {
  const changes: Change[] = [];
  const kept: unknown[] = [];
  for (const [key] of entriesOf(old)) {
    if (hasKey(value, key)) kept.push(key);
    else changes.push({ container: null, code: changeCodes.delete, keys, first: key });
  }
  for (const [at, [key, item]] of entriesOf(value).entries()) {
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
  const before = entriesOf(left);
  const after = entriesOf(right);
  return before.length === after.length &&
    before.every(([key, item], at) => Object.is(key, after[at]?.[0]) && isSame(item, after[at]?.[1]));
}
