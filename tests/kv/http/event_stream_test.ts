/** `eventStream`, for plain and sharded Clerks. `tests/runtimes/event_streams.ts` serves it on real web servers. */
import { assert, assertEquals, assertGreater, assertLess, assertMatch, assertRejects, assertThrows } from "@std/assert";
import { eventStream } from "../../../kv/http/mod.ts";
import { stalledMs } from "../../../kv/http/stream.ts";
import { clerkWatchWaitMs } from "../../../kv/limits.ts";
import { ClerkError, CompactedError, KvServer, step } from "../../../kv/mod.ts";
import { type Store, stores, withPlainStore, withShardedStore } from "../../streams/stores.ts";
import { slow } from "../../support/slow.ts";
import { captureWarnings } from "../../support/warnings.ts";
import { type AnyClerk, assertNoWatch, countTimers, noticeMs, respond, retry, Tab, tagged } from "./tab.ts";

for (const [name, withStore] of Object.entries(stores)) {
  const test = (what: string, body: (store: Store, clerk: AnyClerk) => Promise<void>): void =>
    (name === "Clerk" ? Deno.test : slow.test)(`eventStream, ${name}: ${what}`, () =>
      withStore(async (store) => {
        const clerk = store.clerk();
        await clerk.put("{s}/a", "1");
        await body(store, clerk);
      }));

  test("sends a snapshot, and then each command as one message of watch events", async (_, clerk) => {
    const tab = new Tab(clerk);
    await using watch = clerk.watch(tagged, { snapshot: "first" });
    await Promise.all([tab.receive(1), watch.started]);
    await clerk.transaction({ then: [step.delete("{s}/a"), step.put("{s}/b", "two\n\ndata: lines")] });
    await clerk.put("{s}other", "unseen");
    await clerk.put("{s}/c", "3");
    await tab.receive(3);
    let expected = retry;
    for (const count of [1, 2, 1]) {
      const events = await Array.fromAsync({ length: count }, async () => (await watch.next()).value!);
      expected += `id: ${events[0]!.index}@${tab.ids[0]!.split("@")[1]}\ndata: ${JSON.stringify(events)}\n\n`;
    }
    assertEquals(tab.text, expected);
  });

  test("resumes after each message with exactly the next one, on another Clerk", async (store, clerk) => {
    for (const target of [tagged, { key: "{s}/a" }]) {
      const tab = new Tab(clerk, target);
      await tab.receive(1);
      for (const value of ["2", "3", "4"]) await clerk.put("{s}/a", value);
      const all = await tab.receive(4);
      const resumed = tab.ids.map((id) => new Tab(store.clerk(), target, id));
      await clerk.put("{s}/a", "last");
      for (const [at, one] of resumed.entries()) {
        assertEquals(await one.receive(4 - at), [...all.slice(at + 1), "a=last"]);
      }
    }
  });

  test("an id that the store has not issued gets a snapshot", async (_, clerk) => {
    const tab = new Tab(clerk);
    await tab.receive(1);
    const [index, tag] = tab.ids[0]!.split("@");
    const positions = ["", "one", "-1", "1.1", "1e3", "9".repeat(15), "9".repeat(400)];
    for (const lastId of [...positions, ...positions.map((position) => `${position}@${tag}`), index, `${index}@1`]) {
      assertEquals(await new Tab(clerk, tagged, lastId).receive(1), ["snapshot a=1"], lastId);
    }
  });

  test("a quiet stream stays open, and its keepalives carry a position to resume from", async (store, clerk) => {
    const tab = new Tab(clerk);
    await tab.receive(1);
    await clerk.put("{s}other", "unseen");
    await store.simulation.sleep(2 * stalledMs + 100);
    assertEquals([tab.hasEnded, tab.text.match(/^:$/gm)?.length], [false, 12]);
    assertGreater(parseInt(tab.ids.at(-1)!), parseInt(tab.ids[0]!));
    await clerk.put("{s}/a", "2");
    assertEquals(await new Tab(clerk, tagged, tab.ids.at(-2)).receive(1), ["a=2"]);
  });

  test("drops a client that has stopped reading, but not a slow one", async (store, clerk) => {
    const [stalled, slowly] = [respond(clerk).body!.getReader(), respond(clerk).body!.getReader()];
    for (const reader of [stalled, stalled, slowly, slowly]) await reader.read();
    for (const value of ["2", "3"]) await clerk.put("{s}/a", value);
    for (const value of ["2", "3"]) {
      await store.simulation.sleep(stalledMs - 1_000);
      assertMatch(new TextDecoder().decode((await slowly.read()).value), new RegExp(`"value":"${value}"`));
    }
    assert((await stalled.read()).done);
  });

  test("drops a client that has stopped reading while the keys are quiet", async (store, clerk) => {
    const reader = respond(clerk).body!.getReader();
    for (const _block of ["retry", "snapshot", "keepalive"]) await reader.read();
    await store.simulation.sleep(stalledMs);
    await assertNoWatch(store);
    assert((await reader.read()).done);
  });

  test("an outage ends old and new streams in silence, and their tabs catch up afterwards", async (store, clerk) => {
    using warnings = captureWarnings();
    const old = new Tab(clerk);
    await old.receive(1);
    store.killAll();
    const during = [clerk, store.clerk()].flatMap((one) => [new Tab(one), new Tab(one, { key: "{s}/a" }, old.ids[0])]);
    await store.simulation.sleep(9_000);
    assertEquals([old, ...during].filter(({ hasEnded }) => hasEnded), []);
    await store.simulation.sleep(noticeMs - 9_000);
    assert(old.hasEnded);
    for (const tab of during) assertEquals([tab.hasEnded, tab.text.replaceAll(":\n\n", "")], [true, retry]);
    await store.startAll();
    await clerk.put("{s}/a", "2");
    assertEquals([await new Tab(clerk, tagged, old.ids[0]).receive(1), warnings.lines], [["a=2"], []]);
  });

  test("a stream outlasts a short outage", async (store, clerk) => {
    const tab = new Tab(clerk);
    await tab.receive(1);
    store.killAll();
    await store.simulation.sleep(3_000);
    await store.startAll();
    await clerk.put("{s}/a", "2");
    await store.simulation.sleep(2 * noticeMs);
    assertEquals([tab.messages, tab.hasEnded], [["snapshot a=1", "a=2"], false]);
  });

  test("a close ends all streams at once, also during an outage, and later ones after retry:", async (store, clerk) => {
    const tab = new Tab(clerk);
    const stalled = respond(clerk).body!.getReader();
    await Promise.all([tab.receive(1), stalled.read()]);
    const unread = respond(clerk);
    store.killAll();
    const starting = new Tab(clerk);
    let isStalledClosed = false;
    void stalled.closed.then(() => isStalledClosed = true);
    await store.simulation.sleep(100);
    void clerk.close();
    await store.simulation.sleep(0);
    assertEquals([tab.hasEnded, starting.hasEnded, isStalledClosed], [true, true, true]);
    assertEquals([starting.text, await unread.text(), await respond(clerk).text()], [retry, retry, retry]);
  });

  test("a graceful close ends the streams at its start, while calls still work", async (store, clerk) => {
    const tab = new Tab(clerk);
    await tab.receive(1);
    const web = Promise.withResolvers<void>();
    const closed = clerk.close({ graceMs: 60_000, waitFor: web.promise });
    await store.simulation.sleep(0);
    assertEquals([tab.hasEnded, await respond(clerk).text(), await clerk.get("{s}/a")], [true, retry, "1"]);
    web.resolve();
    await closed;
  });

  test("a cancelled stream frees its watch and timers at once, and an unread one has none", async (store, clerk) => {
    const tabs = () => [new Tab(clerk), new Tab(clerk, tagged, "1@1")];
    await Promise.all(tabs().map((tab) => tab.close()));
    await store.simulation.sleep(2 * noticeMs);
    const timers = countTimers(clerk);
    respond(clerk);
    assertEquals(respond(clerk, tagged, undefined, "HEAD").body, null);
    await store.simulation.sleep(0);
    assertEquals(timers(), 0);
    const open = tabs();
    await store.simulation.sleep(1_000);
    assertGreater(await store.watches(), 0);
    const before = timers();
    await Promise.all(open.map((tab) => tab.close()));
    assertLess(timers(), before - 1, "the timer of each stream");
    await assertNoWatch(store);
  });

  test("a refused token ends the stream, and only the app's log says why, once", async (store) => {
    using warnings = captureWarnings();
    const rights = { read: true, write: true, admin: true, prefix: null };
    const admin = store.tokens(await store.tokens().add({ ...rights, name: "ops" }));
    const clerk = store.clerk(await admin.add({ ...rights, ...tagged, admin: false, name: "app" }));
    const tab = new Tab(clerk);
    assertEquals(await tab.receive(1), ["snapshot a=1"]);
    assertEquals(await respond(clerk, { prefix: "{s}secret/" }).text(), retry);
    await admin.remove("app");
    await store.simulation.sleep(clerkWatchWaitMs + 1_000);
    assertEquals([tab.hasEnded, await respond(clerk, tagged, tab.ids[0]).text()], [true, retry]);
    assertEquals(warnings.lines.length, 1);
    assertMatch(warnings.lines[0]!, /eventStream\(\) has ended a stream.*token/);
  });

  test("refuses wrong arguments at once, and keeps its own copy of the target", async (_, clerk) => {
    const request = new Request("http://localhost/");
    const assertRefused = (message: string, ...args: unknown[]) =>
      assertThrows(() => Reflect.apply(eventStream, null, args), ClerkError, message);
    assertRefused("is no Clerk", request, tagged, clerk);
    assertRefused("give an object with a key or a prefix", clerk, "{s}/", request);
    assertRefused("both a key and a prefix", clerk, { key: "a", prefix: "a" }, request);
    assertRefused("is no Request", clerk, tagged);
    assertRefused("is no Request", clerk, tagged, { method: "GET", headers: {} });
    const target = { ...tagged };
    const tab = new Tab(clerk, target);
    target.prefix = "secret/";
    assertEquals(await tab.receive(1), ["snapshot a=1"]);
  });
}

slow.test("eventStream: a prefix of several shards gets a new snapshot instead of resuming", () =>
  withShardedStore(async (store) => {
    using warnings = captureWarnings();
    const clerk = store.clerk();
    const all = { prefix: "" };
    const tab = new Tab(clerk, all);
    await tab.receive(1);
    for (const key of ["a", "b", "c"]) await clerk.put(key, "1");
    assertEquals((await tab.receive(4)).sort(), ["a=1", "b=1", "c=1", "snapshot"]);
    for (const id of tab.ids) assertEquals(await new Tab(clerk, all, id).receive(1), ["snapshot a=1 b=1 c=1"]);
    assertEquals(warnings.lines, []);
  }));

Deno.test("eventStream: a tab whose next change is not in the history gets a snapshot", () =>
  withPlainStore(async (store) => {
    const clerk = store.clerk();
    await clerk.put("{s}/a", "1");
    await assertRejects(() => clerk.watch(tagged, { fromIndex: 2 }).next(), CompactedError);
    const tab = new Tab(clerk);
    await tab.receive(1);
    assertEquals(await new Tab(clerk, tagged, tab.ids[0]!.replace(/^\d+/, "1")).receive(1), ["snapshot a=1"]);
  }));

Deno.test("eventStream: a keepalive has no id while the store stands still", () =>
  withPlainStore(async (store) => {
    const clerk = store.clerk();
    await clerk.put("{s}/a", "1");
    const tab = new Tab(clerk);
    await tab.receive(1);
    await store.simulation.sleep(6_000);
    assertMatch(tab.text, /\n\n:\n\n$/);
  }));

Deno.test("eventStream: a server's graceful close ends its Clerks' streams before it waits", async () => {
  const server = await KvServer.inMemory();
  const clerk = server.clerk();
  const tab = new Tab(clerk);
  await tab.receive(1);
  const web = Promise.withResolvers<void>();
  const closed = server.close({ graceMs: 60_000, waitFor: web.promise });
  assertEquals([await respond(server.clerk()).text(), tab.hasEnded], [retry, true]);
  web.resolve();
  await closed;
});

Deno.test("eventStream: the plain close of a server without a port ends its Clerks' streams", async () => {
  const server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const tab = new Tab(clerk);
  await tab.receive(1);
  await server.close();
  assertEquals([await respond(clerk).text(), tab.hasEnded], [retry, true]);
});

Deno.test("eventStream: only a request of HTTP/1 gets the header Connection, about which Node's HTTP/2 warns", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const connectionOf = (scheme: string, given: Record<string, string>): string | null => {
    const headers = { accept: "text/event-stream", ...given };
    return eventStream(clerk, tagged, new Request(`${scheme}://localhost`, { headers })).headers.get("connection");
  };
  assertEquals(connectionOf("https", { host: "localhost", connection: "keep-alive" }), "close");
  assertEquals(connectionOf("http", { host: "localhost" }), "close");
  assertEquals(connectionOf("http", {}), null);
  // SvelteKit copies `:authority` to `host`.
  assertEquals(connectionOf("https", { host: "localhost" }), null);
  // Behind a proxy, which need not send Connection, a framework builds the browser's URL.
  assertEquals(connectionOf("https", { host: "localhost", "x-forwarded-proto": "https" }), "close");
  assertEquals(connectionOf("https", { host: "localhost", "x-forwarded-for": "192.0.2.1" }), "close");
});

Deno.test("eventStream: a request that the app has built without the browser's headers ends its connection", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  for (const url of ["http://localhost", "https://localhost"]) {
    const request = new Request(url, { headers: { "last-event-id": "" } });
    assertEquals(eventStream(clerk, tagged, request).headers.get("connection"), "close");
  }
});

Deno.test("eventStream: a binary value is sent as hexadecimal bytes, in a snapshot and in a change", () =>
  withPlainStore(async (store) => {
    const clerk = store.clerk();
    await clerk.put("{s}/a", Uint8Array.of(1, 255));
    const tab = new Tab(clerk);
    await tab.receive(1);
    await clerk.put("{s}/b", Uint8Array.of(2));
    await tab.receive(2);
    assertEquals(tab.text.match(/"(value|bytes)":[^,}]*/g), ['"bytes":"01ff"', '"bytes":"02"']);
    await tab.close();
  }));
