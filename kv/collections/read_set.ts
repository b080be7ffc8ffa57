/**
 * What an attempt has read, and the check that all of it was true at one moment.
 *
 * A key's version never returns. So a key that still has its version has had it all the time since it was read, and any
 * number of requests can check such keys. But a missing key may come and go, and so may the entries of a count. One
 * request must check all of those, and it must come first: its moment is then the one at which all reads were true.
 *
 * @module
 */
import { coreOf } from "../client/core.ts";
import type { Call } from "./call.ts";
import { countGuard, type Handle } from "./handle.ts";
import type { Range } from "./ranges.ts";
import { holds, readAll } from "./requests.ts";
import { ClerkError, type ReadResult, type TransactionComparison } from "../client/mod.ts";
import { maxManyKeys } from "../limits.ts";
import { tagOf } from "../shards/hash_tags.ts";

/** A missing key has version 0. */
type Seen = { readonly key: string; readonly version: number };

const keysOf = (seen: readonly Seen[]): string[] => seen.map(({ key }) => key);

const changedKeyOf = (seen: readonly Seen[], found: readonly ReadResult[]): string | undefined =>
  seen.find(({ version }, at) => version !== found[at]?.version)?.key;

export class ReadSet {
  readonly #call: Call;
  /** A key that was seen in two versions is listed twice, so that the commit fails. */
  readonly #versions = new Map<string, Seen>();
  readonly #counts = new Map<string, TransactionComparison>();

  constructor(call: Call) {
    this.#call = call;
  }

  get comparisons(): TransactionComparison[] {
    return [...this.#versions.values(), ...this.#counts.values()];
  }

  addKey(key: string, version: number): void {
    this.#versions.set(`${version} ${key}`, { key, version });
  }

  addCount({ records: key }: Handle, { index, from, to }: Range, count: number): void {
    // Nothing can enter an empty range, and its comparison would ask for a declared collection.
    if (to !== null && to <= from) return;
    const guard = countGuard({ key, index: index.spec, from, to }, count);
    this.#counts.set(JSON.stringify(guard), guard);
  }

  /** Returns a key that is no longer as it was read or guessed, if there is one. */
  async changedKey(seen: readonly Seen[] = [...this.#versions.values()]): Promise<string | undefined> {
    return changedKeyOf(seen, await readAll(this.#call, keysOf(seen)));
  }

  /** Whether all reads are true at one moment. Throws if no request can check the missing keys and counts. */
  async isCurrent(): Promise<boolean> {
    const seen = [...this.#versions.values()];
    const counts = [...this.#counts.values()];
    const isSmall = seen.length <= maxManyKeys;
    // A read is cheaper than a transaction, and needs no right to write.
    if (counts.length === 0) {
      const areAllCurrent = await this.#checkByRead(seen);
      if (areAllCurrent !== null) return areAllCurrent;
    } else if (isSmall) return await holds(this.#call, this.comparisons);

    const missing = seen.filter(({ version }) => version === 0);
    const areMissing = counts.length === 0 ? await this.#checkByRead(missing) : null;
    if (!(areMissing ?? await holds(this.#call, [...missing, ...counts]))) return false;
    return await this.changedKey(seen.filter(({ version }) => version > 0)) === undefined;
  }

  /** Returns whether keys are unchanged in one state of the store, or null if one read cannot tell. */
  async #checkByRead(seen: readonly Seen[]): Promise<boolean | null> {
    const call = this.#call;
    const keys = keysOf(seen);
    const maySpanShards = coreOf(call.clerk).isSharded && new Set(keys.map((key) => tagOf(key))).size > 1;
    if (keys.length > maxManyKeys || maySpanShards) return null;
    try {
      return changedKeyOf(seen, await call.clerk.getMany(keys, call.limits())) === undefined;
    } catch (error) {
      if (error instanceof ClerkError && error.code === "resultTooLarge") return null;
      throw error;
    }
  }
}
