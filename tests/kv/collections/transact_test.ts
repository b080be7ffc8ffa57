/** `transact`, with several collections and with jobs. */
import { assertEquals, assertMatch } from "@std/assert";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { ClerkError, step } from "../../../mod.ts";
import { slow } from "../../support/slow.ts";
import { assertBetween, fail, never, numbers } from "../client/queue/world.ts";
import { afterEach, emailsOf, errorOf, name, outcomeOf, outside, red, test, testBoth, usersOf } from "./shop.ts";

const increment = (old) => ({ ...old, n: old.n + 1 });

testBoth("a transaction sees its own writes, and commits collections and jobs whole", async (users, world) => {
  const { clerk, queue } = world;
  const log = collection(clerk, "{q}/log");
  const signUp = (...emails) =>
    transact(clerk, async (tx) => {
      await log.insert({ emails }, { tx });
      tx.add(queue.prepare(emails));
      return await Promise.all(emails.map((email) => users.insert({ email }, { tx })));
    });
  assertEquals(await outcomeOf(signUp("a", "a")), "taken");
  const [ada] = await signUp("a");
  assertEquals((await errorOf(signUp("a"))).holder, ada.id);
  assertEquals([await users.count(), await log.count(), (await queue.counts()).waiting], [1, 1, 1]);

  const seen = await transact(clerk, async (tx) => {
    await users.delete(ada.id, { tx });
    await users.insert({ id: "b", email: "a" }, { tx });
    return [await users.get(ada.id, { tx }), await users.get("b", { tx }), await users.getMany(["b"], { tx: null })];
  });
  assertEquals(seen, [null, { id: "b", email: "a" }, [null]]);
  assertEquals((await users.getBy("email", "a")).id, "b");
});

test(
  "a body that throws writes nothing, and a call whose error it catches leaves no part",
  async (users, { clerk }) => {
    await users.insert({ id: "a", email: "a" });
    await errorOf(transact(clerk, (tx) => users.delete("a", { tx }).then(fail)));
    await transact(clerk, async (tx) => {
      await errorOf(users.insert({ email: "a", team: "red" }, { tx }));
      void users.insert({ email: "b", team: "red" }, { tx });
    });
    assertEquals([await users.count(), await users.count(red)], [2, 1]);
  },
);

test("a result or an error that stems from an outdated read does not count", async (users, world) => {
  await users.insert({ id: "a", email: "a", n: 0 });
  const other = usersOf(world.clerkOn("w1"));
  const failsIfTwo = (n) => step.putJson("ratio", 1 / (n - 2)) && n;
  for (const [expected, end] of [[1, (n) => n], [2, (n) => n === 1 ? fail() : n], [3, failsIfTwo]]) {
    let runs = 0;
    const result = await transact(world.clerk, async (tx) => {
      const { n } = await users.get("a", { tx });
      if (runs++ === 0) await outside(() => other.update("a", increment));
      return end(n);
    });
    assertEquals([result, runs], [expected, 2]);
  }
});

test("an unknown outcome is never retried, and an insert is not repeated with its job", async (users, world) => {
  const { clerk, queue } = world;
  await users.sync();
  let isLost = true;
  afterEach(clerk, "transaction", () => isLost && Promise.reject(new ClerkError("unknown", "planned")));
  const signUp = () =>
    transact(clerk, (tx) => {
      tx.add(queue.prepare(null));
      return users.insert({ id: "a", email: "a" }, { tx });
    });
  assertEquals(await outcomeOf(signUp()), "unknown");
  isLost = false;
  assertEquals([await outcomeOf(signUp()), (await queue.counts()).waiting], ["taken", 1]);
});

test("transactions that have only read a changed key run again at the same time", async (users, world) => {
  const { clerk, simulation } = world;
  const startMs = simulation.nowMs;
  // The first writes build the unique index, which changes the catalog that they have read.
  const signUp = (n) =>
    transact(clerk, (tx) => users.insert({ email: `${n}` }, { tx }).then(() => simulation.sleep(500)));
  await Promise.all(numbers(20).map(signUp));
  assertBetween(simulation.nowMs - startMs, 1_000, 1_500);
});

test("a failed comparison refuses a transaction, but a lost race does not", async (users, { clerk, queue }) => {
  await users.insert({ id: "a", email: "a", n: 0 });
  const once = () =>
    transact(clerk, (tx) => {
      tx.add({ compare: [{ key: "done", absent: true }], then: [step.put("done", "")] });
      return users.update("a", increment, { tx });
    });
  assertEquals([await outcomeOf(once()), await outcomeOf(once())], ["ok", "refused"]);
  assertEquals(
    await outcomeOf(transact(clerk, (tx) => tx.add({ compare: [{ key: "done", absent: true }] }))),
    "refused",
  );
  const invoice = () =>
    transact(
      clerk,
      async (tx) => tx.add(queue.prepare(null, { id: `${(await users.update("a", increment, { tx })).n}` })),
    );
  await Promise.all(numbers(5).map(invoice));
  assertEquals([(await users.get("a")).n, (await queue.counts()).waiting], [6, 5]);
});

test("transactions that meet at one record take turns, whichever they read first", async (users, { clerk }) => {
  await users.insert({ id: "counter", n: 0 });
  let runs = 0;
  const count = (n) =>
    transact(clerk, async (tx) => {
      runs++;
      await users.insert({ email: `${n}` }, { tx });
      return (await users.update("counter", increment, { tx })).n;
    });
  assertEquals(new Set(await Promise.all(numbers(50).map(count))).size, 50);
  assertEquals(runs, 99);
});

test("misuse and excess are refused, and write nothing", async (users, world) => {
  const { clerk, queue } = world;
  await users.sync();
  const leaked = await transact(clerk, (tx) => tx);
  const refusals = [
    [() => users.insert({ email: "a" }, { tx: leaked }), /it has ended/],
    [() => leaked.add({}), /it has ended/],
    [() => users.insert({ email: "a" }, { tx: {} }), /not from a transact/],
    [(tx) => usersOf(world.clerkOn("w1")).get("a", { tx }), /tx is of another Clerk/],
    [() => usersOf(world.clerkOn("w1")).insert({}), /without \{ tx \}/],
    [(tx) => transact(world.clerkOn("w1"), () => {}, { tx }), /tx is of another Clerk/],
    [(tx) => transact(clerk, () => {}, { tx, job: {} }), /give the job to the outer one/],
    [() => users.drop(), /takes many commits/],
    [() => users.migrate("m", increment), /takes many commits/],
    [(tx) => void users.insertMany([{}, {}], { tx }).catch(() => {}), /still running; await it/],
    [(tx) => users.insert({}, { tx, signal: AbortSignal.abort() }).catch(() => {}), /has timed out or was aborted/],
    [(tx) => users.insert({ email: {} }, { tx }), /cannot hold the record/],
    [(tx) => users.delete("a", tx), /unknown; use tx, /],
    [(tx) => tx.add({ else: [] }), /option "else"/],
    [(tx) => numbers(2).forEach(() => tx.add(queue.prepare(null, { id: "j" }))), /two jobs with one id/],
    [(tx) => tx.add({ then: Array(10_001).fill(step.delete("a")) }), /at most 10000/],
  ];
  for (const [body, pattern] of refusals) {
    const { code, message } = await errorOf(transact(clerk, (tx) => body(tx)));
    assertEquals(code, "invalid");
    assertMatch(message, pattern);
  }
  assertEquals([await users.count(), (await queue.counts()).waiting], [0, 0]);
});

test(
  "a timeout names the busy record, unless the time went to something else",
  async (users, { clerk, simulation }) => {
    await users.insert({ id: "a", n: 0 });
    const slowly = (tx) => users.update("a", increment, { tx }).then(() => simulation.sleep(40));
    const calls = numbers(20).map(() => transact(clerk, slowly, { timeoutMs: 300 }));
    const errors = (await Promise.allSettled(calls)).flatMap(({ reason }) => reason ?? []);
    assertBetween(errors.length, 10, 19);
    for (const { message } of errors) assertMatch(message, /calls (that write "\{q\}\/users\/a"|write one record)/);

    let runs = 0;
    const hangsAfterConflict = async (tx) => {
      await users.update("a", increment, { tx });
      await (++runs === 1 ? users.update("a", increment, { tx: null }) : never());
    };
    assertMatch((await errorOf(transact(clerk, hangsAfterConflict, { timeoutMs: 300 }))).message, /hangs$/);
  },
);

test("an update that loses until its timeout names the record", async (users, { clerk }) => {
  await users.insert({ id: "a", n: 0 });
  let writes = 0;
  afterEach(clerk, "getWithVersion", async () => {
    if (++writes < 10) await clerk.putJson(`${name}/a`, { n: writes });
    else throw new ClerkError("timeout", "no answer within 1 ms");
  });
  const slowReads = () => new Promise((resolve) => clerk.clock.after(200, resolve));
  afterEach(clerk, "getWithVersion", slowReads);
  const { code, message } = await errorOf(users.update("a", increment, { timeoutMs: 3_000 }));
  assertEquals([code, message.includes(`other calls that write "${name}/a"`)], ["timeout", true]);
});

test("timeoutMs and signal bound a body, and a transaction that always loses", async (users, { clerk, simulation }) => {
  await users.insert({ id: "a", email: "a", n: 0 });
  const stop = new AbortController();
  const startMs = simulation.nowMs;
  simulation.clock.after(200, () => stop.abort());
  const hang = (tx) => users.delete("a", { tx }).then(never);
  const outcomes = [{ timeoutMs: 300 }, { signal: stop.signal }].map((limits) =>
    outcomeOf(transact(clerk, hang, limits))
  );
  assertEquals(await Promise.all(outcomes), ["timeout", "aborted"]);
  assertBetween(simulation.nowMs - startMs, 300, 310);

  const loses = (tx) => users.get("a", { tx }).then(() => outside(() => users.update("a", increment)));
  assertEquals(await outcomeOf(transact(clerk, loses, { timeoutMs: 2_000 })), "timeout");
  assertBetween((await users.get("a")).n, 20, 60);
});

testBoth("jobs that race for one record each commit once, in one attempt", async (users, world) => {
  await users.insert({ id: "a", email: "a", n: 0 });
  await world.add(...numbers(12));
  const clerk = world.clerkOn("w1");
  const own = usersOf(clerk);
  world.work((job) => transact(clerk, (tx) => own.update("a", increment, { tx }), { job }), { concurrency: 6 });
  await world.drained();
  assertEquals([(await users.get("a")).n, world.runs.length, world.errors], [12, 12, []]);
});

test("a handler may catch the error of its transaction, and so completes its job", async (users, world) => {
  await users.insert({ email: "a" });
  await world.add("j");
  const clerk = world.clerkOn("w1");
  const outcomes = [];
  const signUp = (tx) => usersOf(clerk).insert({ email: "a" }, { tx });
  world.work(async (job) => outcomes.push(await outcomeOf(transact(clerk, signUp, { job }))));
  await world.drained();
  assertEquals([outcomes, world.errors], [["taken"], []]);
});

testBoth("a job commits a swap of unique values, in one attempt", async (users, world) => {
  await users.insertMany([{ id: "a", email: "a" }, { id: "b", email: "b" }]);
  await world.add("j");
  const clerk = world.clerkOn("w1");
  const rename = (tx, id, email) => usersOf(clerk).update(id, (old) => ({ ...old, email }), { tx });
  world.work((job) => transact(clerk, (tx) => rename(tx, "a", "b").then(() => rename(tx, "b", "a")), { job }));
  await world.drained();
  assertEquals([emailsOf(await users.list()), world.runs.length, world.errors], [["b", "a"], 1, []]);
});

test("a job's swap runs again if another swap has overtaken it", async (users, world) => {
  await users.insertMany(["a", "b", "c"].map((id) => ({ id, email: id })));
  await world.add("j");
  const swap = async (tx, records, ids) => {
    const [one, other] = await records.getMany(ids, { tx });
    await records.update(one.id, (old) => ({ ...old, email: other.email }), { tx });
    await records.update(other.id, (old) => ({ ...old, email: one.email }), { tx });
  };
  const clerk = world.clerkOn("w1");
  const [swapped, overtaken] = [Promise.withResolvers(), Promise.withResolvers()];
  const body = (tx) => swap(tx, usersOf(clerk), ["a", "b"]).then(swapped.resolve).then(() => overtaken.promise);
  world.work((job) => transact(clerk, body, { job }));
  await swapped.promise;
  await transact(world.clerk, (tx) => swap(tx, users, ["b", "c"]));
  overtaken.resolve();
  await world.drained();
  assertEquals([emailsOf(await users.list()), world.runs.length, world.errors], [["c", "a", "b"], 1, []]);
});

test("a handler may also catch the failure to build an index that its transaction needs", async (users, world) => {
  for (const id of ["a", "b"]) await world.clerk.putJson(`${name}/${id}`, { email: "a" });
  await world.add("j");
  const clerk = world.clerkOn("w1");
  const outcomes = [];
  const signUp = (tx) =>
    usersOf(clerk).insert({ email: "c" }, { tx }).then(() => collection(clerk, name).insert({}, { tx }));
  world.work(async (job) => outcomes.push(await outcomeOf(transact(clerk, signUp, { job }))));
  await world.drained();
  assertEquals([outcomes, world.errors, await users.count()], [["unbuildable"], [], 2]);
});

/** Runs `transact` with a job after `prepare`, and returns its error. */
async function errorWithJob(world, prepare, options = {}) {
  const clerk = world.clerkOn("w1");
  const users = usersOf(clerk);
  await users.sync();
  await world.add("j");
  const { promise, resolve } = Promise.withResolvers();
  const body = (tx) => users.insert({ email: "a" }, { tx });
  world.work(async (job) => {
    await prepare(job);
    resolve(errorOf(transact(clerk, body, { job, ...options })));
    await promise;
  }, { jobTimeoutMs: 5_000, attempts: 1 });
  return await promise;
}

test("a job that has ended commits nothing", async (users, world) => {
  const ended = await errorWithJob(world, (job) => job.complete());
  assertEquals([ended.code, /job has already ended/.test(ended.message), await users.count()], ["refused", true, 0]);
});

test("a job that is lost commits nothing", async (users, world) => {
  const lost = await errorWithJob(world, () => world.simulation.sleep(6_000));
  assertEquals([lost.code, /lost its job/.test(lost.message), await users.count()], ["refused", true, 0]);
});

slow(test)("a job commits 300 inserts and a count, whose lookups share their round trips", async (users, world) => {
  await world.add("j");
  const clerk = world.clerkOn("w1");
  const own = usersOf(clerk);
  await own.sync();
  let tookMs;
  world.work(async (job) => {
    const startMs = world.simulation.nowMs;
    const records = numbers(300).map((n) => ({ id: `${n}`, email: `${n}` }));
    await transact(clerk, (tx) => own.count({ ...red, tx }).then(() => own.insertMany(records, { tx })), { job });
    tookMs = world.simulation.nowMs - startMs;
  });
  await world.drained();
  assertEquals([await users.count(), world.errors], [300, []]);
  assertBetween(tookMs, 0, 200);
});

test("a job's commit that outlasts the timeout has an unknown outcome", async (users, world) => {
  const { network } = world.simulation;
  const holdCommit = (job) => {
    const { complete } = job;
    job.complete = (writes) => {
      network.disconnect("w1", "hold");
      return complete(writes);
    };
  };
  const { code } = await errorWithJob(world, holdCommit, { timeoutMs: 500 });
  network.reconnect("w1");
  await world.drained();
  assertEquals([code, await users.count()], ["unknown", 1]);
});

testBoth("a graceful close waits for a transaction that has begun", async (users, world) => {
  await users.sync();
  const clerk = world.clerkOn("w1");
  const committed = transact(clerk, async (tx) => {
    await world.simulation.sleep(1_500);
    await usersOf(clerk).insert({ email: "a" }, { tx });
  });
  const startMs = world.simulation.nowMs;
  await clerk.close({ graceMs: 5_000 });
  assertBetween(world.simulation.nowMs - startMs, 1_500, 2_000);
  assertEquals([await outcomeOf(committed), await users.count()], ["ok", 1]);
});
