/**
 * Drives a {@link KvMachine} directly, for the tests and benchmarks of collections. It runs on every runtime.
 *
 * @module
 */
import assert from "node:assert/strict";
import { KvMachine, type KvMachineOptions } from "../../../../kv/machine/machine.ts";
import type { DeclareIndexes } from "../../../../kv/operations/collections.ts";
import type { Delete, Put } from "../../../../kv/operations/keys.ts";
import type { Operation } from "../../../../kv/operations/mod.ts";
import type { RecordsQuery } from "../../../../kv/operations/records.ts";
import type { WriteStep } from "../../../../kv/operations/steps.ts";
import type { Comparison } from "../../../../kv/operations/transaction.ts";
import { type Catalog, parseCatalog } from "../../../../kv/state/collections/catalog.ts";
import { type Definition, specOf } from "../../../../kv/state/collections/index_keys.ts";
import type { Outcome } from "../../../../kv/state/store.ts";
import { endOfPrefix } from "../../../../kv/values.ts";
import { currentVersion } from "../../../../raft/core/version.ts";

export const by = (...fields: string[]): Definition => ({ fields, unique: false });
export const uniqueBy = (...fields: string[]): Definition => ({ fields, unique: true });

export function listOf<Item>(length: number, item: (at: number) => Item): Item[] {
  return Array.from({ length }, (_, at) => item(at));
}

/** A string is stored as it is, and anything else as JSON. */
export const put = (key: string, value: unknown): Put => (
  { kind: "put", key, value: typeof value === "string" ? value : JSON.stringify(value) }
);

export const remove = (key: string): Delete => ({ kind: "delete", key });

export const transaction = (then: readonly WriteStep[], comparisons: readonly Comparison[] = []): Operation => (
  { kind: "transaction", comparisons, then, else: [] }
);

export function declaration(
  name: string,
  indexes: readonly Definition[],
  change: DeclareIndexes["change"] = "add",
): DeclareIndexes {
  return { kind: "declareIndexes", key: `${name}/`, indexes: JSON.stringify(indexes), change };
}

/** The catalog of a client of release 0.15. The tags are "t0", "t1" and so on. */
export const oldCatalog = (...indexes: (Definition & { ready?: boolean })[]): string =>
  JSON.stringify({ format: 1, indexes: indexes.map((index, at) => ({ tag: `t${at}`, ready: true, ...index })) });

export class Driver {
  readonly machine: KvMachine;
  readonly #options: KvMachineOptions;
  #version: number;
  sequence = 0;
  nowMs = 1;

  constructor(version = currentVersion, options: KvMachineOptions = {}) {
    this.#options = options;
    this.#version = version;
    this.machine = new KvMachine(options);
    this.machine.usesVersion(version);
    this.machine.bootstrapped(0);
    if (!this.store.keepsVersions) this.apply({ kind: "keepVersions", above: 0 });
  }

  get store(): KvMachine["state"]["store"] {
    return this.machine.state.store;
  }

  switchTo(version: number): void {
    this.#version = version;
    this.machine.usesVersion(version);
  }

  apply(operation: Operation): Outcome {
    return this.machine.apply(operation, { sequence: ++this.sequence, clusterTimeMs: this.nowMs });
  }

  /** Applies operations that must succeed. */
  run(...operations: Operation[]): void {
    for (const operation of operations) {
      const outcome = this.apply(operation);
      assert(typeof outcome === "number", `${operation.kind}: ${JSON.stringify(outcome)}`);
    }
  }

  /** Advances the time of the log. */
  wait(ms: number): void {
    this.nowMs += ms;
    this.run(remove("no key"));
  }

  /** Applies what a leader would propose, until nothing is due. Returns the number of batches. */
  lead(): number {
    let batches = 0;
    for (; this.machine.nextExpiryMs(this.nowMs) <= this.nowMs; batches++) {
      assert(batches < 100_000, "the leader's work does not end");
      this.run(...this.machine.expiryOperations(this.nowMs));
    }
    return batches;
  }

  /** Declares indexes, and builds them. */
  declare(name: string, ...indexes: Definition[]): void {
    this.run(declaration(name, indexes));
    while (this.apply({ kind: "buildIndexes", key: `${name}/` }) === 1);
  }

  catalog(name: string): Catalog | null {
    return parseCatalog(this.store.read(`${name}@meta/catalog`).value);
  }

  /** Includes expired keys. */
  keys(prefix = ""): string[] {
    return Array.from(this.store.entries.range(prefix, endOfPrefix(prefix)), ([key]) => key);
  }

  query(name: string, index: Definition | null, more: Partial<RecordsQuery> = {}): ReturnType<KvMachine["query"]> {
    const all = { key: `${name}/`, index: index ? specOf(index) : "", from: "", to: null, cursor: null };
    return this.machine.query({ kind: "records", ...all, limit: 1_000, reverse: false, ...more });
  }

  /** Returns the ids of all pages; null if the index is not kept. */
  ids(name: string, index: Definition | null, more: Partial<RecordsQuery> = {}): string[] | null {
    const ids: string[] = [];
    for (let cursor = null;;) {
      const page = this.query(name, index, { ...more, cursor });
      if (!("kind" in page) || page.kind !== "range") return null;
      ids.push(...page.entries.map(({ key }) => key.slice(name.length + 1)));
      if (page.cursor === null) return ids;
      assert.notEqual(page.cursor, cursor, "the pages do not advance");
      cursor = page.cursor;
    }
  }

  count(name: string, index: Definition | null, more: Partial<RecordsQuery> = {}): number | null {
    const answer = this.query(name, index, { ...more, limit: 0 });
    return "count" in answer ? answer.count : null;
  }

  /** Returns a replica that has restarted from a snapshot. As in a node, it learns the version after the restore. */
  restarted(): Driver {
    const copy = new Driver(currentVersion, this.#options);
    const restoring = copy.machine.restoring();
    for (const slice of this.machine.snapshot()) restoring.push(slice);
    restoring.end(this.sequence);
    copy.switchTo(this.#version);
    return Object.assign(copy, { sequence: this.sequence, nowMs: this.nowMs });
  }
}
