/** Large transactions and builds write their entries as sorted runs, with the effect of single writes. */
import { assert, assertEquals } from "@std/assert";
import type { Operation } from "../../../../kv/operations/mod.ts";
import { parseProgress } from "../../../../kv/state/collections/catalog.ts";
import { refused } from "../../../../kv/state/collections/refusals.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { seededRandom } from "../../../support/seeded_random.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { by, declaration, Driver, listOf, put, remove, transaction, uniqueBy } from "./driver.ts";

const [email, team, tags] = [uniqueBy("email"), by("team", "n"), by("tags[]")];
const step: Operation = { kind: "buildIndexes", key: "u/" };
const packed = { "kvEntry.smallStoreKeys": 0, "kvPackedMap.leafSize": 8 };

function recordsOf(seed: number): ReturnType<typeof put>[] {
  const random = seededRandom(seed);
  const below = (limit: number): number => Math.floor(random() * limit);
  const word = (): string => listOf(1 + below(3), () => ["a", "b", "é", "中", "😀", "#"][below(6)]).join("");
  return listOf(200, (n) =>
    put(`u/${seed % 2 === 0 ? word() : ""}${1_000 + n}`, {
      email: below(10) === 0 ? null : word() + n,
      team: below(4),
      n: below(2) === 0 ? n : -random(),
      tags: listOf(below(5), word),
    }));
}

/** The changes of the indexes and records after `index`, without their positions. */
function eventsOf({ machine }: Driver, index: number): string[] {
  const events: string[] = [];
  for (let from = { index: index + 1, offset: 0 };;) {
    const reading = machine.history.read({ key: "u", isPrefix: true }, from, Infinity);
    assert(reading.kind === "changes");
    const changes = reading.changes.filter(({ key }) => !key.startsWith("u@meta/"));
    events.push(...changes.map(({ key, version, value }) => `${key} ${version} ${value}`));
    if (reading.isAll) return events;
    from = reading;
  }
}

function stateOf(driver: Driver, index: number): unknown {
  const { store } = driver;
  const entries = driver.keys().map((key) => [key, store.read(key).version, store.read(key).value]);
  return { entries, hash: store.hash(), bytes: store.bytes, events: eventsOf(driver, index).sort() };
}

Deno.test("sorted runs: batches give the state, the hash and the watch events of single writes", () => {
  using _ = setThresholds(packed);
  for (let seed = 0; seed < 8; seed++) {
    const records = recordsOf(seed);
    const [single, bulk] = [1, 30 + 25 * seed].map((size) => {
      const driver = new Driver(seed < 4 ? 11 : currentVersion);
      driver.declare("u", email, team, tags);
      const { sequence } = driver;
      for (let at = 0; at < records.length; at += size) driver.run(transaction(records.slice(at, at + size)));
      return stateOf(driver, sequence);
    });
    assertEquals(bulk, single, `seed ${seed}`);
  }
});

Deno.test("sorted runs: a build gives the entries of single writes, each once, in steps of any size", () => {
  const withoutTags = (driver: Driver, events: string[]): string[] =>
    events.filter((event) => event.startsWith("u@i/")).map((event) => {
      const at = driver.catalog("u")!.indexes.findIndex(({ tag }) => event.startsWith(`u@i/${tag}/`));
      return event.replace(/^u@i\/\w+/, `${at}`).replace(/ \d+ /, " ");
    }).sort();
  for (let seed = 0; seed < 8; seed++) {
    using _ = setThresholds({ ...packed, "kvWork.step": 100 * 2 ** seed });
    const records = recordsOf(seed);
    const [single, built] = listOf(2, () => new Driver(seed % 4 < 2 ? 11 : currentVersion));
    single.declare("u", email, team, tags);
    single.run(...records);
    built.run(...records.slice(0, 150), declaration("u", [email, team, tags]));
    for (const record of records.slice(150)) built.run(record, step);
    built.lead();
    assertEquals(withoutTags(built, eventsOf(built, 0)), withoutTags(single, eventsOf(single, 0)), `seed ${seed}`);
    assertEquals(built.ids("u", tags), single.ids("u", tags));
  }
});

Deno.test("sorted runs: a command's events have its entries in key order, after its records", () => {
  const driver = new Driver();
  driver.declare("u", email, team, tags);
  const { sequence } = driver;
  const records = recordsOf(0);
  driver.run(transaction(records));
  const keys = eventsOf(driver, sequence).map((event) => event.split(" ")[0]);
  assertEquals(keys, [...records.map(({ key }) => key), ...driver.keys("u@i/")]);
});

Deno.test("sorted runs: a refusal names the first record that repeats a value, and not the least value", () => {
  const driver = new Driver();
  driver.declare("u", email, uniqueBy("name"));
  driver.run(put("u/old", { email: "m", name: "m" }));
  const outcomeOf = (...records: object[]): unknown =>
    driver.apply(transaction(records.map((record, at) => put(`u/${at}`, record))));
  const [a, m, z] = [..."amz"].map((email) => ({ email }));
  assertEquals(outcomeOf(a, z, z, z, m, a), refused("taken", 2, "email", "1"));
  assertEquals(outcomeOf(a, z, m, z, a), refused("taken", 2, "email", "old"));
  assertEquals(outcomeOf(a, { name: "m" }, a), refused("taken", 1, "name", "old"));
});

Deno.test("joint builds: from cluster version 12, one walk fills all indexes that have no entries yet", () => {
  using _ = setThresholds({ "kvWork.step": 1 });
  const stepsAt = (version: number, switchAfter = Infinity): number => {
    let driver = new Driver(version);
    driver.run(...listOf(10, (n) => put(`u/${n}`, { email: n, tags: [n] })), declaration("u", [email, team, tags]));
    let steps = 1;
    for (; driver.store.collections.isDue("u"); steps++) {
      if (steps === switchAfter) driver.switchTo(currentVersion);
      driver = driver.restarted();
      driver.run(step);
    }
    assertEquals([email, team, tags].map((index) => driver.count("u", index)), [10, 10, 10]);
    return steps;
  };
  assertEquals([stepsAt(11), stepsAt(11, 5), stepsAt(currentVersion)], [33, 22, 11]);
});

Deno.test("joint builds: only the index that fails is withdrawn, and it leaves nothing behind", () => {
  using _ = setThresholds({ "kvWork.step": 1 });
  const causes = [
    [{ email: 0 }, email, { code: "taken", id: "9", holder: "0" }],
    [{ email: {} }, email, { code: "unindexable", id: "9" }],
    [{ team: {} }, team, { code: "unindexable", id: "9" }],
    [{ tags: listOf(100, (n) => n) }, tags, { code: "storeFull", id: "9" }],
  ] as const;
  for (const [record, failed, failure] of causes) {
    const driver = new Driver();
    driver.run(...listOf(3, (n) => put(`u/${n}`, { email: n, tags: [n] })), put("u/9", record));
    driver.store.setQuota(driver.store.bytes + 3_000);
    driver.run(declaration("u", [team, email, tags]));
    assertEquals(parseProgress(driver.store.read("u@meta/progress").value)?.joined?.length, 2);
    driver.run(remove("u/1"));
    driver.lead();
    assertEquals<unknown>(driver.catalog("u")?.failures, [{ ...failed, ...failure }]);
    const counts = [team, email, tags].map((index) => driver.count("u", index));
    assertEquals(counts, [team, email, tags].map((index) => index === failed ? null : index === tags ? 2 : 3));
    assertEquals(driver.keys("u@i/").length, failed === tags ? 6 : 5);
  }
});

Deno.test("sorted runs: a write fits exactly if the quota covers what it adds, with a new index's stem", () => {
  const wide = "中".repeat(100);
  for (const isCompact of [false, true]) {
    const before = [put("u/1", { email: "a", tags: [] })];
    for (
      const writes of [[put("u/1", { email: "ab", tags: [] })], [put(`u/${wide}`, { email: wide, tags: [wide, 1] })]]
    ) {
      const [free, exact, short] = listOf(3, () => new Driver(isCompact ? currentVersion : 11));
      for (const driver of [free, exact, short]) {
        driver.declare("u", email, tags);
        driver.run(...before);
      }
      free.run(transaction(writes));
      exact.store.setQuota(free.store.bytes);
      short.store.setQuota(free.store.bytes - 1);
      const full = { kind: "operationFailed", position: 0, reason: "storeFull" };
      assertEquals<unknown>([exact, short].map((driver) => driver.apply(transaction(writes))), [1, full]);
    }
  }
});
