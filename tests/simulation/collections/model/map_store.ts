/**
 * A store in a `Map`, with the calls that collections use. Without a cluster, a run is several times faster.
 *
 * @module
 */
import type { JobWrites, RangeOptions, Value } from "../../../../kv/mod.ts";

type Stored = { readonly value: Value; readonly version: number };
type Entry = Stored & { readonly key: string };

export class MapStore {
  readonly #keys = new Map<string, Stored>();
  #lastVersion = 0;

  getWithVersion(key: string): Stored {
    return this.#keys.get(key) ?? { value: "", version: 0 };
  }

  getMany(keys: readonly string[]): Stored[] {
    return keys.map((key) => this.getWithVersion(key));
  }

  range(options: RangeOptions): { entries: Entry[]; cursor: string | null } {
    const { limit = Infinity, reverse, cursor } = options;
    const keys = this.#keysIn(options).filter((key) => !cursor || (reverse ? key < cursor : key > cursor)).sort();
    if (reverse) keys.reverse();
    const entries = keys.slice(0, limit).map((key) => ({ key, ...this.getWithVersion(key) }));
    return { entries, cursor: keys.length > limit ? entries.at(-1)!.key : null };
  }

  count(options: RangeOptions): number {
    return this.#keysIn(options).length;
  }

  list({ prefix }: { prefix: string }): { folders: string[] } {
    const folders = this.#keysIn({ prefix }).map((key) => key.slice(0, key.indexOf("/", prefix.length) + 1));
    return { folders: [...new Set(folders)].sort() };
  }

  deletePrefix(prefix: string): void {
    for (const key of this.#keysIn({ prefix })) this.#keys.delete(key);
  }

  transaction({ compare = [], then = [] }: JobWrites): boolean {
    for (const guard of compare as readonly Partial<Entry>[]) {
      const stored = this.#keys.get(guard.key!);
      const holds = "value" in guard ? guard.value === stored?.value : guard.version === (stored?.version ?? 0);
      if (!holds) return false;
    }
    for (const step of then) {
      const value = "value" in step ? step.value : "";
      if (step.kind === "delete") this.#keys.delete(step.key);
      else if (step.kind === "put") this.#put(step.key, value);
      else if (step.kind === "append") this.#put(step.key, `${this.getWithVersion(step.key).value}${value}`);
      else throw new Error(`Cannot run the step ${step.kind}: add it to MapStore`);
    }
    return true;
  }

  #put(key: string, value: Value): void {
    this.#keys.set(key, { value, version: ++this.#lastVersion });
  }

  #keysIn({ prefix = "", from = "", to }: RangeOptions): string[] {
    return [...this.#keys.keys()].filter((key) => key.startsWith(prefix) && key >= from && !(to && key >= to));
  }
}
