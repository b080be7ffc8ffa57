/**
 * The proxies for a command whose log entry predates cluster version 4. Such a command must behave as it did in early
 * 0.1, bugs included; see `TransactionKind`. Each override here restores one of those bugs.
 *
 * @module
 */
import { ArrayHandler, type Method } from "../state/array_proxy.ts";
import type { Properties } from "../state/container.ts";
import type { Place } from "../state/copy.ts";
import { arrayPlaceholder, MapHandler, ObjectHandler, objectPlaceholder, SetHandler } from "../state/proxies.ts";
import type { Transaction } from "../state/transaction.ts";

/** Like `createProxy`, for a transaction of the kind "oldCommand". A Map or Set gets a plain proxy, not a view. */
export function createLegacyProxy(transaction: Transaction, target: object, place: Place): object {
  if (Array.isArray(target)) return new Proxy(arrayPlaceholder, new LegacyArrayHandler(transaction, target, place));
  return new Proxy(objectPlaceholder, keyedHandlerOf(transaction, target, place));
}

function keyedHandlerOf(transaction: Transaction, target: object, place: Place): ProxyHandler<object> {
  if (target instanceof Map) return new LegacyMapHandler(transaction, target, place);
  if (target instanceof Set) return new LegacySetHandler(transaction, target, place);
  return new LegacyObjectHandler(transaction, target as Properties, place);
}

class LegacyObjectHandler extends ObjectHandler {
  /** An object cannot be converted to a string. */
  override get(target: object, key: string | symbol): unknown {
    return key === Symbol.toPrimitive ? undefined : super.get(target, key);
  }

  /** An object is not an instance of `Object`. */
  override getPrototypeOf(): object | null {
    return Reflect.getPrototypeOf(this.target);
  }
}

class LegacyArrayHandler extends ArrayHandler {
  /** `__proto__` is read like an item. */
  override get(target: unknown[], key: string | symbol, proxy: unknown): unknown {
    if (key !== "__proto__") return super.get(target, key, proxy);
    this.view.assertOpen(this.place);
    return this.view.wrap(Reflect.get(this.target, key), this.place, Number(key));
  }

  /** A method changes this array, whatever array it is called on. */
  protected override bind(_proxy: unknown, method: Method): Method {
    return method;
  }

  /** A negative or fractional length is accepted. */
  protected override checkLength(): void {}
}

class LegacyMapHandler extends MapHandler {
  /** A `break` closes an iterator. */
  protected override resumable<Item>(items: Generator<Item>): Iterator<Item> {
    return items;
  }
}

class LegacySetHandler extends SetHandler {
  /** A `break` closes an iterator. */
  protected override resumable<Item>(items: Generator<Item>): Iterator<Item> {
    return items;
  }
}
