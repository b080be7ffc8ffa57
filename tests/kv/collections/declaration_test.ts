/** Which calls create a collection, and what its declared indexes refuse before they are built. */
import { assertEquals, assertMatch } from "@std/assert";
import { coreOf } from "../../../kv/client/core.ts";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { errorOf, name, outcomeOf, red, test, testBoth } from "./shop.ts";

testBoth("no read creates a collection", async (users, { clerk }) => {
  await clerk.putJson(`${name}/nested/a`, {});
  for (const consistency of ["linearizable", "stale"]) {
    const found = [
      await users.getBy("email", "a", { consistency }),
      await users.list({ ...red, consistency }),
      await Array.fromAsync(users.scan({ ...red, consistency })),
      await users.count({ ...red, consistency }),
      await users.update("a", (old) => old),
    ];
    assertEquals(found, [null, { records: [], cursor: null }, [], 0, null]);
  }
  assertEquals(await clerk.count(), 1);
});

test("a stale query of a collection without records needs no leader", async (users, { clerk }) => {
  const given = new Set();
  const ask = coreOf(clerk).ask.bind(coreOf(clerk));
  coreOf(clerk).ask = (query, options, toResult) => given.add(options.consistency) && ask(query, options, toResult);
  assertEquals([await users.count({ ...red, consistency: "stale" }), [...given]], [0, ["stale"]]);
});

test("a transaction's query creates no collection either, but notices its first record", async (users, world) => {
  const { clerk } = world;
  const reads = [(tx) => users.count({ ...red, tx }), async (tx) => (await users.list({ ...red, tx })).records.length];
  for (const read of reads) {
    assertEquals([await transact(clerk, read), await clerk.count()], [0, 0]);
    let runs = 0;
    const count = await transact(clerk, async (tx) => {
      const count = await read(tx);
      if (runs++ === 0) await world.clerkOn("w1").putJson(`${name}/a`, { team: "red" });
      return count;
    });
    assertEquals(count, 1);
    await users.drop();
  }
});

test("a record that a declared index cannot hold is refused before any query", async (_, { clerk }) => {
  const issues = collection(clerk, name, { indexes: { byLabel: ["labels[]"] } });
  await issues.insert({ id: "a", labels: ["bug"] });
  assertEquals(await outcomeOf(clerk.putJson(`${name}/b`, { labels: [{}] })), "invalidRecord");

  // The next release adds an index, and does not call sync().
  const next = collection(clerk, name, { indexes: { byTitle: ["title"] } });
  const title = "x".repeat(4_085);
  const writes = [
    () => next.insert({ title }),
    () => next.insertMany([{ title }, {}]),
    () => next.update("a", () => ({ title })),
    () => transact(clerk, (tx) => next.put({ id: "a", title }, { tx })),
  ];
  for (const write of writes) assertMatch((await errorOf(write())).message, /the index on title cannot hold/);
  await next.insertMany([{ title: new Date(0) }, { title: undefined }]);
  assertEquals(await next.count({ index: "byTitle" }), 3);
});

testBoth("migrate() and drop() leave a program's own keys beside the positions", async (users, { clerk }) => {
  const key = `${name}@migrations/notes`;
  await clerk.putJson(key, { mine: true });
  await users.insert({ email: "a" });
  await users.migrate("done", (old) => old);
  assertEquals(await outcomeOf(users.migrate("notes", (old) => old)), "reserved");
  await users.drop();
  assertEquals([await clerk.count(), await clerk.getJson(key)], [1, { mine: true }]);
});
