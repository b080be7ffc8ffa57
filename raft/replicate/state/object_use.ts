/**
 * Refuses the use of a ReplicatedMap as an object, as in `map[7]`, `7 in map`, `delete map[7]` or `Object.keys(map)`.
 * Such code is left over when an object has been migrated to a map. Without an entry that it misses its answer is right,
 * so it passes: libraries probe objects for names such as `then`.
 *
 * @module
 */
import { current, isOldRun, type LargeCollection, StateError } from "./copy.ts";

interface GuardedMap {
  readonly size: number;
  has(key: string | number): boolean;
}

/** The guard answers this property with the object behind the proxy. */
const targetKey = Symbol("target");

/** Returns the object that holds a map's properties, without its guard. */
export function unguarded(map: object): object {
  return Reflect.get(map, targetKey) ?? map;
}

/** False outside commands and reads: a map that a read has returned is awaited, even if it has an entry "then". */
function isGuarding(): boolean {
  return current.run !== null && !isOldRun();
}

/** The proxy handler of one map. */
export class ObjectUseGuard implements ProxyHandler<LargeCollection> {
  /** The map, once it has been constructed. */
  #map: GuardedMap | null = null;

  protect(map: GuardedMap): void {
    this.#map = map;
  }

  get(target: LargeCollection, name: string | symbol, map: unknown): unknown {
    const value = Reflect.get(target, name, map);
    if (value !== undefined) return value;
    if (name === targetKey) return target;
    this.#check(name, "get");
    return undefined;
  }

  has(target: LargeCollection, name: string | symbol): boolean {
    if (name in target) return true;
    this.#check(name, "has");
    return false;
  }

  deleteProperty(target: LargeCollection, name: string | symbol): boolean {
    this.#check(name, "delete");
    return Reflect.deleteProperty(target, name);
  }

  ownKeys(target: LargeCollection): (string | symbol)[] {
    if (!isGuarding() || !this.#map?.size) return Reflect.ownKeys(target);
    throw new StateError(
      "Cannot list the entries of a ReplicatedMap as properties, as Object.keys, { ...map } and deep comparisons do: " +
        "write map.keys(), map.values() or [...map]",
    );
  }

  #check(name: string | symbol, method: string): void {
    if (typeof name === "symbol" || !isGuarding()) return;
    const number = Number(name);
    const keys = Number.isFinite(number) && String(number) === name ? [number, name] : [name];
    const key = keys.find((one) => this.#map?.has(one));
    if (key === undefined) return;
    throw new StateError(
      `Cannot use an entry of a ReplicatedMap as a property: write ${method}(${JSON.stringify(key)})`,
    );
  }
}
