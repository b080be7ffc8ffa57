/**
 * A common interface to the objects, Maps and Sets of the state: ordered keys, each with a value. The members of a Set
 * are both keys and values.
 *
 * @module
 */

/** An object of the state. It has no prototype, but the proxy that a command sees reports `Object.prototype`. */
export type Properties = Record<string, unknown>;
/** An object with ordered keys. */
export type Container = Properties | Map<unknown, unknown> | Set<unknown>;

/** Whether the container has a key. */
export function hasKey(container: Container, key: unknown): boolean {
  if (container instanceof Map || container instanceof Set) return container.has(key);
  return key as string in container;
}

/** Returns the value of a key; undefined if there is none. */
export function readKey(container: Container, key: unknown): unknown {
  if (container instanceof Map) return container.get(key);
  if (container instanceof Set) return key;
  return container[key as string];
}

/** Sets the value of a key; a new key comes last. */
export function putKey(container: Container, key: unknown, value: unknown): void {
  if (container instanceof Map) container.set(key, value);
  else if (container instanceof Set) container.add(key);
  else container[key as string] = value;
}

/** Removes a key. */
export function removeKey(container: Container, key: unknown): void {
  if (container instanceof Map || container instanceof Set) container.delete(key);
  else delete container[key as string];
}

/** Returns all keys in order, each with its value; for an array, the indexes and items. */
export function entriesOf(container: object): (readonly [unknown, unknown])[] {
  return container instanceof Map || container instanceof Set || Array.isArray(container)
    ? [...container.entries()]
    : Object.entries(container);
}

/** Replaces the whole contents of a container or an array. Does not write to frozen objects. */
export function restore(container: object, all: readonly (readonly [unknown, unknown])[]): void {
  if (container instanceof Map || container instanceof Set) container.clear();
  else if (Array.isArray(container)) Reflect.set(container, "length", 0);
  else for (const key of Object.keys(container)) Reflect.deleteProperty(container, key);
  for (const [key, value] of all) {
    if (container instanceof Map) container.set(key, value);
    else if (container instanceof Set) container.add(key);
    else Reflect.set(container, key as string, value);
  }
}
