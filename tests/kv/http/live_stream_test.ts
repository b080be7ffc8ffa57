/** `eventStream` of a live query. `event_stream_test.ts` has what it shares with a stream of keys. */
import { assert, assertEquals, assertMatch, assertThrows } from "@std/assert";
import { collection, transact, typed } from "../../../kv/collections/mod.ts";
import { eventStream } from "../../../kv/http/mod.ts";
import { stalledMs } from "../../../kv/http/stream.ts";
import { clerkWatchWaitMs } from "../../../kv/limits.ts";
import { ClerkError } from "../../../kv/mod.ts";
import { type Store, stores } from "../../streams/stores.ts";
import { slow } from "../../support/slow.ts";
import { captureWarnings } from "../../support/warnings.ts";
import { type AnyClerk, assertNoWatch, noticeMs, respond, retry, Tab, tagged } from "./tab.ts";

const cardsOf = (clerk: AnyClerk) =>
  collection(clerk, "{s}/cards", {
    schema: typed<{ title: string; rank: number; isOpen: boolean }>(),
    indexes: { byRank: ["rank"] },
  });
const query = { index: "byRank", where: { isOpen: true }, select: ["title"], limit: 2 } as const;
const card = (id: string, rank: number, title = id) => ({ id, title, rank, isOpen: true });
const openTab = (clerk: AnyClerk, lastId?: string): Tab => new Tab(clerk, cardsOf(clerk).live(query), lastId);
const decode = (bytes?: Uint8Array): string => new TextDecoder().decode(bytes);

for (const [name, withStore] of Object.entries(stores)) {
  const test = (what: string, body: (store: Store, clerk: AnyClerk) => Promise<void>): void =>
    (name === "Clerk" ? Deno.test : slow.test)(
      `eventStream of a live query, ${name}: ${what}`,
      () =>
        withStore(async (store) => {
          const clerk = store.clerk();
          await cardsOf(clerk).put(card("a", 1));
          await body(store, clerk);
        }),
    );

  test("sends each new result as one message, whatever id the browser has", async (_, clerk) => {
    const cards = cardsOf(clerk);
    const tab = openTab(clerk, "1");
    await tab.receive(1);
    await cards.put({ ...card("closed", 0), isOpen: false });
    await transact(clerk, async (tx) => {
      await cards.delete("a", { tx });
      await cards.put(card("b", 2, "twö\n\ndata: lines"), { tx });
    });
    await tab.receive(2);
    const results = [[{ id: "a", title: "a" }], [{ id: "b", title: "twö\n\ndata: lines" }]];
    assertEquals(tab.text, retry + results.map((records) => `data: ${JSON.stringify({ records })}\n\n`).join(""));
  });

  test("one query serves several responses, each with bytes of its own", async (_, clerk) => {
    const live = cardsOf(clerk).live(query);
    const reader = respond(clerk, live).body!.getReader();
    await reader.read();
    (await reader.read()).value!.fill(0);
    const tab = new Tab(clerk, live);
    assertEquals(await tab.receive(1), ["a"]);
    await reader.cancel();
    await cardsOf(clerk).put(card("b", 0));
    assertEquals(await tab.receive(2), ["a", "b a"]);
  });

  test("a slow browser gets only the latest result, and a stalled one is dropped", async (store, clerk) => {
    const reader = respond(clerk, cardsOf(clerk).live(query)).body!.getReader();
    for (const _block of ["retry", "result"]) await reader.read();
    for (const title of ["second", "third"]) await cardsOf(clerk).put(card("a", 1, title));
    await store.simulation.sleep(stalledMs - 1_000);
    assertMatch(decode((await reader.read()).value), /"third"/);
    await store.simulation.sleep(stalledMs);
    await assertNoWatch(store);
    assert((await reader.read()).done);
  });

  test("a quiet stream stays open, also through a short outage", async (store, clerk) => {
    const tab = openTab(clerk);
    await tab.receive(1);
    store.killAll();
    await store.simulation.sleep(3_000);
    await store.startAll();
    await cardsOf(clerk).put(card("b", 2));
    await store.simulation.sleep(2 * noticeMs);
    assertEquals([tab.messages, tab.ids, tab.hasEnded], [["a", "a b"], [], false]);
    assertMatch(tab.text, /\n\n:\n\n$/);
  });

  test("an outage ends old and new streams in silence, and their tabs catch up afterwards", async (store, clerk) => {
    using warnings = captureWarnings();
    const old = openTab(clerk);
    await old.receive(1);
    store.killAll();
    const during = [openTab(clerk), openTab(store.clerk())];
    await store.simulation.sleep(9_000);
    assertEquals([old, ...during].filter(({ hasEnded }) => hasEnded), []);
    await store.simulation.sleep(noticeMs - 9_000);
    assert(old.hasEnded);
    for (const tab of during) assertEquals([tab.hasEnded, tab.messages], [true, []]);
    await store.startAll();
    await cardsOf(clerk).put(card("b", 2));
    assertEquals([await openTab(clerk).receive(1), warnings.lines], [["a b"], []]);
  });

  test("the query's signal ends its stream, and the start of a close ends all", async (store, clerk) => {
    using warnings = captureWarnings();
    const stop = new AbortController();
    const aborted = new Tab(clerk, cardsOf(clerk).live(query, { signal: stop.signal }));
    const tab = openTab(clerk);
    await Promise.all([aborted.receive(1), tab.receive(1)]);
    stop.abort();
    await store.simulation.sleep(0);
    assertEquals([aborted.hasEnded, tab.hasEnded], [true, false]);
    const web = Promise.withResolvers<void>();
    const closed = clerk.close({ graceMs: 60_000, waitFor: web.promise });
    await store.simulation.sleep(0);
    assert(tab.hasEnded);
    web.resolve();
    await closed;
    assertEquals([await respond(clerk, cardsOf(clerk).live(query)).text(), warnings.lines], [retry, []]);
  });

  test("tabs share one watch, which ends with the last, and an unread response has none", async (store, clerk) => {
    respond(clerk, cardsOf(clerk).live(query));
    assertEquals(respond(clerk, cardsOf(clerk).live(query), undefined, "HEAD").body, null);
    await assertNoWatch(store);
    const tabs = [openTab(clerk), openTab(clerk), new Tab(clerk, cardsOf(clerk).live({ limit: 1 }))];
    await store.simulation.sleep(1_000);
    assertEquals([tabs.map(({ messages }) => messages), await store.watches()], [[["a"], ["a"], ["a"]], 1]);
    await Promise.all(tabs.map((tab) => tab.close()));
    await assertNoWatch(store);
  });

  test("a refused token ends the stream, and the browser learns no reason", async (store) => {
    using _warnings = captureWarnings();
    const rights = { read: true, write: true, admin: true, prefix: null };
    const admin = store.tokens(await store.tokens().add({ ...rights, name: "ops" }));
    const clerk = store.clerk(await admin.add({ ...rights, ...tagged, admin: false, name: "app" }));
    const tab = openTab(clerk);
    assertEquals(await tab.receive(1), ["a"]);
    await admin.remove("app");
    await store.simulation.sleep(clerkWatchWaitMs + 1_000);
    assertEquals([tab.hasEnded, await respond(clerk, cardsOf(clerk).live(query)).text()], [true, retry]);
  });

  test("refuses wrong arguments at once", async (_, clerk) => {
    const request = new Request("http://localhost/");
    const cards = cardsOf(clerk);
    const assertRefused = (message: string, ...args: unknown[]) =>
      assertThrows(() => Reflect.apply(eventStream, null, args), ClerkError, message);
    assertRefused("the second argument is no Request", cards.live(query));
    assertRefused("no live query", cards, request);
    assertRefused("no live query", await cards.list(query), request);
    assertRefused("eventStream()", cards.live(query), request, { signal: request.signal });
  });
}
