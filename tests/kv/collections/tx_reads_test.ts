/** What a transaction's queries see and guard. */
import { assertEquals, assertMatch } from "@std/assert";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { assertBetween, fail, numbers } from "../client/queue/world.ts";
import { emailsOf, errorOf, name, outcomeOf, outside, red, requestsOf, test, testBoth, usersOf } from "./shop.ts";

const member = (id, n = 0) => ({ id, email: id, team: "red", n });

test("an inner transact is part of the outer, which cannot commit half of it", async (users, { clerk }) => {
  const signUp = (outer, ...ids) =>
    transact(clerk, async (tx) => {
      for (const id of ids) await users.insert(member(id), { tx });
    }, { tx: outer });
  await errorOf(transact(clerk, (tx) => signUp(tx, "x").then(fail)));
  await transact(clerk, (tx) => signUp(tx, "a").then(() => signUp(tx, "b")));
  assertEquals(await transact(clerk, (tx) => signUp(tx, "c").then(() => outcomeOf(signUp(tx, "a", "d")))), "taken");
  assertMatch((await errorOf(transact(clerk, (tx) => outcomeOf(signUp(tx, "e", "a"))))).message, /has failed halfway/);
  assertEquals(emailsOf(await users.list()), ["a", "b", "c"]);
});

testBoth("a part that fails without a write leaves the writes before and after it", async (users, { clerk }) => {
  const parts = {
    transact: (tx) => transact(clerk, (tx) => users.get("a", { tx }).then(fail), { tx }),
    insertMany: (tx) => users.insertMany({ [Symbol.asyncIterator]: () => ({ next: fail }) }, { tx }),
  };
  for (const [kind, part] of Object.entries(parts)) {
    await transact(clerk, async (tx) => {
      await users.insert(member(`before ${kind}`), { tx });
      assertEquals((await errorOf(part(tx))).message, "planned");
      await users.insert(member(`after ${kind}`), { tx });
    });
  }
  assertEquals(await users.count(), 4);
});

test("every write of a failed inner transact fails the outer", async (users, { clerk, simulation }) => {
  const insert = (tx) => users.insert(member("a"), { tx });
  const add = (tx) => tx.add({ then: [{ kind: "put", key: "{q}/a", value: "" }] });
  const writes = {
    "with the outer tx": (_, outer) => insert(outer),
    "added to the outer tx": (_, outer) => add(outer),
    "in another context": (tx) => outside(insert, tx),
    "added in another context": (tx) => outside(add, tx),
    "in a further transact with the outer tx": (_, outer) => transact(clerk, insert, { tx: outer }),
    "in a further transact in another context": (tx) => outside(() => transact(clerk, insert, { tx })),
    "in an insertMany in another context": (tx) => outside(() => users.insertMany([member("a")], { tx })),
    "with the outer tx in another context": (_, outer) => outside(insert, outer),
    "added to the outer tx in another context": (_, outer) => outside(add, outer),
    "in a further transact with the outer tx in another context": (_, outer) =>
      outside(() => transact(clerk, insert, { tx: outer })),
    "in an insertMany with the outer tx in another context": (_, outer) =>
      outside(() => users.insertMany([member("a")], { tx: outer })),
    "with the outer tx after its failure": (_, outer) => void simulation.sleep(50).then(() => insert(outer)),
    "after its failure": (tx) => void simulation.sleep(50).then(() => insert(tx)),
  };
  for (const [kind, write] of Object.entries(writes)) {
    const { message } = await errorOf(transact(clerk, async (outer) => {
      await errorOf(transact(clerk, async (tx) => fail(await write(tx, outer)), { tx: outer }));
      await simulation.sleep(100);
    }));
    assertMatch(message, /has failed halfway/, kind);
  }
});

test("a separate transaction's write is none of the inner transact that starts it", async (users, { clerk }) => {
  const separate = () => transact(clerk, (tx) => users.insert(member("a"), { tx }), { tx: null });
  await transact(clerk, (tx) => errorOf(transact(clerk, () => separate().then(fail), { tx })));
  assertEquals(emailsOf(await users.list()), ["a"]);
});

test("concurrent reads share a round trip", async (users, { clerk, simulation }) => {
  const ids = numbers(30).map(String);
  await users.sync();
  await users.insertMany(ids.map((id) => member(id)));
  const timeOf = async (some) => {
    const startMs = simulation.nowMs;
    const increment = (old) => ({ ...old, n: old.n + 1 });
    const calls = (id, tx) => [users.update(id, increment, { tx }), users.getBy("email", id, { tx })];
    await transact(clerk, (tx) => Promise.all(some.flatMap((id) => calls(id, tx))));
    return simulation.nowMs - startMs;
  };
  assertBetween(await timeOf(ids), 1, 3 * await timeOf(["0"]));
});

const capsOfThree = {
  count: async (users, tx) => await users.count({ ...red, tx }) < 3,
  "count without an index": async (users, tx) => await users.count({ tx }) < 3,
  list: async (users, tx) => (await users.list({ ...red, limit: 3, tx })).records.length < 3,
};
for (const [call, hasSpace] of Object.entries(capsOfThree)) {
  (call === "count" ? testBoth : test)(`a cap of three admits three, by ${call}`, async (users, { clerk }) => {
    const join = (n) =>
      transact(clerk, async (tx) => await hasSpace(users, tx) && users.insert(member(`${n}`), { tx }));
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
    await outcomeOf(transact(world.clerk, async (tx) => {
      await read(tx);
      if (runs++ === 0) await outside(write);
      return end(tx);
    }));
    return runs;
  }
  const page = (reverse) => (tx) => users.list({ ...red, limit: 2, reverse, tx });
  const insert = (n) => () => other.insert(member("x", n));
  const swap = () => other.delete("a").then(insert(1));
  const runs = [
    await runsWith(page(false), insert(2)),
    await runsWith(page(false), insert(4)),
    await runsWith(page(true), insert(4), fail),
    await runsWith(page(true), insert(2), fail),
    await runsWith(page(false), swap, (tx) => users.insert({}, { tx })),
    await runsWith((tx) => users.getBy("email", "x", { tx }), insert(0)),
    await runsWith((tx) => users.getBy("email", "y", { tx }), insert(0)),
  ];
  assertEquals(runs, [2, 1, 2, 1, 2, 2, 1]);
});

test("queries see the transaction's own writes", async (users, { clerk }) => {
  await users.insertMany([member("a", 1), member("b", 2), member("c", 3), member("d", 4)]);
  const view = async (tx) => {
    const first = await users.list({ ...red, limit: 2, tx });
    const rest = await users.list({ ...red, cursor: first.cursor, tx });
    const byId = await Array.fromAsync(users.scan({ reverse: true, tx }), ({ id }) => id);
    const holders = await Promise.all(["a", "b", "e"].map((email) => users.getBy("email", email, { tx })));
    const counts = [await users.count({ tx }), await users.count({ ...red, to: 4, tx })];
    return [emailsOf(first), emailsOf(rest), byId, holders.map((one) => one?.id), counts];
  };
  const seen = await transact(clerk, (tx) => {
    void users.delete("a", { tx });
    void users.update("b", (old) => ({ ...old, email: "a", n: 9 }), { tx });
    void users.insert(member("e", 5), { tx });
    return view(tx);
  });
  assertEquals(seen, [["c", "d"], ["e", "a"], ["e", "d", "c", "b"], ["b", undefined, "e"], [4, 1]]);
  assertEquals(await view(), seen);
});

testBoth("the function catches taken at its call, also for an index of another program", async (users, { clerk }) => {
  await users.insert(member("a"));
  for (const [at, handle] of [users, collection(clerk, name)].entries()) {
    const holders = await transact(clerk, (tx) => {
      const insert = (email, n) =>
        handle.insert({ id: `${at}${n}`, email }, { tx }).then(() => null, ({ holder }) => holder);
      return Promise.all(["a", `new${at}`, `new${at}`].map(insert));
    });
    assertEquals(holders, ["a", null, `${at}1`]);
  }
  assertEquals(await users.count(), 3);
});

test("a refusal that stems from an unnoticed duplicate does not count", async (users, { clerk }) => {
  await users.insert(member("a"));
  const never = { compare: [{ key: "missing", version: 7 }] };
  const body = (tx) => users.insert({ email: "a" }, { tx }).then(() => tx.add(never), ({ code }) => code);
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
    (tx) => users.get("b", { tx }),
    (tx) => users.getMany(["b"], { tx }),
    (tx) => users.getBy("email", "b", { tx }),
    (tx) => users.list({ tx }),
    (tx) => users.scan({ tx }).next(),
    (tx) => users.count({ tx }),
    (tx) => users.insert(member("b"), { tx }),
    (tx) => users.update("a", (old) => old, { tx }),
    (tx) => users.delete("b", { tx }),
  ];
  const assertRefused = async (body) => {
    const { code, message } = await errorOf(transact(clerk, body));
    assertEquals([code, /tx\.add\(\).*use the collection/.test(message)], ["invalid", true]);
  };
  for (const write of [put, { kind: "delete", key: `${name}/a` }]) {
    for (const call of calls) await assertRefused((tx) => tx.add({ then: [write] }) ?? call(tx));
  }
  // The commit would put the later write first.
  await assertRefused((tx) => users.insert(member("b"), { tx }).then(() => tx.add({ then: [put] })));
  await assertRefused((tx) => Promise.all([users.insert(member("b"), { tx }), tx.add({ then: [put] })]));
  assertEquals(emailsOf(await users.list()), ["a", "c"]);

  // A nested key is no record, and an earlier read misses nothing.
  await transact(clerk, async (tx) => {
    tx.add({ then: [{ ...put, key: `${name}/a/note` }] });
    if (await users.count({ tx }) === 2) tx.add({ then: [put] });
  });
  assertEquals(emailsOf(await users.list()), ["a", "b", "c"]);
});

test("a query may find a collection that nobody has written yet, and guards that too", async (users, { clerk }) => {
  const notes = collection(clerk, "notes");
  const limits = { timeoutMs: 2_000 };
  const read = (tx) => Promise.all([notes.count({ tx }), notes.count({ from: "b", to: "a", tx }), notes.list({ tx })]);
  assertEquals(await transact(clerk, read, limits), [0, 0, { records: [], cursor: null }]);
  assertEquals(await clerk.count(), 0);
  let runs = 0;
  const { n } = await transact(clerk, async (tx) => {
    const count = await notes.count({ tx });
    if (runs++ === 0) await clerk.putJson("notes/a", {});
    return await users.insert(member("a", count), { tx });
  }, limits);
  assertEquals(n, 1);
});

test("insertMany refuses an iterator that an earlier attempt has used up", async (users, { clerk }) => {
  async function* rows() {
    yield member("a");
  }
  // The first attempt fails, because the collection is new.
  for (const [at, source] of [rows(), [member("a")].values(), ReadableStream.from(rows())].entries()) {
    const { message } = await errorOf(
      transact(clerk, (tx) => collection(clerk, `new${at}`).insertMany(source, { tx })),
    );
    assertMatch(message, /create it within the function/);
  }
  assertEquals(await transact(clerk, (tx) => users.insertMany(rows(), { tx })), 1);
  assertEquals(await transact(clerk, (tx) => users.insertMany([].values(), { tx })), 0);
});

test(
  "two records swap their unique values, also after an outdated read has caused an error",
  async (users, { clerk }) => {
    await users.insertMany([member("a"), member("b")]);
    const set = (tx, id, fields) => users.update(id, (old) => ({ ...old, ...fields }), { tx });
    await transact(clerk, async (tx) => {
      if ((await users.get("a", { tx })).n === 0) fail(await set(null, "a", { n: 1 }));
      await Promise.all([set(tx, "a", { email: "b" }), set(tx, "b", { email: "a" })]);
    });
    assertEquals(emailsOf(await users.list()), ["b", "a"]);
  },
);

test("a record that a page has returned is not read again, and neither is a new id", async (users, { clerk }) => {
  await users.insert(member("a"));
  const requests = requestsOf(clerk);
  await transact(clerk, async (tx) => {
    await users.list({ tx });
    await users.update("a", (old) => ({ ...old, n: 1 }), { tx });
    await users.insert({ email: "b" }, { tx });
  });
  assertEquals(requests, ["records", "transaction"]);
});
