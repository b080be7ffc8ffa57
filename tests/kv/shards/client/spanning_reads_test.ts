/** Reads that ask each group once, and the cases in which shards are read alone. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { stub } from "@std/testing/mock";
import type { StoreCore } from "../../../../kv/client/store_core.ts";
import { ClerkError, type GetOptions, ShardClerk, ShardTokens } from "../../../../kv/mod.ts";
import type { KvAnswer } from "../../../../kv/operations/answers.ts";
import type { KvQuery } from "../../../../kv/operations/queries.ts";
import type { ShardRouter } from "../../../../kv/shards/client/router.ts";
import { SpanningReads } from "../../../../kv/shards/client/spanning_reads.ts";
import { ShardGroupMachine } from "../../../../kv/shards/machine/machine.ts";
import { maxCounter } from "../../../../raft/common/encoding/fields.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { ShardedWorld } from "../../../support/sharded_world.ts";
import { slow } from "../../../support/slow.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { inWorld, numberOf } from "../in_world.ts";
import { configuration, threeGroups } from "../some_groups.ts";
import { nodeKey } from "../../../support/node_key.ts";

const keys = Array.from({ length: 40 }, (_, at) => `k/${10 + at}${at % 4 === 0 ? "/part" : ""}`);
const prefix = "k/";
const twoGroups = { groups: [1, 2], servers: 1, shardCount: 16 };
const countAll = { kind: "count", prefix: "", from: "", to: null } as const;

async function filled(world: ShardedWorld, ...groups: number[]): Promise<ShardClerk> {
  await world.settled(numberOf(await world.controller().join(world.groups(...groups))), groups);
  const clerk = world.clerk(5_000);
  await Promise.all(keys.map((key) => clerk.put(key, key)));
  return clerk;
}

/** Makes five reads, each of which must find exactly `keys`. */
async function expectKeys(clerk: ShardClerk, options: GetOptions = {}): Promise<void> {
  const [page, back, count, values, listing] = await Promise.all([
    clerk.range({ prefix, ...options }),
    clerk.keys({ prefix, reverse: true, limit: 5, ...options }),
    clerk.count({ prefix, ...options }),
    clerk.getMany([...keys, "k/gone"], options),
    clerk.list({ prefix, ...options }),
  ]);
  assertEquals(page.entries.map(({ value }) => value), keys);
  assertEquals(back.entries.map(({ key }) => key), keys.toReversed().slice(0, 5));
  assertEquals(count, keys.length);
  assertEquals(values.map(({ value }) => value), [...keys, ""]);
  assertEquals([listing.entries.length, listing.folders.length], [30, 10]);
}

/** Returns how many queries the groups answer during `run`. */
async function queriesOf(run: () => Promise<unknown>): Promise<number> {
  const { query } = ShardGroupMachine.prototype;
  let count = 0;
  using _query = stub(ShardGroupMachine.prototype, "query", function (this: ShardGroupMachine, request) {
    const answers = query.call(this, request);
    count += answers?.length ?? 0;
    return answers;
  });
  await run();
  return count;
}

Deno.test("shards: a page, a count, a listing and getMany take one query for each group, also after a move", () =>
  inWorld({ ...twoGroups, shardCount: 8 }, async (world) => {
    const clerk = await filled(world, 1);
    assertEquals(await queriesOf(() => expectKeys(clerk)), 5);
    await world.settled(numberOf(await world.controller().join(world.groups(2))), [1, 2]);
    await expectKeys(clerk);
    assertEquals(await queriesOf(() => expectKeys(clerk)), 10);
    assertEquals(await queriesOf(() => expectKeys(clerk, { consistency: "stale" })), 10);
    assertEquals(await queriesOf(() => expectKeys(world.clerk())), 10);
    assertEquals(await queriesOf(() => expectKeys(world.clerk(), { consistency: "stale" })), 10);
  }));

slow.test("shards: a group answers for 256 shards, whose indexes add up to more than a counter may", () =>
  inWorld({ groups: [1], servers: 1, shardCount: 256 }, async (world) => {
    const clerk = await filled(world, 1);
    assertEquals(await queriesOf(() => expectKeys(clerk)), 5);
    assert((await clerk.range()).index > maxCounter);
  }));

slow.test("shards: a read of a group follows the Clerk's earlier writes, and precedes a later deletePrefix", () =>
  inWorld(twoGroups, async (world) => {
    const clerk = await filled(world, 1, 2);
    await clerk.deletePrefix(prefix);
    const puts = keys.map((key) => clerk.put(key, key));
    await Promise.all([...puts, expectKeys(clerk), clerk.deletePrefix(prefix)]);
  }));

slow.test("shards: a stale read of a group omits an expired key that the log still has, and reads only its shard alone", () =>
  inWorld({ groups: [1], shardCount: 16 }, async (world, simulation) => {
    const clerk = await filled(world, 1);
    await clerk.put("k/gone", "v", { ttlMs: 200 });
    for (const name of world.namesOf(1)) if (name !== world.leaderOf(1)) world.kill(name);
    await simulation.sleep(300);
    await expectKeys(clerk, { consistency: "stale" });
    assertEquals(await queriesOf(() => clerk.count({ prefix, consistency: "stale" })), 2);
    assertEquals(await queriesOf(() => clerk.count({ prefix: "k/1", consistency: "stale" })), 1);
  }));

slow.test("shards: a read beyond a group's limits in bytes or searches is still whole", () =>
  inWorld({ groups: [1], servers: 1, shardCount: 16, maxRaftState: null }, async (world) => {
    const clerk = await filled(world, 1);
    using _thresholds = setThresholds({ "acrossShards.searches": 20 });
    assert(await queriesOf(() => expectKeys(clerk)) > 16);
    for (const key of keys.slice(0, 5)) await clerk.put(key, new Uint8Array(1_000_000));
    assertEquals(
      (await clerk.getMany(keys.slice(0, 5))).map(({ value }) => value.length),
      new Array(5).fill(1_000_000),
    );
    await assertRejects(() => clerk.getMany(new Array(5).fill(keys[0])), ClerkError, "exceed 4 MiB");
  }));

slow.test("shards: a token for a prefix reads no other key from a group", async () => {
  // Secrets come from the real random number generator.
  using simulation = new Simulation({ seed: 1, guard: false });
  const world = new ShardedWorld(simulation, { groups: [1], servers: 1, shardCount: 4, nodeKey });
  await simulation.run(async () => {
    world.startAll();
    await filled(world, 1);
    const { network, clock, random } = simulation.process("administrator").start();
    const ports = { network, clock, random };
    const ops = { name: "ops", read: true, write: true, admin: true, prefix: null };
    const token = await new ShardTokens(world.controllers, ports).add(ops);
    const web = await new ShardTokens(world.controllers, { ...ports, token }).add({
      ...ops,
      name: "web",
      admin: false,
      prefix,
    });
    const clerk = new ShardClerk(world.controllers, { ...ports, token: web });
    assertEquals(await queriesOf(() => expectKeys(clerk)), 5);
    const calls = [
      () => clerk.count(),
      () => clerk.range(),
      () => clerk.list(),
      () => clerk.getMany([...keys, "other"]),
    ];
    for (const call of calls) {
      assertEquals((await assertRejects(call, ClerkError)).code, "forbidden");
    }
  });
});

Deno.test("shards: a group reads only the shards that were asked for, and none in place of another group", () => {
  const { one } = threeGroups();
  const ask = (group: number, ...flags: number[]) =>
    one.machine.query({
      shard: 0,
      queries: [{ kind: "acrossShards", group, shards: Uint8Array.from(flags), queries: [countAll] }],
    });
  const answer = (count: number, ...flags: number[]): KvAnswer[] => [
    { kind: "acrossShards", shards: Uint8Array.from(flags), answers: [{ kind: "count", count }] },
  ];
  assertEquals(ask(1, 1, 1), answer(1, 1, 1));
  assertEquals(ask(1, 1, 0), answer(0, 1, 0));
  assertEquals(ask(2, 1, 1), [{ kind: "acrossShards", shards: new Uint8Array(), answers: [] }]);
  one.configure(configuration(2, 1, 2));
  assertEquals(ask(1, 1, 1), answer(0, 1, 0));
});

Deno.test("shards: a group's answer is dropped if one of its shards was found at another group meanwhile", async () => {
  const owners = [1, 1];
  const ask = (query: KvQuery, _options: GetOptions, toResult: (answer: KvAnswer) => unknown) => {
    if (query.kind !== "acrossShards") return Promise.resolve(toResult({ kind: "count", count: 1 }));
    owners[1] = 2;
    return Promise.resolve(toResult({ ...query, answers: [{ kind: "count", count: 0 }] }));
  };
  const reads = new SpanningReads(
    { groupOf: (shard) => owners[shard] } as ShardRouter,
    () => ({ ask }) as unknown as StoreCore,
  );
  assertEquals(await reads.read(countAll, configuration(1, 1, 1), {}), { kind: "count", count: 2 });
});
