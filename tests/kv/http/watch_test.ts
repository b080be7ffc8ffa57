/** Watches as server-sent events. */
import { assert, assertEquals } from "@std/assert";
import { stalledMs } from "../../../kv/http/watch.ts";
import { eventsOf, type ServerEvent, withApi } from "./client.ts";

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
    await clerk.deletePrefix("");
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
    assert(/\n:\n\nevent: put\n/.test(text), text);
  }));

Deno.test("http: a watch fails with 503 if no node answers", () =>
  withApi({}, async (client, cluster) => {
    cluster.kill("n1");
    assertEquals(await client.brief("GET /v1/watch"), "503 timeout");
  }));
