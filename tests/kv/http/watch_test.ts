/** Watches as server-sent events. */
import { assert, assertEquals } from "@std/assert";
import { stalledMs } from "../../../kv/http/stream.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { type ApiClient, eventsOf, type ServerEvent, withApi, withShardedApi } from "./client.ts";
import { slow } from "../../support/slow.ts";

async function take(response: Response, count: number): Promise<ServerEvent[]> {
  const events: ServerEvent[] = [];
  for await (const event of eventsOf(response)) if (events.push(event) === count) break;
  return events;
}

Deno.test("http: a watch resumes after each event with exactly the next one, also inside a transaction", () =>
  withApi({ size: 3 }, async (client, cluster) => {
    const { index } = (await client.send("GET /v1/keys")).json;
    const clerk = cluster.client();
    await clerk.put("a", "line\n\nevent: delete");
    await clerk.transaction({ then: ["b", "c", "d"].map((key) => ({ kind: "put", key, value: key })) });
    cluster.kill(cluster.leader() ?? "");
    await clerk.deletePrefix("", { all: true });
    const line = `GET /v1/watch?after=${index}`;
    const all = await take(await client.open(line), 9);
    assertEquals(all.map(({ event, data }) => `${event} ${data.key ?? ""}`.trim()), [
      "start",
      ...["a", "b", "c", "d"].map((key) => `put ${key}`),
      ...["a", "b", "c", "d"].map((key) => `delete ${key}`),
    ]);
    for (const [at, { id }] of all.entries()) {
      const [start, ...rest] = await take(await client.open(line, { "last-event-id": id }), all.length - at);
      assertEquals([start?.event, start?.id, rest], ["start", id, all.slice(at + 1)]);
    }
  }));

Deno.test("http: a watch from a compacted or unknown position sends a reset event, and continues", () =>
  withApi({}, async (client) => {
    const { index } = (await client.send("GET /v1/keys")).json;
    for (const after of [1, Number(index) + 1_000]) {
      const events = eventsOf(await client.open(`GET /v1/watch?key=a&after=${after}`));
      let { value } = await events.next();
      if (value?.event === "start") ({ value } = await events.next());
      assertEquals(value?.event, "reset");
      await client.send("PUT /v1/kv/a", `${after}`);
      assertEquals((await events.next()).value?.data.value, `${after}`);
    }
  }));

Deno.test("http: an idle watch sends comments, and ends when its client stops reading or the API closes", () =>
  withApi({}, async (client, _, simulation) => {
    const stalled = await client.open("GET /v1/watch");
    let text = "";
    const reading = (async () => {
      for await (const chunk of (await client.open("GET /v1/watch")).body ?? []) text += String.fromCharCode(...chunk);
    })();
    await simulation.sleep(2 * stalledMs);
    await client.send("PUT /v1/kv/a", "1");
    assertEquals(await stalled.text(), "");
    await simulation.sleep(100);
    await client.api.close();
    await reading;
    assert(/\n:\n(id: \d+@\d+\n)?\nevent: put\n/.test(text), text);
  }));

Deno.test("http: a watch fails with 503 if no node answers", () =>
  withApi({}, async (client, cluster) => {
    cluster.kill("n1");
    assertEquals(await client.brief("GET /v1/watch"), "503 timeout");
  }));

/** Reads a stream to its end in the background. */
function collect(response: Response): { text: string; hasEnded: boolean } {
  const read = { text: "", hasEnded: false };
  void (async () => {
    for await (const chunk of response.body ?? []) read.text += String.fromCharCode(...chunk);
    read.hasEnded = true;
  })();
  return read;
}

slow.test("http: a watch survives a failover, and ends when the majority is lost", () =>
  withApi({ size: 3 }, async (client, cluster, simulation) => {
    const response = await client.open("GET /v1/watch?key=a");
    assertEquals(response.headers.get("content-type"), "text/event-stream; charset=utf-8");
    const stream = collect(response);
    for (const hasEnded of [false, true]) {
      cluster.kill(cluster.leader() ?? "");
      await simulation.sleep(20_000);
      assertEquals(stream.hasEnded, hasEnded);
    }
  }));

/** Asserts that a keepalive's id covers the writes to other keys, and that a stream resumes from it. */
async function assertKeepaliveAdvances(client: ApiClient, simulation: Simulation): Promise<void> {
  const stream = collect(await client.open("GET /v1/watch?key=quiet"));
  for (let count = 0; count < 40; count++) await client.send(`PUT /v1/kv/other${count}`, "1");
  await simulation.sleep(16_000);
  const [first, last] = [...stream.text.matchAll(/^id: (.+)$/gm)].map(([, id]) => id);
  assert(parseInt(last!) > parseInt(first!), stream.text);
  await client.send("PUT /v1/kv/quiet", "next");
  const resumed = await take(await client.open("GET /v1/watch?key=quiet", { "last-event-id": `${last}` }), 2);
  assertEquals(resumed.map(({ event, data }) => [event, data.value]), [["start", undefined], ["put", "next"]]);
}

Deno.test("http: the keepalive of a quiet watch has the current position", () =>
  withApi({}, (client, _, simulation) => assertKeepaliveAdvances(client, simulation)));

slow.test("http: in a sharded store, a quiet watch advances too, and a watch ends when any of its groups is down", () =>
  withShardedApi(async (client, world, simulation) => {
    await assertKeepaliveAdvances(client, simulation);
    const stream = collect(await client.open("GET /v1/watch"));
    await simulation.sleep(60_000);
    assertEquals(stream.hasEnded, false);
    for (const name of world.namesOf(2)) world.kill(name);
    await simulation.sleep(20_000);
    assertEquals(stream.hasEnded, true);
  }));

slow.test("http: a watch of a sharded store accepts the 16 digits of an index of 256 shards", () =>
  withShardedApi(async (client) => {
    const [first] = await take(await client.open("GET /v1/watch", { "last-event-id": "7226990025244672" }), 1);
    assertEquals(first?.event, "reset");
  }));

async function assertGracefulClose(client: ApiClient, simulation: Simulation): Promise<void> {
  await client.send("PUT /v1/kv/a", "1");
  const open = collect(await client.open("GET /v1/watch?key=a"));
  const webServer = Promise.withResolvers<void>();
  let isClosed = false;
  void client.api.close({ graceMs: 5_000, waitFor: webServer.promise }).then(() => isClosed = true);
  await simulation.sleep(100);
  assert(open.hasEnded);
  assertEquals((await client.send("GET /v1/kv/a")).text, "1");

  // A new token gets a new Clerk.
  const late = collect(await client.open("GET /v1/watch?key=a", { authorization: "Bearer late.secret" }));
  const body = new TransformStream<Uint8Array, Uint8Array>();
  const upload = client.open("PUT /v1/kv/a", {}, body.readable);
  webServer.resolve();
  await simulation.sleep(1_000);
  assertEquals([late.hasEnded, isClosed], [true, false]);
  await body.writable.close();
  assert((await upload).ok);
  await simulation.sleep(100);
  assert(isClosed);
  assertEquals(await client.brief("GET /v1/kv/a"), "503 closed");
}

Deno.test("http: a graceful close ends the watches at once, and lets other requests finish", () =>
  withApi({}, (client, _, simulation) => assertGracefulClose(client, simulation)));

slow.test("http: a graceful close does the same in a sharded store", () =>
  withShardedApi((client, _, simulation) => assertGracefulClose(client, simulation)));
