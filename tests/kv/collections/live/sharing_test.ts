/** The readers of live queries share a watch and their views, and leave nothing behind. */
import { assertEquals, assertNotStrictEquals, assertStrictEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { liveControlsOf } from "../../../../kv/client/watches/live_controls.ts";
import { ClerkError } from "../../../../mod.ts";
import { numbers } from "../../client/queue/world.ts";
import { afterEach, outcomeOf, red, requestsOf, test, testBoth, usersOf } from "../shop.ts";
import { nextIds, resultsOf, settle, user, Watches } from "./support.ts";

testBoth("live queries share one watch, which the last reader closes", async (users, world) => {
  await users.insert(user(1));
  await users.sync();
  const watches = new Watches(world.clerk);
  const requests = requestsOf(world.clerk);
  const queries = [red, red, red, {}].map((query) => usersOf(world.clerk).live(query));
  await settle(world);
  assertEquals([watches.opened, requests], [0, []]);
  await Promise.all(queries.map(nextIds));
  assertEquals([watches.opened, requests.length], [1, 2]);
  const last = queries.shift()!;
  for (const live of queries) await live.return();
  await users.insert(user(2));
  assertEquals(await nextIds(last), ["u1", "u2"]);
  const pending = last.next();
  await last.return();
  assertEquals([await pending, watches.open.size], [{ done: true, value: undefined }, 0]);
  await using again = users.live(red);
  assertEquals([await nextIds(again), watches.opened], [["u1", "u2"], 2]);
});

test("a change is parsed once for all live queries, and a result is encoded once", async (users, world) => {
  await users.insert(user(1));
  const watches = new Watches(world.clerk);
  const open = (query: object) => liveControlsOf(users.live(query))!.open();
  const readers = [open(red), open(red), ...numbers(20).map((n) => open({ where: { n: { gt: -n } } }))];
  await Promise.all(readers.map((reader) => reader.next()));
  const results = Promise.all(readers.map((reader) => reader.next()));
  const { parse } = JSON;
  let parses = 0;
  watches.hold();
  await users.insert(user(2));
  await settle(world);
  using _ = stub(JSON, "parse", (text: string) => {
    if (text.includes('"u2"')) parses++;
    return parse(text);
  });
  watches.release();
  const [first, second] = await results;
  assertEquals(parses, 1);
  assertStrictEquals(first, second);
  assertEquals(parse(first!.json), { records: [user(1), user(2)] });
  for (const reader of readers) reader.close();
});

test("each reader of a live query owns its records", async (users) => {
  await users.insert({ ...user(1), tags: ["a"] });
  await using one = users.live(red);
  await using other = users.live(red);
  const [mine, theirs] = await Promise.all([one.next(), other.next()]);
  assertNotStrictEquals(mine.value?.records[0]?.tags, theirs.value?.records[0]?.tags);
  mine.value?.records[0]?.tags?.push("b");
  await users.insert(user(2));
  assertEquals((await one.next()).value?.records[0]?.tags, ["a"]);
});

test("a slow reader gets only the latest live result, and none that has changed back", async (users, world) => {
  await using slowOne = users.live(red);
  const results = resultsOf(users.live(red));
  await slowOne.next();
  for (const n of [1, 2]) await users.insert(user(n)).then(() => settle(world));
  assertEquals(await nextIds(slowOne), ["u1", "u2"]);
  await users.insert(user(3)).then(() => settle(world));
  await users.delete("u3").then(() => settle(world));
  const next = nextIds(slowOne);
  await users.delete("u1");
  assertEquals(await next, ["u2"]);
  assertEquals(results.slice(0, 5), ["", "u1", "u1,u2", "u1,u2,u3", "u1,u2"]);
});

testBoth("a new reader sees its Clerk's writes, although the watch lags", async (users, world) => {
  const watches = new Watches(world.clerk);
  const results = resultsOf(users.live(red));
  await settle(world);
  watches.hold();
  await users.insert(user(1));
  await settle(world);
  await users.put(user(1, "blue"));
  await users.insert(user(2));
  await using joiner = users.live(red);
  assertEquals(await nextIds(joiner), ["u2"]);
  // The late changes must not take the result back.
  watches.release();
  await settle(world);
  assertEquals(results, ["", "u2"]);
});

test("a new reader's read pauses no other, and takes no result back", async (users, world) => {
  await users.sync();
  const writer = usersOf(world.clerkOn("writer"));
  const results = resultsOf(users.live(red));
  await settle(world);
  const answer = Promise.withResolvers<void>();
  let reads = 0;
  afterEach(world.clerk, "ask", () => ++reads === 1 && answer.promise);
  const early = resultsOf(users.live(red));
  await settle(world);
  await writer.insert(user(1));
  await settle(world);
  const late = numbers(5).map(() => resultsOf(users.live(red)));
  assertEquals([results, early], [["", "u1"], []]);
  answer.resolve();
  await settle(world);
  assertEquals([results, early, late.flat(), reads], [["", "u1"], ["u1"], Array(5).fill("u1"), 2]);
});

test("a new reader's slow or failed read ends no other", async (users, world) => {
  await users.sync();
  const [running, joiner] = numbers(2).map(() => liveControlsOf(users.live(red))!.open());
  await running!.next();
  const answer = Promise.withResolvers<void>();
  afterEach(world.clerk, "ask", () => answer.promise);
  const outcome = outcomeOf(joiner!.next());
  await settle(world);
  const nowMs = world.clerk.clock.monotonicMs();
  assertEquals([running!.dueMs() < nowMs, joiner!.dueMs() < nowMs], [false, true]);
  answer.reject(new ClerkError("timeout", "planned"));
  assertEquals(await outcome, "timeout");
  await usersOf(world.clerkOn("writer")).insert(user(1));
  assertEquals(JSON.parse((await running!.next())!.json), { records: [user(1)] });
  running!.close();
});

test("a reader that joins during a read waits for the next one", async (users, world) => {
  await users.sync();
  new Watches(world.clerk).hold();
  const answer = Promise.withResolvers<void>();
  afterEach(world.clerk, "ask", () => answer.promise);
  resultsOf(users.live(red));
  await settle(world);
  await usersOf(world.clerkOn("writer")).insert(user(1));
  const results = resultsOf(users.live(red));
  answer.resolve();
  await settle(world);
  assertEquals(results, ["u1"]);
});

test("a signal ends only its own live query", async (users, world) => {
  const watches = new Watches(world.clerk);
  assertEquals(await outcomeOf(users.live(red, { signal: AbortSignal.abort() }).next()), "aborted");
  assertEquals(watches.opened, 0);
  const [first, second] = [new AbortController(), new AbortController()];
  const [early, late] = [first, second].map(({ signal }) => resultsOf(users.live(red, { signal })));
  first.abort();
  await settle(world);
  second.abort();
  await settle(world);
  assertEquals([early, late, watches.open.size], [["aborted"], ["", "aborted"], 0]);
});
