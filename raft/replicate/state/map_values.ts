/**
 * Prepares the decoded values of a ReplicatedMap for the program.
 *
 * In a command or read, the objects in these values are wrapped in proxies, which hide the members of
 * `Object.prototype` as in the rest of the state (`inherited.ts`). Without the proxies, `rooms.get(id).members[name]`
 * would find a user called "constructor" in every room.
 *
 * @module
 */
import type { Properties } from "./container.ts";
import { current, isOldRun, isOpaque } from "./copy.ts";
import { InheritedNames } from "./inherited.ts";

const plainString = (): string => "[object Object]";

/** The objects that have yielded an inherited member. */
const inheriting = new WeakSet<Properties>();

const handler: Required<Pick<ProxyHandler<Properties>, "get" | "has" | "set">> = {
  get(target, key): unknown {
    if (Object.hasOwn(target, key)) return Reflect.get(target, key);
    if (typeof key === "symbol") return key === Symbol.toPrimitive ? plainString : undefined;
    if (!InheritedNames.has(key)) return undefined;
    const names = current.run?.names;
    if (!names) return target[key];
    const member = names.lookUp(key, handler.get);
    if (member !== undefined) inheriting.add(target);
    return member;
  },
  has: Object.hasOwn,
  set(target, key, value): boolean {
    const isInheritedName = typeof key === "string" && InheritedNames.has(key);
    if (isInheritedName && inheriting.has(target)) current.run?.names?.onAssigned(key);
    if (key === "constructor") current.run?.names?.onConstructorKey();
    // Assigning to `__proto__` would replace the prototype.
    if (key !== "__proto__") target[key as string] = value;
    else Object.defineProperty(target, key, { value, writable: true, enumerable: true, configurable: true });
    return true;
  },
};

/** Returns a value that the program may change. Takes ownership of `value`. */
export function mutableValue(value: unknown): unknown {
  return prepare(value, false);
}

/** Returns a value whose objects and arrays are frozen, so that a mutation throws. Takes ownership of `value`. */
export function frozenValue(value: unknown): unknown {
  return prepare(value, true);
}

/** Whether freezing makes a value immutable. False if the value contains a Map, Set, Date or Uint8Array. */
export function isFreezable(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return true;
  return !(isOpaque(value) || value instanceof Map || value instanceof Set) && Object.values(value).every(isFreezable);
}

function prepare(value: unknown, freezes: boolean): unknown {
  if (typeof value !== "object" || value === null || isOpaque(value)) return value;
  if (value instanceof Map || value instanceof Set) {
    if (value instanceof Map) value.forEach((inner, key) => value.set(key, prepare(inner, freezes)));
    // Freezing does not protect the entries of a Map or a Set, and would stop `closeCopy` from replacing its prototype.
    // Maps and Sets are frozen only for commands from old log entries, whose behaviour must not change.
    return freezes && isOldRun() ? Object.freeze(value) : value;
  }
  const object = value as Properties;
  const isArray = Array.isArray(value);
  for (const key of isArray ? value.keys() : Object.keys(value)) {
    if (typeof object[key] === "object") object[key] = prepare(object[key], freezes);
  }
  if (freezes) Object.freeze(object);
  return isArray || !current.run?.names ? object : new Proxy(object, handler);
}
