/** The calls on one record. */
import { assert, assertEquals, assertMatch, assertThrows } from "@std/assert";
import { collection, CollectionError, transact } from "../../../kv/collections/mod.ts";
import { ClerkError, KvServer } from "../../../mod.ts";
import { slow } from "../../support/slow.ts";
import { assertBetween, never, numbers } from "../client/queue/world.ts";
import { afterEach, emailsOf, errorOf, name, outcomeOf, red, requestsOf, test, testBoth, usersOf } from "./shop.ts";

const schemaOf = (validate) => ({ "~standard": { validate } });

testBoth("records are inserted, found, updated and deleted with their entries", async (users, { clerk }) => {
  const ada = await users.insert({ email: "a", team: "red" });
  assertEquals([await users.get(ada.id), await users.getBy("email", "a")], [ada, ada]);
  const moved = await users.update(ada.id, (old) => ({ ...old, email: "b", team: "blue" }));
  assertEquals(moved, { id: ada.id, email: "b", team: "blue" });
  assertEquals([await users.getBy("email", "a"), await users.getBy("email", "b")], [null, moved]);
  assertEquals([await users.count(red), await users.count({ index: "byTeam" })], [0, 1]);
  assertEquals([await users.delete(ada.id), await users.delete(ada.id)], [true, false]);
  assertEquals([await users.get(ada.id), await users.update(ada.id, () => ada)], [null, null]);
  assertEquals((await clerk.keys({ prefix: name })).entries.map(({ key }) => key), [`${name}@meta/catalog`]);
});

test("an update takes two requests, and every other call one", async (users, { clerk }) => {
  await users.sync();
  const requests = requestsOf(clerk);
  await users.insert({ id: "a", email: "a", team: "red" });
  await users.put({ id: "a", email: "b", team: "red" });
  await users.update("a", (old) => ({ ...old, n: 1 }));
  assertEquals(requests.splice(0), ["transaction", "transaction", "get", "transaction"]);
  await Promise.all([users.getBy("email", "b"), users.list(red), users.count(red), users.count()]);
  await users.getMany(["a", "b"]);
  await users.delete("a");
  assertEquals(requests, ["records", "records", "records", "records", "getMany", "txn"]);
});

testBoth("put inserts or replaces, and getMany answers in the order of its ids", async (users) => {
  await users.put({ id: "a", email: "a", team: "red" });
  const bob = await users.put({ id: "b", email: "b" });
  const ada = await users.put({ id: "a", email: "c" });
  assertEquals(await users.getMany(["b", "x", "no/id", "a", "b"]), [bob, null, null, ada, bob]);
  assertEquals([ada, await users.count(red), await users.getMany([])], [{ id: "a", email: "c" }, 0, []]);
  const { code, index, holder } = await errorOf(users.put({ id: "a", email: "b" }));
  assertEquals([code, index, holder], ["taken", "email", "b"]);
});

test("a record expires with its entries; an update keeps its TTL, and a put replaces it", async (users, world) => {
  const { clerk, simulation } = world;
  const change = (old) => ({ ...old, n: 1 });
  await users.insertMany([..."abcdef"].map((id) => ({ id, email: id, team: "red" })), { ttlMs: 5_000 });
  await users.update("a", change);
  await users.put({ id: "b", email: "b", team: "red" });
  await users.update("c", (old) => old, { ttlMs: 60_000 });
  await transact(clerk, async (tx) => {
    await users.update("d", change, { tx });
    await users.put({ id: "e", email: "e", team: "red" }, { tx });
    await users.update("e", change, { tx });
    await users.insert({ id: "g", email: "g", team: "red" }, { tx, ttlMs: 5_000 });
    await users.update("g", change, { tx });
  });
  await users.insert({ id: "h", email: "h", team: "red" }, { ttlMs: 5_000 });
  await users.migrate("all", (old) => ({ ...old, n: 2 }));
  await simulation.sleep(6_000);
  assertEquals([emailsOf(await users.list(red)), await users.count()], [["b", "c", "e"], 3]);
  await users.insert({ email: "a" });
});

test("generated ids sort by time, also within a millisecond", async (users) => {
  const inserted = await Promise.all(numbers(20).map((n) => users.insert({ email: `${n}` })));
  assertEquals((await users.list()).records, inserted);
});

test("a unique value or an id that is in use is taken, but nulls may repeat", async (users) => {
  const { id } = await users.insert({ email: "a" });
  const other = await users.insert({ email: "b" });
  for (const call of [users.insert({ email: "a" }), users.update(other.id, () => ({ email: "a" }))]) {
    const error = await errorOf(call);
    assert(error instanceof CollectionError);
    assertEquals([error.code, error.index, error.holder], ["taken", "email", id]);
  }
  const { code, index, holder } = await errorOf(users.insert({ id, email: "c" }));
  assertEquals([code, index, holder], ["taken", "id", id]);
  await Promise.all([users.insert({}), users.insert({ email: null })]);
  assertEquals(await users.count({ index: "email" }), 4);
});

testBoth("an insert with the caller's id is safe to repeat after a lost answer", async (users, { clerk }) => {
  await users.sync();
  let isLost = true;
  afterEach(clerk, "transaction", () => isLost && Promise.reject(new ClerkError("unknown", "planned")));
  const ada = { id: "ada", email: "a", team: "red" };
  assertEquals(await outcomeOf(users.insert(ada)), "unknown");
  isLost = false;
  assertEquals([await users.insert({ team: "red", email: "a", id: "ada" }), await users.count(red)], [ada, 1]);
});

test("what a program passes or gets is its own", async (users) => {
  const fields = { id: "ada", email: "a", tags: ["x"] };
  const busy = users.delete("ada");
  const inserting = users.insert(fields);
  fields.email = "changed";
  fields.tags.push("changed");
  await busy;
  (await inserting).tags.push("y");
  await users.update("ada", (old) => Object.assign(old, { n: 1 }));
  assertEquals(await users.get("ada"), { id: "ada", email: "a", tags: ["x"], n: 1 });
});

slow.test("collections: 300 updates of one record at once, through 10 handles, all count", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const handles = numbers(10).map(() => usersOf(clerk));
  await handles[0].insert({ id: "a", email: "a", n: 0 });
  await Promise.all(numbers(300).map((at) => handles[at % 10].update("a", (old) => ({ ...old, n: old.n + 1 }))));
  assertEquals((await handles[0].get("a")).n, 300);
});

test("a Clerk's writes of a record take turns, and one that gives up never runs", async (_, world) => {
  const { simulation, clerk } = world;
  const slowly = schemaOf((value) => simulation.sleep(1_000).then(() => ({ value })));
  const notes = collection(clerk, name, { schema: slowly });
  await notes.insert({ id: "a", log: "" });
  const runs = [];
  const append = (letter, options) =>
    collection(clerk, name, { schema: slowly }).update("a", ({ log }) => {
      runs.push(letter);
      return { log: log + letter };
    }, options);
  const aborted = new AbortController();
  const calls = [append("a"), append("b", { timeoutMs: 100 }), append("c", { signal: aborted.signal }), append("d")];
  aborted.abort();
  assertEquals(await Promise.all(calls.map(outcomeOf)), ["ok", "timeout", "aborted", "ok"]);
  assertEquals([runs, await notes.get("a")], [["a", "d"], { id: "a", log: "ad" }]);
});

test("the Clerk's timeout bounds a whole call, also a schema that hangs", async (_, { simulation, store }) => {
  const { network, clock, random } = store.cluster.platform("hasty");
  await using clerk = store.embeddable("n1").clerk({ network, clock, random, timeoutMs: 700 });
  const startMs = simulation.nowMs;
  assertEquals(await outcomeOf(collection(clerk, name, { schema: schemaOf(never) }).insert({})), "timeout");
  assertBetween(simulation.nowMs - startMs, 700, 710);
});

test("a schema checks writes, and an old one keeps the fields of a newer program", async (_, { clerk }) => {
  const issues = [{ message: "is wrong", path: ["home", { key: "city" }] }, { message: "too" }];
  const onlyName = schemaOf(({ name }) => typeof name === "string" ? { value: { name, role: "user" } } : { issues });
  const old = collection(clerk, name, { schema: onlyName });
  const error = await errorOf(old.insert({ name: 1 }));
  assertEquals([error.code, error.issues], ["invalid", issues]);
  assertEquals(error.message, "Cannot store the record: home.city: is wrong; too");
  assertEquals(await old.insert({ id: "a", name: "Ada", admin: true }), { id: "a", name: "Ada", role: "user" });

  await collection(clerk, name).update("a", (ada) => ({ ...ada, age: 36, gone: 1, unset: 1 }));
  const unchecked = { name: "Ada L", admin: true, age: "unchecked", unset: undefined };
  const next = await old.update("a", ({ gone: _gone, ...ada }) => ({ ...ada, ...unchecked }));
  assertEquals(next, { id: "a", name: "Ada L", role: "user", age: 36 });
});

test("an instance of a class is stored as its JSON", async (_, { clerk }) => {
  class User {
    #name = "Ada";
    password = "secret";
    toJSON() {
      return { id: undefined, name: this.#name };
    }
  }
  await collection(clerk, name).insert(Object.assign(new User(), { id: "a" }));
  await collection(clerk, name, { schema: schemaOf((value) => ({ value })) }).insert(
    Object.assign(new User(), { id: "b" }),
  );
  for (const id of "ab") assertEquals(await clerk.getJson(`${name}/${id}`), { id, name: "Ada" });
});

test("fields with the names of an object's own members are data", async (_, { clerk }) => {
  const things = collection(clerk, name, { indexes: { a: ["constructor"], b: ["__proto__.x"] } });
  const { id } = await things.insert(JSON.parse('{ "constructor": "c", "__proto__": { "x": 1 }, "then": 1 }'));
  await things.update(id, (old) => ({ ...old, n: 1 }));
  assertEquals(
    [await things.count({ index: "a", equals: ["c"] }), await things.count({ index: "b", equals: [1] })],
    [1, 1],
  );
});

test("bad input is refused in the user's terms, and writes nothing", async (users, { clerk }) => {
  await users.sync();
  await users.insert({ id: "a", email: "a" });
  const before = await clerk.range({ prefix: name });
  const refusals = [
    [() => users.insert({ email: "b" }, { lease: 5 }), /option "lease" is unknown/],
    [() => users.insert({ email: "b" }, { ttlMs: 0 }), /ttlMs/],
    [() => users.put({ email: "b" }), /the id is undefined/],
    [() => users.getMany("a"), /an array of ids/],
    [() => users.insertMany({ email: "b" }), /another iterable/],
    [() => users.migrate((old) => old), /a name and then a function/],
    [() => users.sync({ rebuild: true }), /the store keeps the indexes current/],
    [() => users.insert({ email: "b" }, { timeoutMs: 0 }), /timeoutMs is 0/],
    [() => users.insert({ email: "b" }, { signal: 1 }), /give an AbortSignal/],
    [() => users.insert({ email: "x".repeat(5_000) }), /the index on email cannot hold the record/],
    [() => users.insert({ email: "b", tags: ["x".repeat(2 ** 20)] }), /record: its JSON has \d+ bytes/],
    [() => users.insert({ email: {} }), /the index on email cannot hold the record/],
    [() => users.insert({ email: "b", n: NaN }), /NaN/],
    [() => users.insert({ id: "", email: "b" }), /the id is empty/],
    [() => users.insert({ id: "b/c", email: "b" }), /the id has a "\/"/],
    [() => users.insert({ id: "é".repeat(257), email: "b" }), /the id has 514 bytes/],
    [() => users.insert(null), /it is null; give an object/],
    [() => users.update("a", (old) => Promise.resolve(old)), /not a promise/],
    [() => users.update("a", (old) => ({ ...old, id: "b" })), /id cannot change/],
    [() => users.get(undefined), /the id is undefined/],
    [() => users.delete(7), /the id is a number/],
  ];
  for (const [call, pattern] of refusals) {
    const { code, message } = await errorOf(call());
    assertEquals(code, "invalid");
    assertMatch(message, pattern);
  }
  assertEquals((await clerk.range({ prefix: name })).entries, before.entries);
  assertEquals(
    [await users.get(""), await users.get("x".repeat(5_000)), await users.get("\ud83d")],
    [null, null, null],
  );
});

test("a wrong declaration is refused at once", (_, { clerk }) => {
  const wrongFields = [[], "team", [""], ["a..b"], ["items[].sku"], ["a[0]"], [1]];
  const wrong = [
    ...["", "a@b", "a/", 7].map((name) => [name, {}]),
    ...wrongFields.map((fields) => ["c", { indexes: { a: fields } }]),
    ["c", { unique: { a: ["a"] }, indexes: { a: ["b"] } }],
    ["c", { index: { a: ["a"] } }],
    ["c", { schema: { parse() {} } }],
  ];
  for (const [name, options] of wrong) assertThrows(() => collection(clerk, name, options), CollectionError);
  return Promise.resolve();
});

test("a record can replace an array of 1,000 elements", async (_, { clerk }) => {
  const tags = (prefix) => numbers(1_000).map((n) => prefix + n);
  const posts = collection(clerk, name, { indexes: { tag: ["tags[]"] } });
  await posts.sync();
  const { id } = await posts.insert({ tags: tags("old") });
  await posts.update(id, () => ({ tags: tags("new") }));
  assertEquals(await Promise.all(["old0", "new999"].map((tag) => posts.count({ index: "tag", equals: [tag] }))), [
    0,
    1,
  ]);
});

testBoth("a full store refuses an insert whole, and still allows a delete", async (users, world) => {
  const { clerk } = world;
  await users.sync();
  await users.insert({ id: "a", email: "a", team: "red" });
  await world.fill();
  const before = await clerk.range({ prefix: name });
  assertEquals(await outcomeOf(users.insert({ email: "b", team: "red" })), "storeFull");
  assertEquals((await clerk.range({ prefix: name })).entries, before.entries);

  // A new release cannot build its index either.
  const next = collection(clerk, name, { unique: { email: ["email"], n: ["n"] } });
  assertEquals(await outcomeOf(next.sync()), "storeFull");
  assertEquals((await next.getBy("email", "a")).id, "a");
  assertEquals([await next.delete("a"), await users.count(red)], [true, 0]);
});

test("queries follow the edits of a plain Clerk", async (users, { clerk }) => {
  await users.sync();
  for (const id of "abc") await users.insert({ id, email: id, team: "red" });
  await clerk.putJson(`${name}/a`, { id: "other", email: "d", team: "blue" });
  await clerk.delete(`${name}/b`);
  await clerk.putJson(`${name}/e`, { email: "b", team: "red" });
  assertEquals([emailsOf(await users.list(red)), await users.count(red)], [["c", "b"], 2]);
  assertEquals([await users.getBy("email", "a"), (await users.getBy("email", "d")).id], [null, "a"]);
});

test(
  "a value that predates the collection, and is no object, can only be replaced or deleted",
  async (_, { clerk }) => {
    const things = collection(clerk, name);
    for (const id of "ab") await clerk.put(`${name}/${id}`, "{oops");
    for (
      const call of [
        things.get("a"),
        things.list(),
        things.update("a", (old) => old),
        things.migrate("m", (old) => old),
      ]
    ) {
      assertMatch((await errorOf(call)).message, /users\/a": it is no JSON object/);
    }
    assertEquals([await things.delete("a"), await things.put({ id: "b" })], [true, { id: "b" }]);
  },
);
