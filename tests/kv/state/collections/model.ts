/**
 * A seeded model test of collections in the state machine. It mixes all writers, builds, lifetimes, full stores, the
 * switch to cluster version 11 and snapshots. After each command, the indexes and their queries must equal a scan, which
 * knows nothing of how keys are encoded. It runs on every runtime.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { Operation } from "../../../../kv/operations/mod.ts";
import type { WriteStep } from "../../../../kv/operations/steps.ts";
import { type Definition, encodeValue, specOf } from "../../../../kv/state/collections/index_keys.ts";
import { isDerived } from "../../../../kv/state/collections/internal_keys.ts";
import { firstVersions } from "../../../../kv/legacy/versions.ts";
import { parseRefusal } from "../../../../kv/state/collections/refusals.ts";
import type { Outcome } from "../../../../kv/state/store.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { shrinkThresholds } from "../../../support/thresholds.ts";
import { by, declaration, Driver, listOf, oldCatalog, put, remove, transaction, uniqueBy } from "./driver.ts";

type Scalar = number | null;
interface Row {
  readonly id: string;
  readonly values: readonly Scalar[];
}

const definitions = [uniqueBy("e"), by("t", "n"), by("a[]"), uniqueBy("u[]")];
const catalogKey = "c@meta/catalog";

function generatorOf(random: SeededRandom, driver: Driver): () => Operation {
  const below = (bound: number): number => random.integer(bound);
  const oneOf = <Item>(...makers: (() => Item)[]): Item => random.pick(makers)();
  const reserved = (): string => random.pick([...driver.keys("c@"), catalogKey, "c@i/t0/n8#", "c@i/x", "c@meta/x"]);
  const key = (): string =>
    random.chance(0.9) ? `c/${below(12)}` : oneOf(reserved, () => random.pick(["c/1/x", "c/1/y", "c/", "c@x", "d"]));
  const value = (): string | Uint8Array => {
    if (random.chance(0.03)) return random.pick(["5", "[]", "{", '{"e":{}}', '{"a":[[]]}', new Uint8Array(1)]);
    const e = random.chance(0.8) ? below(60) : null;
    return JSON.stringify({
      e,
      t: below(3),
      n: below(5) - 2,
      a: listOf(below(3), () => below(4)),
      u: [below(99), 99 + below(99)],
    });
  };
  const some = (): Definition[] => definitions.filter(() => random.chance(0.6));
  let lease = 1;
  const write = (): WriteStep =>
    random.chance(0.4) ? { kind: "put", key: key(), value: value() } : oneOf<WriteStep>(
      () => remove(key()),
      () => remove(key()),
      () => ({ kind: "putWithTtl", key: key(), value: value(), ttlMs: 1 + below(40) }),
      () => ({ kind: "putWithTtl", key: key(), value: value(), ttlMs: 1 + below(40) }),
      () => ({ kind: "putKeepingTtl", key: key(), value: value() }),
      () => ({ kind: "putWithLease", key: key(), value: value(), lease }),
      () => ({ kind: "expire", key: key(), ttlMs: 1 + below(40) }),
      () => ({ kind: "persist", key: key() }),
      () =>
        oneOf<WriteStep>(
          () => ({ kind: "append", key: key(), value: " " }),
          () => ({ kind: "increment", key: key(), by: 1 }),
        ),
    );
  const writes = (): WriteStep[] => listOf(1 + below(4), write);
  const putCatalog = () => put(catalogKey, oldCatalog(...some().map((one) => ({ ...one, ready: random.chance(0.7) }))));
  const swap = (): Operation => {
    const [one, other] = [key(), key()];
    const copy = (from: string, to: string): WriteStep => ({
      kind: "put",
      key: to,
      value: driver.store.read(from).value,
    });
    return transaction([copy(one, other), copy(other, one)]);
  };
  const asOldClient = (): Operation => {
    const version = driver.store.versionOf(catalogKey);
    const entry = put(`c@i/t${below(2)}/${encodeValue(below(60))}`, String(below(12)));
    const last = oneOf<WriteStep>(write, putCatalog, () => remove(reserved()));
    return transaction([write(), entry, last], [{ kind: "version", key: catalogKey, version }]);
  };
  const grant = (): Operation => {
    lease = driver.sequence + 1;
    return { kind: "grantLease", ttlMs: 100 };
  };
  const rare = (): Operation =>
    oneOf<Operation>(
      () => declaration("c", some(), random.pick(["add", "add", "add", "prune", "drop"])),
      () => declaration("c", some()),
      () => ({ kind: "deletePrefix", prefix: random.pick(["c", "c/", "c/1", "c@", "c@i/t0/"]), limit: 1 + below(20) }),
      () => random.chance(0.5) ? putCatalog() : transaction([write(), putCatalog(), write()]),
      () => oneOf<Operation>(grant, () => ({ kind: "revokeLease", lease })),
    );
  const leader = (): Operation => random.pick(driver.machine.expiryOperations(driver.nowMs));
  const build = (): Operation => ({ kind: "buildIndexes", key: "c/" });
  return () =>
    oneOf<Operation>(
      ...[write, write, write, rare, build, build, build, swap, asOldClient],
      () => driver.machine.nextExpiryMs(driver.nowMs) <= driver.nowMs && random.chance(0.3) ? leader() : build(),
      () => transaction(writes()),
      () => ({
        kind: "txn",
        comparisons: [],
        then: [...writes(), { kind: "get", key: key() }],
        else: [],
        hasFallback: false,
      }),
      () => ({ kind: "rename", key: key(), to: key() }),
      () => ({ kind: "putIfVersion", key: key(), value: value(), version: 0 }),
    );
}

/** Returns the ids of the records that have not expired. */
function liveIds(driver: Driver): string[] {
  const isLive = (key: string): boolean => driver.machine.state.live.versionOf(key) > 0;
  return driver.keys("c/").filter((key) => /^c\/[^/]+$/.test(key) && isLive(key)).map((key) => key.slice(2));
}

function rowsOf({ fields }: Definition, id: string, json: unknown): Row[] {
  const doc = JSON.parse(json as string);
  const [first] = fields;
  if (!first.endsWith("[]")) return [{ id, values: fields.map((field) => doc[field] ?? null) }];
  return [...new Set<Scalar>(doc[first.slice(0, -2)])].map((value) => ({ id, values: [value] }));
}

function scan(driver: Driver, index: Definition): Row[] {
  const order = (value: Scalar): number => value ?? -1e9;
  const rows = liveIds(driver).flatMap((id) => rowsOf(index, id, driver.store.read(`c/${id}`).value));
  return rows.sort((left, right) =>
    left.values.map((value, at) => order(value) - order(right.values[at])).find((difference) => difference !== 0) ?? 0
  );
}

function hasDuplicate(rows: readonly Row[]): boolean {
  const values = rows.map(({ values }) => values[0]).filter((value) => value !== null);
  return new Set(values).size < values.length;
}

function checkQueries(driver: Driver, random: SeededRandom): number {
  const { store, expiries, leases } = driver.machine.state;
  const check = (index: Definition | null, bounds: { from: string; to: string | null }, ids: string[]): void => {
    const reverse = random.chance(0.5);
    const limit = 1 + random.integer(6);
    assert.deepEqual(driver.ids("c", index, { ...bounds, limit, reverse }), reverse ? ids.toReversed() : ids);
    assert.equal(driver.count("c", index, bounds), ids.length);
    const count = ids.length + random.integer(2);
    const comparison = { kind: "records", key: "c/", index: index ? specOf(index) : "", ...bounds, count } as const;
    const context = { sequence: driver.sequence, clusterTimeMs: driver.nowMs };
    // An expired key "c/" would be deleted, but only on this replica.
    if (expiries.expiryOf("c/") !== 0) return;
    assert.equal(driver.machine.apply(transaction([], [comparison]), context), Number(count === ids.length));
  };
  check(null, { from: "", to: null }, liveIds(driver));
  check(null, { from: "1", to: "5" }, liveIds(driver).filter((id) => id >= "1" && id < "5"));
  const indexes = driver.catalog("c")?.indexes ?? [];
  for (const index of definitions) {
    const tag = indexes.find((one) => one.kept && specOf(one) === specOf(index))?.tag;
    if (tag === undefined) {
      assert.deepEqual(driver.query("c", index), { kind: "noIndex" });
      continue;
    }
    const rows = scan(driver, index);
    assert(!(index.unique && hasDuplicate(rows)), "a unique value occurs twice");
    check(index, { from: "", to: null }, rows.map(({ id }) => id));
    const from = random.integer(3);
    const to = from + random.integer(40);
    const inside = rows.filter(({ values: [value] }) => value !== null && value >= from && value < to);
    check(index, { from: encodeValue(from)!, to: encodeValue(to) }, inside.map(({ id }) => id));
    for (const key of driver.keys(`c@i/${tag}/`)) {
      assert(store.versionOf(`c/${store.read(key).value}`) > 0, `${key} has no record`);
      assert.equal(expiries.expiryOf(key) + leases.leaseOf(key), 0, `${key} has a lifetime`);
    }
  }
  return indexes.filter(({ kept }) => kept).length;
}

/** Describes all that a refused command must leave as it was. */
function liveState({ machine: { state: { live, expiries, leases } } }: Driver): unknown {
  return Array.from(live.entries.range("c/", "c0"), ([key, { version, hash }]) => {
    return [key, version, hash, expiries.expiryOf(key), leases.leaseOf(key)];
  });
}

/** Once all indexes are kept, puts are refused as "taken" only for a real duplicate. */
function checkTaken(driver: Driver, operation: Operation): void {
  const indexes = driver.catalog("c")?.indexes ?? [];
  const values = new Map<string, unknown>();
  for (const step of operation.kind === "transaction" ? operation.then : [operation]) {
    if (step.kind !== "put" || !/^c\/\d+$/.test(step.key) || !indexes.every(({ kept }) => kept)) return;
    values.set(step.key.slice(2), step.value);
  }
  const rowsAfter = (index: Definition): Row[] => [
    ...scan(driver, index).filter(({ id }) => !values.has(id)),
    ...[...values].flatMap(([id, value]) => rowsOf(index, id, value)),
  ];
  assert(indexes.some((index) => index.unique && hasDuplicate(rowsAfter(index))), "a free value was refused");
}

function nameOf(outcome: Outcome): string {
  if (typeof outcome === "number" || outcome.kind === "results") return "done";
  if (outcome.kind === "refused") return parseRefusal(outcome.message)?.code ?? outcome.message;
  return "reason" in outcome ? outcome.reason : outcome.kind;
}

/** Runs one seed, and adds what happened to `seen`. Returns a hash of the final state. */
export function runModel(seed: number, commands: number, seen = new Map<string, number>()): string {
  const random = new SeededRandom(seed);
  using _thresholds = shrinkThresholds(random, seed % 2 === 0 ? 0.7 : 0);
  const note = (name: string, count = 1): unknown => seen.set(name, (seen.get(name) ?? 0) + count);
  const driver = new Driver(10, { maxBytes: seed % 3 === 0 ? 9_000 : 1e9 });
  const next = generatorOf(random, driver);
  const version = seed % 4 < 2 ? 11 : currentVersion;
  const switchAt = random.integer(60);
  let twin = driver.restarted();
  for (let at = 0; at < commands; at++) {
    if (at === switchAt) { for (const one of [driver, twin]) one.switchTo(version); }
    const operation = next();
    if (at < switchAt && operation.kind.endsWith("Indexes")) continue;
    if (random.chance(0.02)) twin = driver.restarted();
    const { store, expiries } = driver.machine.state;
    const before = { live: liveState(driver), hash: store.hash(), digest: driver.machine.newerDigest() };
    const { changeCount, bytes } = store;
    const hadExpired = expiries.countExpired(driver.nowMs) > 0;
    const outcome = driver.apply(operation);
    try {
      assert.deepEqual(twin.apply(operation), outcome);
      assert.deepEqual([twin.store.hash(), twin.store.bytes], [store.hash(), store.bytes]);
      const name = nameOf(outcome);
      note(name);
      if (name !== "done") assert.deepEqual(liveState(driver), before.live);
      if (name !== "done" && !hadExpired) {
        const after = [store.hash(), driver.machine.newerDigest(), store.changeCount];
        assert.deepEqual(after, [before.hash, before.digest, changeCount]);
      }
      if (name === "taken") checkTaken(driver, operation);
      const mayExceedQuota = operation.kind.endsWith("Indexes") || JSON.stringify(operation).includes(catalogKey);
      assert(mayExceedQuota || store.bytes <= Math.max(bytes, store.quotaBytes), "the quota is exceeded");
      const ms = random.integer(3);
      for (const one of [driver, twin]) one.wait(ms);
      if (at < switchAt) continue;
      note("kept", checkQueries(driver, random));
      const catalog = driver.catalog("c");
      for (const { code } of catalog?.failures ?? []) note(`build: ${code}`);
      for (const { tag, kept, failure } of catalog?.indexes ?? []) {
        if (tag.length === 2 && (kept || failure)) note(kept ? "adopted" : "not adopted");
      }
    } catch (cause) {
      throw new Error(`seed ${seed}, command ${at}: ${JSON.stringify([operation, outcome])}`, { cause });
    }
  }
  // No build is abandoned, and none leaves anything behind.
  driver.lead();
  const indexes = driver.catalog("c")?.indexes;
  assert(indexes?.every(({ kept, failure }) => kept || failure) ?? true, `seed ${seed}: a build is unfinished`);
  for (const key of indexes === undefined ? [] : driver.keys("c@i/")) {
    if (version >= firstVersions.sparesForeignKeys && !isDerived(key, driver.store.read(key).value)) continue;
    assert(indexes?.some(({ tag }) => key.startsWith(`c@i/${tag}/`)), `seed ${seed}: ${key} is left over`);
  }
  checkQueries(driver, random);
  return `${driver.store.hash()} ${driver.machine.newerDigest()}`;
}
