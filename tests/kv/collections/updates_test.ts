/** An update changes only what its function has changed. */
import { assertEquals, assertMatch } from "@std/assert";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { errorOf, name, outcomeOf, test, testBoth, usersOf } from "./shop.ts";

const like = (old) => ({ ...old, likes: 1 });
const onlyLikes = { "~standard": { validate: ({ likes }) => ({ value: { likes } }) } };

test("updates and migrations keep the text of numbers, and an imported id", async (_, { clerk }) => {
  const fields = '"id":1524753829371840599,"price":1.0,"lines":[{"amount":0.1234567890123456789}]';
  for (const [at, schema] of [undefined, onlyLikes].entries()) {
    const posts = collection(clerk, name, { schema });
    const calls = [
      () => posts.update("a", like),
      () =>
        transact(clerk, (tx) => posts.update("a", (old) => old, { tx }).then(() => posts.update("a", like, { tx }))),
      () => posts.migrate(`likes${at}`, like),
    ];
    for (const call of calls) {
      await clerk.put(`${name}/a`, `{${fields}}`);
      await call();
      assertEquals((await clerk.get(`${name}/a`)).replace(',"likes":1', ""), `{${fields}}`);
      const { id, likes } = await posts.get("a");
      assertEquals([id, likes], ["a", 1]);
    }
  }
});

test("an update that would lose a number is refused", async (_, { clerk }) => {
  for (const schema of [undefined, onlyLikes]) {
    const posts = collection(clerk, name, { schema });
    await clerk.put(`${name}/a`, '{"ids":[9007199254740992,9007199254740993]}');
    await clerk.put(`${name}/b`, '{"huge":1e400}');
    assertMatch((await errorOf(posts.update("b", like))).message, /"huge" is Infinity/);
  }
  const error = await errorOf(collection(clerk, name).update("a", ({ ids }) => ({ ids: ids.slice(1) })));
  assertEquals([error.name, error.code], ["CollectionError", "invalid"]);
  assertMatch(error.message, /"9007199254740992" and "9007199254740993"/);
});

testBoth("ttlMs: null removes a TTL in every call", async (users, { clerk, simulation }) => {
  const member = (id) => ({ id, email: id });
  await users.insertMany([..."abcdex"].map(member), { ttlMs: 5_000 });
  const ttlMs = null;
  await users.update("a", like, { ttlMs });
  await users.update("b", (old) => old, { ttlMs });
  await users.put(member("c"), { ttlMs });
  await transact(clerk, async (tx) => {
    await users.update("d", (old) => old, { tx, ttlMs });
    await users.update("e", (old) => old, { tx, ttlMs });
    await users.update("e", like, { tx });
    await users.insertMany([member("f")], { tx, ttlMs });
  });
  await users.insert(member("g"), { ttlMs });
  await users.insertMany([..."hij"].map(member), { ttlMs });
  await simulation.sleep(6_000);
  assertEquals((await Array.fromAsync(users.scan(), ({ id }) => id)).join(""), "abcdefghij");
});

test("migrate() outlasts the Clerk's timeout, and an outage", async (users, world) => {
  const { simulation, store } = world;
  await users.insert({ id: "a", email: "a" });
  const { network, clock, random } = store.cluster.platform("hasty");
  await using clerk = store.embeddable("n1").clerk({ network, clock, random, timeoutMs: 700 });
  simulation.network.disconnect("hasty");
  assertEquals(await outcomeOf(usersOf(clerk).migrate("likes", like, { timeoutMs: 2_000 })), "timeout");
  simulation.clock.after(30_000, () => simulation.network.reconnect("hasty"));
  await usersOf(clerk).migrate("likes", like);
  assertEquals((await users.get("a")).likes, 1);
});

testBoth("a migration in the background fails only as a graceful close returns", async (users, world) => {
  const { clerk, simulation } = world;
  simulation.network.disconnect("app");
  const ended = users.migrate("likes", like).catch(({ code }) => [code, simulation.nowMs]);
  await clerk.close({ graceMs: 100 });
  assertEquals(await ended, ["closed", simulation.nowMs]);
});
