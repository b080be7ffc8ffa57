/**
 * Replays the committed transactions, and checks the invariants of `kv/collections/mod.ts` after each. The records that
 * should exist follow from the calls; the stored keys follow from the transactions' steps.
 *
 * @module
 */
import { isDeepStrictEqual } from "node:util";
import { Violation } from "../checks/violation.ts";
import type { Counters } from "../reports/counters.ts";
import { type Caller, type Change, collectionName, type Operation, type Transaction } from "./history.ts";
import { apply, type Definition, duplicatesIn, isSameIndex, type Records, select } from "./records.ts";

type Index = Definition & { readonly tag: string; readonly ready: boolean };

/** The collection at one moment. */
export interface State {
  readonly records: Records;
  readonly indexes: readonly Index[];
}

const recordPrefix = `${collectionName}/`;
const catalogKey = `${collectionName}@meta/catalog`;
export const entryPrefix = `${collectionName}@i/`;

/** Throws unless the condition holds. `details` become JSON. */
export function demand(condition: boolean, problem: string, ...details: unknown[]): asserts condition {
  if (!condition) throw new Violation("collections", `${problem}: ${JSON.stringify(details)}`);
}

export class States {
  /** What each call that has committed should return. */
  readonly results = new Map<Operation, unknown[]>();
  readonly #commits: readonly Transaction[];
  /** The state before all commits, and after each. */
  readonly #states: State[] = [{ records: new Map(), indexes: [] }];
  readonly #counters: Counters;
  readonly #storedRecords = new Map<string, unknown>();
  /** The keys and values of each tag that the catalog has ever had. */
  readonly #entries = new Map<string, Map<string, string>>();
  /** The last instance that has filled each tag. */
  readonly #builders = new Map<string, Caller>();

  constructor(commits: readonly Transaction[], counters: Counters) {
    this.#commits = commits;
    this.#counters = counters;
    for (const commit of commits) {
      const before = this.#states.at(-1)!;
      const records = commit.isMaintenance ? before.records : this.#applyCall(commit.operation, before);
      const after = { records, indexes: this.#applySteps(commit, before) };
      this.#checkStore(after, commit);
      this.#states.push(after);
    }
  }

  /** Returns the states that the store may have had between two times. */
  between(startedAt: number, endedAt: number): State[] {
    const first = this.#commits.findLastIndex(({ acknowledgedAt }) => acknowledgedAt < startedAt) + 1;
    const last = this.#commits.findIndex(({ sentAt }) => sentAt > endedAt);
    return this.#states.slice(first, last < 0 ? undefined : last + 1);
  }

  #applyCall(operation: Operation, { records: before, indexes }: State): Records {
    const { caller, input } = operation;
    const { writes } = input as Change;
    demand(!this.results.has(operation), "a call has committed twice", input);
    const records = new Map(before);
    const results = writes.map((write) => apply(records, write));
    demand(!results.includes("taken"), "an insert has overwritten a record", input);
    this.results.set(operation, results);

    const isReady = (one: Definition): boolean => indexes.some((index) => index.ready && isSameIndex(index, one));
    const hasStored = results.some((result) => typeof result === "object" && result !== null);
    const unprotected = caller.declared.filter((one) => one.unique && !isReady(one));
    demand(!hasStored || unprotected.length === 0, "a write has ignored its own unique index", input, unprotected);

    const isUndeclared = (index: Index): boolean => !caller.declared.some((one) => isSameIndex(one, index));
    if (indexes.some(({ ready }) => !ready)) this.#counters.add("record written during a build");
    if (indexes.some(isUndeclared)) this.#counters.add("record written into an undeclared index");
    if (results.filter(Boolean).length > 1) this.#counters.add("several records written by one transaction");
    return records;
  }

  /** Returns the indexes after the commit. */
  #applySteps(commit: Transaction, before: State): readonly Index[] {
    let { indexes } = before;
    for (const step of commit.steps) {
      if (step.kind !== "put" && step.kind !== "delete") continue;
      const { key } = step;
      const value = "value" in step ? String(step.value) : null;
      if (key === catalogKey) {
        indexes = JSON.parse(value!).indexes;
        this.#checkCatalog(before.indexes, indexes, commit);
      } else if (key.startsWith(entryPrefix)) this.#writeEntry(key, value, commit, before);
      else if (key.startsWith(recordPrefix)) {
        const id = key.slice(recordPrefix.length);
        if (value === null) this.#storedRecords.delete(id);
        else this.#storedRecords.set(id, JSON.parse(value));
      }
    }
    return indexes;
  }

  #writeEntry(key: string, value: string | null, { operation, isMaintenance }: Transaction, before: State): void {
    const index = before.indexes.find(({ tag }) => key.startsWith(`${entryPrefix}${tag}/`));
    demand(index !== undefined, "a dropped index was written", key);
    const entries = this.#entries.get(index.tag)!;
    if (isMaintenance) {
      const lastBuilder = this.#builders.get(index.tag) ?? operation.caller;
      if (lastBuilder !== operation.caller) this.#counters.add("build continued by another instance");
      this.#builders.set(index.tag, operation.caller);
    } else if (value === null && entries.has(key)) {
      const isOwn = (operation.input as Change).writes.some(({ id }) => id === entries.get(key));
      demand(isOwn, "a write has deleted the entry of another record", key, operation.input);
    }
    if (value === null) entries.delete(key);
    else entries.set(key, value);
  }

  #checkCatalog(before: readonly Index[], after: readonly Index[], { operation }: Transaction): void {
    for (const { tag, ready } of after) {
      if (before.some((old) => old.tag === tag)) continue;
      demand(!ready && !this.#entries.has(tag), "a dropped index has returned, or a new one is ready", tag);
      this.#entries.set(tag, new Map());
    }
    for (const old of before.filter(({ ready }) => ready)) {
      const successor = after.find((index) => index.ready && isSameIndex(index, old));
      if (successor?.tag === old.tag) continue;
      const isUnused = operation.input.kind === "sync" &&
        !operation.caller.declared.some((one) => isSameIndex(one, old));
      demand(successor !== undefined || isUnused, "a ready index was dropped without a prune", old);
      this.#counters.add(successor === undefined ? "index pruned" : "index rebuilt");
    }
  }

  #checkStore({ records, indexes }: State, { operation: { input } }: Transaction): void {
    demand(isDeepStrictEqual(this.#storedRecords, records), "the stored records are wrong", input);
    for (const index of indexes.filter(({ ready }) => ready)) {
      const duplicates = duplicatesIn(records, index);
      demand(duplicates.length === 0, "a ready unique index has duplicates", index, duplicates);
      const entries = this.#entries.get(index.tag)!;
      const found = [...entries.keys()].sort().map((key) => entries.get(key));
      const expected = select(records.values(), index.fields).map(({ doc }) => doc.id);
      demand(String(found) === String(expected), "a ready index has wrong entries", index, { found, expected });
    }
  }
}
