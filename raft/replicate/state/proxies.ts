/**
 * The proxies through which commands and reads see the objects, arrays, Maps and Sets of the state. A proxy reads and
 * writes the underlying object, and reports each write to its {@link Transaction}.
 *
 * @module
 */
import { ArrayHandler } from "./array_proxy.ts";
import { createView, viewPrototypes } from "./collection_views.ts";
import { type Container, hasKey, type Properties, putKey, readKey, removeKey } from "./container.ts";
import { copyPlain, type Place, proxyKey, rewordedError, scalarKey, StateError, withPrototypes } from "./copy.ts";
import { InheritedNames } from "./inherited.ts";
import { StateHandler } from "./state_handler.ts";
import type { Transaction } from "./transaction.ts";
import { replicatedMessages } from "./replicated_messages.ts";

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
    throw new StateError(replicatedMessages.propertyOfCollection(this.path, "set", String(key)));
  }

  deleteProperty(_target: Target, key: string | symbol): never {
    throw new StateError(replicatedMessages.propertyOfCollection(this.path, "delete", String(key)));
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

  /**
   * Hides a generator's `return` method. A `break` or a destructuring assignment would call that method and so close
   * the generator. The iterator of a built-in Map or Set can be resumed in these cases, and this iterator must behave
   * the same way.
   */
  protected resumable<Item>(items: Generator<Item>): Iterator<Item> {
    return Object.assign(items, { return: undefined });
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
    // `union`, `isSubsetOf` and similar methods do not change the Set, so they can run on a copy.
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
/** The target of every proxy for an object. */
export const objectPlaceholder: object = Object.create(inspectable);
/** The target of every proxy for an array. */
export const arrayPlaceholder: unknown[] = Object.setPrototypeOf(
  [],
  Object.assign(Object.create(Array.prototype), inspectable),
);

/** Returns a proxy for a part of the state that is not {@link Opaque}. */
export function createProxy(transaction: Transaction, target: object, place: Place): object {
  if (Array.isArray(target)) return new Proxy(arrayPlaceholder, new ArrayHandler(transaction, target, place));
  if (target instanceof Map) return createView(true, new MapHandler(transaction, target, place));
  if (target instanceof Set) return createView(false, new SetHandler(transaction, target, place));
  return new Proxy(objectPlaceholder as Properties, new ObjectHandler(transaction, target as Properties, place));
}

const plainString = (): string => "[object Object]";

/** The proxy handler of an object. */
export class ObjectHandler extends KeyedHandler<Properties> implements ProxyHandler<Properties> {
  /** The names, such as `constructor`, for which this proxy has returned a member of `Object.prototype`. */
  #inherited: Set<string> | null = null;
  /** The keys that were deleted by assigning undefined. */
  #cleared: Set<string> | null = null;

  get(_target: object, key: string | symbol): unknown {
    if (typeof key === "symbol") {
      if (key === proxyKey) return this;
      return key === Symbol.toPrimitive ? plainString : undefined;
    }
    const value = this.readKey(key);
    if (value !== undefined || !InheritedNames.has(key)) return value;
    const member = this.view.names?.lookUp(key, ObjectHandler.prototype.get);
    if (member === undefined) return undefined;
    this.#inherited ??= new Set();
    this.#inherited.add(key);
    return member;
  }

  has(_target: object, key: string | symbol): boolean {
    return typeof key === "string" && this.hasKey(key);
  }

  /** A property that is set to undefined is deleted, because copies omit such properties. */
  set(_target: object, key: string | symbol, value: unknown): boolean {
    if (typeof key === "symbol") {
      throw rewordedError(
        replicatedMessages.setSymbol(this.path),
        `Cannot set a symbol of ${this.path}: keys must be strings`,
      );
    }
    const { view, place } = this;
    if (this.#inherited?.has(key)) view.names?.onAssigned(key);
    if (key === "constructor") view.names?.onConstructorKey();
    if (value === undefined) {
      if (!this.deleteKey(key)) return true;
      this.#cleared ??= new Set();
      this.#cleared.add(key);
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
