/** The stored format of a collection. A change of an expected value here breaks stored data. */
import { assertEquals } from "@std/assert";
import { collection } from "../../../kv/collections/mod.ts";
import { encodeValue, entriesOf, indexerOf } from "../../../kv/state/collections/index_keys.ts";
import { errorOf, name, outcomeOf, red, test } from "./shop.ts";

Deno.test("collections: values have their stored encoding", () => {
  const values = [null, false, true, 0, -0, 1, -1, 1.5, "", "a b#%", "é/@", "😀", "\ud83d"];
  assertEquals(values.map(encodeValue), [
    ...["-#", "b0#", "b1#", "n8#", "n8#", "nbff#", "n400fffffffffffff#", "nbff8#"],
    ...["s#", "sa%20b%23%25#", "sé/@#", "s\ud7ffd83d\ud7ffde00#", "s\ud7ffd83d#"],
  ]);
  for (const value of [undefined, NaN, 1n, {}, [], new Date(0)]) assertEquals(encodeValue(value), null);
});

Deno.test("collections: keys sort as their values do, and no value reaches into the next", () => {
  const numbers = [-Infinity, -1e21, -2, -1.5, -5e-324, 0, 5e-324, 0.25, 1, 1 + 2 ** -52, 9, 10, 2 ** 53, Infinity];
  const strings = [
    "",
    "\0",
    " ",
    "#",
    "%",
    "%23",
    "&",
    "a",
    "a\0",
    "a b",
    "a#",
    "a/b",
    "\ud7fe",
    "\ud7ff",
    "😀",
    "\uffff",
  ];
  const values = [null, false, true, ...numbers, ...strings];
  const keys = values.flatMap((first) => values.map((second) => encodeValue(first) + encodeValue(second)));
  assertEquals([...new Set(keys)].sort(), keys);
  assertEquals(keys.filter((key) => !key.isWellFormed()), []);
});

Deno.test("collections: a record has an entry for each distinct element, and is unique only without a null", () => {
  const keysOf = (fields, unique, doc) =>
    entriesOf([indexerOf({ fields, unique }, "c@i/t/")], "r", doc)[0].map(({ key }) => key);
  assertEquals(keysOf(["a[]", "b.c"], false, { a: [1, 0, 1], b: { c: true } }), ["c@i/t/nbff#b1#r", "c@i/t/n8#b1#r"]);
  assertEquals(keysOf(["a[]"], true, { a: ["x", null] }), ["c@i/t/sx#", "c@i/t/-#r"]);
  assertEquals([{}, { a: [] }, { a: "x" }].map((doc) => keysOf(["a[]"], true, doc)), [[], [], ["c@i/t/sx#"]]);
  assertEquals(keysOf(["a.length", "toString", "id"], true, { a: [1] }), ["c@i/t/-#-#sr#r"]);
});

test("the store holds plain JSON, entries and a catalog", async (users, { clerk }) => {
  await users.sync();
  await users.insert({ id: "ada", email: "a@x", team: "red", n: 1 });
  const catalog = await clerk.getJson(`${name}@meta/catalog`);
  const [email, byTeam] = catalog.indexes.map(({ tag }) => /^[0-9a-z]{8}$/.exec(tag)[0]);
  assertEquals(catalog, {
    format: 1,
    indexes: [
      { tag: email, fields: ["email"], unique: true, ready: true, kept: true },
      { tag: byTeam, fields: ["team", "n"], unique: false, ready: true, kept: true },
    ],
  });
  const { entries } = await clerk.range({ prefix: name, to: `${name}@meta` });
  assertEquals(Object.fromEntries(entries.map(({ key, value }) => [key, value])), {
    [`${name}/ada`]: '{"id":"ada","email":"a@x","team":"red","n":1}',
    [`${name}@i/${email}/sa@x#`]: "ada",
    [`${name}@i/${byTeam}/sred#nbff#ada`]: "ada",
  });
});

test(
  "a catalog of another format, or a malformed one, is refused, and nothing is written",
  async (users, { clerk }) => {
    await clerk.putJson(`${name}/ada`, { email: "a", team: "red" });
    const catalogs = [
      ['{"format":2,"indexes":[]}', "unsupported"],
      ...["{oops", "[]", '{"indexes":[]}', '{"format":1,"indexes":[null]}', '{"format":1,"indexes":[{"tag":"t"}]}']
        .map((json) => [json, "wrongType"]),
    ];
    for (const [json, code] of catalogs) {
      await clerk.put(`${name}@meta/catalog`, json);
      const before = await clerk.range({ prefix: name });
      const calls = [
        users.insert({ email: "b" }),
        users.put({ id: "ada" }),
        users.list(red),
        users.sync({ prune: true }),
      ];
      assertEquals(await Promise.all(calls.map(outcomeOf)), [code, code, code, code]);
      assertEquals((await clerk.range({ prefix: name })).entries, before.entries);
    }
    // The message's advice works.
    assertEquals(/delete that key, and call sync/.test((await errorOf(users.list(red))).message), true);
    await clerk.delete(`${name}@meta/catalog`);
    await users.sync();
    assertEquals([await users.count(red), await clerk.count({ prefix: `${name}@i/` })], [1, 2]);
  },
);

test("a nested collection or a queue of the same name has no part in a collection", async (users, { clerk }) => {
  const notes = collection(clerk, `${name}/ada/notes`, { indexes: { n: ["n"] } });
  await notes.insert({ id: "x", n: 1 });
  await notes.sync();
  await clerk.queue(name).add(null);
  await users.insert({ id: "ada", email: "a", team: "red" });
  assertEquals([await users.get("ada/notes/x"), await users.delete("ada/notes@meta/catalog")], [null, false]);
  assertEquals([await users.count(), await users.count(red), (await Array.fromAsync(users.scan())).length], [1, 1, 1]);
  assertEquals(await notes.count({ index: "n" }), 1);
});
