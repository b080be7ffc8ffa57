/**
 * The proxies through which commands and reads see the objects, arrays, Maps and Sets of the state. A proxy reads and
 * writes the underlying object, and reports each write to its {@link Transaction}.
 *
 * @module
 */
import { createView, viewPrototypes } from "./collection_views.ts";
import { type Container, hasKey, type Properties, putKey, readKey, removeKey } from "./container.ts";
import {
  copyPlain,
  isScalar,
  maxCopied,
  pathOf,
  type Place,
  type ProxyInfo,
  proxyKey,
  scalarKey,
  StateError,
  withPrototypes,
} from "./copy.ts";
import { InheritedNames } from "./inherited.ts";
import type { Transaction } from "./transaction.ts";

/** The base of all proxy handlers. It rejects the operations that no part of the state supports. */
export abstract class StateHandler<Target extends object> implements ProxyInfo {
  /** The command or read that the proxy belongs to. */
  readonly view: Transaction;
  /** The underlying object in the state. */
  readonly target: Target;
  /** The object's position; for an array item, the position at which the command first saw it. */
  readonly place: Place;

  constructor(view: Transaction, target: Target, place: Place) {
    this.view = view;
    this.target = target;
    this.place = place;
  }

  /** Rejects `Object.defineProperty`, because a getter or a hidden property would be missing from the next snapshot. */
  defineProperty(_target: object, key: string | symbol): never {
    throw this.cannot(`define the property ${String(key)}`, "assign it");
  }

  /** Handles `Object.freeze`, `seal` and `preventExtensions`. */
  preventExtensions(): never {
    throw this.cannot(
      "freeze the properties",
      "commands must be able to change the state. With immer, call setAutoFreeze(false) once",
    );
  }

  /** Handles `Object.getPrototypeOf` and `instanceof`. */
  getPrototypeOf(): object | null {
    return Reflect.getPrototypeOf(this.target) ?? (this.isOld ? null : Object.prototype);
  }

  /** Whether the bugs of an earlier release must be preserved; see `TransactionKind`. */
  protected get isOld(): boolean {
    return this.view.kind === "oldCommand";
  }

  /** Handles `Object.setPrototypeOf`. */
  setPrototypeOf(): never {
    throw this.cannot("set the prototype", "the state holds only plain objects");
  }

  /** Returns an error that names this part of the state. */
  protected cannot(what: string, why: string): StateError {
    return new StateError(`Cannot ${what} of ${pathOf(this.place)}: ${why}`);
  }
}

// Arrays in the state. Read-only methods run on the proxy, item by item. Mutating methods are implemented here, so that
// a single undo step reverts the whole call, and so that items keep their identity when they move.

type Method = (...values: never[]) => unknown;

/** Returns `method` for calls on `proxy`. A call on another array, as in `a.push.call(b, 1)`, goes to `builtIn`. */
function boundTo(proxy: unknown, method: Method, builtIn: Method): Method {
  return function (this: unknown, ...values) {
    return this === proxy || this === undefined ? method(...values) : builtIn.apply(this, values);
  };
}

type Compare = (left: unknown, right: unknown) => number;

/** The proxy handler of an array. */
export class ArrayHandler extends StateHandler<unknown[]> implements ProxyHandler<unknown[]> {
  get(_target: unknown[], key: string | symbol, proxy: unknown): unknown {
    if (key === proxyKey) return this;
    this.view.assertOpen(this.place);
    const found: unknown = Reflect.get(this.target, key);
    if (typeof found === "function") {
      const method = this.#method(key, proxy);
      return method === undefined ? found : this.isOld ? method : boundTo(proxy, method, found as Method);
    }
    if (key === "__proto__" && !this.isOld) return undefined;
    return typeof found === "object" && typeof key === "string"
      ? this.view.wrap(found, this.place, Number(key))
      : found;
  }

  has(_target: unknown[], key: string | symbol): boolean {
    this.view.assertOpen(this.place);
    return key in this.target;
  }

  ownKeys(): (string | symbol)[] {
    this.view.assertOpen(this.place);
    return Reflect.ownKeys(this.target);
  }

  getOwnPropertyDescriptor(_target: unknown[], key: string | symbol): PropertyDescriptor | undefined {
    const descriptor = Reflect.getOwnPropertyDescriptor(this.target, key);
    return descriptor && { ...descriptor, value: this.view.wrap(descriptor.value, this.place, key) };
  }

  set(_target: unknown[], key: string | symbol, value: unknown): boolean {
    const { view, target } = this;
    view.assertWritable(this.place);
    if (key === "length") this.#setLength(Number(value));
    else if (Object.hasOwn(target, key)) this.#replace(Number(key), value);
    else if (key === String(target.length)) this.#splice(target.length, 0, [value]);
    else if (this.#canHaveHoleAt(key)) this.#setSparse(Number(key), value);
    else {throw this.cannot(
        `set [${String(key)}]`,
        `the array has ${target.length} items, and no holes or other properties`,
      );}
    return true;
  }

  deleteProperty(_target: unknown[], key: string | symbol): boolean {
    const { view, target } = this;
    if (!this.#canHaveHoleAt(key)) throw this.cannot(`delete [${String(key)}]`, "it would leave a hole. Use splice");
    if (!Object.hasOwn(target, key)) return true;
    view.assertWritable(this.place);
    const at = Number(key);
    const old = target[at];
    view.record(target, this.place, "set", at, undefined);
    view.release(old, target);
    view.onUndo(() => target[at] = old);
    view.allowHoles(target, this.place);
    delete target[at];
    return true;
  }

  /**
   * Whether the array may temporarily have a hole at this index while the command runs. The built-in array methods
   * create such holes when a program calls them on the proxy. For example, lodash uses
   * `Array.prototype.splice.call(list, …)`.
   */
  #canHaveHoleAt(key: string | symbol): boolean {
    return this.view.kind === "command" && typeof key === "string" && /^(?:0|[1-9]\d{0,8})$/.test(key) &&
      Number(key) <= this.target.length + maxCopied;
  }

  #setSparse(at: number, value: unknown): void {
    const { view, target } = this;
    const { length } = target;
    const copy = view.prepareValue(value, target, this.place, at);
    if (at < length) {
      view.record(target, this.place, "set", at, copy);
      view.onUndo(() => delete target[at]);
    } else {
      // Other replicas store undefined in place of a hole, until the command fills the hole.
      const fillers = new Array(at - length).fill(undefined);
      view.record(target, this.place, "splice", [length, 0], [...fillers, copy]);
      view.onUndo(() => target.length = length);
      view.grow(target, at + 1 - length);
      view.allowHoles(target, this.place);
    }
    target[at] = copy;
  }

  #setLength(length: number): void {
    const more = length - this.target.length;
    if (!(more <= 0)) throw this.cannot(`set the length to ${length}`, "it would leave holes. Use push");
    if (!this.isOld && !(Number.isInteger(length) && length >= 0)) {
      throw this.cannot(`set the length to ${length}`, "it must be an integer of 0 or more");
    }
    this.#splice(length, -more, []);
  }

  #replace(at: number, value: unknown): void {
    const { view, target } = this;
    const copy = view.prepareValue(value, target, this.place, at);
    const old = target[at];
    view.record(target, this.place, "set", at, copy, old);
    view.release(old, target);
    view.onUndo(() => target[at] = old);
    target[at] = copy;
  }

  /** Removes `count` items at an index and inserts copies of `items`. Returns the removed items. */
  #splice(at: number, count: number, items: readonly unknown[]): unknown[] {
    const { view, target } = this;
    view.assertWritable(this.place);
    const copies = items.map((item, offset) => view.prepareValue(item, target, this.place, at + offset));
    const removedCount = Math.min(count, target.length - at);
    view.record(target, this.place, "splice", [at, removedCount], copies);
    const removed = fastSplice(target, at, removedCount, copies);
    view.onUndo(() => fastSplice(target, at, copies.length, removed));
    for (const item of removed) view.release(item, target);
    view.grow(target, copies.length - removed.length);
    return removed.map((item, offset) => view.wrap(item, this.place, at + offset));
  }

  #method(key: string | symbol, proxy: unknown): Method | undefined {
    const { target } = this;
    switch (key) {
      case "push":
        return (...items: unknown[]) => {
          this.#splice(target.length, 0, items);
          return target.length;
        };
      case "unshift":
        return (...items: unknown[]) => {
          this.#splice(0, 0, items);
          return target.length;
        };
      case "pop":
        return () => this.#splice(Math.max(0, target.length - 1), 1, [])[0];
      case "shift":
        return () => this.#splice(0, 1, [])[0];
      case "splice":
        return (...values: unknown[]) => this.#spliceAsCalled(values);
      case "reverse":
        return () => {
          this.#reorder([...target].reverse());
          return proxy;
        };
      case "sort":
        return (compare?: Compare) => {
          this.#sort(compare);
          return proxy;
        };
      default:
        return undefined;
    }
  }

  /** Handles the optional and negative arguments of `Array.prototype.splice`. */
  #spliceAsCalled(values: readonly unknown[]): unknown[] {
    const start = Math.trunc(Number(values[0])) || 0;
    const wanted = Math.trunc(Number(values[1])) || 0;
    const { length } = this.target;
    const at = start < 0 ? Math.max(0, length + start) : Math.min(start, length);
    const maxCount = values.length === 0 ? 0 : length - at;
    const count = values.length < 2 ? maxCount : Math.min(maxCount, Math.max(0, wanted));
    return this.#splice(at, count, values.slice(2));
  }

  #sort(compare: Compare | undefined): void {
    this.view.assertWritable(this.place);
    const { target, view } = this;
    const before = [...target];
    // The comparator receives the items as the command sees them, and the stored objects are reordered to match. A
    // single object that the command sees may stand in for several stored objects.
    const originals = new Map<unknown, unknown[]>();
    const visibleItems = before.map((item, at) => {
      const visible = view.wrap(item, this.place, at);
      if (!isScalar(visible)) originals.set(visible, [...originals.get(visible) ?? [], item]);
      return visible;
    });
    const sorted = visibleItems.sort(compare).map((visible) =>
      isScalar(visible) ? visible : originals.get(visible)?.shift()
    );
    if (target.length !== before.length || before.some((item, at) => !Object.is(item, target[at]))) {
      throw this.cannot("sort the items", "the comparison changed the array");
    }
    this.#reorder(sorted);
  }

  #reorder(items: readonly unknown[]): void {
    const { target, view } = this;
    view.assertWritable(this.place);
    if (view.hasHoles(target)) throw this.cannot("reorder the items", "the array has a hole. Use splice, not delete");
    const before = [...target];
    view.record(target, this.place, "order", formerIndexes(before, items));
    view.onUndo(() => overwrite(target, before));
    overwrite(target, items);
  }
}

/**
 * Returns the former index of each item. Equal scalars are interchangeable. The value -0 needs a special key, because a
 * Map treats it as 0.
 */
function formerIndexes(before: readonly unknown[], items: readonly unknown[]): number[] {
  const keyOf = (item: unknown): unknown => Object.is(item, -0) ? formerIndexes : item;
  const indexes = new Map<unknown, number[]>();
  for (let at = before.length - 1; at >= 0; at--) {
    const name = keyOf(before[at]);
    const found = indexes.get(name);
    if (found === undefined) indexes.set(name, [at]);
    else found.push(at);
  }
  return items.map((item) => indexes.get(keyOf(item))?.pop() ?? 0);
}

function overwrite(target: unknown[], items: readonly unknown[]): void {
  for (const [at, item] of items.entries()) target[at] = item;
}

/**
 * Like `Array.prototype.splice`, but faster at either end of the array. With 2,000 items, `splice` takes 20 µs, whereas
 * `push` or `shift` takes 0.1 µs.
 */
function fastSplice(target: unknown[], at: number, count: number, items: readonly unknown[]): unknown[] {
  if (count === 0 && at === target.length) target.push(...items);
  else if (count === 0 && at === 0) target.unshift(...items);
  else if (count === 1 && items.length === 0 && at === target.length - 1) return [target.pop()];
  else if (count === 1 && items.length === 0 && at === 0) return [target.shift()];
  else return target.splice(at, count, ...items);
  return [];
}

/** The base of the proxy handlers for objects, Maps and Sets, which all read and write ordered keys. */
export abstract class KeyedHandler<Target extends Container> extends StateHandler<Target> {
  /** Whether the command sees this key. */
  hasKey(key: unknown): boolean {
    this.view.assertOpen(this.place);
    return hasKey(this.target, key) && !this.view.deletedFrom(this.target)?.has(key);
  }

  /** Returns the value of a key as the command sees it. */
  readKey(key: unknown): unknown {
    return this.hasKey(key) ? this.view.wrap(readKey(this.target, key), this.place, key) : undefined;
  }

  /** Puts a copy of `value` into the state. */
  writeKey(key: unknown, value: unknown): void {
    const { view, target } = this;
    view.assertWritable(this.place);
    const copy = view.prepareValue(value, target, this.place, key);
    const exists = this.hasKey(key);
    const old = exists ? readKey(target, key) : undefined;
    if (target instanceof Set) view.record(target, this.place, "add", key);
    else view.record(target, this.place, "set", key, copy, old);
    if (exists) {
      view.release(old, target);
      view.onUndo(() => putKey(target, key, old));
    } else {
      if (view.deletedFrom(target)?.has(key)) view.save(target);
      view.grow(target, 1);
      view.onUndo(() => removeKey(target, key));
    }
    putKey(target, key, copy);
  }

  /** Deletes a key. Returns whether it existed. */
  deleteKey(key: unknown): boolean {
    const { view, target } = this;
    view.assertWritable(this.place);
    if (!this.hasKey(key)) return false;
    view.record(target, this.place, "delete", key);
    view.release(readKey(target, key), target);
    view.grow(target, -1);
    view.delete(target, key);
    return true;
  }
}

// Maps and Sets in the state. Their built-in methods reject a proxy as `this`, so the handlers implement them.

type AnyMap = Map<unknown, unknown>;
type AnySet = Set<unknown>;

/** The base of the handlers for Maps and Sets. */
abstract class CollectionHandler<Target extends AnyMap | AnySet> extends KeyedHandler<Target> {
  /** The methods are created on first use, because most commands use few collections. */
  #methods: object | null = null;

  /** Returns the collection's methods. `proxy` is the proxy on which they are called. */
  protected abstract methods(proxy: unknown): object;

  get(_target: Target, key: string | symbol, proxy: unknown): unknown {
    if (key === proxyKey) return this;
    this.view.assertOpen(this.place);
    const { target } = this;
    if (key === "size") return target.size - (this.view.deletedFrom(target)?.size ?? 0);
    this.#methods ??= this.methods(proxy);
    return Reflect.get(this.#methods, key);
  }

  has(_target: Target, key: string | symbol): boolean {
    return key in this.target;
  }

  /** Rejects the assignment, because a property set on a Map or Set would be missing from the next snapshot. */
  set(_target: Target, key: string | symbol): never {
    throw this.cannot(`set the property ${String(key)}`, "use its methods");
  }

  deleteProperty(_target: Target, key: string | symbol): never {
    throw this.cannot(`delete the property ${String(key)}`, "use its methods");
  }

  protected clear(): void {
    const { view, target } = this;
    view.assertWritable(this.place);
    view.record(target, this.place, "clear");
    view.save(target);
    for (const value of target.values()) view.release(value, target);
    view.grow(target, -target.size);
    target.clear();
  }

  /** Yields the keys. As with any Map or Set, this includes keys that the command adds during the iteration. */
  protected *keys(): Generator<unknown> {
    for (const key of this.target.keys()) {
      if (this.hasKey(key)) yield key;
    }
    this.view.assertOpen(this.place);
  }

  /** Unlike a generator, a built-in iterator continues after a `break` or a destructuring assignment. */
  protected resumable<Item>(items: Generator<Item>): Iterator<Item> {
    return this.isOld ? items : Object.assign(items, { return: undefined });
  }

  protected *entries(): Generator<[unknown, unknown]> {
    for (const key of this.keys()) yield [key, this.readKey(key)];
  }
}

/** The proxy handler of a Map. */
export class MapHandler extends CollectionHandler<AnyMap> {
  protected methods(proxy: unknown): object {
    const getOrInsertComputed = (key: unknown, make: (key: unknown) => unknown): unknown => {
      if (!this.hasKey(key)) this.#set(key, make(key));
      return this.readKey(key);
    };
    return {
      constructor: Map,
      get: (key: unknown) => this.readKey(key),
      has: (key: unknown) => this.hasKey(key),
      set: (key: unknown, value: unknown) => {
        this.#set(key, value);
        return proxy;
      },
      getOrInsert: (key: unknown, value: unknown) => getOrInsertComputed(key, () => value),
      getOrInsertComputed,
      delete: (key: unknown) => this.deleteKey(key),
      clear: () => this.clear(),
      keys: () => this.resumable(this.keys()),
      values: () => this.resumable(this.#values()),
      entries: () => this.resumable(this.entries()),
      forEach: (visit: (value: unknown, key: unknown, map: unknown) => void, self?: unknown) => {
        for (const [key, value] of this.entries()) visit.call(self, value, key, proxy);
      },
      [Symbol.iterator]: () => this.resumable(this.entries()),
      [Symbol.toStringTag]: "Map",
    };
  }

  #set(key: unknown, value: unknown): void {
    this.writeKey(scalarKey(key, this.place), value);
  }

  *#values(): Generator<unknown> {
    for (const key of this.keys()) yield this.readKey(key);
  }
}

/** The proxy handler of a Set. */
export class SetHandler extends CollectionHandler<AnySet> {
  override get(target: AnySet, key: string | symbol, proxy: unknown): unknown {
    const found = super.get(target, key, proxy);
    if (found !== undefined || !Object.hasOwn(Set.prototype, key)) return found;
    // `union`, `isSubsetOf` and similar methods do not change the Set.
    return (...values: unknown[]): unknown => {
      const copy = new Set(this.keys());
      return Reflect.apply(Reflect.get(copy, key), copy, values);
    };
  }

  protected methods(proxy: unknown): object {
    const keys = () => this.resumable(this.keys());
    return {
      constructor: Set,
      has: (member: unknown) => this.hasKey(member),
      add: (member: unknown) => {
        this.writeKey(scalarKey(member, this.place), member);
        return proxy;
      },
      delete: (member: unknown) => this.deleteKey(member),
      clear: () => this.clear(),
      keys,
      values: keys,
      entries: () => this.resumable(this.entries()),
      forEach: (visit: (member: unknown, same: unknown, set: unknown) => void, self?: unknown) => {
        for (const member of this.keys()) visit.call(self, member, member, proxy);
      },
      [Symbol.iterator]: keys,
      [Symbol.toStringTag]: "Set",
    };
  }
}

// `console.log` bypasses a proxy and prints its target, which may lack the command's latest writes. So the proxy
// targets are placeholders with a custom inspect function, which Deno and Node call with the proxy as `this`.
const inspectable = {
  [Symbol.for("nodejs.util.inspect.custom")](this: unknown): unknown {
    try {
      return withPrototypes(copyPlain(this, "state"));
    } catch (error) {
      return `[${error instanceof Error ? error.message : String(error)}]`;
    }
  },
};
for (const prototype of viewPrototypes) {
  Object.defineProperties(prototype, Object.getOwnPropertyDescriptors(inspectable));
}
const objectPlaceholder: object = Object.create(inspectable);
const arrayPlaceholder: unknown[] = Object.setPrototypeOf(
  [],
  Object.assign(Object.create(Array.prototype), inspectable),
);

/** Returns a proxy for a part of the state that is not {@link Opaque}. */
export function createProxy(transaction: Transaction, target: object, place: Place): object {
  if (Array.isArray(target)) return new Proxy(arrayPlaceholder, new ArrayHandler(transaction, target, place));
  if (target instanceof Map || target instanceof Set) {
    const isMap = target instanceof Map;
    const handler = isMap ? new MapHandler(transaction, target, place) : new SetHandler(transaction, target, place);
    return transaction.kind === "oldCommand"
      ? new Proxy(objectPlaceholder, handler as ProxyHandler<object>)
      : createView(isMap, handler);
  }
  return new Proxy(objectPlaceholder as Properties, new ObjectHandler(transaction, target as Properties, place));
}

const plainString = (): string => "[object Object]";

class ObjectHandler extends KeyedHandler<Properties> implements ProxyHandler<Properties> {
  /** The names for which this object has yielded an inherited member. */
  #inherited: Set<string> | null = null;
  /** The keys that were deleted by assigning undefined. */
  #cleared: Set<string> | null = null;

  get(_target: object, key: string | symbol): unknown {
    if (typeof key === "symbol") {
      return key === proxyKey ? this : key === Symbol.toPrimitive && !this.isOld ? plainString : undefined;
    }
    const value = this.readKey(key);
    if (value !== undefined || !InheritedNames.has(key)) return value;
    const member = this.view.names?.lookUp(key);
    if (member !== undefined) (this.#inherited ??= new Set()).add(key);
    return member;
  }

  has(_target: object, key: string | symbol): boolean {
    return typeof key === "string" && this.hasKey(key);
  }

  /** A property that is set to undefined is deleted, because copies omit such properties. */
  set(_target: object, key: string | symbol, value: unknown): boolean {
    if (typeof key === "symbol") throw this.cannot("set a symbol", "keys are texts");
    const { view, place } = this;
    if (this.#inherited?.has(key)) view.names?.onAssigned(key);
    if (value === undefined) {
      if (this.deleteKey(key)) (this.#cleared ??= new Set()).add(key);
      return true;
    }
    this.writeKey(key, value);
    if (this.#cleared?.delete(key)) {
      view.report?.({ kind: "reordered", place: { parent: place, key, depth: place.depth + 1 } });
    }
    return true;
  }

  deleteProperty(_target: object, key: string | symbol): boolean {
    this.deleteKey(key);
    return true;
  }

  ownKeys(): string[] {
    this.view.assertOpen(this.place);
    const { target } = this;
    const deleted = this.view.deletedFrom(target);
    const keys = Object.keys(target);
    return deleted === undefined ? keys : keys.filter((key) => !deleted.has(key));
  }

  getOwnPropertyDescriptor(_target: object, key: string | symbol): PropertyDescriptor | undefined {
    if (typeof key === "symbol" || !this.hasKey(key)) return undefined;
    return { value: this.readKey(key), writable: true, enumerable: true, configurable: true };
  }
}
