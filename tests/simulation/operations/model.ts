/**
 * What the store must hold under one client's prefix. Only that client writes there, one call at a time, so the model
 * predicts every answer. The model shares no code with the store.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { largestNumber, maxResultBytes, maxValueBytes } from "../../../kv/limits.ts";
import type { PrefixSize, RangeEntry } from "../../../kv/operations/answers.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import type { AsSent } from "../../support/operations.ts";
import type { ReadStep, Step } from "../../../kv/operations/steps.ts";
import type { Comparison } from "../../../kv/operations/transaction.ts";
import type { StepResult } from "../../../kv/state/results.ts";
import type { Value } from "../../../kv/values.ts";
import { truncate } from "../../../raft/common/encoding/truncate.ts";
import { Violation } from "../checks/violation.ts";

/** The TTLs of the model's keys are multiples of this. */
export const dayMs = 86_400_000;

/** The operations that write keys. */
export type KeyOperation = Extract<
  AsSent<Operation>,
  { readonly key: string } | { readonly kind: "transaction" | "txn" | "deletePrefix" | "revokeLease" }
>;

/** The number that an operation returns, or the name of its failure. */
export type Result = number | string;

interface Entry {
  readonly value: Value;
  /** The id of the key's lease, or 0 if it has no lease. */
  readonly lease: number;
  /**
   * The key's TTL in milliseconds, or 0 if it has none. Every TTL is longer than a run, so no key of the model expires.
   */
  readonly ttlMs: number;
  /**
   * The key's version. Until the store has reported it, this is only a lower bound and `isExact` is false. A new key
   * starts above the highest version of any deleted key, and the model does not know what other clients have deleted.
   */
  version: number;
  isExact: boolean;
}

/** A key and its value after a write. The value is null if the key was deleted. */
export type Change = readonly [key: string, value: Value | null];

/** Selects keys as a range does. */
export interface Selection {
  readonly prefix: string;
  readonly from?: string;
  readonly to?: string | null;
  readonly cursor?: string | null;
  readonly reverse?: boolean;
}

/** Throws a {@link Violation} of `check` unless both values have the same content. */
export function expectSame(actual: unknown, expected: unknown, what: string, check = "linearizability"): void {
  const [found, wanted] = [actual, expected].map((item) =>
    JSON.stringify(item, (_, part) => part instanceof Uint8Array ? { hex: Buffer.from(part).toString("hex") } : part)
  );
  if (found === wanted) return;
  const shown = (text = "undefined"): string => truncate(text.replace(/(.{1,5}?)\1{20,}/gu, "$1…"), 400);
  throw new Violation(check, `${what} is ${shown(found)}, expected ${shown(wanted)}`);
}

export class Model {
  /** The ids of the client's live leases. */
  readonly leases = new Set<number>();
  /** The client's non-expiring keys in the `Deno.openKv` table. */
  readonly table = new Map<string, Uint8Array>();
  /** The fencing tokens of the locks that the client holds, by name. */
  readonly locks = new Map<string, number>();
  /** All changes so far. An operation adds at most one change per key, even if it writes that key several times. */
  readonly changes: Change[] = [];
  #entries = new Map<string, Entry>();
  /** For each step of the latest transaction: its result without versions, and the entries that it reports. */
  #steps: { readonly result: object; readonly entries: readonly (readonly [string, Entry | undefined])[] }[] = [];
  /** A lower bound on the last version of each deleted key. */
  #deletedVersions = new Map<string, number>();

  /** Returns a key's entry; undefined if it is missing. */
  entry(key: string): Readonly<Entry> | undefined {
    return this.#entries.get(key);
  }

  /** Returns the selected keys, in order. */
  keys({ prefix, from = "", to = null, cursor = null, reverse = false }: Selection): string[] {
    const keys = [...this.#entries.keys()].sort().filter((key) =>
      key.startsWith(prefix) && key >= from && (to === null || key < to) &&
      (cursor === null || (reverse ? key < cursor : key > cursor))
    );
    return reverse ? keys.reverse() : keys;
  }

  /** Returns the expected result of `sizes`, ordered by prefix. */
  sizes(prefix: string, separators: string, cursor: string | null): PrefixSize[] {
    const groups = new Map<string, PrefixSize>();
    for (const key of this.keys({ prefix, cursor })) {
      const rest = [...key.slice(prefix.length)];
      const end = rest.findIndex((character) => [...separators].includes(character));
      const name = prefix + rest.slice(0, end + 1).join("");
      const { keys, bytes } = groups.get(name) ?? { keys: 0, bytes: 0 };
      const size = Buffer.byteLength(key) + Buffer.byteLength(this.entry(key)?.value ?? "") + 48;
      groups.set(name, { prefix: name, keys: keys + 1, bytes: bytes + size });
    }
    return [...groups.values()].sort(byPrefix);
  }

  /** Checks a version that the store has reported, and remembers it. */
  observeVersion(key: string, version: number): void {
    const entry = this.#entries.get(key);
    const what = `the version of ${JSON.stringify(truncate(key, 20))}`;
    if (entry === undefined || entry.isExact) return expectSame(version, entry?.version ?? 0, what);
    if (version < entry.version) {
      throw new Violation(
        "key-versions",
        `${what} is ${version}, but the key has had versions up to ${entry.version - 1}`,
      );
    }
    entry.version = version;
    entry.isExact = true;
  }

  /**
   * Checks the time that a key has left, which is 0 if it does not expire. For a key with a lease, checks only that
   * some time is left.
   */
  observeTtl(key: string, remainingMs: number): void {
    const { lease = 0, ttlMs = 0 } = this.entry(key) ?? {};
    const what = `the TTL of ${JSON.stringify(truncate(key, 20))}`;
    if (lease !== 0) return expectSame(remainingMs > 0, true, `whether there is ${what}`, "lease");
    expectSame(Math.ceil(remainingMs / dayMs), ttlMs / dayMs, `${what} in days`, "lease");
  }

  /** Checks that `entries` are exactly these keys, with their values and versions. */
  observe(entries: readonly RangeEntry[], keys: readonly string[], keysOnly = false, check?: string): void {
    const expected = keys.map((key) => [key, keysOnly ? "" : this.entry(key)?.value ?? ""]);
    expectSame(entries.map(({ key, value }) => [key, value]), expected, "what was read", check);
    for (const { key, version } of entries) this.observeVersion(key, version);
  }

  /** Checks the results of the latest transaction. A version is checked if no later step has changed its key. */
  observeSteps(results: readonly StepResult[]): void {
    const withoutVersions = results.map((result) =>
      result.kind === "range"
        ? { ...result, entries: result.entries.map(({ key, value }) => ({ key, value })) }
        : { ...result, version: undefined }
    );
    expectSame(withoutVersions, this.#steps.map(({ result }) => result), "the list of results");
    for (const [at, result] of results.entries()) {
      const reported = result.kind === "range" ? result.entries : "version" in result ? [result] : [];
      for (const [position, { version }] of reported.entries()) {
        const [key = "", entry] = this.#steps[at]?.entries[position] ?? [];
        if (entry === this.entry(key)) this.observeVersion(key, version);
      }
    }
  }

  /**
   * Executes an operation. A version in the result is only a lower bound. If the operation compares a key's version,
   * the model must know that version exactly, so call {@link observeVersion} first.
   */
  apply(operation: KeyOperation): Result {
    const [entries, deletedVersions] = [new Map(this.#entries), new Map(this.#deletedVersions)];
    const result = this.#execute(operation);
    if (typeof result === "string") [this.#entries, this.#deletedVersions] = [entries, deletedVersions];
    for (const key of new Set([...entries.keys(), ...this.#entries.keys()])) {
      if (entries.get(key)?.version !== this.entry(key)?.version) {
        this.changes.push([key, this.entry(key)?.value ?? null]);
      }
    }
    return result;
  }

  #execute(operation: KeyOperation): Result {
    switch (operation.kind) {
      case "put":
        return this.#set(operation.key, operation.value, 0);
      case "putWithLease":
        return this.leases.has(operation.lease)
          ? this.#set(operation.key, operation.value, operation.lease)
          : "unknownLease";
      case "putWithTtl":
        return this.#set(operation.key, operation.value, 0, operation.ttlMs);
      case "putIfVersion":
      case "putIfVersionWithTtl": {
        const ttlMs = "ttlMs" in operation ? operation.ttlMs : 0;
        const version = this.entry(operation.key)?.version ?? 0;
        if (version === operation.version) return this.#set(operation.key, operation.value, 0, ttlMs);
        return version === 0 ? "noKey" : "versionMismatch";
      }
      case "append":
        return this.#append(operation.key, operation.value);
      case "increment":
        return this.#increment(operation.key, operation.by);
      case "incrementWithTtl":
        if (this.entry(operation.key) !== undefined) return this.#increment(operation.key, operation.by);
        this.#set(operation.key, String(operation.by), 0, operation.ttlMs);
        return operation.by;
      case "putKeepingTtl": {
        const { lease = 0, ttlMs = 0 } = this.entry(operation.key) ?? {};
        return this.#set(operation.key, operation.value, lease, ttlMs);
      }
      case "expire":
      case "persist":
        return this.#setTtl(operation.key, "ttlMs" in operation ? operation.ttlMs : 0);
      case "delete":
        return this.#delete([operation.key]);
      case "deletePrefix":
        return this.#delete(this.keys(operation).slice(0, operation.limit));
      case "revokeLease":
        if (!this.leases.delete(operation.lease)) return "unknownLease";
        return this.#delete(
          [...this.#entries].filter(([, { lease }]) => lease === operation.lease).map(([key]) => key),
        );
      case "rename": {
        const entry = this.entry(operation.key);
        if (entry === undefined) return "noKey";
        if (operation.to === operation.key) return entry.version;
        const version = this.#set(operation.to, entry.value, entry.lease, entry.ttlMs);
        this.#delete([operation.key]);
        return version;
      }
      case "transaction":
      case "txn": {
        const holds = operation.comparisons.every((comparison) => this.#holds(comparison));
        return this.#runSteps(holds ? operation.then : operation.else) ?? Number(holds);
      }
      case "declareIndexes":
      case "buildIndexes":
        throw new Error(`${operation.kind} belongs to the workload in tests/simulation/collections/`);
      default: {
        const { kind } = operation satisfies never as Operation;
        throw new Error(`add a case for ${kind} to Model in tests/simulation/operations/model.ts`);
      }
    }
  }

  /** Returns the name of the failure, or null if all steps succeed. */
  #runSteps(steps: readonly Step[]): string | null {
    this.#steps = [];
    let freeBytes = maxResultBytes;
    for (const step of steps) {
      if (step.kind === "get" || step.kind === "range") {
        freeBytes = this.#read(step, freeBytes);
        if (freeBytes < 0) return "resultTooLarge";
        continue;
      }
      const number = this.#execute(step as AsSent<typeof step>);
      if (typeof number === "string") return number;
      const kind = step.kind === "persist" ? "expire" : step.kind.replace(/[A-Z].*/, "");
      const fields = kind === "increment"
        ? { value: number }
        : /delete|expire/.test(kind)
        ? { existed: number === 1 }
        : {};
      this.#steps.push({ result: { kind, ...fields }, entries: [[step.key, this.entry(step.key)]] });
    }
    return null;
  }

  /** Executes a read, and returns how many of `freeBytes` are left. */
  #read(step: ReadStep, freeBytes: number): number {
    const valueOf = (key: string): Value => "keysOnly" in step && step.keysOnly ? "" : this.entry(key)?.value ?? "";
    if (step.kind === "get") {
      this.#steps.push({
        result: { kind: "get", value: valueOf(step.key) },
        entries: [[step.key, this.entry(step.key)]],
      });
      return freeBytes - Buffer.byteLength(valueOf(step.key));
    }
    const all = this.keys(step);
    const keys: string[] = [];
    for (const key of all.slice(0, step.limit)) {
      const bytes = Buffer.byteLength(key) + Buffer.byteLength(valueOf(key)) + 16;
      if (bytes > freeBytes && keys.length > 0) break;
      freeBytes -= bytes;
      keys.push(key);
    }
    const cursor = keys.length < all.length ? keys.at(-1) : null;
    const result = { kind: "range", entries: keys.map((key) => ({ key, value: valueOf(key) })), cursor };
    this.#steps.push({ result, entries: keys.map((key) => [key, this.entry(key)]) });
    return freeBytes;
  }

  #setTtl(key: string, ttlMs: number): number {
    const entry = this.entry(key);
    if (entry !== undefined) this.#entries.set(key, { ...entry, lease: 0, ttlMs });
    return Number(entry !== undefined);
  }

  #holds(comparison: Comparison): boolean {
    if (comparison.kind === "lock") return this.locks.get(comparison.lock) === comparison.token;
    if (comparison.kind === "records") throw new Error("this model has no collections");
    const entry = this.entry(comparison.key);
    if (comparison.kind === "version") return (entry?.version ?? 0) === comparison.version;
    return typeof entry?.value === typeof comparison.value &&
      Buffer.from(entry?.value ?? "").equals(Buffer.from(comparison.value));
  }

  #append(key: string, suffix: Value): Result {
    const { value, lease, ttlMs } = this.entry(key) ?? { value: suffix.slice(0, 0), lease: 0, ttlMs: 0 };
    if (typeof value !== typeof suffix) return "wrongType";
    const joined = Buffer.concat([Buffer.from(value), Buffer.from(suffix)]);
    if (joined.length > maxValueBytes) return "valueTooLarge";
    return this.#set(key, typeof value === "string" ? value + suffix : new Uint8Array(joined), lease, ttlMs);
  }

  #increment(key: string, by: number): Result {
    const { value, lease, ttlMs } = this.entry(key) ?? { value: "", lease: 0, ttlMs: 0 };
    if (typeof value !== "string" || !/^(-?\d{1,40})?$/.test(value)) return "notANumber";
    const sum = Number(value) + by;
    if (Math.abs(sum) > largestNumber) return "outOfRange";
    this.#set(key, String(sum), lease, ttlMs);
    return sum;
  }

  #set(key: string, value: Value, lease: number, ttlMs = 0): number {
    const before = this.entry(key) ?? { version: this.#deletedVersions.get(key) ?? 0, isExact: false };
    this.#entries.set(key, { value, lease, ttlMs, version: before.version + 1, isExact: before.isExact });
    return before.version + 1;
  }

  #delete(keys: readonly string[]): number {
    let count = 0;
    for (const key of keys) {
      const entry = this.entry(key);
      if (entry === undefined) continue;
      this.#deletedVersions.set(key, entry.version);
      this.#entries.delete(key);
      count++;
    }
    return count;
  }
}

/** Orders sizes by their prefixes. */
export function byPrefix(left: PrefixSize, right: PrefixSize): number {
  return left.prefix < right.prefix ? -1 : 1;
}
