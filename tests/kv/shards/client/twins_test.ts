/** Every call that asks all shards, beside the same call on an unsharded store. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { stub } from "@std/testing/mock";
import { coreOf } from "../../../../kv/client/core.ts";
import { type Clerk, ClerkError, type Page, type ShardClerk } from "../../../../kv/mod.ts";
import { expectAnswer } from "../../../../kv/client/results.ts";
import { ShardGroupMachine } from "../../../../kv/shards/machine/machine.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { inWorld } from "../in_world.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";
import { slow } from "../../../support/slow.ts";

type AnyClerk = Clerk | ShardClerk;
type Entry = { readonly key: string; readonly value?: string | Uint8Array };

const keys = Array.from({ length: 120 }, (_, at) => `docs/${100 + at}${at % 10 === 0 ? "/part" : ""}`);
const prefix = "docs/";

async function fill(clerk: AnyClerk): Promise<void> {
  for (const key of keys) await clerk.put(key, key.padEnd(25_000, "é"));
}

const summaryOf = (entries: readonly Entry[]) =>
  entries.map(({ key, value }) => [key, value?.slice(0, 8), value?.length]);
const pageOf = ({ entries, index: _, ...rest }: Page<Entry>) => ({ ...rest, entries: summaryOf(entries) });

const calls: Record<string, (clerk: AnyClerk) => Promise<unknown>> = {
  "range": (clerk) => clerk.range().then(pageOf),
  "range, backwards": (clerk) => clerk.range({ prefix: "", reverse: true, limit: 10, cursor: "docs/200" }).then(pageOf),
  "range, between keys": (clerk) => clerk.range({ from: "docs/105", to: "docs/125" }).then(pageOf),
  "range, empty": (clerk) => clerk.range({ prefix: "none" }).then(pageOf),
  "range, invalid limit": (clerk) => clerk.range({ limit: 20_000 }).catch(String),
  "range with TTLs": (clerk) => {
    const page = { prefix: "", from: "", to: null, cursor: null, limit: 1_000, reverse: false, keysOnly: false };
    return coreOf(clerk).ask({ kind: "rangeWithTtls", ...page }, {}, (it) => pageOf(expectAnswer("rangeWithTtls", it)));
  },
  "keys": (clerk) => clerk.keys().then(pageOf),
  "list": (clerk) => clerk.list({ prefix }).then(pageOf),
  "list, without values": (clerk) => clerk.list({ prefix, values: false }).then(pageOf),
  "scan": (clerk) => Array.fromAsync(clerk.scan()).then(summaryOf),
  "count": (clerk) => clerk.count(),
  "sizes": (clerk) => clerk.sizes({ prefix }),
  "getMany": async (clerk) => (await clerk.getMany(keys.slice(0, 20))).map(({ value }) => value.slice(0, 8)),
  "watch with a snapshot": async (clerk) => {
    for await (const event of clerk.watch({ prefix }, { snapshot: "first" })) {
      assert(event.kind === "snapshot");
      return summaryOf(event.entries);
    }
    throw new Error("The watch has ended");
  },
  "deletePrefix": (clerk) => clerk.deletePrefix(prefix),
};

slow.test("shards: a new Clerk's call to all shards returns what an unsharded store returns", async () => {
  const expected = new Map<string, unknown>();
  {
    using simulation = new Simulation({ seed: 1 });
    await simulation.run(async () => {
      const cluster = new KvCluster(simulation, { size: 1 });
      await cluster.startAll();
      await using plain = cluster.client();
      await fill(plain);
      await assertRejects(() => plain.getMany(keys), ClerkError, "exceed 4 MiB");
      for (const [name, call] of Object.entries(calls)) expected.set(name, await call(plain));
    });
  }
  await inWorld({ groups: [1, 2], servers: 1, shardCount: 16 }, async (world) => {
    await world.controller().join(world.groups(1, 2));
    await fill(world.clerk());
    // The one difference: the limit of `getMany` applies to each shard.
    assertEquals((await world.clerk().getMany(keys)).length, keys.length);
    for (const [name, call] of Object.entries(calls)) assertEquals(await call(world.clerk()), expected.get(name), name);
  });
});

slow.test("shards: a scan of large values misses no key while all shards move", async () => {
  await inWorld({ groups: [1, 2], servers: 1, shardCount: 16 }, async (world) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk();
    await fill(clerk);
    let isMoving = true;
    const moved = (async () => {
      await controller.join(world.groups(2));
      await controller.leave([1]);
      await controller.settled();
      isMoving = false;
    })();
    while (isMoving) assertEquals(await Array.fromAsync(clerk.scan({ pageSize: 30 }), ({ key }) => key), keys);
    await moved;
  });
});

slow.test("shards: the timeout applies to each request of a Clerk's first call, as of its second", async () => {
  await inWorld({ groups: [1], servers: 1, shardCount: 256 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    await controller.settled();
    const timeoutMs = 700;
    // The group leaves out all shards, so a count takes a request for each.
    const { query } = ShardGroupMachine.prototype;
    using _query = stub(ShardGroupMachine.prototype, "query", function (this: ShardGroupMachine, request) {
      return query.call(this, { ...request, queries: request.queries.map((one) => ({ ...one, group: 0 })) });
    });
    for (const name of ["count", "sizes", "deletePrefix"]) {
      const startedMs = simulation.nowMs;
      await calls[name]!(world.clerk(timeoutMs));
      assert(simulation.nowMs - startedMs > timeoutMs, name);
    }
  }, { latency: { minMs: 50, maxMs: 50 } });
});

Deno.test("shards: a transaction with too many steps is invalid, as in an unsharded store", async () => {
  await inWorld({ groups: [1], servers: 1, shardCount: 2 }, async (world) => {
    await world.controller().join(world.groups(1));
    await using clerk = world.clerk();
    const then = Array.from({ length: 5_000 }, () => ({ kind: "put", key: "k", value: "v" } as const));
    for (const method of ["txn", "transaction"] as const) {
      await clerk[method]({ then, else: then });
      const tooMany = { then, else: [...then, { kind: "delete", key: "k" } as const] };
      for (const options of [{}, { idempotencyKey: "once" }]) {
        const error = await assertRejects(() => clerk[method](tooMany, options), ClerkError, "at most 10000");
        assertEquals(error.code, "invalid");
      }
    }
  });
});

Deno.test("shards: a watch that is aborted just before its Clerk closes fails as aborted", async () => {
  await inWorld({ groups: [1], servers: 1, shardCount: 2 }, async (world, simulation) => {
    await world.controller().join(world.groups(1));
    const clerk = world.clerk();
    await clerk.count();
    const stop = new AbortController();
    const failure = assertRejects(() => clerk.watch({ key: "k" }, { signal: stop.signal }).next(), ClerkError);
    await simulation.sleep(1_000);
    stop.abort();
    await clerk.close();
    assertEquals((await failure).code, "aborted");
  });
});
