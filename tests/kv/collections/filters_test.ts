/** What `query_model.ts` does not reach: the checks of a query, its cursors, and what a transaction's filter guards. */
import { assertEquals, assertMatch } from "@std/assert";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { maxQueryBytes, maxQueryConditions, maxQueryFields, maxQueryRanges } from "../../../kv/limits.ts";
import { KvServer } from "../../../mod.ts";
import { slow } from "../../support/slow.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { numbers } from "../client/queue/world.ts";
import { afterEach, emailsOf, errorOf, name, outside, red, requestsOf, test, usersOf } from "./shop.ts";

const member = (id, n, team = "red", tags = []) => ({ id, email: id, team, n, tags });
const conditions = (count) => Object.fromEntries(numbers(count).map((n) => [`f${n}`, null]));

test("a wrong filter is refused with its name, before anything is sent", async (users, { clerk }) => {
  const requests = requestsOf(clerk);
  const refusals = [
    [{ where: { team: undefined } }, /"team" in where is undefined/],
    [{ where: Object.create({ team: undefined }) }, /"team" in where is undefined/],
    [{ where: { team: {} } }, /"team" in where has no operator/],
    [{ where: { team: { contains: "r" } } }, /operator "contains" of "team" in where is unknown; use one of in, not/],
    [{ where: { team: { constructor: 1 } } }, /operator "constructor"/],
    [{ where: { home: { city: "Oslo" } } }, /operator "city".*by its path/],
    [{ where: { team: ["red"] } }, /"team" in where is an array/],
    [{ where: { "tags[]": "a" } }, /"tags\[\]" in where is no field/],
    [{ where: { "": 1 } }, /is no field/],
    [{ where: { n: new Date(0) } }, /"n" in where is an object/],
    [{ where: { n: NaN } }, /"n" in where is NaN/],
    [{ where: { n: { gt: 1, lt: undefined } } }, /lt of "n" in where is undefined/],
    [{ where: { n: { lt: null } } }, /lt of "n" in where is null/],
    [{ where: { n: { in: 1 } } }, /in of "n" in where is a number; give an array/],
    [{ where: { n: { in: Array(1) } } }, /an element of in of "n" in where is undefined/],
    [{ where: { n: { not: { lt: 1 } } } }, /not of "n" in where has the operator "lt"/],
    [{ where: { team: { startsWith: 1 } } }, /startsWith of "team" in where is a number/],
    [{ where: { tags: { has: ["a"] } } }, /has of "tags" in where is an array/],
    [{ where: [] }, /where/],
    [{ where: new Map([["team", "red"]]) }, /where/],
    [{ where: conditions(maxQueryConditions + 1) }, /101 conditions; use at most 100/],
    [{ where: { team: "x".repeat(maxQueryBytes) } }, /the query as JSON/],
    [{ equals: [{ in: ["red", undefined] }] }, /in of "team" in equals is undefined/],
    [{ equals: [{}] }, /in of "team" in equals is undefined/],
    [{ equals: [{ in: ["red"], not: "blue" }] }, /"team" in equals has the operator "not"/],
    [{ equals: [{ in: ["a", "b"] }, { in: numbers(501) }] }, /1002 ranges; use at most 1000/],
    [{ select: "email" }, /select/],
    [{ select: ["email", undefined] }, /select/],
    [{ select: ["home.city"] }, /select has the path "home.city"/],
    [{ after: "a" }, /after/],
    [{ after: { n: 1 } }, /after is no record: the id is undefined/],
    [{ after: { id: "a", n: {} } }, /after has no place in the order of \[n\]/],
    [{ after: { id: "a" }, select: ["email"] }, /after lacks "n", which orders the records; add it to select/],
    [{ after: member("a", 1), cursor: "x" }, /both after and a cursor/],
  ];
  for (const [wrong, pattern] of refusals) {
    const { code, message } = await errorOf(users.list({ ...red, ...wrong }));
    assertMatch(`${code} ${message}`, new RegExp(`^invalid .*${pattern.source}`));
  }
  assertMatch((await errorOf(users.count({ after: member("a", 1) }))).message, /option "after" is unknown/);
  assertEquals(requests, []);
});

test("after must have a field that is named like a member of every object", async (_, { clerk }) => {
  const cars = collection(clerk, "{q}/cars", { indexes: { byMaker: ["constructor"] } });
  const { message } = await errorOf(cars.list({ index: "byMaker", select: [], after: { id: "a" } }));
  assertMatch(message, /after lacks "constructor"/);
});

test("a query works at its limits", async (users) => {
  await users.insertMany([member("a", 1), member("b", 2)]);
  const queries = [
    { where: conditions(maxQueryConditions) },
    { select: ["email", ...numbers(maxQueryFields - 1).map(String)] },
    { index: "byTeam", equals: ["red", { in: numbers(maxQueryRanges) }] },
    { where: { email: { not: "x".repeat(maxQueryBytes - 300) } } },
  ];
  for (const query of queries) assertEquals(emailsOf(await users.list(query)), ["a", "b"]);
});

test("a cursor belongs to its filter, in any order of words, and not to its fields", async (users) => {
  await users.insertMany([member("a", 1), member("b", 2, "blue"), member("c", 3)]);
  const query = { index: "byTeam", equals: [{ in: ["red", "blue"] }], where: { n: { gt: 0, lt: 9 }, x: null } };
  const { cursor } = await users.list({ ...query, limit: 1 });
  for (const change of [{ where: { n: { gt: 0, lt: 8 }, x: null } }, { where: {} }, red]) {
    assertMatch((await errorOf(users.list({ ...query, ...change, cursor }))).message, /or of another query/);
  }
  const same = { index: "byTeam", equals: [{ in: ["blue", "red", "red"] }], where: { x: null, n: { lt: 9, gt: 0 } } };
  assertEquals(emailsOf(await users.list({ ...same, select: ["email"], cursor })), ["b", "c"]);

  for (const reverse of [false, true]) {
    const { cursor } = await users.list({ index: "email", reverse, limit: 2 });
    const rest = await users.list({ index: "email", reverse, select: ["email"], cursor });
    assertEquals(emailsOf(rest), [reverse ? "a" : "c"]);
  }
});

test("the pages of a query that the last release had are still requests that it knows", async (users, { clerk }) => {
  await users.insertMany([member("a", 1), member("b", 2)]);
  const requests = requestsOf(clerk);
  for (const query of [{}, red, { index: "email" }, { index: "email", reverse: true }]) {
    const { cursor } = await users.list({ ...query, limit: 1 });
    await Promise.all([users.list({ ...query, cursor }), users.count(red), users.getBy("email", "a")]);
  }
  assertEquals(new Set(requests), new Set(["records"]));
});

test("a filter's page is guarded as far as it reaches, with the records that it has rejected", async (users, world) => {
  const other = usersOf(world.clerkOn("w1"));
  await users.sync();
  const filter = { index: "byTeam", equals: [{ in: ["red", "blue"] }], where: { tags: { has: "x" } } };
  async function runsWith(read, write) {
    await world.clerk.deletePrefix(`${name}/`);
    await users.insertMany([member("a", 1), member("b", 3, "red", ["x"]), member("c", 5, "blue", ["x"])]);
    let runs = 0;
    await transact(world.clerk, async (tx) => {
      await read(tx);
      if (runs++ === 0) await outside(write);
      await users.put(member("z", 0, "green"), { tx });
    });
    return runs;
  }
  const page = (reverse) => (tx) => users.list({ ...filter, limit: 1, reverse, tx });
  const count = (tx) => users.count({ ...filter, tx });
  const put = (...fields) => () => other.put(member(...fields));
  const runs = [
    await runsWith(page(false), put("a", 1, "red", ["x"])),
    await runsWith(page(false), put("d", 2, "blue", ["x"])),
    await runsWith(page(false), put("d", 4, "blue", ["x"])),
    await runsWith(page(true), put("d", 6, "red", ["x"])),
    await runsWith(page(true), put("a", 1, "red", ["x"])),
    await runsWith(count, put("a", 1, "red", ["x"])),
    await runsWith(count, put("d", 9, "blue", ["x"])),
    await runsWith(count, put("d", 9, "green", ["x"])),
  ];
  assertEquals(runs, [2, 2, 1, 2, 1, 2, 2, 1]);
});

test("a record on a page is guarded, even if it was read only at an entry behind the page", async (_, world) => {
  using _thresholds = setThresholds({ "collectionQuery.firstRead": 1 });
  const open = (clerk) => collection(clerk, name, { indexes: { byWord: ["words[]"] } });
  const [posts, other] = [open(world.clerk), open(world.clerkOn("w1"))];
  await posts.insertMany([..."acde"].map((id) => ({ id, words: [id] })));
  // It enters the range behind the first read, and is gone before the commit.
  const changes = [() => other.put({ id: "x", words: ["b", "z"] }), () => other.delete("x")];
  afterEach(world.clerk, "records", () => outside(() => changes.shift()?.()));
  const query = { index: "byWord", from: "", where: { id: { gt: "c" } }, limit: 2 };
  const pages = [];
  await transact(
    world.clerk,
    async (tx) => pages.push((await posts.list({ ...query, tx })).records.map(({ id }) => id)),
  );
  assertEquals(pages, [["x", "d"], ["d", "e"]]);
});

test("after a record whose unique value another now has, the ids decide", async (users, { clerk }) => {
  await users.insertMany([member("b", 1), member("c", 2)]);
  const pagesIn = (tx) =>
    Promise.all([["a", false], ["z", false], ["a", true], ["z", true]].map(async ([id, reverse]) => (
      emailsOf(await users.list({ index: "email", after: { id, email: "b" }, reverse, limit: 1, tx }))
    )));
  for (const pages of [await pagesIn(null), await transact(clerk, pagesIn)]) {
    assertEquals(pages, [["b"], ["c"], [], ["b"]]);
  }
});

slow.test("collections: a transaction refuses a filter that no commit could check, and ends a page at 4 MiB", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const rows = collection(clerk, "rows");
  await rows.insertMany(numbers(14_000).map((n) => ({ id: `${100_000 + n}`, n })));
  const find = (n) => transact(clerk, (tx) => rows.list({ where: { n }, limit: 1, tx }));
  assertEquals((await find(9_000)).records, [{ id: "109000", n: 9_000 }]);
  assertMatch((await errorOf(find(13_999))).message, /examines over 10000 records.*narrow its range/);

  const large = collection(clerk, "large");
  await large.insertMany(numbers(6).map((n) => ({ n, body: "x".repeat(900_000) })));
  const sizesIn = (tx) =>
    Promise.all([undefined, ["n"]].map(async (select) => {
      const { records, cursor } = await large.list({ where: { n: { gte: 0 } }, select, tx });
      return [records.length, cursor !== null];
    }));
  for (const sizes of [await sizesIn(null), await transact(clerk, sizesIn)]) {
    assertEquals(sizes, [[4, true], [6, false]]);
  }
});

test("has does not take another record's element of a unique index for its own", async (_, { clerk }) => {
  const people = collection(clerk, "people", { unique: { alias: ["aliases[]"] } });
  await people.insertMany([{ id: "1", aliases: ["a", "c"] }, { id: "2", aliases: ["b"] }]);
  const count = (alias) => people.count({ index: "alias", equals: ["a"], where: { aliases: { has: alias } } });
  assertEquals([await count("b"), await count("c")], [0, 1]);
});
