import { assert, assertEquals, assertThrows } from "@std/assert";
import type { FoundAnswer, KvAnswer } from "../../../../kv/operations/answers.ts";
import { type FindQuery, formatPlan, parsePlan } from "../../../../kv/operations/plans.ts";
import { encodeValue, type IndexValue, specOf } from "../../../../kv/state/collections/index_keys.ts";
import { type FieldCondition, type Plan, PreparedPlan } from "../../../../kv/state/query/plan.ts";
import { Slab } from "../../../../kv/state/packed/slab.ts";
import { ShapeError } from "../../../../raft/common/encoding/fields.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { seeds } from "../../../support/seeds.ts";
import { setThresholds, shrinkThresholds } from "../../../support/thresholds.ts";
import { by, Driver, listOf, put, remove, uniqueBy } from "../collections/driver.ts";

const all: Plan = {
  index: "",
  prefixes: [""],
  from: "",
  to: null,
  where: [],
  select: null,
  reverse: false,
  after: null,
  limit: 1_000,
};

const findOf = (plan: Plan, stage: FindQuery["stage"] = "first"): FindQuery => (
  { kind: "find", key: "c/", plan: formatPlan(plan), atLogTime: false, stage, id: 0 }
);

/** Starts a long poll. `answer` is undefined until it ends. */
function poll({ machine }: Driver, plan: Plan, waitMs = 1_000) {
  const query = findOf(plan, "long");
  const result = { answer: undefined as KvAnswer | null | undefined, isWanted: true };
  const waiter = { waitMs, answer: (found: KvAnswer | null) => result.answer = found, isWanted: () => result.isWanted };
  assert(machine.waiting.wait(query, waiter, machine.query(query)));
  return result;
}

/** Runs one callback of `after(0)` at a time, which is one turn of the event loop. */
class TurnClock extends ManualClock {
  override after(delayMs: number, callback: () => void): ReturnType<ManualClock["after"]> {
    return super.after(Math.max(1, delayMs), callback);
  }
}

const values: IndexValue[] = [null, false, true, -1, 0, 2.5, "", "a", "a#", "ab", "é"];
const indexes = [by("a", "b"), by("tags[]", "a"), by("a", "tags[]"), by("tags[]"), uniqueBy("a", "n"), by("home.city")];

function write(driver: Driver, random: SeededRandom): void {
  const key = `c/${random.pick(["", "é", "#"])}${random.integer(12)}`;
  const tags = random.chance(0.1) ? random.pick(values) : listOf(random.integer(5), () => random.pick(values));
  const n = random.chance(0.3) ? null : random.integer(50);
  const doc = {
    a: random.pick(values.slice(0, 4)),
    b: random.pick(values),
    n,
    tags,
    home: { city: random.pick(values) },
  };
  const written = put(key, Object.fromEntries(Object.entries(doc).filter(() => random.chance(0.9))));
  if (random.chance(0.1)) driver.apply(remove(key));
  else driver.apply(random.chance(0.2) ? { ...written, kind: "putWithTtl", ttlMs: 1 + random.integer(40) } : written);
  driver.wait(1);
}

function randomPlan(random: SeededRandom, driver: Driver): Plan {
  const index = random.pick([null, ...indexes]);
  const fixedCount = random.integer((index?.fields.length ?? 0) + 1);
  let prefixes = [""];
  for (let at = 0; at < fixedCount; at++) {
    const parts = values.filter(() => random.chance(0.6)).map(encodeValue);
    prefixes = prefixes.flatMap((prefix) => parts.map((part) => prefix + part));
  }
  const where = listOf(random.pick([0, 0, 1, 1, 2]), (): FieldCondition => {
    const operator = random.pick(["in", "notIn", "lt", "lte", "gt", "gte", "startsWith", "hasEvery"] as const);
    if (operator === "hasEvery") return { path: "tags", operator, values: listOf(2, () => random.pick(values)) };
    const path = random.pick(["a", "b", "n", "id", "tags", "home.city"]);
    if (operator === "startsWith") return { path, operator, values: [random.pick(["a", "é", ""])] };
    return { path, operator, values: listOf(operator.endsWith("n") ? 6 : 1, () => random.pick(values)) };
  });
  const hasBounds = index === null || fixedCount < index.fields.length;
  const bound = (): string | null => {
    if (!hasBounds || random.chance(0.7)) return null;
    return index === null ? `${random.integer(9)}` : encodeValue(random.pick(values));
  };
  const plan = {
    ...all,
    index: index === null ? "" : specOf(index),
    prefixes,
    from: bound() ?? "",
    to: bound(),
    where,
    select: random.pick([null, [], ["b", "id", "tags", "none"]]),
    reverse: random.chance(0.5),
    limit: random.pick([0, 0, 1, 3, 100]),
  };
  // Another record's values with this id are a position that no entry has.
  const { key, doc } = random.pick(recordsOf(driver));
  const id = random.pick([key, "5"]);
  return { ...plan, after: random.chance(0.5) ? new PreparedPlan(plan).orderOf(id, doc) : null };
}

function recordsOf({ machine: { state: { live } } }: Driver) {
  const keys = Array.from(live.entries.range("c/", "c0"), ([key]) => key).filter((key) => !key.includes("/", 2));
  return keys.map((key) => ({ key: key.slice(2), doc: JSON.parse(live.read(key).value as string) }));
}

/** Filters and sorts all records. */
function expectedOf(driver: Driver, plan: Plan) {
  const prepared = new PreparedPlan(plan);
  return recordsOf(driver)
    .map(({ key, doc }) => ({ position: prepared.positionOf(key, doc), row: prepared.project(key, doc) }))
    .filter(({ position }) => position !== null)
    .sort((one, other) => prepared.precedes(one.position!, other.position!) ? -1 : 1);
}

Deno.test("scan: random plans give what filtering and sorting gives at their index, while writes go on", () => {
  const reached = { atOnce: 0, longPolls: 0, records: 0 };
  // Normal thresholds, tiny slices, and any tiny thresholds.
  for (const seed of seeds(2).flatMap((seed) => [3 * seed, 3 * seed + 1, 3 * seed + 2])) {
    const random = new SeededRandom(seed);
    using _thresholds = shrinkThresholds(random, seed % 3 === 0 ? 0 : 0.8);
    using _slices = setThresholds(seed % 3 === 1 ? { "kvScan.sliceWork": 8 } : {});
    const clock = new TurnClock();
    const driver = new Driver(currentVersion, { clock });
    driver.declare("c", ...indexes);
    driver.run(put("c/5/nested/1", {}), put("c/5/nested/2", {}), put("b", "before"), put("d", "after"));
    for (let at = 0; at < 50; at++) write(driver, random);
    for (let round = 0; round < 50; round++) {
      const plan = randomPlan(random, driver);
      const expected = expectedOf(driver, plan);
      const { index } = driver.machine.history;
      let answer = driver.machine.query(findOf(plan)) as FoundAnswer | { kind: "unfinished" };
      if (answer.kind === "unfinished") {
        reached.longPolls++;
        const result = poll(driver, plan);
        while (clock.pendingTimers > 0) {
          if (random.chance(0.3)) write(driver, random);
          clock.advanceNow(1);
        }
        answer = result.answer as FoundAnswer;
      } else reached.atOnce++;
      const { records, count, cursor } = answer;
      const context = `seed ${seed}: ${formatPlan(plan)}`;
      const rows = records.map(({ id, order, value }) => ({
        position: order + id,
        row: { ...JSON.parse(`${value}`), id },
      }));
      reached.records += rows.length;
      assertEquals(answer.index, index, context);
      assertEquals(rows, expected.slice(0, Math.min(plan.limit, rows.length)), context);
      assertEquals(count, plan.limit === 0 ? expected.length : rows.length, context);
      assertEquals(cursor, count < expected.length ? rows.at(-1)!.position : null, context);
      // Only the tiny limit on a page's bytes ends it early.
      if (seed % 3 === 0 && plan.limit > 0) assertEquals(count, Math.min(plan.limit, expected.length), context);
      write(driver, random);
    }
  }
  assert(Object.values(reached).every((count) => count > 15), JSON.stringify(reached));
});

Deno.test("scan: in a unique index, the id of `after` decides a tie, with or without a null", () => {
  const driver = new Driver();
  driver.declare("c", uniqueBy("n"));
  driver.run(put("c/b", { n: 1 }), put("c/x", {}), put("c/z", {}));
  const idsAfter = (n: IndexValue, id: string, reverse: boolean): string => {
    const plan = { ...all, index: specOf(uniqueBy("n")), after: encodeValue(n) + id, reverse };
    return (driver.machine.query(findOf(plan)) as FoundAnswer).records.map(({ id }) => id).join("");
  };
  assertEquals([idsAfter(1, "a", false), idsAfter(1, "b", false), idsAfter(null, "y", false)], ["b", "", "zb"]);
  assertEquals([idsAfter(1, "c", true), idsAfter(1, "b", true), idsAfter(null, "y", true)], ["bzx", "zx", "x"]);
});

Deno.test("scan: a key that is no JSON object has no fields, and is returned as it is", () => {
  const driver = new Driver();
  driver.run(put("c/1", '{"a":1,'), put("c/2", { a: 1, b: 2 }));
  const valuesWhere = (a: IndexValue): unknown[] => {
    const plan: Plan = { ...all, where: [{ path: "a", operator: "in", values: [a] }], select: ["b"] };
    return (driver.machine.query(findOf(plan)) as FoundAnswer).records.map(({ value }) => value);
  };
  assertEquals([valuesWhere(1), valuesWhere(null)], [['{"b":2}'], ['{"a":1,']]);
});

for (const ending of ["finished", "timed out", "disconnected", "closed", "discarded"] as const) {
  Deno.test(`scan: a long poll that is ${ending} leaves no pin and no timer, and the next one runs`, async () => {
    using _ = setThresholds({ "kvScan.sliceWork": 8, "kvScanQueue.running": 1, "kvEntry.smallStoreKeys": 0 });
    const clock = new TurnClock();
    const driver = new Driver(currentVersion, { clock });
    driver.run(...listOf(600, (at) => put(`c/${at}`, { at })));
    using pins = countPins();
    const plan: Plan = { ...all, to: "11", where: [{ path: "at", operator: "lt", values: [10] }], limit: 0 };
    const first = poll(driver, plan, ending === "timed out" ? 3 : 1_000);
    const pinsOfOne = pins.count;
    const second = poll(driver, plan);
    assert(pinsOfOne > 0 && pins.count === pinsOfOne, "a scan that waits for its turn has no view");
    if (ending === "disconnected") first.isWanted = false;
    if (ending === "closed") driver.machine.waiting.close();
    if (ending === "discarded") driver.machine.discard();
    while (clock.pendingTimers > 0) {
      clock.advanceNow(1);
      await Promise.resolve();
    }
    const found = { kind: "found", records: [], cursor: null, count: 2, index: driver.sequence };
    const firstAnswers: Record<string, unknown> = { "finished": found, "timed out": { kind: "unfinished" } };
    assertEquals(first.answer, firstAnswers[ending] ?? null);
    assertEquals(second.answer, ending === "closed" || ending === "discarded" ? null : found);
    assertEquals(pins.count, 0);
  });
}

function countPins(): Disposable & { count: number } {
  const { pin, unpin } = Slab.prototype;
  const pins = { count: 0, [Symbol.dispose]: () => void Object.assign(Slab.prototype, { pin, unpin }) };
  Slab.prototype.pin = function () {
    pins.count++;
    pin.call(this);
  };
  Slab.prototype.unpin = function () {
    pins.count--;
    unpin.call(this);
  };
  return pins;
}

Deno.test("scan: a slice reads fewer records if they are slow to read", () => {
  using _ = setThresholds({ "kvScan.sliceWork": 100 });
  const filter: Plan = { ...all, where: [{ path: "a", operator: "in", values: [1] }] };
  const firstSliceOf = (doc: object, plan: Plan): unknown => {
    const driver = new Driver();
    driver.declare("c", by("n"));
    driver.run(...listOf(8, (at) => put(`c/${at}`, doc)));
    return (driver.machine.query(findOf(plan)) as FoundAnswer).kind;
  };
  const members = (count: number, name: string) => Object.fromEntries(listOf(count, (at) => [name + at, 0]));
  const long = "x".repeat(3_000);
  const slow = [{ b: listOf(1_500, () => 0) }, { b: '"'.repeat(1_500) }, members(300, "b"), members(20, "é"), {
    a: long,
  }];
  assertEquals(firstSliceOf({ b: long }, filter), "found");
  for (const doc of slow) assertEquals(firstSliceOf(doc, filter), "unfinished");
  assertEquals(firstSliceOf({}, { ...all, select: listOf(1_000, String) }), "unfinished");
});

Deno.test("scan: a malformed or oversized plan is refused with the name of its part", () => {
  const condition = { path: "a", operator: "in", values: [1] };
  const wrong: [change: object, named: string][] = [
    [{ groupBy: "a" }, "groupBy"],
    [{ index: "[1]" }, "index"],
    [{ prefixes: ["b1#"] }, "prefixes"],
    [{ index: specOf(by("a")), prefixes: ["b1#", ""] }, "prefixes"],
    [{ index: specOf(by("a")), prefixes: ["s"] }, "prefixes"],
    [{ where: [{ ...condition, operator: "toString" }] }, "where"],
    [{ where: [{ ...condition, operator: "startsWith" }] }, "where"],
    [{ where: [{ ...condition, values: [{}] }] }, "where"],
    [{ select: [1] }, "select"],
    [{ limit: 10_001 }, "limit"],
    [{ after: undefined }, "after"],
    [{ where: listOf(101, () => condition) }, "101 conditions"],
    [{ index: specOf(by("a")), prefixes: listOf(1_001, encodeValue) }, "1001 ranges"],
    [{ select: listOf(1_001, String) }, "1001 fields"],
  ];
  for (const [change, named] of wrong) {
    assertThrows(() => parsePlan(JSON.stringify({ ...all, ...change })), ShapeError, named);
  }
});
