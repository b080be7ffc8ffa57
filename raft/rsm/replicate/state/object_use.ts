/**
 * Refuses the use of a ReplicatedMap as an object, as in `map[7]`, `7 in map` or `delete map[7]`. Such code is left over
 * when an object has been migrated to a map. Without an entry of that key its answer is right, so it passes: libraries
 * probe objects for names such as `then`.
 *
 * @module
 */
import { current, type LargeCollection, StateError } from "./copy.ts";

/** The proxy handler of one map. */
export class ObjectUseGuard implements ProxyHandler<LargeCollection> {
  /** The map, once it has been constructed. */
  #map: { has(key: string | number): boolean } | null = null;

  protect(map: { has(key: string | number): boolean }): void {
    this.#map = map;
  }

  get(target: LargeCollection, name: string | symbol, map: unknown): unknown {
    const value = Reflect.get(target, name, map);
    if (value === undefined) this.#check(name, "get");
    return value;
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

  #check(name: string | symbol, method: string): void {
    // A map that a read has returned is awaited, even if it has an entry "then".
    if (typeof name === "symbol" || current.run === null) return;
    const number = Number(name);
    const keys = Number.isFinite(number) && String(number) === name ? [number, name] : [name];
    const key = keys.find((one) => this.#map?.has(one));
    if (key === undefined) return;
    throw new StateError(
      `Cannot use an entry of a ReplicatedMap as a property: write ${method}(${JSON.stringify(key)})`,
    );
  }
}
