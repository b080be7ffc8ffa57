/** What belongs to a transaction, and what is refused. `tests/ecosystem/limiters_long_test.ts` has real limiters. */
import { assertEquals, assertMatch } from "@std/assert";
import { AsyncLocalStorage } from "node:async_hooks";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { fail, never } from "../client/queue/world.ts";
import { emailsOf, errorOf, name, outcomeOf, red, test, testBoth, usersOf } from "./shop.ts";

const member = (id) => ({ id, email: id });

/** Starts a transaction that fails when it is disposed. `within` runs a function in its context, as a limiter would. */
async function openTransaction(clerk) {
  const [started, ending] = [Promise.withResolvers(), Promise.withResolvers()];
  const failed = errorOf(transact(clerk, (tx) => {
    started.resolve({ tx, within: AsyncLocalStorage.snapshot() });
    return ending.promise.then(fail);
  }));
  return { ...await started.promise, [Symbol.asyncDispose]: () => ending.resolve() ?? failed };
}

const callsOf = (users, clerk) => ({
  insert: (options) => users.insert(member("b"), options),
  put: (options) => users.put(member("c"), options),
  insertMany: (options) => users.insertMany([member("d")], options),
  update: (options) => users.update("a", (old) => ({ ...old, email: "e" }), options),
  delete: (options) => users.delete("z", options),
  get: (options) => users.get("a", options),
  getMany: (options) => users.getMany(["a"], options),
  getBy: (options) => users.getBy("email", "a", options),
  list: (options) => users.list(options),
  scan: async (options) => await Array.fromAsync(users.scan(options)),
  count: (options) => users.count(options),
  transact: (options) => transact(clerk, (tx) => users.insert(member("f"), { tx }), options),
});

testBoth("the context refuses each call without tx, and captures none", async (users, { clerk }) => {
  await users.insertMany([member("a"), member("z")]);
  {
    await using open = await openTransaction(clerk);
    for (const [method, call] of Object.entries(callsOf(users, clerk))) {
      for (const options of [undefined, { tx: undefined }]) {
        const { code, message } = await errorOf(open.within(call, options));
        assertEquals(code, "invalid");
        assertMatch(message, new RegExp(`^Cannot call ${method}\\(\\) .* without \\{ tx \\}.*\\{ tx: null \\}$`));
      }
    }
    assertEquals(emailsOf(await users.list()), ["a", "z"]);
    // That is the advice.
    for (const call of Object.values(callsOf(users, clerk))) await open.within(call, { tx: null });
  }
  assertEquals(emailsOf(await users.list()), ["e", "b", "c", "d", "f"]);
});

test("a call belongs to its tx, in the context of another transaction or of none", async (users, { clerk }) => {
  await users.insertMany([member("a"), member("z")]);
  const outside = AsyncLocalStorage.snapshot();
  await using other = await openTransaction(clerk);
  const callAll = async (tx, within) => {
    for (const call of Object.values(callsOf(users, clerk))) await within(call, { tx });
  };
  for (const within of [other.within, outside]) {
    assertEquals((await errorOf(transact(clerk, (tx) => callAll(tx, within).then(() => fail())))).message, "planned");
    assertEquals(emailsOf(await users.list()), ["a", "z"]);
  }
  await transact(clerk, (tx) => callAll(tx, other.within));
  assertEquals(emailsOf(await users.list()), ["e", "b", "c", "d", "f"]);
  assertEquals(other.tx.toCommit().then, []);
});

testBoth("a refusal fails the transaction, however its function handles it", async (users, { clerk, simulation }) => {
  const forget = () => users.insert(member("forgotten"));
  const validate = (value) => outcomeOf(forget()).then(() => ({ value }));
  const notes = collection(clerk, "{q}/notes", { schema: { "~standard": { validate } } });
  const handlings = {
    wrapped: () => forget().catch((cause) => Promise.reject(new Error("Checkout failed", { cause }))),
    settled: () => Promise.allSettled([forget()]),
    "caught in an inner transact": (tx) => transact(clerk, () => outcomeOf(forget()), { tx }),
    "caught around an inner transact": (tx) => outcomeOf(transact(clerk, forget, { tx })),
    "caught in a schema": (tx) => notes.insert({}, { tx }),
  };
  for (const [handling, handle] of Object.entries(handlings)) {
    let late;
    const { cause } = await errorOf(transact(clerk, async (tx) => {
      late = outcomeOf(simulation.sleep(500).then(() => users.insert(member("late"))));
      await users.insert(member("a"), { tx });
      await handle(tx);
    }));
    assertMatch(cause.message, /^Cannot call insert\(\) within transact\(\) without \{ tx \}/, handling);
    assertEquals([await late, await users.count(), await notes.count()], ["invalid", 0, 0], handling);
  }
});

test("a refusal is final, also after a conflict", async (users, { clerk }) => {
  let runs = 0;
  await errorOf(transact(clerk, async (tx) => {
    await users.put(member("a"), { tx });
    if (++runs > 1) return;
    await users.put(member("a"), { tx: null });
    await outcomeOf(users.get("a"));
  }));
  assertEquals(runs, 1);
});

test("a refusal in a separate transaction does not fail the one that started it", async (users, { clerk }) => {
  await transact(clerk, async (tx) => {
    await errorOf(transact(clerk, (_tx) => users.insert(member("other")), { tx: null }));
    await users.insert(member("a"), { tx });
  });
  assertEquals(emailsOf(await users.list()), ["a"]);
});

test("a slow function gives up its turn at a record to a write that it waits for", async (users, { clerk }) => {
  await users.insert({ id: "a", n: 0 });
  const add = (by, tx) => users.update("a", (old) => ({ ...old, n: old.n + by }), { tx });
  let runs = 0;
  await transact(clerk, async (tx) => {
    // The second run has the turn, and stands behind another request's write, as in a limiter.
    if (++runs === 2) await add(10, null);
    await add(1, tx);
    if (runs === 1) await add(100, null);
  });
  assertEquals([runs, (await users.get("a")).n], [2, 111]);
});

test("a function without a parameter is refused before it runs", async (_, { clerk }) => {
  let runs = 0;
  assertMatch((await errorOf(transact(clerk, () => runs++))).message, /write \(tx\) => …, and give each call \{ tx \}/);
  assertEquals(runs, 0);
});

test("a wrapper or mock that hides its parameter is told how to pass tx on", async (users, { clerk }) => {
  const wrapper = (...args) => users.insert(member("a"), { tx: args[0] });
  assertMatch((await errorOf(transact(clerk, wrapper))).message, /\(tx\) => wrapper\(tx\)/);
  assertEquals(await transact(clerk, (tx) => wrapper(tx)), member("a"));
});

test("a job's transaction refuses a call without tx, and its handler has no context", async (users, world) => {
  await world.add("j");
  const clerk = world.clerkOn("w1");
  const own = usersOf(clerk);
  const outcomes = [];
  world.work(async (job) => {
    outcomes.push(await outcomeOf(transact(clerk, (_tx) => own.insert(member("a")), { job })));
    await own.insert(member("b"));
    await transact(clerk, (tx) => own.insert(member("c"), { tx }), { job });
  });
  await world.drained();
  assertEquals([outcomes, emailsOf(await users.list()), world.errors], [["invalid"], ["b", "c"], []]);
});

test("the context refuses nothing once the function has ended", async (users, { clerk, simulation }) => {
  const late = [];
  const start = (id) => void late.push(outcomeOf(simulation.sleep(2_000).then(() => users.insert(member(id)))));
  await transact(clerk, (_tx) => start("a"));
  await errorOf(transact(clerk, (_tx) => fail(start("b"))));
  await errorOf(transact(clerk, (_tx) => start("c") ?? simulation.sleep(500), { timeoutMs: 100 }));
  // This function is still running after its timeout.
  await errorOf(transact(clerk, (_tx) => start("d") ?? never(), { timeoutMs: 100 }));
  assertEquals(await Promise.all(late), ["ok", "ok", "ok", "invalid"]);
});

test("a function that has forgotten tx does not commit its later half", async (users, { clerk, simulation }) => {
  const insertAfter = (delayMs) => simulation.sleep(delayMs).then(() => users.insert(member(`${delayMs}`)));
  let inserts;
  await errorOf(transact(clerk, (_tx) => Promise.all(inserts = [0, 2_000, 11_000].map(insertAfter))));
  // The last stands for the tasks of a busy limiter, which must not be refused for ever.
  assertEquals(await Promise.all(inserts.map(outcomeOf)), ["invalid", "invalid", "ok"]);
});

test("a schema's query is refused, unless it stays outside the transaction", async (users, { clerk }) => {
  await users.insert(member("a"));
  const writes = [(it, tx) => it.put(member("b"), { tx }), (it, tx) => it.update("a", (old) => old, { tx })];
  const checkedWith = (options) => {
    const validate = (value) => users.count(options).then(() => ({ value }));
    return collection(clerk, name, { schema: { "~standard": { validate } } });
  };
  for (const write of writes) {
    const run = (optionsOf) => transact(clerk, (tx) => write(checkedWith(optionsOf(tx)), tx));
    assertMatch((await errorOf(run(() => ({})))).message, /move it from the schema.*\{ tx: null \}/);
    assertMatch((await errorOf(run((tx) => ({ tx })))).message, /read before that write/);
    await run(() => ({ tx: null }));
  }
  await checkedWith({}).migrate("count", (old) => ({ ...old, n: 1 }));
  assertEquals((await users.list()).records.map(({ n }) => n), [1, 1]);
});

test("a read sees its transaction's writes, also in the context of another's schema", async (users, { clerk }) => {
  await using other = await openTransaction(clerk);
  let within;
  const validate = (value) => {
    within = AsyncLocalStorage.snapshot();
    return { value };
  };
  await collection(clerk, "notes", { schema: { "~standard": { validate } } }).insert({}, { tx: other.tx });
  const seen = await transact(clerk, (tx) => {
    // The index must be built first, so the put waits for its turn.
    void users.list({ ...red, tx });
    void users.put(member("a"), { tx });
    return within(() => users.get("a", { tx }));
  });
  assertEquals(seen, member("a"));
});

test("the Clerk's and a queue's calls take no tx", async (_, { clerk, queue }) => {
  for (const body of [(tx) => clerk.put("a", "", { tx }), (tx) => queue.add(null, { tx })]) {
    assertMatch((await errorOf(transact(clerk, body))).message, /option "tx"/);
  }
  assertEquals(await clerk.count(), 0);
});
