/** Indexes are added, changed and dropped. */
import { assertEquals, assertMatch } from "@std/assert";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { ClerkError } from "../../../mod.ts";
import { overrideThresholds } from "../../../raft/common/hooks/thresholds.ts";
import { assertBetween, fail, never, numbers } from "../client/queue/world.ts";
import {
  afterEach,
  errorOf,
  importRecords,
  name,
  outcomeOf,
  outside,
  red,
  requestsOf,
  test,
  testBoth,
  usersOf,
} from "./shop.ts";

async function indexesOf(clerk) {
  const { indexes } = await clerk.getJson(`${name}@meta/catalog`);
  return indexes.map(({ fields, ready }) => `${fields}${ready ? "" : " building"}`);
}

const shortSteps = () => overrideThresholds((name) => name === "kvWork.step" ? 1 : undefined);
const entriesOf = (clerk) => clerk.count({ prefix: `${name}@i/` });

testBoth("the first write declares all indexes, and a later call only those that it needs", async (users, world) => {
  const { clerk } = world;
  await importRecords(world, 70);
  await users.delete("00000");
  await users.list();
  assertEquals(await clerk.count({ prefix: `${name}@` }), 0);
  assertEquals(await outcomeOf(users.insert({ email: "69" })), "taken");
  assertEquals([await indexesOf(clerk), await users.count(red)], [["email", "team,n"], 69]);
  const next = collection(clerk, name, { unique: { n: ["n"] }, indexes: { team: ["team"] } });
  await next.insert({});
  assertEquals(await indexesOf(clerk), ["email", "team,n", "n"]);
  assertEquals([await next.count({ index: "team" }), await indexesOf(clerk)], [70, ["email", "team,n", "n", "team"]]);
});

test("a build reports its progress, and the store finishes it when its caller has gone", async (_, world) => {
  using _steps = shortSteps();
  const { clerk } = world;
  await importRecords(world, 10);
  const reports = [];
  const open = (indexes) => collection(clerk, name, { indexes });
  await open({ n: ["n"] }).sync({ onProgress: (progress) => reports.push(progress) });
  assertEquals(reports.at(-1), { index: "n", done: 10, total: 10 });
  const dones = reports.map(({ done }) => done);
  assertEquals([dones.length > 2, dones], [true, dones.toSorted((one, other) => one - other)]);
  await open({ n: ["n"] }).sync({ onProgress: fail });

  assertMatch((await errorOf(open({ team: ["team"] }).sync({ onProgress: fail }))).message, /planned/);
  await world.until(async () => `${await indexesOf(clerk)}` === "n,team");
  assertEquals(await entriesOf(clerk), 20);
});

test("calls share a build, and each waits only within its own limits", async (users, world) => {
  const { clerk, simulation } = world;
  await importRecords(world, 3);
  await collection(clerk, name).sync();
  let steps = 0;
  afterEach(clerk, "execute", () => simulation.sleep(12_000).then(() => steps++));
  const stop = new AbortController();
  simulation.clock.after(500, () => stop.abort());
  const [hasty, aborted, patient] = [{ timeoutMs: 300 }, { signal: stop.signal }, { timeoutMs: 60_000 }]
    .map((limits) => usersOf(clerk).count({ ...red, ...limits }));
  const startMs = simulation.nowMs;
  assertMatch((await errorOf(hasty)).message, /index "byTeam" is still building; call sync/);
  assertBetween(simulation.nowMs - startMs, 300, 310);
  assertEquals([await outcomeOf(aborted), await patient, steps], ["aborted", 3, 1]);
  assertEquals(await outcomeOf(users.sync({ timeoutMs: 20_000, onProgress: never })), "timeout");
});

test("the handles of a Clerk, such as one for each request, share the failure of a build", async (_, world) => {
  const { clerk } = world;
  await importRecords(world, 3);
  await clerk.putJson(`${name}/twin`, { email: "0" });
  const requests = requestsOf(clerk);
  for (const _ of numbers(3)) assertEquals(await outcomeOf(usersOf(clerk).insert({ email: "a" })), "unbuildable");
  assertEquals(requests.filter((kind) => kind === "declareIndexes").length, 1);
  assertEquals(await outcomeOf(collection(clerk, "{q}/other", { unique: { email: ["email"] } }).insert({})), "ok");
  await transact(clerk, (tx) => usersOf(clerk).delete("twin", { tx }));
  await usersOf(clerk).sync();
});

test("sync() outlasts the Clerk's timeout, and an outage", async (_, world) => {
  const { simulation, store } = world;
  const { network, clock, random } = store.cluster.platform("hasty");
  await using clerk = store.embeddable("n1").clerk({ network, clock, random, timeoutMs: 700 });
  simulation.network.disconnect("hasty");
  assertEquals(await outcomeOf(usersOf(clerk).sync({ timeoutMs: 2_000 })), "timeout");
  simulation.clock.after(30_000, () => simulation.network.reconnect("hasty"));
  await usersOf(clerk).sync({ onProgress: () => simulation.sleep(5_000) });
});

test("a lost answer in a build is not the caller's unknown outcome", async (users, world) => {
  using _ = shortSteps();
  await importRecords(world, 9);
  let losses = 3;
  afterEach(world.clerk, "execute", () => losses-- > 0 && Promise.reject(new ClerkError("unknown", "planned")));
  assertEquals([await users.count(red), losses <= 0], [9, true]);
  losses = 3;
  assertEquals([await transact(world.clerk, (tx) => users.count({ ...red, tx })), losses <= 0], [9, true]);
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
    assertEquals(
      [code, index, await indexesOf(clerk), await entriesOf(clerk)],
      ["unbuildable", "email", ["team,n"], 3],
    );
    assertMatch(
      message,
      /"email": "{q}\/users\/b" has the same email as "{q}\/users\/a". Delete the record, or correct/,
    );
    assertEquals([await users.count(red), await users.delete("b")], [3, true]);
    await old.update("c", () => ({ email: "other" }));
    assertEquals(await outcomeOf(users.insert({ email: "d" })), "unbuildable");
    await simulation.sleep(10_000);
    await users.insert({ email: "d" });
    assertEquals(await outcomeOf(old.insert({ email: "same" })), "taken");
  },
);

test("a record that does not fit fails only that index, and is named", async (_, { clerk }) => {
  await collection(clerk, name).insert({ id: "a", tags: numbers(60), n: {} });
  const posts = collection(clerk, name, { indexes: { a: ["n"], b: ["tags[]"] } });
  assertMatch((await errorOf(posts.sync())).message, /Cannot build the index "a": ".*\/a" has an object/);
  assertEquals([await indexesOf(clerk), await entriesOf(clerk)], [["tags[]"], 60]);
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
  simulation.network.disconnect("app");
  const ended = users.sync().catch(({ code }) => [code, simulation.nowMs]);
  await clerk.close({ graceMs: 100 });
  assertEquals(await ended, ["closed", simulation.nowMs]);
});

test("a write whose unique index is pruned right after its build stores no duplicate", async (users, world) => {
  const older = collection(world.clerkOn("older"), name);
  await older.insert({ email: "ada" });
  await usersOf(world.clerk).sync();
  await older.sync({ prune: true });
  let runs = 0;
  const inserting = transact(world.clerk, async (tx) => {
    await users.insert({ email: "ada" }, { tx });
    if (++runs === 1) await outside(() => older.sync({ prune: true }));
  });
  assertEquals([await outcomeOf(inserting), await older.count()], ["taken", 1]);
});
