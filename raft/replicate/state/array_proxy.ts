/**
 * The proxy through which commands and reads see an array of the state. Read-only methods are the built-in ones, which
 * read the items through the proxy. Mutating methods are implemented here, so that a single undo step reverts the whole
 * call, and so that items keep their identity when they move.
 *
 * @module
 */
import { isScalar, maxCopied, proxyKey, StateError } from "./copy.ts";
import { StateHandler } from "./state_handler.ts";
import { replicatedMessages } from "./replicated_messages.ts";

/** A method of an array. */
export type Method = (...values: never[]) => unknown;

type Compare = (left: unknown, right: unknown) => number;

/** The proxy handler of an array. */
export class ArrayHandler extends StateHandler<unknown[]> implements ProxyHandler<unknown[]> {
  get(_target: unknown[], key: string | symbol, proxy: unknown): unknown {
    if (key === proxyKey) return this;
    this.view.assertOpen(this.place);
    const found: unknown = Reflect.get(this.target, key);
    if (typeof found === "function") {
      const method = this.#method(key, proxy);
      if (method === undefined) return found;
      return this.bind(proxy, method, found as Method);
    }
    if (key === "__proto__") return undefined;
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
    else throw new StateError(replicatedMessages.setItem(this.path, String(key), target.length));
    return true;
  }

  deleteProperty(_target: unknown[], key: string | symbol): boolean {
    const { view, target } = this;
    if (!this.#canHaveHoleAt(key)) throw new StateError(replicatedMessages.deleteItem(this.path, String(key)));
    if (!Object.hasOwn(target, key)) return true;
    view.assertWritable(this.place);
    const at = Number(key);
    const old = target[at];
    view.record(target, this.place, "set", at, undefined);
    view.release(old, target);
    view.onUndo(() => {
      target[at] = old;
    });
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
      view.onUndo(() => {
        target.length = length;
      });
      view.grow(target, at + 1 - length);
      view.allowHoles(target, this.place);
    }
    target[at] = copy;
  }

  /**
   * Returns a function that runs `method` when it is called on `proxy`. When it is called on another array, as in
   * `a.push.call(b, 1)`, it runs `builtIn`.
   */
  protected bind(proxy: unknown, method: Method, builtIn: Method): Method {
    return function (this: unknown, ...values) {
      return this === proxy || this === undefined ? method(...values) : builtIn.apply(this, values);
    };
  }

  /** Throws unless an array can have this length. */
  protected checkLength(length: number): void {
    if (Number.isInteger(length) && length >= 0) return;
    throw new StateError(`Cannot set the length to ${length} of ${this.path}: it must be an integer of 0 or more`);
  }

  #setLength(length: number): void {
    const more = length - this.target.length;
    if (!(more <= 0)) throw new StateError(replicatedMessages.lengthen(this.path, length));
    this.checkLength(length);
    this.#splice(length, -more, []);
  }

  #replace(at: number, value: unknown): void {
    const { view, target } = this;
    const copy = view.prepareValue(value, target, this.place, at);
    const old = target[at];
    view.record(target, this.place, "set", at, copy, old);
    view.release(old, target);
    view.onUndo(() => {
      target[at] = old;
    });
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
    // The comparator must receive the items as the command sees them, for example as proxies. So sort these visible
    // items, and then use `originals` to map them back to the stored objects. `originals` holds lists, because a
    // command may insert one object twice, and that visible item then has two stored objects.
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
      throw new StateError(replicatedMessages.changedWhileSorting(this.path));
    }
    this.#reorder(sorted);
  }

  #reorder(items: readonly unknown[]): void {
    const { target, view } = this;
    view.assertWritable(this.place);
    if (view.hasHoles(target)) {
      throw new StateError(`Cannot reorder the items of ${this.path}: the array has a hole. Use splice, not delete`);
    }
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
