/** `list`, `scan`, `count` and `getBy`. */
import { assertEquals, assertMatch } from "@std/assert";
import { coreOf } from "../../../kv/client/core.ts";
import { Handle, indexOf } from "../../../kv/collections/handle.ts";
import { collection, typed } from "../../../kv/collections/mod.ts";
import { pagesOf as boundPages } from "../../../kv/collections/plans.ts";
import { KvServer } from "../../../mod.ts";
import { slow } from "../../support/slow.ts";
import { assertBetween, numbers } from "../client/queue/world.ts";
import { emailsOf, errorOf, name, outcomeOf, red, test, testBoth, usersOf } from "./shop.ts";

async function insertTeams(users, teams, ns = [1, 2, 3]) {
  for (const team of teams) for (const n of ns) await users.insert({ id: team + n, email: team + n, team, n });
}

async function pagesOf(users, query) {
  const pages = [];
  let cursor = null;
  do {
    const page = await users.list({ ...query, cursor });
    pages.push(emailsOf(page).join());
    cursor = page.cursor;
  } while (cursor !== null);
  return pages;
}

testBoth("a query pages in both directions, within its bounds", async (users) => {
  await insertTeams(users, ["re", "red", "red#"], [-1, 2, 10]);
  assertEquals(await pagesOf(users, { ...red, limit: 2 }), ["red-1,red2", "red10"]);
  assertEquals(await pagesOf(users, { ...red, limit: 2, reverse: true }), ["red10,red2", "red-1"]);
  assertEquals(await pagesOf(users, { ...red, from: 2, to: 10 }), ["red2"]);
  assertEquals(await pagesOf(users, { index: "byTeam", equals: ["red", 2] }), ["red2"]);
  assertEquals(await pagesOf(users, { from: "red-1", to: "red2", limit: 1 }), ["red-1", "red10"]);
  const counts = [red, { ...red, from: 0 }, { index: "byTeam", from: "red" }, { to: "red" }, {}];
  assertEquals(await Promise.all(counts.map((query) => users.count(query))), [3, 2, 6, 3, 9]);
  const scanned = (query) => Array.fromAsync(users.scan(query), ({ n }) => n);
  assertEquals([await scanned(red), await scanned({ ...red, reverse: true, limit: 2 })], [[-1, 2, 10], [10, 2]]);
});

test("a key without an id does not start the pages again", async (users, { clerk }) => {
  await insertTeams(users, ["red"], [1]);
  await clerk.put(`${name}/`, "{}");
  assertEquals(emailsOf(await users.list({ limit: 1 })), ["red1"]);
});

test("a lone bound selects only values of its type, and null is no bound", async (users) => {
  await insertTeams(users, ["red"], [undefined, true, 1, 5, "x"]);
  assertEquals(emailsOf(await users.list({ ...red, to: 5 })), ["red1"]);
  assertEquals(emailsOf(await users.list({ ...red, from: 5, to: null })), ["red5"]);
  assertEquals(await users.count({ ...red, from: null, to: undefined }), 5);
  assertEquals(emailsOf(await users.list({ index: "byTeam", equals: ["red", null] })), ["redundefined"]);
});

test("no cursor, and no missing value, leaves its tenant", async (users, { clerk }) => {
  const byTeam = indexOf({ fields: ["team", "n"], unique: false }, "byTeam");
  await insertTeams(users, ["re", "red", "red#", "s"]);
  // A forger knows the checksum.
  const whole = { index: "byTeam", equals: ["red"], from: 2, to: 3 };
  for (const position of ["", "\0", "users/", "~~~"]) {
    for (const reverse of [false, true]) {
      const { cursorAfter } = boundPages(new Handle(clerk, name, typed(), [byTeam]), { ...whole, reverse }, 1);
      const { records } = await users.list({ ...whole, reverse, cursor: cursorAfter(position) });
      assertEquals(records.filter(({ email }) => email !== "red2"), []);
    }
  }
  assertMatch((await users.list({ index: "byTeam", limit: 10 })).cursor, /^[\w-]+$/);
  for (
    const wrong of [{ equals: undefined }, { equals: [undefined] }, { equal: ["red"] }, { ...red, index: undefined }]
  ) {
    assertEquals(await outcomeOf(users.list({ index: "byTeam", ...wrong })), "invalid");
  }
});

test("a query is read once, when it is called, including what it inherits", async (users, { clerk }) => {
  await insertTeams(users, ["blue", "red"], [1]);
  await insertTeams(users, ["blue"], [2]);
  const seats = collection(clerk, name, { unique: { seat: ["team", "n"] } });
  const query = Object.assign(Object.create({ equals: ["red", 1] }), { index: "byTeam" });
  const answers = Promise.all([
    users.list(query).then(emailsOf),
    Array.fromAsync(users.scan(query), ({ email }) => email),
    users.count(query),
    seats.getBy("seat", query.equals).then(({ email }) => email),
  ]);
  query.equals.splice(0, 2, "blue", 3);
  query.index = "email";
  assertEquals(await answers, [["red1"], ["red1"], 1, "red1"]);
});

test("a wrong query is refused in the user's terms", async (users, { clerk }) => {
  const long = "x".repeat(6_000);
  const posts = collection(clerk, "posts", { unique: { seat: ["row", "n"] }, indexes: { tag: ["n", "tags[]"] } });
  const refusals = [
    [() => users.list({ index: "byTeem" }), /no index is named "byTeem"; use one of \[email,byTeam\]/],
    [() => users.list({ team: "red" }), /option "team" is unknown/],
    [() => users.count({ ...red, limit: 1 }), /option "limit" is unknown/],
    [() => users.list({ index: "byTeam", equals: ["red", 1, 2] }), /\[team,n\]/],
    [() => users.list({ index: "byTeam", equals: ["red", 1], from: 2 }), /need a field/],
    [() => users.list({ index: "byTeam", equals: [long] }), /longer than any/],
    [() => users.list({ ...red, from: new Date(0) }), /as "n" in an index/],
    ...["eHh4".repeat(2_000), "junk", "!!!"].map((cursor) => [() => users.list({ cursor }), /cursor is malformed/]),
    [() => users.list({ from: 1 }), /from and to are ids/],
    [() => users.list({ limit: 0 }), /run the query: limit is 0/],
    [() => posts.list({ index: "tag", equals: [1] }), /an element of "tags\[\]"/],
    [() => users.getBy("byTeam", ["red", 1]), /needs a unique index/],
    ...[null, [1], [1, null]].map((value) => [() => posts.getBy("seat", value), /needs a unique index/]),
  ];
  for (const [call, pattern] of refusals) {
    const { code, message } = await errorOf(call());
    assertEquals(code, "invalid");
    assertMatch(message, pattern);
  }
  assertEquals(await users.getBy("email", long), null);
});

testBoth("a query sees the Clerk's earlier writes", async (users) => {
  await users.sync();
  const counts = numbers(8).map((n) => {
    void users.insert({ email: `${n}`, team: "red" });
    return n % 2 === 0 ? users.count(red) : users.list(red).then(({ records }) => records.length);
  });
  for (const [n, count] of (await Promise.all(counts)).entries()) assertBetween(count, n + 1, 8);
});

testBoth("every read takes a consistency, and a stale one still builds its index", async (users, { clerk }) => {
  const ada = await users.insert({ id: "a", email: "a", team: "red" });
  assertEquals(await users.count({ ...red, consistency: "stale" }), 1);
  const given = [];
  const ask = coreOf(clerk).ask.bind(coreOf(clerk));
  coreOf(clerk).ask = (query, options, toResult) => given.push(options.consistency) && ask(query, options, toResult);
  for (const consistency of ["stale", "lease"]) {
    const found = await Promise.all([
      users.get("a", { consistency }),
      users.getMany(["a"], { consistency }),
      users.getBy("email", "a", { consistency }),
      users.list({ ...red, consistency }).then(({ records }) => records),
      Array.fromAsync(users.scan({ consistency })),
      users.count({ consistency }),
    ]);
    assertEquals([found.flat(), given.splice(0)], [[ada, ada, ada, ada, ada, 1], Array(6).fill(consistency)]);
  }
});

test("a scan ends at once when it is cancelled, or its signal is aborted", async (users, { simulation }) => {
  await users.sync();
  simulation.network.disconnect("app");
  const scan = users.scan(red);
  const next = scan.next();
  await scan.return();
  assertEquals(await next, { done: true, value: undefined });
  const stop = new AbortController();
  const aborted = outcomeOf(users.scan({ signal: stop.signal }).next());
  stop.abort();
  assertEquals(await aborted, "aborted");
});

slow.test("collections: a page has over 1,000 records, but ends at 4 MiB", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const users = usersOf(clerk);
  await users.sync();
  const insert = (n) => users.insert({ email: `${n}`, team: "red", n, tags: ["x".repeat(n < 6 ? 900_000 : 1)] });
  await Promise.all(numbers(1_200).map(insert));
  const first = await users.list(red);
  const rest = await users.list({ ...red, limit: 1_100, cursor: first.cursor });
  assertEquals([first.records.length, rest.records.map(({ n }) => n)], [4, numbers(1_104).slice(4)]);
  assertEquals((await users.list({ ...red, reverse: true })).records.length, 100);
  assertEquals(
    (await users.getMany((await users.list({ limit: 3 })).records.flatMap(({ id }) => Array(2).fill(id)))).length,
    6,
  );
  assertEquals(await Array.fromAsync(users.scan({ ...red, limit: 700 }), ({ n }) => n), numbers(700));
  await Promise.all(numbers(9_000).map((n) => clerk.put(`${name}/z${n}`, "{}")));
  assertEquals(await users.count(), 10_200);
});
