/** The JSON reads, mirrors and event streams of a tenant's prefix have its records, and no internal key. */
import { assertEquals } from "@std/assert";
import { collection } from "../../../../kv/collections/mod.ts";
import { eventStream } from "../../../../kv/http/mod.ts";
import { requestsOf, testBoth } from "../../collections/shop.ts";
import { numbers } from "../queue/world.ts";

const prefix = "t/";
const name = "t/{acme}/issues";
const [a, b, last] = [`${name}/a`, `${name}/b`, "t/{acme}/last"];
const keysOf = (entries: Iterable<{ key: string }>): string[] => Array.from(entries, ({ key }) => key);
const issuesOf = (clerk) => collection(clerk, name, { unique: { n: ["n"] }, indexes: { byTag: ["tags[]"] } });

/** Writes each kind of internal key. The changes of the data are `expectedChanges`. */
async function work(clerk): Promise<void> {
  const issues = issuesOf(clerk);
  await issues.insert({ id: "b", n: 2, tags: ["x", null] });
  await issues.migrate("none", (old) => old);
  await collection(clerk, name, { indexes: { other: ["other"] } }).sync({ prune: true });
  await issues.delete("b");
  await clerk.putJson(last, 1);
}

const expectedChanges = [["put", b, true], ["delete", b, true], ["put", last, true]];

testBoth("watchJson and a mirror of a tenant have only its data", async (_, world) => {
  const { clerk } = world;
  await issuesOf(clerk).insert({ id: "a", n: 1 });
  const reported: string[] = [];
  await using mirror = await clerk.mirror({ prefix }, { onChange: (keys) => reported.push(...keys) });
  await using watch = clerk.watchJson({ prefix }, { snapshot: "first" });
  await watch.started;
  await work(clerk);
  const events: unknown[] = [];
  for await (const event of watch) {
    events.push(event.kind === "snapshot" ? keysOf(event.entries) : [event.kind, event.key, event.isLast]);
    if (event.kind === "put" && event.key === last) break;
  }
  assertEquals(events, [[a], ...expectedChanges]);
  await world.until(() => mirror.has(last));
  assertEquals([reported, [...mirror].map(([key]) => key)], [[b, b, last], [a, last]]);
});

testBoth("an event stream of a tenant has only its data, also after it has resumed", async (_, { clerk }) => {
  await issuesOf(clerk).insert({ id: "a", n: 1 });
  async function* messages(headers = {}) {
    const { body } = eventStream(clerk, { prefix: "t/{acme}/" }, new Request("http://localhost/", { headers }));
    for await (const chunk of body!) {
      for (const [, id, data] of new TextDecoder().decode(chunk).matchAll(/^id: (.*)\ndata: (.*)$/gm)) {
        yield { id, events: JSON.parse(data) };
      }
    }
  }
  const live = messages();
  const { id, events: [snapshot] } = (await live.next()).value!;
  assertEquals(keysOf(snapshot.entries), [a]);
  await work(clerk);
  for (const stream of [live, messages({ "last-event-id": id })]) {
    const received: unknown[] = [];
    for await (const { events } of stream) {
      received.push(events.map(({ kind, key, isLast }) => [kind, key, isLast]));
      if (events.at(-1).key === last) break;
    }
    assertEquals(received, expectedChanges.map((change) => [change]));
  }
});

testBoth("a program's key that resembles an internal one is watched", async (_, { clerk }) => {
  const keys = ["t/{x}@meta/catalog", "t/{x}@meta/progress", "t/{x}@migrations/1", "t/{x}@i/a/s#1", "t/{x}@i/b"];
  await using watch = clerk.watchJson({ prefix });
  await watch.started;
  for (const key of keys) await clerk.putJson(key, { mine: true });
  for (const key of keys) await clerk.delete(key);
  await clerk.putJson("t/{x}end", 1);
  const seen: string[] = [];
  for await (const event of watch) if (seen.push(event.key) && event.key === "t/{x}end") break;
  assertEquals(seen, [...keys, ...keys, "t/{x}end"]);
});

testBoth("rangeJson and scanJson of a tenant have only its data, and skip each index at once", async (_, { clerk }) => {
  const issues = issuesOf(clerk);
  await issues.sync();
  await issues.insert({ id: "a", n: 1, tags: numbers(200) });
  await issues.migrate("none", (old) => old);
  const newest = await clerk.rangeJson({ prefix, reverse: true, limit: 1 });
  assertEquals(keysOf(newest.entries), [a]);
  await clerk.putJson(last, 1);
  assertEquals(await clerk.rangeJson({ prefix }).then(({ entries, cursor }) => [keysOf(entries), cursor]), [
    [a, last],
    null,
  ]);
  for (const pageSize of [1, 2, 1_000]) {
    assertEquals(keysOf(await Array.fromAsync(clerk.scanJson({ prefix, pageSize }))), [a, last]);
    assertEquals(keysOf(await Array.fromAsync(clerk.scanJson({ pageSize, reverse: true }))), [last, a]);
  }
  const requests = requestsOf(clerk);
  await Array.fromAsync(clerk.scanJson({ prefix, pageSize: 1 }));
  // The two keys of data, the two indexes, the catalog and the migration.
  assertEquals(requests.length, 6);
  // Plain reads, and a prefix that asks for them, still have the internal keys.
  assertEquals((await clerk.range({ prefix })).entries.length, 205);
  assertEquals(keysOf((await clerk.rangeJson({ prefix: `${name}@m` })).entries), [
    `${name}@meta/catalog`,
    `${name}@migrations/none`,
  ]);
});
