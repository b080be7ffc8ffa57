/** A live query meets compaction, outages, shard moves, tokens and a close. The scenario "live" mixes them. */
import { assert, assertEquals } from "@std/assert";
import { coreOf } from "../../../../kv/client/core.ts";
import { liveControlsOf } from "../../../../kv/client/watches/live_controls.ts";
import { ClerkError, type ClerkErrorCode, CompactedError } from "../../../../mod.ts";
import { slow } from "../../../support/slow.ts";
import { inQueueWorld } from "../../client/queue/world.ts";
import { afterEach, name, outcomeOf, red, requestsOf, test, testBoth, usersOf } from "../shop.ts";
import { nextIds, resultsOf, settle, user, Watches } from "./support.ts";

test("after a compaction, a live query reads only its page", async (users, world) => {
  await users.sync();
  const writer = usersOf(world.clerkOn("writer"));
  const watches = new Watches(world.clerk);
  const results = resultsOf(users.live(red));
  await settle(world);
  const requests = requestsOf(world.clerk);
  watches.hold();
  await writer.insert(user(1));
  await settle(world);
  watches.release(new CompactedError(1, 2));
  await settle(world);
  await writer.insert(user(2));
  await settle(world);
  assertEquals([results, requests.length, watches.opened], [["", "u1", "u1,u2"], 1, 2]);
});

test("a live query repeats a read that a compaction has overtaken", async (users, world) => {
  await users.sync();
  const watches = new Watches(world.clerk);
  const answer = Promise.withResolvers<void>();
  afterEach(world.clerk, "ask", () => answer.promise);
  const results = resultsOf(users.live(red));
  await settle(world);
  watches.hold();
  await usersOf(world.clerkOn("writer")).insert(user(1));
  await settle(world);
  watches.release(new CompactedError(1, 2));
  await settle(world);
  answer.resolve();
  await settle(world);
  assertEquals(results, ["", "u1"]);
});

test("a live query outlasts an outage, and is overdue meanwhile", async (users, { store, simulation, clerk }) => {
  await users.insert(user(1));
  await using running = users.live(red);
  await running.next();
  store.cluster.kill("n1");
  const reader = liveControlsOf(users.live())!.open();
  assertEquals(reader.dueMs(), Infinity);
  const first = reader.next();
  await simulation.sleep(60_000);
  assert(reader.dueMs() <= clerk.clock.monotonicMs() - 59_000);
  await store.cluster.start("n1");
  assertEquals(JSON.parse((await first)!.json), { records: [user(1)] });
  await users.insert(user(2));
  assertEquals(await nextIds(running), ["u1", "u2"]);
  assert(reader.dueMs() >= clerk.clock.monotonicMs());
  reader.close();
});

test("a live query waits out an overload, but fails if its filter takes too long", async (users, world) => {
  const codes: ClerkErrorCode[] = ["overloaded", "overloaded"];
  afterEach(world.clerk, "ask", () => codes.length > 0 && Promise.reject(new ClerkError(codes.pop()!, "planned")));
  await using live = users.live();
  assertEquals([await nextIds(live), codes], [[], []]);
  codes.push("timeout");
  assertEquals(await outcomeOf(users.live(red).next()), "timeout");
  await users.insert(user(1));
  assertEquals(await nextIds(live), ["u1"]);
});

test("no clock hides a record from a live query, since a renewal could bring it back unseen", async (users, world) => {
  const flags: boolean[] = [];
  afterEach(world.clerk, "ask", ({ atLogTime }) => flags.push(atLogTime));
  await using live = users.live(red);
  await live.next();
  assertEquals(flags, [true, true]);
});

slow.test("sharded collections: a live query follows its shard", () =>
  inQueueWorld(async ({ clerk, store }) => {
    const users = usersOf(clerk);
    await using live = users.live(red);
    await live.next();
    for (const n of [1, 2]) {
      await Promise.all([store.move(), users.insert(user(n))]);
      assertEquals((await nextIds(live))?.length, n);
    }
  }, true));

test("a live query needs a token for its collection", async (users, world) => {
  await users.insert(user(1));
  await users.sync();
  const { store } = world;
  await using live = usersOf(store.clerk("app", await store.tokenFor("app", name))).live(red);
  assertEquals(await nextIds(live), ["u1"]);
  const clerk = store.clerk("app", await store.tokenFor("other", "other/"));
  const watches = new Watches(clerk);
  const refused = usersOf(clerk).live(red);
  assertEquals([await outcomeOf(refused.next()), await nextIds(refused)], ["forbidden", undefined]);
  assertEquals(watches.open.size, 0);
});

test("a token that is refused later ends all live queries of its Clerk", async (users, world) => {
  const results = [red, {}].map((query) => resultsOf(users.live(query)));
  await settle(world);
  await world.store.tokenFor("app", name);
  await world.until(() => results.flat().length === 4);
  assertEquals(results, [["", "forbidden"], ["", "forbidden"]]);
});

testBoth("a close ends the live queries of a Clerk, and does not wait for their reads", async (users, world) => {
  const running = resultsOf(users.live(red));
  await settle(world);
  world.simulation.network.disconnect("app", "hold");
  const reading = resultsOf(users.live());
  await settle(world);
  assertEquals(coreOf(world.clerk).hasCalls("program"), false);
  world.simulation.network.reconnect("app");
  await world.clerk.close();
  await settle(world);
  assertEquals([running, reading.at(-1)], [["", "closed"], "closed"]);
  assertEquals(await outcomeOf(users.live().next()), "closed");
});
