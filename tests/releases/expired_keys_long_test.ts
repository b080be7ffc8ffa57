/** Stale reads by new and old clients at a node that has no majority, and so can never delete its expired keys. */
import { assertEquals } from "@std/assert";
import { HttpApi } from "../../kv/http/api.ts";
import * as current from "../../mod.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { inWorld } from "../kv/shards/in_world.ts";
import { KvCluster } from "../support/simulated_cluster.ts";
import { unpackBundle } from "./bundle.ts";

type Library = Pick<typeof current, "Clerk" | "ShardClerk">;
type Store = current.Clerk | current.ShardClerk;

const ttlMs = 60_000;
/** The hash tag puts all keys into one shard. */
const prefix = "{codes}/";
const stale = { prefix, consistency: "stale" } as const;
/** More than a default page, between two masses of keys that expire. */
const liveKeys = Array.from({ length: 1_100 }, (_, at) => `${prefix}live/${10_000 + at}`);

async function libraries(): Promise<Library[]> {
  const directory = await Deno.makeTempDir();
  await using _removal = { [Symbol.asyncDispose]: () => Deno.remove(directory, { recursive: true }) };
  const all: Library[] = [current];
  for (const release of ["0.9.0", "0.10.0"]) all.push(await import(await unpackBundle(release, directory)));
  return all;
}

async function fill(store: Store): Promise<void> {
  const putAll = async (keys: readonly string[], lifetime: { ttlMs?: number }): Promise<void> => {
    for (let at = 0; at < keys.length; at += 100) {
      await store.txn({ then: keys.slice(at, at + 100).map((key) => ({ kind: "put", key, value: "1", ...lifetime })) });
    }
  };
  await putAll(liveKeys.slice(0, 550), {});
  await putAll(liveKeys.slice(550), { ttlMs: 100 * ttlMs });
  await putAll(Array.from({ length: 51_000 }, (_, at) => `${prefix}before/${at}`), { ttlMs });
  await putAll(Array.from({ length: 1_000 }, (_, at) => `${prefix}trailing/${at}`), { ttlMs });
}

const keysOf = (entries: readonly { key: string }[]): string[] => entries.map(({ key }) => key);

async function assertOnlyLiveKeys(store: Store): Promise<void> {
  assertEquals(await store.count(stale), liveKeys.length);
  assertEquals(keysOf((await store.range({ ...stale, limit: 1 })).entries), liveKeys.slice(0, 1));
  assertEquals(keysOf((await store.keys({ ...stale, limit: 1, reverse: true })).entries), liveKeys.slice(-1));
  assertEquals(keysOf((await store.rangeJson(stale)).entries), liveKeys.slice(0, 1_000));
  assertEquals((await store.list(stale)).folders, [`${prefix}live/`]);
  const none = await store.range({ ...stale, prefix: `${prefix}before/` });
  assertEquals([none.entries, none.cursor], [[], null]);

  const large = await store.range({ ...stale, limit: 10_000 });
  assertEquals([keysOf(large.entries), large.cursor], [liveKeys.slice(0, 1_000), liveKeys[999]]);
  // Without the tag, a sharded client merges the pages of all shards.
  const everything = { ...stale, prefix: "", limit: 10_000 };
  assertEquals(keysOf(await Array.fromAsync(store.scan(everything))), liveKeys);
  assertEquals(keysOf(await Array.fromAsync(store.scanJson({ ...everything, reverse: true }))), liveKeys.toReversed());
}

async function assertOnlyLiveKeysOver(api: HttpApi): Promise<void> {
  const get = async (path: string) => await (await api.fetch(new Request(`http://localhost/v1/${path}`))).json();
  assertEquals(await get("count?consistency=stale"), { count: liveKeys.length });
  assertEquals(keysOf((await get("keys?consistency=stale&limit=1")).entries), liveKeys.slice(0, 1));
}

Deno.test("expired keys: a cut-off node shows none to a Clerk of any release, or over HTTP", async () => {
  const all = await libraries();
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation, { size: 2 });
  await simulation.run(async () => {
    await cluster.startAll();
    await fill(cluster.client("writer"));
    await simulation.sleep(1_000);
    simulation.process(cluster.ids[0]!).kill();
    await simulation.sleep(ttlMs);
    const { network, clock, random } = cluster.platform("reader");
    const ports = { network, clock, random };
    for (const { Clerk } of all) await assertOnlyLiveKeys(new Clerk(cluster.addresses, ports));
    await assertOnlyLiveKeysOver(new HttpApi(cluster.addresses, ports));
  }, { timeoutMs: 300_000 });
});

Deno.test("expired keys: a cut-off node shows none to a ShardClerk of any release, or over HTTP", async () => {
  const all = await libraries();
  await inWorld({ groups: [1], servers: 2, hashTags: true, maxRaftState: null }, async (world, simulation) => {
    await world.controller().join(world.groups(1));
    await fill(world.clerk());
    await simulation.sleep(1_000);
    world.kill(world.namesOf(1)[0]!);
    await simulation.sleep(ttlMs);
    const { network, clock, random } = simulation.process("reader").start();
    const ports = { network, clock, random };
    for (const { ShardClerk } of all) await assertOnlyLiveKeys(new ShardClerk(world.controllers, ports));
    await assertOnlyLiveKeysOver(new HttpApi(world.controllers, { sharded: true, ...ports }));
  });
});
