/**
 * Copies plain values. Any other value is rejected with an error that includes the path to that value. Copied objects
 * have no prototype, so `__proto__` and `constructor` are ordinary keys.
 *
 * A command sees the state through proxies (`proxies.ts`). If a value contains such a proxy, the copy gets the contents
 * that the command sees through the proxy.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { types } from "node:util";
import { isBytes, isObjectPrototype } from "../../common/encoding/realms.ts";
import { entriesOf, type Properties } from "./container.ts";
import { replicatedMessages } from "./replicated_messages.ts";
import { shareAcrossCopies } from "../../common/errors/errors.ts";

/** An invalid command, argument or result. Every replica rejects it in the same way, and the state is unchanged. */
export class StateError extends Error {
  /** The class name, for logs. */
  override readonly name = "StateError";
  /** "stateFull" if the command was refused for the bytes that it adds. It may succeed once there is free space. */
  declare readonly code?: string;

  static {
    shareAcrossCopies(this, "StateError");
  }
}

/** The code of a command that the state is too full for. */
export const stateFull = "stateFull";

/** Returns the error of a command that the state is too full for. */
export function fullError(message: string): StateError {
  return Object.assign(new StateError(message), { code: stateFull });
}

/** A read on a node whose program is older than the state. Like an outage, it ends when the node is redeployed. */
export class OutdatedProgramError extends StateError {}

/** The errors that reject a function as a value. */
export const rejectedFunctions: WeakSet<StateError> = new WeakSet();

/**
 * Thrown when the outcome of a command depends on the host, for example after a stack overflow. Other replicas may have
 * executed the command successfully, so this node must stop. After a restart it executes the command again.
 */
export class StateBrokenError extends Error {
  override readonly name = "StateBrokenError";
}

/** A collection that can be copied in constant time, however many entries it has. */
export abstract class LargeCollection {
  /** With a `handler`, the new collection is a proxy. A subclass then adds its private fields to that proxy. */
  constructor(handler?: ProxyHandler<LargeCollection>) {
    if (handler !== undefined) return new Proxy(this, handler);
  }

  /** A 32-bit digest of the contents. Different contents collide with a probability of 2^-32. */
  abstract readonly digest: number;
  /** Number of entries. */
  abstract readonly size: number;
  /** Returns a collection with the same entries, in constant time. */
  abstract copy(): LargeCollection;
  /** Replaces all entries with those of another collection, in constant time. */
  abstract assign(other: LargeCollection): void;
  /** Records all changes from now on. */
  abstract record(): void;
  /** Returns the changes since {@link record}, as plain values; empty if there are none. */
  abstract recorded(): readonly unknown[];
  /** Replays changes that were recorded on a collection with the same contents. */
  abstract repeat(recorded: readonly unknown[]): void;
}

/**
 * An object that the state stores as a unit, without inspecting its properties. A command gets a copy, whose contents
 * are written back when the command succeeds. A proxy would not work, because the methods of these objects and the
 * platform's functions reject proxies.
 */
export type Opaque = Date | Uint8Array | LargeCollection;

/** Whether a value is {@link Opaque}. */
export function isOpaque(value: unknown): value is Opaque {
  return value instanceof Date || value instanceof Uint8Array || value instanceof LargeCollection;
}

/** Returns a copy. */
export function copyOpaque(value: Opaque): Opaque {
  if (value instanceof Date) return new Date(value.getTime());
  return value instanceof Uint8Array ? value.slice() : value.copy();
}

/**
 * Copies the contents of `source` to `target`. Both must have the same type. Does nothing if they are Uint8Arrays of
 * different lengths.
 */
export function assignOpaque(target: Opaque, source: object): void {
  if (target instanceof Date) target.setTime((source as Date).getTime());
  else if (target instanceof LargeCollection) target.assign(source as LargeCollection);
  else if (target.length === (source as Uint8Array).length) target.set(source as Uint8Array);
}

/** Whether two objects of the same type have the same content. */
export function isSameOpaque(left: Opaque, right: object): boolean {
  if (left instanceof Date) return Object.is(left.getTime(), (right as Date).getTime());
  if (left instanceof LargeCollection) return left.digest === (right as LargeCollection).digest;
  const bytes = right as Uint8Array;
  return left.length === bytes.length && Buffer.compare(left, bytes) === 0;
}

/**
 * Maximum nesting depth of objects, arrays, Maps and Sets. The outermost value has depth 1. The limit exists because
 * copying and encoding are recursive.
 */
export const maxDepth = 100;

/**
 * Maximum number of properties, items and members in one copied value. A CBOR array holds at most 65,536 elements, and
 * each property, item or member takes up to two of them.
 */
export const maxCopied = 30_000;

/**
 * A command's or read's view of the state. It differs from the stored objects, because some of a command's changes are
 * applied only when the command succeeds.
 */
export interface View {
  /** Throws if the command or read has finished. */
  assertOpen(place?: Place): void;
  /** Keys and members that are marked as deleted but still in `container`. */
  deletedFrom(container: object): ReadonlySet<unknown> | undefined;
  /**
   * Returns the object that the command uses in place of the state object `original`; undefined if there is none. Such
   * a *stand-in* is either an object that the command has just assigned to the state, or the command's copy of an
   * {@link Opaque} object.
   */
  standInFor(original: object): object | undefined;
}

/** A case in which a stored value behaves differently than it would in plain JavaScript; see `alterations.ts`. */
export interface Alteration {
  readonly kind: "reordered" | "reset";
  readonly place: Place;
}

/** Is notified of each object that is copied. */
export interface CopyObserver {
  /**
   * Called before `source` is copied into `copy`, which may still be empty. `isStored` is true if `source` is already
   * in the state, which means that it was reached through a proxy.
   */
  visit(source: object, copy: object, place: Place, isStored: boolean): void;
}

/**
 * One execution of a command or read. Code that has no reference to the transaction, such as the methods of a
 * ReplicatedMap, gets this from {@link current}.
 */
export interface Run {
  /** See `TransactionKind`. */
  readonly kind: "read" | "command" | "oldCommand";
  /** Looks up the members of `Object.prototype` that state objects inherit (`inherited.ts`); null if there are none. */
  readonly names:
    | {
      lookUp(name: string, trap: (...values: never[]) => unknown): unknown;
      onAssigned(name: string): void;
      onConstructorKey(): void;
    }
    | null;
  /**
   * Checks the values that are only copied: results, the values of a ReplicatedMap, and the arguments of timers and
   * effects. Undefined for a command of an old log entry.
   */
  readonly valueObserver: CopyObserver | undefined;
  /**
   * Registers two callbacks. `settle` runs after the command has returned, before its changes are final. `close` runs
   * at the very end, whether or not the command has succeeded.
   */
  onEnd(settle: () => void, close: () => void): void;
}

/** Holds the command or read that is running now. */
export const current: { run: Run | null } = { run: null };

/**
 * Whether the running command comes from a log entry that predates cluster version 4. Every replica executes such a
 * command itself, so it must behave exactly as in the release that wrote the entry.
 */
export function isOldRun(): boolean {
  return current.run?.kind === "oldCommand";
}

/**
 * Returns an error whose wording has changed since early 0.1. A command of an old log entry gets the `released`
 * wording, because it may keep the message (`replicated_messages.ts`).
 */
export function rewordedError(released: string, message: string): StateError {
  return new StateError(isOldRun() ? released : message);
}

/** What a proxy returns for the property {@link proxyKey}. */
export interface ProxyInfo {
  /** The command or read that the proxy belongs to. */
  readonly view: View;
  /** The state object behind the proxy. */
  readonly target: object;
  /** The position at which the command or read found `target`. */
  readonly place: Place;
}

/** The property that identifies a proxy; no other object has it. */
export const proxyKey: unique symbol = Symbol("proxy");

/** The position of a value. It is used in error messages, to find cycles, and to limit the depth. */
export interface Place {
  /** The position of the enclosing object, or the name of the outermost value. */
  readonly parent: Place | string;
  /** The key in the enclosing object; undefined for the outermost value. */
  readonly key?: unknown;
  /** The nesting depth, which is at most {@link maxDepth}. */
  readonly depth: number;
  /** The value, if it is an object. */
  readonly value?: object;
  /** The state object that a command found at this position. */
  readonly target?: object;
}

/** Formats a position as a path: `state.accounts["ann b."][3]`. */
export function pathOf({ parent, key }: Place): string {
  if (typeof parent === "string") return parent;
  const isName = typeof key === "string" && /^[\p{L}_$][\p{L}\d_$]*$/u.test(key);
  if (isName) return `${pathOf(parent)}.${key}`;
  const index = typeof key === "string" ? JSON.stringify(key) : String(key);
  return `${pathOf(parent)}[${index}]`;
}

/** Whether `value` can be a key of a Map or a member of a Set. */
export function isScalar(value: unknown): boolean {
  if (value === null) return true;
  return typeof value !== "object" && typeof value !== "function" && typeof value !== "symbol";
}

/** Validates and returns a key of a Map or a member of a Set. Throws if it is an object. */
export function scalarKey(key: unknown, place: Place): unknown {
  if (isScalar(key)) return key;
  throw rewordedError(
    replicatedMessages.objectAsKey(pathOf(place)),
    `${pathOf(place)} has an object as a key or member: the state stores copies, which no lookup would find. ` +
      "Use a string, a number or a bigint",
  );
}

/**
 * Returns the {@link ProxyInfo} of a proxy; undefined for other values. Throws if the proxy's command or read has
 * finished.
 */
function proxyInfoOf(value: unknown): ProxyInfo | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  const proxy = Reflect.get(value, proxyKey) as ProxyInfo | undefined;
  proxy?.view.assertOpen(proxy.place);
  return proxy;
}

/**
 * Returns an empty object of the same type as `value`. There are two exceptions: a returned Uint8Array already has the
 * right length, and a returned large collection already has its entries. Throws if the state cannot store the type.
 */
export function emptyLike(value: unknown, place: Place): object {
  if (typeof value !== "object" || value === null) {
    const error = cannotStore(place, `a ${typeof value}`);
    if (typeof value === "function") rejectedFunctions.add(error);
    throw error;
  }
  const prototype = Object.getPrototypeOf(value);
  if (prototype === null || prototype === Object.prototype) return Object.create(null);
  if (prototype === Array.prototype && Array.isArray(value)) return [];
  if (prototype === Map.prototype && value instanceof Map) return new Map();
  if (prototype === Set.prototype && value instanceof Set) return new Set();
  if (prototype === Date.prototype && value instanceof Date) return new Date(NaN);
  if (value instanceof Uint8Array) return new Uint8Array(value.length);
  if (value instanceof LargeCollection) return value.copy();
  const base = Object.getPrototypeOf(prototype);
  // Accept the Maps, Sets and Dates of `collection_views.ts` and `closed_copies.ts`. They have special prototypes
  // without an own `constructor` property. This distinguishes them from instances of subclasses, which are rejected.
  if (base !== null && !Object.hasOwn(prototype, "constructor") && !isOldRun()) {
    if (types.isMap(value)) return new Map();
    if (types.isSet(value)) return new Set();
    if (types.isDate(value)) return new Date(NaN);
  }
  const empty = emptyLikeForeign(value, prototype);
  if (empty !== null) return empty;
  if (value instanceof Promise) throw cannotStore(place, "a promise");
  const isIterator = Symbol.iterator in value && "next" in value && !isOldRun();
  throw cannotStore(
    place,
    isIterator
      ? "an iterator, which [...iterator] turns into an array"
      : `an instance of ${prototype.constructor?.name}`,
  );
}

/**
 * Like {@link emptyLike}, for an object from another realm, which has different prototypes. `node:vm`, Jest and Vitest
 * run programs in a separate realm, where `response.json()` and `structuredClone` return such objects.
 */
function emptyLikeForeign(value: object, prototype: object): object | null {
  // Check only the prototype's own properties. A subclass inherits the same properties, but must be rejected.
  const owns = (key: string): boolean => Object.hasOwn(prototype, key);
  const tag = Object.hasOwn(prototype, Symbol.toStringTag) ? Reflect.get(prototype, Symbol.toStringTag) : undefined;
  if (isObjectPrototype(prototype)) return Object.create(null);
  if (Array.isArray(value) && Array.isArray(prototype)) return [];
  if (tag === "Map") return new Map();
  if (tag === "Set") return new Set();
  if (owns("getTime") && (types.isDate(value) || isOldRun())) return new Date(NaN);
  return isBytes(value) ? new Uint8Array(value.byteLength) : null;
}

/** Options of a copy. */
export interface CopyOptions {
  /** Whether a getter is an error. By default it is replaced by its current value. */
  readonly rejectsGetters?: boolean;
  /** Whether properties that are undefined are kept. By default they are omitted. */
  readonly keepsUndefined?: boolean;
  readonly observer?: CopyObserver | undefined;
}

/**
 * Returns a copy of `value` and the number of its properties, items and members. If `value` is an object, it is copied
 * into `empty`, which comes from {@link emptyLike}.
 */
export function copyAt(
  value: unknown,
  place: Place,
  empty?: object,
  options: CopyOptions = {},
): { readonly copy: unknown; readonly entries: number } {
  const copier = new Copier(options);
  const copy = copier.copy(value, place, null, empty);
  return { copy, entries: copier.entries };
}

/**
 * Returns a plain copy of an argument or a result. If a part of the value is invalid, throws a {@link StateError} with
 * the path of that part. The path starts with `what`.
 */
export function copyPlain<Value>(value: Value, what: string, options?: CopyOptions): Value {
  return (isScalar(value) ? value : copyAt(value, { parent: what, depth: 1 }, undefined, options).copy) as Value;
}

/** Gives the objects in a copy the standard prototype. The caller must own `copy` exclusively. */
export function withPrototypes<Value>(copy: Value): Value {
  if (typeof copy !== "object" || copy === null || isOpaque(copy)) return copy;
  for (const [, inner] of entriesOf(copy)) withPrototypes(inner);
  if (Object.getPrototypeOf(copy) === null) Object.setPrototypeOf(copy, Object.prototype);
  return copy;
}

class Copier {
  readonly #options: CopyOptions;
  entries = 0;

  constructor(options: CopyOptions) {
    this.#options = options;
  }

  copy(value: unknown, place: Place, view: View | null, empty?: object): unknown {
    if (isScalar(value)) return value;
    const standIn = view?.standInFor(value as object);
    if (standIn !== undefined) return this.copy(standIn, place, null);
    // The target of a proxy contains no proxies.
    const proxy = view === null ? proxyInfoOf(value) : undefined;
    const found = { ...place, value: value as object };
    return proxy === undefined
      ? this.#object(value as object, found, view, empty ?? emptyLike(value, place))
      : this.copy(proxy.target, found, proxy.view, empty);
  }

  #object(value: object, place: Place, view: View | null, copy: object): object {
    if (place.depth > maxDepth) throw tooDeep(value, place);
    this.#options.observer?.visit(value, copy, place, view !== null);
    if (isOpaque(copy)) assignOpaque(copy, value);
    else if (copy instanceof Map) this.#map(value as ReadonlyMap<unknown, unknown>, place, view, copy);
    else if (copy instanceof Set) this.#set(value as ReadonlySet<unknown>, place, view, copy);
    else if (Array.isArray(copy)) this.#items(value as readonly unknown[], place, view, copy);
    else this.#properties(value, place, view, copy as Properties);
    return copy;
  }

  #properties(value: object, place: Place, view: View | null, copy: Properties): void {
    if (Object.getOwnPropertySymbols(value).length > 0) throw cannotStore(place, "an object with a symbol as a key");
    const keys = Object.keys(value);
    this.#count(keys.length, place);
    const deleted = view?.deletedFrom(value);
    const { rejectsGetters, keepsUndefined } = this.#options;
    for (const key of keys) {
      // `own_objects.ts` installs temporary getters, which must not be rejected. They remove themselves when they are
      // read, so read the property before checking for a getter.
      const property = (value as Properties)[key];
      if (rejectsGetters && view === null && Object.getOwnPropertyDescriptor(value, key)?.get !== undefined) {
        throw new StateError(
          `${pathOf({ parent: place, key, depth: 0 })} is a getter, and the state would keep only its present value: ` +
            "keep the data that it needs, and compute it in a function",
        );
      }
      const isOmitted = property === undefined && !keepsUndefined;
      if (isOmitted || deleted?.has(key)) this.entries--;
      else copy[key] = this.#inner(property, place, key, view);
    }
  }

  #items(value: readonly unknown[], place: Place, view: View | null, copy: unknown[]): void {
    this.#count(value.length, place);
    for (let at = 0; at < value.length; at++) {
      const item = value[at];
      if (item === undefined && !(at in value)) throw cannotStore({ parent: place, key: at, depth: 0 }, "a hole");
      copy.push(this.#inner(item, place, at, view));
    }
  }

  #map(value: ReadonlyMap<unknown, unknown>, place: Place, view: View | null, copy: Map<unknown, unknown>): void {
    this.#count(value.size, place);
    const deleted = view?.deletedFrom(value);
    for (const [key, item] of value) {
      if (deleted?.has(key)) this.entries--;
      else copy.set(scalarKey(key, place), this.#inner(item, place, key, view));
    }
  }

  #set(value: ReadonlySet<unknown>, place: Place, view: View | null, copy: Set<unknown>): void {
    this.#count(value.size, place);
    const deleted = view?.deletedFrom(value);
    for (const member of value) {
      if (deleted?.has(member)) this.entries--;
      else copy.add(scalarKey(member, place));
    }
  }

  #inner(value: unknown, parent: Place, key: unknown, view: View | null): unknown {
    return isScalar(value) ? value : this.copy(value, { parent, key, depth: parent.depth + 1 }, view);
  }

  #count(entries: number, place: Place): void {
    this.entries += entries;
    if (this.entries > maxCopied) {
      throw new StateError(replicatedMessages.tooLargeToCopy(pathOf(place), maxCopied));
    }
  }
}

function cannotStore(place: Place, what: string): StateError {
  const path = pathOf(place);
  return rewordedError(
    replicatedMessages.cannotStore(path, what),
    `${path} is ${what}: only plain objects, arrays, Maps, Sets, Dates, Uint8Arrays, strings, numbers, bigints, ` +
      "booleans and null can be in the state, in arguments and in results. The state can also contain ReplicatedMaps",
  );
}

function tooDeep(value: object, place: Place): StateError {
  const inner = new Set([value]);
  let repeated: Place | null = null;
  for (let { parent } = place; typeof parent !== "string"; parent = parent.parent) {
    if (parent.value === undefined) continue;
    if (inner.has(parent.value)) repeated = parent;
    inner.add(parent.value);
  }
  return repeated === null
    ? new StateError(replicatedMessages.tooDeep(pathOf(place), maxDepth))
    : new StateError(replicatedMessages.containsItself(pathOf(repeated)));
}
