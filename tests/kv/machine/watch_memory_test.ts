/** How a sharded node limits the memory of watches. */
import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { fromNow, type WatchSource } from "../../../kv/client/watches/watch.ts";
import { partBytes, WatchMemory } from "../../../kv/machine/watch_memory.ts";
import { watchCapacityFor } from "../../../kv/server/quota.ts";
import { pretendV8Flags } from "../../support/pretended_flags.ts";
import type { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import { ShardsWatch } from "../../../kv/shards/client/watch.ts";
import { nextValue } from "../client/watches/watch_set_cluster.ts";
import { withShardedApi } from "../http/client.ts";
import { inWorld } from "../shards/in_world.ts";
import { slow } from "../../support/slow.ts";

const mebibyte = 2 ** 20;

Deno.test("watch memory: the number of streams follows the heap, the memory limit and the store", () => {
  const streams = (capacityBytes: number, storeBytes = 0): number => {
    const memory = new WatchMemory(capacityBytes, () => storeBytes);
    let count = 0;
    while (memory.takeStream(256)) count++;
    assert(!memory.hasTooManyStreams && memory.takeWaiting(count * 256 * partBytes.inSet));
    return count;
  };
  using _flags = pretendV8Flags("");
  const smallHeap = watchCapacityFor({ heapLimitBytes: (512 + 96) * mebibyte });
  assertEquals([0, 200 * mebibyte, Infinity].map((bytes) => streams(smallHeap, bytes)), [233, 99, 29]);
  assertEquals(streams(watchCapacityFor({}, () => 512 * mebibyte)), 142);
  assert(streams(watchCapacityFor({ heapLimitBytes: 4_096 * mebibyte })) > 1_024);
});

Deno.test("watch memory: waiting parts and streams fill one limit to the byte, and streams leave a tenth", () => {
  const memory = new WatchMemory(100_000);
  assert(memory.takeWaiting(90_000 - partBytes.inClerk - partBytes.inSet + 1));
  assertEquals(memory.takeStream(1), false);
  memory.releaseWaiting(1);
  assertEquals(memory.takeStream(1), true);
  assertEquals([memory.takeWaiting(partBytes.inSet + 10_000), memory.takeWaiting(1)], [true, false]);
  memory.releaseStream(1);
  assertEquals([memory.takeWaiting(partBytes.inClerk), memory.takeWaiting(1)], [true, false]);
});

slow.test("watch memory: HTTP watches of all shards are refused or ended only while they do not fit", () => {
  const capacityBytes = 400_000;
  let storeBytes = 0;
  return withShardedApi(async (client, _, simulation) => {
    const open = (prefix: string): Promise<Response> => client.open(`GET /v1/watch?prefix=${prefix}`);
    const responses = await Promise.all(Array.from({ length: 40 }, () => open("users/")));
    const [first, ...wide] = responses.filter(({ ok }) => ok);
    const refused = await open("users/");
    assertEquals(refused.status, 429);
    assertMatch(await refused.text(), /spans \d+ shards.*hash tag/);
    const tagged = await open("users/{ada}/");
    await first?.body?.cancel();
    wide.push(await open("users/"));

    const running = new Set([tagged, ...wide]);
    for (const response of running) void response.text().then(() => running.delete(response));
    await simulation.sleep(40_000);
    assertEquals(running.size, 1 + wide.length);
    storeBytes = capacityBytes / 2;
    await simulation.sleep(15_000);
    assertEquals([running.has(tagged), running.size], [true, 1 + Math.floor(wide.length / 2)]);
    assertEquals((await open("users/")).status, 429);
    storeBytes = 0;
    assertEquals((await open("users/")).status, 200);
  }, { hashTags: true, watchMemory: new WatchMemory(capacityBytes, () => storeBytes) });
});

slow.test("watch memory: the shards of a node share one limit, and ended watches no longer count", () =>
  inWorld({ groups: [1], servers: 1, shardCount: 8 }, async (world, simulation) => {
    await world.controller().join(world.groups(1));
    const clerk = world.clerk();
    await clerk.count();
    const { watchMemory } = world.server(world.namesOf(1)[0]!)!;
    // Leave space for one and a half watches.
    assert(watchMemory.takeWaiting(watchMemory.limitBytes - 12 * partBytes.inSet));
    for (const key of ["a", "b"]) {
      await using watch = clerk.watch({ prefix: "" });
      const change = watch.next();
      await simulation.sleep(1_000);
      await assertRejects(() => world.clerk().watch({ prefix: "" }).next(), Error, "hash tag");
      await simulation.sleep(11_000);
      await clerk.put(key, "");
      assertEquals((await change).value?.kind, "put");
    }
  }));

for (const event of ["asks for one too many", "restarts"]) {
  slow.test(`watch memory: a client that ${event} keeps the watches that fit`, () =>
    inWorld({ groups: [1], servers: 1, shardCount: 8 }, async (world, simulation) => {
      await world.controller().join(world.groups(1));
      const clerk = world.clerk();
      await clerk.count();
      const { watchMemory } = world.server(world.namesOf(1)[0]!)!;
      // Leave space for four and a half watches.
      assert(watchMemory.takeWaiting(watchMemory.limitBytes - 36 * partBytes.inSet));
      const watchAll = (clerk: ShardClerk, length: number): Promise<unknown[]> =>
        Promise.all(Array.from({ length }, () => nextValue(clerk.watch({ prefix: "" }))));
      let values = watchAll(clerk, 4);
      await simulation.sleep(1_000);
      if (event === "restarts") {
        await clerk.close();
        values = watchAll(world.clerk(), 4);
      } else assertEquals(await watchAll(clerk, 1), ["tooManyWatches"]);
      await simulation.sleep(11_000);
      await world.clerk().put("key", "new");
      assertEquals(await values, Array(4).fill("new"));
    }));
}

Deno.test("watch memory: the parts of a watch share one signal", async () => {
  const signals = new Set<AbortSignal>();
  const ask: WatchSource["ask"] = (_, waitMs, signal) => {
    if (waitMs === 0) return Promise.resolve({ kind: "changes", changes: [], index: 1, offset: 0, isAll: true });
    signals.add(signal);
    return Promise.resolve({ kind: "compacted", firstIndex: 2 });
  };
  const watch = new ShardsWatch(() => Promise.resolve(Array(16).fill({ ask, progress: () => ({ index: null }) })));
  const { signal } = new AbortController();
  await watch.ask(fromNow, 0, signal);
  await watch.ask({ index: 1, offset: 0 }, 1, signal);
  assertEquals(signals.size, 1);
});

Deno.test("watch memory: an aborted watch creates one error, not one for each shard", async () => {
  const reading = { kind: "changes", changes: [], index: 1, offset: 0, isAll: true } as const;
  let errors = 0;
  // Like a watch set, it hands an aborted watch back.
  const ask: WatchSource["ask"] = (_, waitMs, signal) => {
    if (signal.aborted) return Promise.reject(new Error(`abort ${++errors}`));
    if (waitMs === 0) return Promise.resolve(reading);
    return new Promise((resolve) => signal.addEventListener("abort", () => resolve(reading)));
  };
  const watch = new ShardsWatch(() => Promise.resolve(Array(16).fill({ ask, progress: () => ({ index: null }) })));
  const stop = new AbortController();
  await watch.ask(fromNow, 0, stop.signal);
  const waiting = watch.ask(reading, 1, stop.signal);
  stop.abort();
  await assertRejects(() => waiting, Error, "abort 1");
  assertEquals(errors, 1);
});

Deno.test("watch memory: a node with a heap of 4 GiB admits the API's 1,024 watches, each of 256 shards", () =>
  inWorld({ groups: [1], servers: 1, heapLimitOf: () => 4_096 * mebibyte }, async (world, simulation) => {
    while (world.servers.length === 0) await simulation.sleep(10);
    assert(world.servers[0]!.watchMemory.takeStream(1_024 * 256));
  }));
