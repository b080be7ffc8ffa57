/**
 * The catalog lists the indexes that the store has for a collection, whatever any program has declared:
 *
 * ```json
 * { "format": 1, "indexes": [{ "tag": "k3x9a0qz", "fields": ["team", "age"], "unique": false, "ready": true }] }
 * ```
 *
 * A missing catalog has no indexes. `format` covers `layout.ts` and the invariants of `mod.ts`, but not the records' own
 * keys, which never change. Unknown properties are kept. Several indexes may have one definition, during a rebuild.
 *
 * The indexes stay in the order in which they were added. If a record has too many entries for all of them, that order
 * tells which ones hold it: it entered an index only while it also fitted all earlier ones.
 *
 * It is compared by value, because a restore can reuse versions. Equal values have the same tags.
 *
 * @module
 */
import { guardOf, storedOf } from "./attempt.ts";
import type { Call } from "./call.ts";
import { CollectionError } from "./errors.ts";
import { type Definition, type Index, Layout, parseObject } from "./layout.ts";
import { ClerkError, step, type TransactionWrite, type Value } from "../client/mod.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

const format = 1;

/** The catalog at one moment. */
export interface State {
  readonly stored: Value | null;
  readonly indexes: readonly Index[];
}

export function isSame(one: Definition, other: Definition): boolean {
  if (one.unique !== other.unique || one.fields.length !== other.fields.length) return false;
  return one.fields.every((field, at) => field === other.fields[at]);
}

export function findReady(state: State | null, definition: Definition): Index | undefined {
  return state?.indexes.find((index) => index.ready && isSame(index, definition));
}

/** One handle's view of a catalog. */
export class Catalog {
  readonly layout: Layout;
  /** The program's indexes, by name. */
  readonly declared: ReadonlyMap<string, Definition>;
  /** The state that {@link adopt} has seen last, which may be outdated. */
  known: State | null = null;

  constructor(name: string, declared: ReadonlyMap<string, Definition>) {
    this.layout = new Layout(name);
    this.declared = declared;
  }

  /** Returns the program's name for an index, or else its fields. */
  nameOf(index: Definition): string {
    return [...this.declared].find(([, definition]) => isSame(definition, index))?.[0] ?? index.fields.join();
  }

  /** Takes in what was read from the catalog's key. Throws if this release cannot use it. */
  adopt(stored: Value | null): State {
    if (this.known?.stored !== stored) this.known = { stored, indexes: stored === null ? [] : this.#parse(stored) };
    return this.known;
  }

  async load(call: Call): Promise<State> {
    return this.adopt(storedOf(await call.clerk.getWithVersion(this.layout.catalog, call.limits())));
  }

  /** Replaces the indexes, and commits `writes` with that, unless the catalog has changed since `state`. */
  replace(call: Call, { stored }: State, indexes: readonly Index[], ...writes: TransactionWrite[]): Promise<boolean> {
    const key = this.layout.catalog;
    const next = step.putJson(key, { ...parseObject(stored), format, indexes });
    return call.clerk.transaction({ compare: [guardOf(key, stored)], then: [next, ...writes] }, call.limits());
  }

  #parse(stored: Value): Index[] {
    const attempt = `Cannot use the indexes in ${quote(this.layout.catalog)}`;
    const { format: found, indexes } = parseObject(stored) ?? {};
    if (typeof found === "number" && found !== format) {
      throw new CollectionError("unsupported", `${attempt}: their format ${found} is unknown; upgrade Balsa`);
    }
    const isIndex = (index: Partial<Index> | null): boolean => Boolean(index?.tag) && Array.isArray(index?.fields);
    if (found === format && Array.isArray(indexes) && indexes.every(isIndex)) return indexes;
    throw new ClerkError("wrongType", `${attempt}: it is malformed; delete that key, and call sync()`);
  }
}
