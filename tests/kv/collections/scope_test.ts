/** What belongs to a transaction, and what its queries see and guard. */
import { assertEquals, assertMatch } from "@std/assert";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { assertBetween, fail, numbers } from "../client/queue/world.ts";
import { emailsOf, errorOf, name, outcomeOf, outside, red, requestsOf, test, testBoth, usersOf } from "./shop.ts";

const member = (id, n = 0) => ({ id, email: id, team: "red", n });

test("calls without tx belong to the transaction, and those of another request do not", async (users, { clerk }) => {
  const other = Promise.withResolvers();
  const inserted = other.promise.then(() => users.insert(member("other")));
  await errorOf(transact(clerk, async () => {
    await users.insert(member("a"));
    await users.put(member("b"));
    await users.insertMany([member("c")]);
    other.resolve();
    await inserted;
    fail();
  }));
  assertEquals(emailsOf(await users.list()), ["other"]);
});

test("a timer that a function starts is on its own after the commit, and refused without one", async (users, world) => {
  const { clerk, simulation } = world;
  const late = [];
  const start = (id) => void late.push(outcomeOf(simulation.sleep(2_000).then(() => users.insert(member(id)))));
  await transact(clerk, () => start("a"));
  await errorOf(transact(clerk, () => fail(start("b"))));
  await errorOf(transact(clerk, () => start("c") ?? simulation.sleep(5_000), { timeoutMs: 100 }));
  assertEquals([await Promise.all(late), emailsOf(await users.list())], [["ok", "invalid", "invalid"], ["a"]]);
});

test("an inner transact is part of the outer, which cannot commit half of it", async (users, { clerk }) => {
  const signUp = (...ids) =>
    transact(clerk, async () => {
      for (const id of ids) await users.insert(member(id));
    });
  await errorOf(transact(clerk, () => signUp("x").then(fail)));
  await transact(clerk, () => signUp("a").then(() => signUp("b")));
  assertEquals(await transact(clerk, () => signUp("c").then(() => outcomeOf(signUp("a", "d")))), "taken");
  assertMatch((await errorOf(transact(clerk, () => outcomeOf(signUp("e", "a"))))).message, /has failed halfway/);
  assertEquals(emailsOf(await users.list()), ["a", "b", "c"]);
});

test("a schema may query the collection within a transaction", async (users, { clerk }) => {
  const validate = async (value) => {
    await users.get("a");
    return await users.count(red) < 2 ? { value } : { issues: [{ message: "is full" }] };
  };
  const capped = collection(clerk, name, { schema: { "~standard": { validate } } });
  await transact(clerk, () => capped.insert(member("a")).then(() => capped.update("a", (old) => ({ ...old, n: 1 }))));
  assertEquals((await users.get("a")).n, 1);
});

test("concurrent reads share a round trip", async (users, { clerk, simulation }) => {
  const ids = numbers(30).map(String);
  await users.sync();
  await users.insertMany(ids.map((id) => member(id)));
  const timeOf = async (some) => {
    const startMs = simulation.nowMs;
    const calls = (id) => [users.update(id, (old) => ({ ...old, n: old.n + 1 })), users.getBy("email", id)];
    await transact(clerk, () => Promise.all(some.flatMap(calls)));
    return simulation.nowMs - startMs;
  };
  assertBetween(await timeOf(ids), 1, 3 * await timeOf(["0"]));
});

const capsOfThree = {
  count: async (users) => await users.count(red) < 3,
  "count without an index": async (users) => await users.count() < 3,
  list: async (users) => (await users.list({ ...red, limit: 3 })).records.length < 3,
};
for (const [call, hasSpace] of Object.entries(capsOfThree)) {
  (call === "count" ? testBoth : test)(`a cap of three admits three, by ${call}`, async (users, { clerk }) => {
    const join = (n) => transact(clerk, async () => await hasSpace(users) && users.insert(member(`${n}`)));
    assertEquals([(await Promise.all(numbers(8).map(join))).filter(Boolean).length, await users.count()], [3, 3]);
  });
}

test("a page is guarded as far as it reaches, also if the function only reads or throws", async (users, world) => {
  const other = usersOf(world.clerkOn("w1"));
  await users.sync();
  async function runsWith(read, write, end = () => {}) {
    await world.clerk.deletePrefix(`${name}/`);
    await users.insertMany([member("a", 1), member("b", 3), member("c", 5)]);
    let runs = 0;
    await outcomeOf(transact(world.clerk, async () => {
      await read();
      if (runs++ === 0) await outside(write);
      return end();
    }));
    return runs;
  }
  const page = (reverse) => () => users.list({ ...red, limit: 2, reverse });
  const insert = (n) => () => other.insert(member("x", n));
  const swap = () => other.delete("a").then(insert(1));
  const runs = [
    await runsWith(page(false), insert(2)),
    await runsWith(page(false), insert(4)),
    await runsWith(page(true), insert(4), fail),
    await runsWith(page(true), insert(2), fail),
    await runsWith(page(false), swap, () => users.insert({})),
    await runsWith(() => users.getBy("email", "x"), insert(0)),
    await runsWith(() => users.getBy("email", "y"), insert(0)),
  ];
  assertEquals(runs, [2, 1, 2, 1, 2, 2, 1]);
});

test("queries see the transaction's own writes", async (users, { clerk }) => {
  await users.insertMany([member("a", 1), member("b", 2), member("c", 3), member("d", 4)]);
  const view = async () => {
    const first = await users.list({ ...red, limit: 2 });
    const rest = await users.list({ ...red, cursor: first.cursor });
    const byId = await Array.fromAsync(users.scan({ reverse: true }), ({ id }) => id);
    const holders = await Promise.all(["a", "b", "e"].map((email) => users.getBy("email", email)));
    const counts = [await users.count(), await users.count({ ...red, to: 4 })];
    return [emailsOf(first), emailsOf(rest), byId, holders.map((one) => one?.id), counts];
  };
  const seen = await transact(clerk, () => {
    void users.delete("a");
    void users.update("b", (old) => ({ ...old, email: "a", n: 9 }));
    void users.insert(member("e", 5));
    return view();
  });
  assertEquals(seen, [["c", "d"], ["e", "a"], ["e", "d", "c", "b"], ["b", undefined, "e"], [4, 1]]);
  assertEquals(await view(), seen);
});

testBoth("the function catches taken at its call, also for an index of another program", async (users, { clerk }) => {
  await users.insert(member("a"));
  for (const [at, handle] of [users, collection(clerk, name)].entries()) {
    const holders = await transact(clerk, () => {
      const insert = (email, n) => handle.insert({ id: `${at}${n}`, email }).then(() => null, ({ holder }) => holder);
      return Promise.all(["a", `new${at}`, `new${at}`].map(insert));
    });
    assertEquals(holders, ["a", null, `${at}1`]);
  }
  assertEquals(await users.count(), 3);
});

test("a refusal that stems from an unnoticed duplicate does not count", async (users, { clerk }) => {
  await users.insert(member("a"));
  const never = { compare: [{ key: "missing", version: 7 }] };
  const body = (tx) => users.insert({ email: "a" }).then(() => tx.add(never), ({ code }) => code);
  assertEquals(await transact(clerk, body), "taken");
});

test("a duplicate among the writes of tx.add ends the transaction", async (users, { clerk }) => {
  await users.insert(member("a"));
  const then = [{ kind: "put", key: `${name}/b`, value: '{"email":"a"}' }];
  const { code, holder } = await errorOf(transact(clerk, (tx) => tx.add({ then })));
  assertEquals([code, holder], ["taken", "a"]);
});

test("a collection refuses calls that would miss a write of tx.add, or undo it", async (users, { clerk }) => {
  await users.insertMany([member("a"), member("c")]);
  const put = { kind: "put", key: `${name}/b`, value: '{"email":"b"}' };
  const calls = [
    () => users.get("b"),
    () => users.getMany(["b"]),
    () => users.getBy("email", "b"),
    () => users.list(),
    () => users.scan().next(),
    () => users.count(),
    () => users.insert(member("b")),
    () => users.update("a", (old) => old),
    () => users.delete("b"),
  ];
  const assertRefused = async (body) => {
    const { code, message } = await errorOf(transact(clerk, body));
    assertEquals([code, /tx\.add\(\).*use the collection/.test(message)], ["invalid", true]);
  };
  for (const write of [put, { kind: "delete", key: `${name}/a` }]) {
    for (const call of calls) await assertRefused((tx) => Promise.resolve(tx.add({ then: [write] })).then(call));
  }
  // The commit would put the later write first.
  await assertRefused((tx) => users.insert(member("b")).then(() => tx.add({ then: [put] })));
  await assertRefused((tx) => Promise.all([users.insert(member("b")), tx.add({ then: [put] })]));
  assertEquals(emailsOf(await users.list()), ["a", "c"]);

  // A nested key is no record, and an earlier read misses nothing.
  await transact(clerk, async (tx) => {
    tx.add({ then: [{ ...put, key: `${name}/a/note` }] });
    if (await users.count() === 2) tx.add({ then: [put] });
  });
  assertEquals(emailsOf(await users.list()), ["a", "b", "c"]);
});

test("a query may find a collection that nobody has written yet, and guards that too", async (users, { clerk }) => {
  const notes = collection(clerk, "notes");
  const limits = { timeoutMs: 2_000 };
  const read = async () => [await notes.count(), await notes.count({ from: "b", to: "a" }), await notes.list()];
  assertEquals(await transact(clerk, read, limits), [0, 0, { records: [], cursor: null }]);
  assertEquals(await clerk.count(), 0);
  let runs = 0;
  const { n } = await transact(clerk, async () => {
    const count = await notes.count();
    if (runs++ === 0) await outside(() => clerk.putJson("notes/a", {}));
    return await users.insert(member("a", count));
  }, limits);
  assertEquals(n, 1);
});

test("insertMany refuses an iterator that an earlier attempt has used up", async (users, { clerk }) => {
  async function* rows() {
    yield member("a");
  }
  // The first attempt fails, because the collection is new.
  for (const [at, source] of [rows(), [member("a")].values(), ReadableStream.from(rows())].entries()) {
    const { message } = await errorOf(transact(clerk, () => collection(clerk, `new${at}`).insertMany(source)));
    assertMatch(message, /create it within the function/);
  }
  assertEquals(await transact(clerk, () => users.insertMany(rows())), 1);
  assertEquals(await transact(clerk, () => users.insertMany([].values())), 0);
});

test(
  "two records swap their unique values, also after an outdated read has caused an error",
  async (users, { clerk }) => {
    await users.insertMany([member("a"), member("b")]);
    const set = (id, fields) => users.update(id, (old) => ({ ...old, ...fields }));
    await transact(clerk, async () => {
      if ((await users.get("a")).n === 0) fail(await outside(set, "a", { n: 1 }));
      await Promise.all([set("a", { email: "b" }), set("b", { email: "a" })]);
    });
    assertEquals(emailsOf(await users.list()), ["b", "a"]);
  },
);

test("a record that a page has returned is not read again, and neither is a new id", async (users, { clerk }) => {
  await users.insert(member("a"));
  const requests = requestsOf(clerk);
  await transact(clerk, async () => {
    await users.list();
    await users.update("a", (old) => ({ ...old, n: 1 }));
    await users.insert({ email: "b" });
  });
  assertEquals(requests, ["records", "transaction"]);
});

test("a committed transaction keeps no records, because a timer may still refer to it", async (users, { clerk }) => {
  const sizeOf = (tx) => [tx.toCommit().then.length, tx.hasWritten(`${name}/a`)];
  const { tx, before } = await transact(clerk, async (tx) => {
    await users.insert(member("a"));
    return { tx, before: sizeOf(tx) };
  });
  assertEquals([before, sizeOf(tx)], [[1, true], [0, false]]);
});
