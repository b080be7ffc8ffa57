/**
 * Clients of release 0.15 maintained indexes themselves, in transactions that compare the collection's catalog. Logs
 * up to cluster version 12 may hold those.
 *
 * @module
 */
import { type Catalog, catalogSuffix, indexesSuffix } from "../state/collections/catalog.ts";
import { type Definition, specOf } from "../state/collections/index_keys.ts";
import type { KvState } from "../operations/operation.ts";

/** Recognizes the writes of such a client in one transaction. */
export class IndexWrites {
  readonly #comparisons: readonly object[];
  #compared: Set<unknown> | undefined;

  private constructor(comparisons: readonly object[]) {
    this.#comparisons = comparisons;
  }

  /** Returns null if the cluster's version accepts no such writes. */
  static of({ cluster }: KvState, comparisons: readonly object[]): IndexWrites | null {
    return cluster.rules().refusesIndexWrites ? null : new IndexWrites(comparisons);
  }

  /** Whether the client maintains the indexes of this collection. */
  maintains(name: string): boolean {
    this.#compared ??= new Set(this.#comparisons.map((one) => "key" in one ? one.key : ""));
    return this.#compared.has(name + catalogSuffix);
  }

  /** Whether the write of a reserved key is that of an entry, which the store writes itself. */
  ignores(name: string, key: string): boolean {
    return key.startsWith(indexesSuffix, name.length) && this.maintains(name);
  }

  /** The client repeats its put until the catalog shows its effect. So it must hear what will not happen. */
  refuses(given: Catalog & { hasTwins: boolean }, stored: Catalog | undefined): boolean {
    const specs = new Set(given.indexes.map(specOf));
    const isGiven = (definition: Definition): boolean => specs.has(specOf(definition));
    const { indexes = [], failures = [] } = stored ?? {};
    return given.hasTwins || !indexes.every(isGiven) || failures.some(isGiven);
  }
}
