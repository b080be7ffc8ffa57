/** Indexes are added, changed, rebuilt and dropped. */
import { assertEquals, assertMatch } from "@std/assert";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { ClerkError } from "../../../mod.ts";
import { slow } from "../../support/slow.ts";
import { assertBetween, fail, never, numbers } from "../client/queue/world.ts";
import { afterEach, errorOf, importRecords, name, outcomeOf, red, test, testBoth, usersOf } from "./shop.ts";

async function indexesOf(clerk) {
  const { indexes } = await clerk.getJson(`${name}@meta/catalog`);
  return indexes.map(({ fields, ready }) => `${fields}${ready ? "" : " building"}`);
}

const entriesOf = (clerk) => clerk.count({ prefix: `${name}@i/` });

testBoth("a call builds only the indexes that it needs", async (users, world) => {
  const { clerk } = world;
  await importRecords(world, 70);
  await users.delete("00000");
  await users.list();
  assertEquals(await clerk.count({ prefix: `${name}@` }), 0);
  assertEquals(await outcomeOf(users.insert({ email: "69" })), "taken");
  assertEquals(await indexesOf(clerk), ["email"]);
  assertEquals([await users.count(red), await indexesOf(clerk)], [69, ["email", "team,n"]]);
});

slow(test)("a build reports its progress, and another instance continues it", async (_, world) => {
  await importRecords(world, 2_100);
  const open = (machine) => collection(world.clerkOn(machine), name, { indexes: { n: ["n"] } });
  const reports = [];
  const onProgress = (progress) => reports.push(progress);
  assertMatch((await errorOf(open("w1").sync({ onProgress: (one) => onProgress(one) && fail() }))).message, /planned/);
  assertEquals(await indexesOf(world.clerk), ["n building"]);
  await open("w2").sync({ onProgress });
  assertEquals(reports, [1_000, 2_000, 2_100].map((done) => ({ index: "n", done, total: 2_100 })));
  assertEquals([await open("w1").count({ index: "n" }), await entriesOf(world.clerk)], [2_100, 2_100]);
});

test("calls share the pages of a build, and each waits only within its own limits", async (users, world) => {
  const { clerk, simulation } = world;
  await importRecords(world, 3);
  let pages = 0;
  afterEach(clerk, "range", () => simulation.sleep(1_000).then(() => pages++));
  const stop = new AbortController();
  simulation.clock.after(500, () => stop.abort());
  const [hasty, aborted, patient] = [{ timeoutMs: 300 }, { signal: stop.signal }, {}]
    .map((limits) => users.count({ ...red, ...limits }));
  const startMs = simulation.nowMs;
  assertMatch((await errorOf(hasty)).message, /index "byTeam" is still building; call sync/);
  assertBetween(simulation.nowMs - startMs, 300, 310);
  assertEquals([await outcomeOf(aborted), await patient, pages], ["aborted", 3, 1]);
  assertEquals(await outcomeOf(users.sync({ timeoutMs: 2_000, onProgress: never })), "timeout");
});

test("the handles of a Clerk, such as one for each request, share a build and its failure", async (_, world) => {
  const { clerk } = world;
  await importRecords(world, 3);
  let pages = 0;
  afterEach(clerk, "range", () => pages++);
  assertEquals(await Promise.all(numbers(10).map(() => usersOf(clerk).count(red))), Array(10).fill(3));
  assertEquals(pages, 1);

  await clerk.putJson(`${name}/twin`, { email: "0" });
  for (const _ of numbers(3)) assertEquals(await outcomeOf(usersOf(clerk).insert({ email: "a" })), "unbuildable");
  const unique = { email: ["email"] };
  assertEquals([pages, await outcomeOf(collection(clerk, "{q}/other", { unique }).insert({}))], [2, "ok"]);
  await usersOf(clerk).delete("twin");
  await usersOf(clerk).sync();
});

test("sync() has no time limit, although each of its requests has the Clerk's", async (_, world) => {
  const { simulation, store } = world;
  const { network, clock, random } = store.cluster.platform("hasty");
  await using clerk = store.embeddable("n1").clerk({ network, clock, random, timeoutMs: 700 });
  await usersOf(clerk).sync({ onProgress: () => simulation.sleep(5_000) });
  simulation.network.disconnect("hasty");
  assertEquals(await outcomeOf(usersOf(clerk).sync()), "timeout");
});

test("a lost answer in a build is not the caller's unknown outcome", async (users, world) => {
  await importRecords(world, 3);
  let losses = 3;
  afterEach(world.clerk, "transaction", () => losses-- > 0 && Promise.reject(new ClerkError("unknown", "planned")));
  assertEquals([await users.count(red), losses <= 0], [3, true]);
});

test("a changed index is a second one, until a prune drops the first", async (users, world) => {
  const { clerk } = world;
  await importRecords(world, 3);
  await users.sync();
  const next = collection(clerk, name, { unique: { renamed: ["email"] }, indexes: { byTeam: ["n", "team"] } });
  await next.sync();
  await users.insert({ email: "a", team: "red", n: 7 });
  assertEquals([await next.count({ index: "byTeam", equals: [7] }), await users.count(red)], [1, 4]);
  await next.sync({ prune: true });
  assertEquals([await indexesOf(clerk), await entriesOf(clerk)], [["email", "n,team"], 8]);
  await next.insert({ email: "b", team: "red" });
  // An instance that is rolled back builds its index again.
  assertEquals(await users.count(red), 5);
});

test(
  "duplicates fail a new unique index, leave no trace, and are not searched for at each call",
  async (users, world) => {
    const { clerk, simulation } = world;
    const old = collection(clerk, name);
    for (const id of "abc") await old.insert({ id, email: "same", team: "red" });
    const { code, index, message } = await errorOf(users.sync());
    assertEquals([code, index, await indexesOf(clerk), await entriesOf(clerk)], ["unbuildable", "email", [], 0]);
    assertMatch(
      message,
      /"email". Cannot store "b": "{q}\/users\/a" has the same email. Delete the record, or correct/,
    );
    assertEquals([await users.count(red), await users.delete("b")], [3, true]);
    await old.update("c", () => ({ email: "other" }));
    assertEquals(await outcomeOf(users.insert({ email: "d" })), "unbuildable");
    await simulation.sleep(10_000);
    await users.insert({ email: "d" });
    assertEquals(await outcomeOf(old.insert({ email: "same" })), "taken");
  },
);

test("a unique value stays protected during a rebuild, and after one that fails", async (users, world) => {
  const { clerk } = world;
  await users.insert({ id: "a", email: "a" });
  const old = collection(world.clerkOn("w1"), name);
  const outcomes = [];
  afterEach(clerk, "range", async () => outcomes.push(await outcomeOf(old.insert({ email: "a" }))));
  await clerk.put(`${name}/b`, "{oops");
  assertMatch((await errorOf(users.sync({ rebuild: true }))).message, /users\/b": it is no JSON object/);
  assertEquals([await indexesOf(clerk), (await users.getBy("email", "a")).id], [["email"], "a"]);
  await users.delete("b");
  await users.sync({ rebuild: true });
  assertEquals([outcomes, await indexesOf(clerk)], [["taken", "taken", "taken"], ["email", "team,n"]]);
  assertEquals(await entriesOf(clerk), 2);
});

test("an interrupted rebuild is replaced by the next, or dropped by a prune", async (users, world) => {
  const { clerk } = world;
  await users.insert({ email: "a" });
  await users.sync();
  const dying = world.clerkOn("w1");
  afterEach(dying, "range", fail);
  for (const _ of numbers(2)) await errorOf(usersOf(dying).sync({ rebuild: true }));
  assertEquals(await indexesOf(clerk), ["email", "team,n", "email building"]);
  await users.sync({ prune: true });
  assertEquals([await indexesOf(clerk), await entriesOf(clerk)], [["email", "team,n"], 2]);
});

test("records with many entries are built in smaller batches, unless they have too many", async (_, { clerk }) => {
  const plain = collection(clerk, name);
  await Promise.all(numbers(5).map(() => plain.insert({ tags: numbers(60) })));
  const posts = collection(clerk, name, { indexes: { a: ["tags[]"], b: ["tags[]", "n"] } });
  assertEquals(await posts.count({ index: "a", equals: [59] }), 5);
  assertMatch((await errorOf(posts.sync())).message, /Cannot build the index "b".*more than 116 index entries/);
});

test("a record that does not fit a building index is deleted with its entries in the others", async (_, world) => {
  const { clerk } = world;
  const posts = collection(clerk, name, { indexes: { tag: ["tags[]"] } });
  await posts.insert({ id: "a", tags: numbers(100) });
  const dying = world.clerkOn("w1");
  afterEach(dying, "range", fail);
  const buildAnother = () => errorOf(collection(dying, name, { indexes: { other: ["tags[]", "n"] } }).sync());
  // The first index has passed the record when the second one enters the catalog.
  await Promise.all(numbers(1_000).map((n) => clerk.put(`${name}/b${n}`, "{}")));
  await posts.sync({ onProgress: buildAnother });
  await posts.delete("a");
  assertEquals(await posts.count({ index: "tag", equals: [5] }), 0);
});

test("a handle outlives the return of an older catalog, as after a restore", async (users, { clerk }) => {
  const byN = () => collection(clerk, name, { indexes: { n: ["n"] } });
  await byN().insert({ email: "a", team: "red", n: 1 });
  await byN().sync();
  const backup = await Array.fromAsync(clerk.scan({ prefix: name }));
  await users.sync();
  await clerk.deletePrefix(name);
  for (const { key, value } of backup) await clerk.put(key, value);
  await users.insert({ email: "c", team: "red", n: 3 });
  assertEquals([await users.count(red), await byN().count({ index: "n" })], [2, 2]);
});

testBoth("a build in the background fails only as a graceful close returns", async (users, { clerk, simulation }) => {
  const ended = users.sync({ onProgress: () => simulation.sleep(50) }).catch(({ code }) => [code, simulation.nowMs]);
  await simulation.sleep(40);
  simulation.network.disconnect("app");
  await clerk.close({ graceMs: 100 });
  assertEquals(await ended, ["closed", simulation.nowMs]);
});

test("a write whose unique index is pruned right after its build stores no duplicate", async (users, world) => {
  const older = collection(world.clerkOn("older"), name);
  await older.insert({ email: "ada" });
  await usersOf(world.clerk).sync();
  await older.sync({ prune: true });
  // The handle learns the catalog to which the next prune returns.
  await users.delete("missing");
  let runs = 0;
  const inserting = transact(world.clerk, async (tx) => {
    await users.insert({ email: "ada" }, { tx });
    if (++runs === 1) await older.sync({ prune: true });
  });
  assertEquals([await outcomeOf(inserting), await older.count()], ["taken", 1]);
});
