/** The parameter `reportsExpiry` of a watch. */
import { assertEquals } from "@std/assert";
import { type ApiClient, eventsOf, withApi, withShardedApi } from "./client.ts";

/** Returns the data of the next two deletions, without their indexes. */
async function deletionsOf(events: ReturnType<typeof eventsOf>): Promise<object[]> {
  const deletions: object[] = [];
  for await (const { event, data: { index: _index, ...data } } of events) {
    if (event === "delete" && deletions.push(data) === 2) break;
  }
  return deletions;
}

async function check(client: ApiClient): Promise<void> {
  const open = async (query: string) => eventsOf(await client.open(`GET /v1/watch?key=a&${query}`));
  const live = await open("reportsExpiry=true");
  const after = (await live.next()).value?.id;
  await client.send("PUT /v1/kv/a?ttl=1m", "");
  await client.send("DELETE /v1/kv/a");
  await client.send("PUT /v1/kv/a?ttl=1ms", "");
  const marked = [{ key: "a" }, { key: "a", isExpired: true }];
  assertEquals(await deletionsOf(live), marked);
  assertEquals(await deletionsOf(await open(`reportsExpiry=true&after=${after}`)), marked);
  assertEquals(await deletionsOf(await open(`after=${after}`)), [{ key: "a" }, { key: "a" }]);
  assertEquals((await client.send("GET /v1/watch?reportsExpiry=perhaps")).status, 400);
}

Deno.test("http: a watch marks expired keys only on request", () => withApi({}, check));
Deno.test("http: a watch of a sharded store marks expired keys only on request", () => withShardedApi(check));
