/** What a live query yields, and when it reads the store. */
import { assert, assertEquals, assertRejects, assertThrows } from "@std/assert";
import { collection, CollectionError, transact } from "../../../../kv/collections/mod.ts";
import { ClerkError } from "../../../../mod.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { simulate } from "../../../support/simulate.ts";
import { slow } from "../../../support/slow.ts";
import { numbers } from "../../client/queue/world.ts";
import { afterEach, name, red, requestsOf, test, testBoth, usersOf } from "../shop.ts";
import { nextIds, resultsOf, settle, user } from "./support.ts";

testBoth("a live query yields its page, and then each change of it, without a read", async (users, world) => {
  const writer = usersOf(world.clerkOn("writer"));
  await writer.insertMany([user(2), user(4), user(5, "blue")]);
  await writer.sync();
  const results = resultsOf(users.live({ ...red, where: { n: { not: 7 } }, reverse: true }));
  await settle(world);
  const requests = requestsOf(world.clerk);
  const writes = [
    () => writer.insert(user(3)),
    () => writer.insert(user(7)),
    () => writer.put(user(3)),
    () => writer.put({ ...user(2), n: 9 }),
    () => writer.put(user(5)),
    () => writer.put(user(4, "blue")),
    () => writer.delete("u3"),
    () => collection(world.clerkOn("writer"), `${name}/u1/friends`).insert(user(8)),
  ];
  for (const write of writes) await write().then(() => settle(world));
  assertEquals(results, ["u4,u2", "u4,u3,u2", "u2,u4,u3", "u2,u5,u4,u3", "u2,u5,u3", "u2,u5"]);
  assertEquals(requests, []);
});

test("a live query with select ignores the other fields, and after keeps its place", async (users, world) => {
  await users.insertMany([1, 2, 3].map((n) => user(n)));
  await using live = users.live({ ...red, select: ["n"], after: user(1) });
  assertEquals((await live.next()).value, { records: [{ id: "u2", n: 2 }, { id: "u3", n: 3 }] });
  const next = live.next();
  await users.put({ ...user(2), email: "new" });
  await users.insert(user(0));
  await settle(world);
  await users.put({ ...user(2), n: 4 });
  assertEquals((await next).value, { records: [{ id: "u3", n: 3 }, { id: "u2", n: 4 }] });
});

test("a full live page reads only when its spare rows have run out", async (users, world) => {
  const writer = usersOf(world.clerkOn("writer"));
  await writer.insertMany(numbers(30).map((n) => user(n)));
  await writer.sync();
  await using live = users.live({ ...red, limit: 2 });
  await live.next();
  const requests = requestsOf(world.clerk);
  for (const n of numbers(11)) {
    assertEquals(requests, []);
    await writer.delete(`u${n}`);
    assertEquals(await nextIds(live), [`u${n + 1}`, `u${n + 2}`]);
  }
  assertEquals(requests.length, 1);
});

test("a live page shows a record beyond its rows only in its turn", async (users, world) => {
  await users.insertMany(numbers(20).map((n) => user(n)));
  await using live = users.live({ ...red, limit: 1 });
  await live.next();
  await transact(world.clerk, async (tx) => {
    await users.insert(user(50), { tx });
    for (const n of numbers(11)) await users.delete(`u${n}`, { tx });
  });
  assertEquals(await nextIds(live), ["u11"]);
});

test("a live page reads the rows again that it has dropped", async (users, world) => {
  await users.insert(user(50));
  await using live = users.live({ ...red, limit: 1 });
  await live.next();
  await users.insertMany(numbers(11).map((n) => user(n)));
  assertEquals(await nextIds(live), ["u0"]);
  await transact(world.clerk, (tx) => Promise.all(numbers(11).map((n) => users.delete(`u${n}`, { tx }))));
  assertEquals(await nextIds(live), ["u50"]);
});

test("a live page that ends at its size reads only when a further record may fit", async (users, world) => {
  using _ = setThresholds({ "kvFoundPage.bytes": 270 });
  const writer = usersOf(world.clerkOn("writer"));
  await writer.insertMany(numbers(6).map((n) => user(n)));
  await writer.sync();
  const results = resultsOf(users.live({ limit: 5, where: { team: "red" } }));
  await settle(world);
  const requests = requestsOf(world.clerk);
  for (const record of [user(7), user(8, "blue"), user(5, "blue"), { ...user(0), email: "x" }]) {
    await writer.put(record).then(() => settle(world));
  }
  assertEquals([results, requests], [["u0,u1,u2", "u0,u1,u2"], []]);
  await writer.delete("u1").then(() => settle(world));
  assertEquals([results.slice(2), requests.length], [["u0,u2,u3"], 1]);
});

test("a live query shows a transaction whole, even if it comes in several replies", async (users, world) => {
  using _ = setThresholds({ "kvWatches.answerChanges": 1 });
  await users.insert(user(1));
  const results = resultsOf(users.live(red));
  await settle(world);
  await transact(world.clerk, async (tx) => {
    await users.delete("u1", { tx });
    await users.insertMany([user(2), user(3)], { tx });
  });
  await settle(world);
  assertEquals(results, ["u1", "u2,u3"]);
});

test("a live query shows each read, although the changes behind it call for the next", async (users, world) => {
  using _ = setThresholds({ "collectionLive.spareRows": 0 });
  const writer = usersOf(world.clerkOn("writer"));
  await writer.insertMany(numbers(5).map((n) => user(n)));
  await writer.sync();
  let deleted = 0;
  afterEach(world.clerk, "ask", () => deleted < 3 && writer.delete(`u${deleted++}`).then(() => settle(world)));
  const results = resultsOf(users.live({ ...red, limit: 1 }));
  await world.until(() => results.at(-1) === "u3");
  assertEquals(results, ["u0", "u1", "u2", "u3"]);
});

testBoth("a live query of an empty collection writes nothing, and sees the first record", async (users, world) => {
  await using live = users.live(red);
  assertEquals(await nextIds(live), []);
  assertEquals(await world.clerk.count({ prefix: name }), 0);
  await world.clerk.putJson(`${name}/u1`, user(1));
  assertEquals(await nextIds(live), ["u1"]);
  await users.drop();
  assertEquals(await nextIds(live), []);
});

test("a live query builds the index that existing records lack", async (users, { clerk }) => {
  await clerk.putJson(`${name}/u1`, user(1));
  await using live = users.live(red);
  assertEquals(await nextIds(live), ["u1"]);
});

testBoth("a record leaves a live result when it expires", async (users) => {
  await users.insert(user(1), { ttlMs: 5_000 });
  await using live = users.live(red);
  assertEquals([await nextIds(live), await nextIds(live)], [["u1"], []]);
});

test("a key that is no record fails only the live queries that have it", async (_, world) => {
  const things = collection(world.clerk, "things");
  const [all, others] = [things.live(), things.live({ from: "b" })].map(resultsOf);
  await settle(world);
  await world.clerk.put("things/a", "no JSON");
  await world.clerk.put("things/b", '{\n"zero": -0}');
  await settle(world);
  assertEquals([all, others], [["", "wrongType"], ["", "b"]]);
  await assertRejects(() => things.live().next(), ClerkError, "no JSON object");
  await using joiner = things.live({ from: "b" });
  assert(Object.is((await joiner.next()).value?.records[0]?.zero, -0));
});

test("a live query is checked at once", (users) => {
  const refusals = [
    [{ cursor: "x" }, "cursor"],
    [{ tx: null }, "tx"],
    [{ consistency: "stale" }, "consistency"],
    [{ timeoutMs: 5 }, "timeoutMs"],
    [{ signal: AbortSignal.abort() }, "second argument"],
    [{ limit: 0 }, "limit"],
    [{ where: { n: { near: 1 } } }, "near"],
  ] as const;
  for (const [query, text] of refusals) assertThrows(() => users.live(query as never), CollectionError, text);
  assertThrows(() => users.live({}, { limit: 1 } as never), CollectionError, "limit");
  return Promise.resolve();
});

slow.test("collections: a live result ends at 4 MiB, as a page does", () =>
  simulate({ size: 1 }, async (cluster, simulation) => {
    const files = collection(cluster.client("app"), "files");
    const put = (id: string, kilobytes: number) => files.put({ id, text: "x".repeat(1_000 * kilobytes) });
    for (const id of "abcd") await put(id, 1_000);
    const results = resultsOf(files.live());
    const selected = resultsOf(files.live({ select: [] }));
    const check = async (expected: string): Promise<void> => {
      await simulation.sleep(3_000);
      const { records } = await files.list();
      assertEquals([results.at(-1), records.map(({ id }) => id).join()], [expected, expected]);
    };
    await check("a,b,c,d");
    await put("e", 1_000);
    await check("a,b,c,d");
    assertEquals(selected.at(-1), "a,b,c,d,e");
    // A further reader replaces the rows with those of a read.
    resultsOf(files.live());
    await check("a,b,c,d");
    await put("e", 1);
    await check("a,b,c,d,e");
    await put("0", 1_000);
    await check("0,a,b,c");
  }));

test("list, live and a transaction end a page at the same record, whichever executor runs", async (users, world) => {
  await users.insertMany(numbers(6).map((n) => user(n)));
  await users.sync();
  const idsOf = ({ records }) => records.map(({ id }) => id);
  const lengths = new Set();
  for (let bytes = 100; bytes < 400; bytes += 7) {
    using _ = setThresholds({ "kvFoundPage.bytes": bytes });
    for (const query of [{}, { index: "email" }, { index: "byTeam" }, { index: "byTeam", equals: ["red"] }]) {
      const listed = idsOf(await users.list(query));
      await using live = users.live(query);
      assertEquals(await nextIds(live), listed, JSON.stringify([bytes, query]));
      assertEquals(idsOf(await users.list({ ...query, where: { team: "red" } })), listed);
      assertEquals(idsOf(await transact(world.clerk, (tx) => users.list({ ...query, tx }))), listed);
      lengths.add(listed.length);
    }
  }
  assert(lengths.size >= 3);
});
