/**
 * The collections of a store, whose indexes the store maintains itself. `index_keys.ts` and `catalog.ts` have the formats.
 *
 * Invariants:
 * 1. **Every well-formed catalog declares a collection.** This table follows the keys, so snapshots, shard moves and
 *    undo need no code for it. In a shard, the name must have a hash tag.
 * 2. **One rule settles the records that a command has changed**, whoever wrote them (`../indexing/entries.ts`). Uniqueness and the
 *    quota apply to the command's net effect. Every index of the catalog is maintained, built or not.
 * 3. **A refused command changes nothing**, except that the expired keys that it names are deleted. Deleting one record
 *    never fails.
 * 4. **A kept index has exactly the entries of the stored records**, except that an expired record may lack some. Its
 *    entries have no lifetime. A deletion removes only the record's own entries. Reads skip expired records.
 * 5. **A build works in place, in bounded steps** (`../indexing/build.ts`). Adopting an index of release 0.15 is the same build.
 * 6. **No build is abandoned.** The leader proposes steps while {@link Collections.nextDue} names a collection, and each
 *    such step makes progress. A build that cannot succeed records why, and only a new declaration repeats it.
 * 7. **The work of a log entry is bounded** (`work.ts`). A record in an index has no lease, so a lease's end parses
 *    nothing.
 * 8. **Only the store changes the keys below `NAME@i/` and `NAME@meta/`.** `kv/operations/writes.ts` and
 *    `kv/operations/delete_prefix.ts` have the exceptions. A lifetime from before the declaration still ends.
 * 9. **A collection deletes no *foreign key***: one that a program has stored there earlier. The
 *    first declaration is refused if there is any. Those beside a collection of release 0.15 are not swept, unless
 *    they lie in the folder of one of its indexes.
 *
 * @module
 */
import {
  type Catalog,
  catalogSuffix,
  indexesSuffix,
  metaSuffix,
  nameOfCatalog,
  parseCatalog,
  type StoredIndex,
} from "./catalog.ts";
import { endsWithId, type Indexer, indexerOf, specOf } from "./index_keys.ts";
import { isDerived } from "./internal_keys.ts";
import { NestedCounts } from "./nested_counts.ts";
import { ParsedCatalogs } from "./parsed_catalogs.ts";
import { keysOnlyCodec } from "../packed/codecs.ts";
import { packedMap } from "../packed/packed_map.ts";
import { Work } from "./work.ts";
import { endOfPrefix, type Value } from "../../values.ts";
import type { Rules } from "../../rules.ts";
import type { OrderedMapView } from "../../../raft/common/containers/ordered_map.ts";

/** An index, prepared for use. */
export interface KeptIndex extends Indexer {
  readonly stored: StoredIndex;
  readonly spec: string;
  readonly isKept: boolean;
}

/** A declared collection. Two lookups may return different objects, so compare the names. */
export interface KeptCollection {
  readonly name: string;
  /** `NAME/`. */
  readonly records: string;
  /** Its indexes are in the order of {@link indexes}. */
  readonly catalog: Catalog;
  /**
   * First the kept indexes, in the order of their builds, then those to build, then the failed ones. `entriesOf` ends at
   * the first index that cannot hold a record, so in this order it omits no entry of a kept one.
   */
  readonly indexes: readonly KeptIndex[];
  /** The index that is built next. */
  readonly building: KeptIndex | undefined;
}

/** The part of `ClusterSettings` that collections use. */
interface Cluster {
  rules(): Rules;
  quotaBytes(): number;
  readonly group?: { isInOneShard(prefix: string): boolean };
}

type Keys = Pick<OrderedMapView<unknown>, "range" | "count">;

/** The search for stray keys ends after this many foreign keys or folders, which bounds its work. Replicated. */
const maxForeignFolders = 1_000;

const slash = 0x2f;
const atSign = 0x40;

const rankOf = ({ kept, failure }: StoredIndex): number => kept ? 0 : failure === undefined ? 1 : 2;

/** A cheap hash of the first `length` characters. */
const markOf = (text: string, length: number): number =>
  (length + 7 * text.charCodeAt(length >> 1) + 31 * text.charCodeAt(length - 1)) & 255;

/** The table of a store's collections. */
export class Collections {
  /** Undefined for a store outside a machine, which has no collections. */
  cluster: Cluster | undefined;
  /** The work of the current command. */
  readonly work: Work = new Work();
  readonly nested: NestedCounts;
  readonly #keys: Keys;
  readonly #read: (key: string) => Value;
  /** A large store may have millions of collections, so their names are outside the heap. */
  readonly #names = packedMap(keysOnlyCodec);
  readonly #parsed = new ParsedCatalogs<KeptCollection>();
  /** Includes every collection that has a step to take. */
  readonly #maybeDue = packedMap(keysOnlyCodec);
  /**
   * The lengths and the marks of all names that were ever declared here. They spare most other keys a lookup, and decide
   * nothing, so replicas may differ in them.
   */
  readonly #lengths: number[] = [];
  readonly #marks = new Uint8Array(256);

  constructor(keys: Keys, read: (key: string) => Value) {
    this.#keys = keys;
    this.#read = read;
    this.nested = new NestedCounts(keys);
  }

  /** Whether commands run under this rule. */
  hasRule(rule: keyof Rules): boolean {
    return this.cluster?.rules()[rule] ?? false;
  }

  /** Whether a catalog with this name would declare a collection. */
  allows(name: string): boolean {
    return this.hasRule("hasCollections") && (this.cluster?.group?.isInOneShard(name) ?? true);
  }

  get(name: string): KeptCollection | undefined {
    const parsed = this.#parsed.get(name);
    const exists = parsed !== undefined || this.#names.get(name) !== undefined;
    if (!exists || !this.allows(name)) return undefined;
    return parsed ?? this.#parse(name, this.#read(name + catalogSuffix));
  }

  /** The names of all collections, in any order. */
  names(): string[] {
    return Array.from(this.#names.range(), ([name]) => name).filter((name) => this.allows(name));
  }

  /** Returns the collection of a record or of a reserved key. Every write asks. */
  ownerOf(key: string): KeptCollection | undefined {
    const lengths = this.#lengths;
    for (let at = 0; at < lengths.length; at++) {
      const length = lengths[at] as number;
      if (length >= key.length) continue;
      const unit = key.charCodeAt(length);
      if ((unit !== slash && unit !== atSign) || this.#marks[markOf(key, length)] === 0) continue;
      const isOwned = unit === slash
        ? endsWithId(key, length + 1)
        : key.startsWith(indexesSuffix, length) || key.startsWith(metaSuffix, length);
      const owner = isOwned ? this.get(key.slice(0, length)) : undefined;
      if (owner !== undefined) return owner;
    }
    return undefined;
  }

  /** Returns the name of the collection that a catalog at this key declares or would declare, or null. */
  declaredBy(key: string): string | null {
    const name = nameOfCatalog(key);
    return name !== null && this.allows(name) ? name : null;
  }

  /** Yields the keys to sweep: those below `NAME@i/` that belong to no index, and are not foreign. */
  *strayKeys(collection: KeptCollection): Generator<string> {
    const sparesForeignKeys = this.hasRule("sparesForeignKeys");
    const start = collection.name.length + indexesSuffix.length;
    let foreignFolders = 0;
    for (const [first, until] of rangesBetweenIndexes(collection)) {
      for (let from = first; from < until;) {
        const range = this.#keys.range(from, until);
        from = until;
        for (const [key] of range) {
          if (sparesForeignKeys && !isDerived(key, this.#read(key))) {
            from = afterFolder(key, start);
            break;
          }
          yield key;
        }
        if (from < until && ++foreignFolders === maxForeignFolders) return;
      }
    }
  }

  /**
   * Whether a collection that is not declared yet would take over a foreign key. What a former collection has left
   * behind is not foreign, unless it is too much to check in one command.
   */
  hasForeignKeys(name: string): boolean {
    if (!this.hasRule("sparesForeignKeys")) return false;
    for (const prefix of [name + indexesSuffix, name + metaSuffix]) {
      for (const [key] of this.#keys.range(prefix, endOfPrefix(prefix))) {
        if (key === name + catalogSuffix) continue;
        const value = this.#read(key);
        this.work.write(key, value.length);
        if (this.work.isExceeded || !isDerived(key, value)) return true;
      }
    }
    return false;
  }

  /** Whether a collection has an index to build, or entries to sweep. */
  isDue(name: string): boolean {
    const collection = this.get(name);
    if (collection === undefined) return false;
    return collection.building !== undefined || !this.strayKeys(collection).next().done;
  }

  /** Returns the name of a collection that is due, or null. This is cheap enough to ask after each command. */
  nextDue(): string | null {
    if (this.#maybeDue.size === 0 || !this.hasRule("hasCollections")) return null;
    for (let name = this.#maybeDue.keyAt(0); name !== undefined; name = this.#maybeDue.keyAt(0)) {
      if (this.isDue(name)) return name;
      this.#maybeDue.delete(name);
    }
    return null;
  }

  /** The store calls this whenever it sets, loads or deletes a key of which `nameOfCatalog` returns a name. */
  catalogChanged(name: string, stored: Value | null): void {
    this.#parsed.delete(name);
    if (this.#parse(name, stored) === undefined) {
      this.#names.delete(name);
      this.#maybeDue.delete(name);
      return;
    }
    this.#names.set(name, true);
    this.#maybeDue.set(name, true);
    this.#marks[markOf(name, name.length)] = 1;
    if (!this.#lengths.includes(name.length)) this.#lengths.push(name.length);
  }

  /** Returns undefined unless the value is a catalog. */
  #parse(name: string, stored: Value | null): KeptCollection | undefined {
    const catalog = parseCatalog(stored);
    if (catalog === null || stored === null) return undefined;
    const collection = collectionOf(name, catalog);
    // Each index has the name in its prefix.
    this.#parsed.add(name, collection, stored.length + name.length, this.cluster?.quotaBytes() ?? 0);
    return collection;
  }
}

function collectionOf(name: string, parsed: Catalog): KeptCollection {
  const catalog = { ...parsed, indexes: parsed.indexes.toSorted((left, right) => rankOf(left) - rankOf(right)) };
  const indexes = catalog.indexes.map((stored): KeptIndex => {
    const { prefix, paths, unique } = indexerOf(stored, `${name}${indexesSuffix}${stored.tag}/`);
    return { prefix, paths, unique, stored, spec: specOf(stored), isKept: stored.kept === true };
  });
  const building = indexes.find(({ stored }) => rankOf(stored) === 1);
  return { name, records: `${name}/`, catalog, indexes, building };
}

/** Yields the ranges below `NAME@i/` that belong to no index. */
function* rangesBetweenIndexes({ name, indexes }: KeptCollection): Generator<readonly [from: string, until: string]> {
  const all = name + indexesSuffix;
  let from = all;
  for (const until of [...indexes.map(({ prefix }) => prefix).sort(), endOfPrefix(all) as string]) {
    yield [from, until];
    from = endOfPrefix(until) as string;
  }
}

/** Returns the least string after a key, and after its folder if it has a "/" from `start` on. */
function afterFolder(key: string, start: number): string {
  const end = key.indexOf("/", start);
  return end < 0 ? `${key}\0` : endOfPrefix(key.slice(0, end + 1)) as string;
}
