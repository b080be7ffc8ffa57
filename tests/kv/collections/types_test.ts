/** What a declaration lets compile. `types_long_test.ts` runs the type checker on this file. */
import { assertEquals } from "@std/assert";
import { collection, type Schema, transact, typed } from "../../../kv/collections/mod.ts";
import { type Clerk, KvServer, type ShardClerk } from "../../../mod.ts";

interface User {
  email: string;
  team: "red" | "blue";
  age?: number;
  isAdmin: boolean;
  tags: string[];
  home?: { city: string };
}

/** Like a schema with a default, it takes less than it gives. */
const schema: Schema<Omit<User, "isAdmin">, User> = {
  "~standard": { validate: (given) => ({ value: { ...given as User, isAdmin: false } }) },
};

const open = (clerk: Clerk | ShardClerk) =>
  collection(clerk, "users", {
    schema,
    unique: { email: ["email"], seat: ["team", "age"] },
    indexes: { byTeam: ["team", "age"], byTag: ["tags[]", "isAdmin"], byCity: ["home.city"] },
  });

Deno.test("collections: the types admit each right call", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const users = open(clerk);
  const ada = await users.insert({ email: "a", team: "red", age: 1, tags: ["x"] });
  ada satisfies { id: string; isAdmin: boolean };
  assertEquals([await users.getBy("email", "a"), await users.getBy("seat", ["red", 1])], [ada, ada]);
  const pages = [
    await users.list(),
    await users.list({ limit: 1, from: ada.id, cursor: new URLSearchParams().get("cursor") }),
    await users.list({ index: "byTeam", equals: ["red"], from: 1, to: 5, reverse: true }),
    await users.list({ index: "byCity", equals: [null] }),
    await users.list({ index: "email", from: "a" }),
    await users.list({ index: "byTag", equals: ["x", false] }),
  ];
  assertEquals(pages.map(({ records }) => records[0]?.email), pages.map(() => "a"));
  assertEquals(await collection(clerk, "any", { indexes: { a: ["b.c"] } }).count({ index: "a", equals: [1] }), 0);
  await users.put(ada, { ttlMs: 60_000 });
  await users.insertMany(new Set([{ email: "b", team: "blue" as const, tags: [] }]));
  await users.migrate("m", ({ mail, ...old }) => ({ ...old, email: String(mail ?? old.email) }));
  (await users.getMany([ada.id], { consistency: "stale" })) satisfies (User | null)[];
  type Tree = { name: string; parent?: Tree };
  collection(clerk, "trees", { schema: typed<Tree>(), indexes: { up: ["parent.name"] } });
});

Deno.test("collections: the types admit each right filter, and a selection narrows them", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const users = open(clerk);
  const ada = await users.insert({ id: "a", email: "a", team: "red", age: 1, tags: ["x", "y"] });
  const query = {
    index: "byTeam",
    equals: [{ in: ["red", "blue"] }],
    reverse: true,
    limit: 50,
    where: { email: "a", tags: { hasEvery: ["x", "y"] }, age: { gte: 1, not: 2 }, "home.city": null, id: { lt: "b" } },
    select: ["email", "age"],
  } as const;
  const { records } = await users.list(query);
  records satisfies { id: string; email: string; age?: number }[];
  // @ts-expect-error It is not selected.
  assertEquals(records[0]?.team, undefined);
  assertEquals(records, [{ id: "a", email: "a", age: 1 }]);
  assertEquals((await users.list({ ...query, after: records[0] })).records, []);
  for await (const user of users.scan({ select: ["team"] })) user satisfies { id: string; team: "red" | "blue" };
  (await users.list({ where: { isAdmin: false }, after: ada })).records satisfies User[];
  // @ts-expect-error Only the id is selected.
  assertEquals((await users.list({ select: [] })).records[0]?.email, undefined);
  const email = new URLSearchParams().get("email");
  const counts = [
    await users.count({ where: { ...email && { email }, team: { not: { in: ["blue"] } } } }),
    await users.count({ index: "byTag", from: "x", where: { email: { startsWith: "a" }, tags: { has: "y" } } }),
    await users.count({ index: "byTag", equals: [{ in: ["x", "y"] }, false] }),
    await collection(clerk, "users").count({ where: { tags: { has: "x" }, "a.b": null, age: { lt: 2 }, id: "a" } }),
  ];
  assertEquals(counts, [1, 1, 1, 1]);
  (await collection(clerk, "users").list({ select: ["age"] })).records[0]?.age satisfies unknown;
});

/** It is only type checked. */
export async function mistakes(clerk: Clerk): Promise<void> {
  const users = open(clerk);
  clerk.queue<string>("q").work((job) => transact(clerk, (tx) => users.delete(job.data, { tx }), { job }));
  // @ts-expect-error No such field.
  collection(clerk, "users", { schema, indexes: { a: ["teem"] } });
  // @ts-expect-error An array needs [].
  collection(clerk, "users", { schema, indexes: { a: ["tags"] } });
  // @ts-expect-error An object has no order.
  collection(clerk, "users", { schema, indexes: { a: ["home"] } });
  // @ts-expect-error JSON would turn it into a string.
  collection(clerk, "days", { schema: typed<{ at: Date }>(), indexes: { a: ["at"] } });
  // @ts-expect-error A field is missing.
  await users.insert({ email: "a", team: "red" });
  // @ts-expect-error A record has no lease.
  await users.insert({ email: "a", team: "red", tags: [] }, { lease: 1 });
  // @ts-expect-error A put needs an id.
  await users.put({ email: "a", team: "red", tags: [] });
  // @ts-expect-error A field is missing.
  await users.insertMany([{ email: "a", team: "red" }]);
  // @ts-expect-error A migration must return the new form.
  await users.migrate("m", ({ email }) => ({ email }));
  // @ts-expect-error It cannot be async.
  await users.update("a", (old) => Promise.resolve(old));
  // @ts-expect-error The index is not unique.
  await users.getBy("byCity", "x");
  // @ts-expect-error The value has the wrong type.
  await users.getBy("email", 1);
  // @ts-expect-error A value is missing.
  await users.getBy("seat", ["red"]);
  // @ts-expect-error No such index.
  await users.list({ index: "byTeem" });
  // @ts-expect-error No such team.
  await users.list({ index: "byTeam", equals: ["green"] });
  // @ts-expect-error The next field is a number.
  await users.list({ index: "byTeam", equals: ["red"], from: "a" });
  // @ts-expect-error It would miss the records without tags.
  await users.list({ index: "byTag" });
  // @ts-expect-error It needs an index.
  await users.list({ equals: ["red"] });
  // @ts-expect-error No such team.
  await users.list({ index: "byTeam", equals: [{ in: ["green"] }] });
  // @ts-expect-error No such field.
  await users.list({ where: { mail: "a" } });
  const misspelled = { where: { email: "a", teem: "red" } } as const;
  // @ts-expect-error No such field, although a variable may have further properties.
  await users.list(misspelled);
  // @ts-expect-error The same.
  await users.count(misspelled);
  // @ts-expect-error No such field.
  await users.list({ select: ["email", "teem"] });
  // @ts-expect-error It takes no path.
  await users.list({ select: ["home.city"] });
  // @ts-expect-error No such operator.
  await users.list({ where: { email: { contains: "a" } } });
  // @ts-expect-error The value has the wrong type.
  await users.list({ where: { age: { lt: "1" } } });
  // @ts-expect-error It is no string.
  await users.list({ where: { age: { startsWith: "1" } } });
  // @ts-expect-error It is no array.
  await users.list({ where: { email: { has: "a" } } });
  // @ts-expect-error An array needs has.
  await users.list({ where: { tags: "x" } });
  // @ts-expect-error It needs the id.
  await users.list({ index: "byTeam", after: { team: "red" } });
}
