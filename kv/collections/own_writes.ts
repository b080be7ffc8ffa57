/**
 * The writes that a transaction holds back for one collection, as its queries must see them.
 *
 * @module
 */
import { byId, type Index } from "./handle.ts";
import { contains, type Range } from "./ranges.ts";
import type { PutOptions, Value } from "../client/mod.ts";
import { entriesOf, type IndexEntry, parseObject } from "../state/collections/index_keys.ts";

/** A record in the store, and after the transaction. Null stands for a missing one. */
export interface OwnWrite {
  readonly stored: Value | null;
  readonly next: string | null;
  readonly ttl: Pick<PutOptions, "ttlMs" | "keepTtl">;
}

/** Returns a record's entries. It has none if it does not fit the index, and then the commit is refused. */
export function entriesIn(index: Index, id: string, json: Value | null): readonly IndexEntry[] {
  if (index === byId) return json === null ? [] : [{ key: id, isUnique: true }];
  const doc = parseObject(json);
  return doc === null ? [] : entriesOf([index], id, doc)[0] ?? [];
}

/** A record's place in an index: the key of its entry, and its id. */
interface OwnEntry {
  readonly at: string;
  readonly id: string;
}

/** Entries of one index. Until the commit, several records may have the same unique one. */
class Entries {
  readonly #index: Index;
  readonly #ids = new Map<string, Set<string>>();

  constructor(index: Index) {
    this.#index = index;
  }

  replace(id: string, old: Value | null, next: Value | null): void {
    for (const { key } of entriesIn(this.#index, id, old)) this.#ids.get(key)?.delete(id);
    for (const { key } of entriesIn(this.#index, id, next)) {
      this.#ids.set(key, (this.#ids.get(key) ?? new Set()).add(id));
    }
  }

  within(range: Range): OwnEntry[] {
    // A transaction may look up thousands of unique values.
    const keys = range.to === `${range.from}\0` ? [range.from] : [...this.#ids.keys()];
    return keys.filter((at) => contains(range, at)).flatMap((at) =>
      [...this.#ids.get(at) ?? []].map((id) => ({ at, id }))
    );
  }
}

/** The entries that the written records have in the store, and those that they will have. */
type Overlay = Record<"removed" | "added", Entries>;

export class OwnWrites {
  readonly byId = new Map<string, OwnWrite>();
  /** For each index that the transaction has queried. */
  readonly #overlays = new Map<string, Overlay>();

  set(id: string, write: OwnWrite): void {
    for (const overlay of this.#overlays.values()) enter(overlay, id, write, this.byId.get(id));
    this.byId.set(id, write);
  }

  overlayOf(index: Index): Overlay {
    const known = this.#overlays.get(index.spec);
    if (known !== undefined) return known;
    const overlay = { removed: new Entries(index), added: new Entries(index) };
    for (const [id, write] of this.byId) enter(overlay, id, write, undefined);
    this.#overlays.set(index.spec, overlay);
    return overlay;
  }
}

function enter({ removed, added }: Overlay, id: string, write: OwnWrite, previous: OwnWrite | undefined): void {
  if (previous === undefined) removed.replace(id, null, write.stored);
  added.replace(id, previous?.next ?? null, write.next);
}
