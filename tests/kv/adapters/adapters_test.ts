/** The adapters over a sharded store, in virtual time. `tests/ecosystem/` runs them with the real libraries. */
import { assertEquals, assertRejects, assertStringIncludes, assertThrows } from "@std/assert";
import { stub } from "@std/testing/mock";
import { keyvStore, oncePerTick, rateLimitStore, sessionStore, unstorageDriver } from "../../../kv/adapters/mod.ts";
import { Clerk, ClerkError, KvServer } from "../../../mod.ts";
import { realClock } from "../../../raft/common/ports/clock.ts";
import { inWorld } from "../shards/in_world.ts";
import { slow } from "../../support/slow.ts";

Deno.test("unstorageDriver: getItem() returns a string, also for bytes", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const driver = unstorageDriver(clerk);
  await driver.setItem("text", "é");
  await Object(driver).setItemRaw("bytes", new TextEncoder().encode("é"));
  assertEquals(await Promise.all(["text", "bytes", "none"].map((key) => driver.getItem(key))), ["é", "é", null]);
});

Deno.test("sessionStore: a session that was loaded or saved is updated, but not saved again after a logout", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const sessionOf = (id: string) => Object.defineProperties({ visits: 0 }, { id: { value: id }, req: { value: {} } });
  class Store {
    createSession({ sessionID }: { sessionID: string }): object {
      return sessionOf(sessionID);
    }
  }
  const store = Object(sessionStore(clerk, { Store }));
  await store.set("loaded", {});
  const loaded = store.createSession({ sessionID: "loaded" }, {});
  const saved = sessionOf("saved");
  await store.set("saved", saved);
  for (const session of [loaded, saved]) {
    session.visits++;
    await store.set(session.id, session);
    assertEquals(await store.get(session.id), { visits: 1 });
    await store.destroy(session.id);
    await store.set(session.id, session);
    assertEquals(await store.get(session.id), null, session.id);
  }
});

slow.test("oncePerTick: early and late instances run a tick once, and a failed claim skips it", async () => {
  let nowMs = 59_700;
  await using server = await KvServer.inMemory({ clock: { ...realClock, wallMs: () => nowMs } });
  await using clerk = server.clerk();
  const runs: string[] = [];
  const tick = (name: string) => oncePerTick(clerk, name, () => runs.push(name))();
  await Promise.all([tick("a"), tick("a")]);
  nowMs = 115_000;
  await Promise.all([tick("a"), tick("b")]);
  nowMs = 120_000;
  await tick("a");
  await clerk.close();
  let logged = "";
  using _error = stub(console, "error", (...parts) => void (logged += parts.join(" ")));
  await tick("c");
  assertStringIncludes(logged, "skipped c:");
  assertEquals(runs, ["a", "b", "a"]);
});

slow.test("adapters list and clear their own keys in all shards", () =>
  inWorld({ groups: [1], servers: 1 }, async (world) => {
    await world.controller().join(world.groups(1));
    const clerk = world.clerk();
    const [keyv, driver] = [keyvStore(clerk), unstorageDriver(clerk, { prefix: "own/" })].map(Object);
    const keys = [..."abcdefgh"];
    await Promise.all(keys.flatMap((key) => [keyv.set(key, ""), driver.setItem(key, "")]));
    assertEquals(await Array.fromAsync(keyv.iterator()), keys.map((key) => [key, ""]));
    await keyv.clear();
    assertEquals([await driver.getKeys(), await clerk.count(), await clerk.count({ prefix: "own/" })], [keys, 8, 8]);
  }));

Deno.test("adapters reject wrong arguments at once", () => {
  const clerk = new Clerk(["n1:1"]);
  assertThrows(() => keyvStore({ clerk } as never), ClerkError, "give a Clerk");
  assertThrows(() => rateLimitStore(clerk, { prefix: 1 as never }), ClerkError, "prefix");
  assertThrows(() => sessionStore(clerk, undefined as never), ClerkError, "express-session");
  assertThrows(() => oncePerTick(clerk, "a", undefined as never), ClerkError, "job");
});

Deno.test("rateLimitStore: a limiter with another's settings needs a prefix", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const hits = async (limit: number, store = rateLimitStore(clerk)): Promise<number> => {
    Object(store).init({ windowMs: 60_000, limit });
    return (await store.increment("ada")).totalHits;
  };
  // Before any request, and on another Clerk of the node.
  await using other = server.clerk();
  const init = (clerk) => Object(rateLimitStore(clerk)).init({ windowMs: 60_000, limit: () => 5 });
  init(clerk);
  assertThrows(() => init(other), TypeError, "would share their counts");

  assertEquals([await hits(5), await hits(6)], [1, 1]);
  assertEquals((await clerk.keys()).entries.map(({ key }) => key), ["limits/60000-5/ada", "limits/60000-6/ada"]);
  for (const limit of [5, 6]) {
    const store = rateLimitStore(clerk);
    await assertRejects(() => hits(limit, store), TypeError, '{ prefix: "limits/search/" }');
    await assertRejects(() => store.increment("ada"), TypeError, "would share their counts");
  }
  assertEquals(await hits(5, rateLimitStore(clerk, { prefix: "limits/search/" })), 1);
});

slow.test("rateLimitStore: taking back the requests of an earlier window gives no credit", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const store = rateLimitStore(clerk);
  await store.decrement("ada");
  assertEquals((await store.increment("ada")).totalHits, 1);
  await Promise.all([1, 2, 3].map(() => store.decrement("ada")));
  assertEquals((await store.increment("ada")).totalHits, 1);
});
