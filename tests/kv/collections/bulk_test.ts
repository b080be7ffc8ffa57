/** `insertMany`, `migrate` and `drop`. Most tests shrink the batches to four records. */
import { assertEquals, assertMatch } from "@std/assert";
import { collection } from "../../../kv/collections/mod.ts";
import { ClerkError, KvServer } from "../../../mod.ts";
import { overrideThresholds } from "../../../raft/common/hooks/thresholds.ts";
import { slow } from "../../support/slow.ts";
import { assertBetween, fail, never, numbers } from "../client/queue/world.ts";
import { afterEach, errorOf, importRecords, name, outcomeOf, red, test, testBoth, usersOf } from "./shop.ts";

const smallBatches = () => overrideThresholds((name) => name === "collectionBatch.records" ? 4 : undefined);
const idOf = (n) => String(n).padStart(2, "0");
const members = (count) => numbers(count).map((n) => ({ id: idOf(n), email: `${n}`, team: "red", n }));
const nsOf = (users) => Array.fromAsync(users.scan(), ({ n }) => n);
const addHundred = (old) => ({ ...old, n: old.n + 100 });

testBoth("insertMany reads at most two batches ahead, and a repeat skips what is stored", async (users, { clerk }) => {
  using _ = smallBatches();
  let stored = 0;
  afterEach(clerk, "transaction", ({ then = [] }, succeeded) => stored += succeeded ? then.length : 0);
  function* source() {
    // The source may reuse its object.
    const record = {};
    for (const one of members(30)) {
      assertBetween(one.n - stored, 0, 8);
      yield Object.assign(record, one);
    }
  }
  assertEquals([await users.insertMany(source()), await nsOf(users)], [30, numbers(30)]);
  stored = 0;
  assertEquals([await users.insertMany(members(33)), stored, await users.insertMany([])], [33, 3, 0]);
});

test("a slow source delays no record, and neither a failure nor an abort waits for it", async (users, world) => {
  async function* source(records) {
    yield* records;
    await never();
  }
  const stop = new AbortController();
  const loading = errorOf(users.insertMany(source(members(3)), { signal: stop.signal }));
  await world.until(async () => await users.count() === 3);
  await world.simulation.sleep(100);
  stop.abort();
  const { code, cause, stored } = await loading;
  assertEquals([code, cause.code, stored], ["interrupted", "aborted", 3]);
  assertEquals(await outcomeOf(users.insertMany(source([{ email: "0" }]))), "taken");
});

test("insertMany stores exactly the records before the one that fails", async (users, { clerk }) => {
  using _ = smallBatches();
  const failures = [
    [{ email: "2" }, "taken"],
    [{ email: "6" }, "taken"],
    [{ id: "02", email: "x" }, "taken"],
    [{ id: "06", email: "x" }, "taken"],
    [{ email: {} }, "invalid"],
    [{ id: "a/b" }, "invalid"],
    [{ toJSON: fail }, "interrupted"],
    [{ tags: ["x".repeat(2 ** 20 - 100)] }, "interrupted"],
  ];
  for (const [bad, expected] of failures) {
    await clerk.deletePrefix(`${name}/`);
    const { code, stored, uncertain, message } = await errorOf(users.insertMany(members(20).with(7, bad)));
    assertEquals([code, stored, uncertain, await nsOf(users)], [expected, 7, 0, numbers(7)], message);
  }
});

test("after a lost answer, insertMany says which records may be stored", async (users, { clerk }) => {
  using _ = smallBatches();
  await users.sync();
  let answers = 2;
  afterEach(clerk, "transaction", () => answers-- === 0 && Promise.reject(new ClerkError("unknown", "planned")));
  const { stored, uncertain, message } = await errorOf(users.insertMany(members(20)));
  assertEquals([uncertain, await nsOf(users)], [4, numbers(stored + 4)]);
  assertMatch(message, /the first \d are stored, the next 4 may be, and no later one is. planned/);
  assertEquals([await users.insertMany(members(20)), await nsOf(users)], [20, numbers(20)]);
});

slow.test("collections: batches of large records, or of many entries, shrink until they fit", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk({ timeoutMs: 60_000 });
  const posts = collection(clerk, "posts", { indexes: { tag: ["tags[]"] } });
  await posts.sync();
  const large = numbers(4).map(() => ({ text: "€".repeat(300_000) }));
  assertEquals(await posts.insertMany([...large, ...numbers(60).map(() => ({ tags: numbers(500) }))]), 64);
  await posts.migrate("shift", (old) => ({ ...old, tags: old.tags?.map((tag) => tag + 500) ?? [999] }));
  assertEquals(await posts.count({ index: "tag", equals: [999] }), 64);
});

testBoth("a migration continues where it ended, and changes each record once", async (users, world) => {
  using _ = smallBatches();
  await users.insertMany(members(10));
  const reports = [];
  const onProgress = ({ done, total }) => reports.push(`${done}/${total}`);
  await errorOf(users.migrate("add", addHundred, { onProgress: (one) => onProgress(one) && fail() }));
  await errorOf(users.migrate("add", (old) => old.n === 6 ? fail() : addHundred(old)));
  assertEquals((await nsOf(users)).filter((n) => n >= 100).length, 4);
  const clerk = world.clerkOn("w1");
  let losses = 1;
  afterEach(clerk, "transaction", () => losses-- > 0 && Promise.reject(new ClerkError("unknown", "planned")));
  for (const _ of numbers(2)) await usersOf(clerk).migrate("add", addHundred, { onProgress });
  assertEquals([reports, await nsOf(users)], [["4/10", "10/10"], numbers(10).map((n) => n + 100)]);
  assertEquals(await clerk.getJson(`${name}@migrations/add`), { after: null, done: 10 });
});

test("migrations that race with each other and with updates lose and repeat nothing", async (users, world) => {
  using _ = smallBatches();
  await users.insertMany(members(12));
  const increment = (old) => ({ ...old, n: old.n + 1 });
  // Each record is updated between a migration's read of it and that commit.
  const clerk = world.clerkOn("w1");
  const pending = new Set(members(12).map(({ id }) => `${name}/${id}`));
  const update = (key) => pending.delete(key) && users.update(key.slice(-2), increment);
  const updateAll = (entries) => Promise.all(entries.map(({ key }) => update(key)));
  for (const one of [clerk, world.clerkOn("w2")]) {
    afterEach(one, "records", (_, page) => updateAll(page.entries));
  }
  await Promise.all(["w1", "w2"].map((machine) => usersOf(world.clerkOn(machine)).migrate("add", addHundred)));
  assertEquals(await nsOf(users), numbers(12).map((n) => n + 101));
});

test("a migration does not write a record whose fields only change their order", async (users, { clerk }) => {
  await users.insertMany(members(2));
  const before = await clerk.range({ prefix: `${name}/` });
  await users.migrate("reorder", ({ n, ...old }) => ({ n, ...old }));
  assertEquals((await clerk.range({ prefix: `${name}/` })).entries, before.entries);
});

test("a migration names the record that it cannot store", async (users) => {
  await users.insertMany(members(3));
  const { code, message } = await errorOf(users.migrate("same", (old) => ({ ...old, email: "same" })));
  assertEquals(code, "taken");
  assertMatch(message, /Cannot store "01": ".*00" has the same email/);
  assertMatch((await errorOf(users.migrate("null", () => null))).message, /Cannot migrate "00"/);
});

test("drop frees a full store, also of records that were only imported", async (users, world) => {
  await importRecords(world, 3);
  await world.fill();
  await users.drop();
  assertEquals(await users.count(), 0);
});

testBoth("drop deletes all keys of a collection, and no others", async (users, { clerk }) => {
  using _ = smallBatches();
  const notes = collection(clerk, `${name}/05/notes`, { indexes: { n: ["n"] } });
  await notes.insert({ n: 1 });
  await notes.sync();
  const before = await clerk.keys();
  await users.insertMany(members(10));
  await users.sync();
  await users.migrate("add", addHundred);
  for (const _ of numbers(2)) await users.drop();
  assertEquals((await clerk.keys()).entries, before.entries);
  await users.insert({ email: "0", team: "red" });
  assertEquals(await users.count(red), 1);
});

test("insertMany declares again what was dropped meanwhile, and keeps its batch whole", async (users, { clerk }) => {
  const sizes: number[] = [];
  afterEach(clerk, "transaction", async ({ then = [] }, succeeded) => {
    if (succeeded && then[0]?.kind === "put" && sizes.push(then.length) === 1) await users.drop();
  });
  await users.insertMany(members(30));
  assertEquals(sizes, [1, 29]);
});

testBoth("insertMany compares ascending ids as one range, until a record lies between them", async (users, world) => {
  using _ = smallBatches();
  await users.insert({ id: "06b", email: "x", team: "red", n: 6.5 });
  const comparisons: number[] = [];
  afterEach(world.clerk, "transaction", ({ compare }) => comparisons.push(compare.length - 1));
  await users.insertMany(members(13));
  assertEquals([comparisons, await nsOf(users)], [[1, 1, 1, 4, 4], numbers(13).toSpliced(7, 0, 6.5)]);
});

test("insertMany overwrites no record at either end of a range of ids", async (users, { clerk }) => {
  using _ = smallBatches();
  for (const n of [1, 4]) {
    await clerk.deletePrefix(`${name}/`);
    await users.insert({ id: idOf(n), email: "x", team: "red", n: -1 });
    const { code, stored } = await errorOf(users.insertMany(members(5)));
    assertEquals([code, stored, await nsOf(users)], ["taken", n, [...numbers(n), -1]]);
  }
});
