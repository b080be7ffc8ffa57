/** `reportsExpiry` against a model, across failovers and shard moves, in virtual time. */
import { assertEquals, assertThrows } from "@std/assert";
import { type Clerk, ClerkError, type JsonWatchEvent, KvServer, type ShardClerk } from "../../../../kv/mod.ts";
import { kvProtocol } from "../../../../kv/protocol.ts";
import { ServiceClient } from "../../../../raft/rsm/service/client/client.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { seeds } from "../../../support/seeds.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";
import { slow } from "../../../support/slow.ts";
import { inWorld, numberOf } from "../../shards/in_world.ts";

/** A key, and the `isExpired` of its deletion. */
type Deletion = readonly [key: string, isExpired: true | undefined];

const all = { prefix: "" };
const reportsExpiry = true;
const longMs = 600_000;
const rounds = 3;
const keysPerRound = 6;

/** Removes keys in each way, with a fault in each round. Returns the deletions that a watch must report, sorted. */
async function removeKeys(
  simulation: Simulation,
  connect: (machine: string) => { readonly clerk: Clerk | ShardClerk; crash(): void },
  fault: (round: number) => Promise<void>,
): Promise<Deletion[]> {
  const { clerk } = connect("writer");
  const model: Deletion[] = [];
  for (let round = 0; round < rounds; round++) {
    const expect = (name: string, isExpired?: true): string => {
      model.push([`${round}/${name}`, isExpired]);
      return `${round}/${name}`;
    };
    const service = connect(`service${round}`);
    const abandoned = await service.clerk.lease({ ttlMs: 2_000 });
    await service.clerk.put(expect("crashed", true), "1", { lease: abandoned.id });
    service.crash();
    const released = await clerk.lease({ ttlMs: longMs });
    await clerk.put(expect("left"), "1", { lease: released.id });
    await clerk.put(expect("deleted"), "1", { ttlMs: longMs });
    await clerk.put(expect("prefix/live"), "1");
    await clerk.put(expect("prefix/ended", true), "1", { ttlMs: 1 });
    await clerk.put(expect("ended", true), "1", { ttlMs: 1 + 400 * round });
    await fault(round);
    await simulation.sleep(10);
    await clerk.deletePrefix(`${round}/prefix/`);
    await clerk.delete(`${round}/deleted`);
    await released.release();
  }
  return model.sort();
}

async function deletionsOf(watch: AsyncIterable<JsonWatchEvent>): Promise<Deletion[]> {
  const deletions: Deletion[] = [];
  for await (const event of watch) {
    if (event.kind === "delete") deletions.push([event.key, event.isExpired]);
    if (deletions.length === rounds * keysPerRound) break;
  }
  return deletions.sort();
}

for (const seed of seeds(5)) {
  slow.test(`reportsExpiry: live and resumed watches of every node agree with the model, seed ${seed}`, async () => {
    using simulation = new Simulation({ seed });
    const cluster = new KvCluster(simulation);
    await simulation.run(async () => {
      await cluster.startAll();
      const watch = cluster.client().watchJson(all, { reportsExpiry });
      const fromIndex = await watch.started;
      const live = deletionsOf(watch);
      const connect = (machine: string) => ({ clerk: cluster.client(machine), crash: () => cluster.kill(machine) });
      const model = await removeKeys(simulation, connect, async () => {
        const leader = cluster.leader() ?? "";
        cluster.kill(leader);
        await cluster.start(leader);
      });
      assertEquals(await live, model);
      for (const server of cluster.servers.values()) {
        assertEquals(await deletionsOf(server.clerk().watch(all, { fromIndex, reportsExpiry })), model);
      }
      const unmarked = model.map(([key]): Deletion => [key, undefined]);
      assertEquals(await deletionsOf(cluster.client().watch(all, { fromIndex })), unmarked);
    }, { timeoutMs: 120_000 });
  });
}

slow.test("reportsExpiry: watches agree with the model while shards move and leaders fail", () =>
  inWorld({ groups: [1, 2], shardCount: 4, maxRaftState: null }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const watches = [1, 2, 3].map(() => world.clerk().watch(all, { reportsExpiry }));
    await Promise.all(watches.map(({ started }) => started));
    const live = Promise.all(watches.map(deletionsOf));
    const connect = () => {
      const clerk = world.clerk();
      const machine = world.clientNames.slice(-1);
      return { clerk, crash: () => world.cutOff(machine, world.groupNames) };
    };
    const model = await removeKeys(simulation, connect, async (round) => {
      const leader = world.leaderOf(1) ?? "";
      world.kill(leader);
      world.start(leader);
      const change = round % 2 === 0 ? controller.join(world.groups(2)) : controller.leave([2]);
      await world.settled(numberOf(await change), [1, 2]);
    });
    assertEquals(await live, [model, model, model]);
  }));

Deno.test("reportsExpiry: in a watch set, only the watches that ask for it report an expiry", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation, { size: 1 });
  await simulation.run(async () => {
    await cluster.startAll();
    const clerk = cluster.client();
    await clerk.put("k", "v", { ttlMs: 1_000 });
    // The first watch in the set does not ask, so the others must not share its member.
    const asks = Array.from({ length: 20 }, (_, at) => at % 2 === 1);
    const events = await Promise.all(asks.map((reportsExpiry) => clerk.watch(all, { reportsExpiry }).next()));
    assertEquals(events.map(({ value }) => "isExpired" in value), asks);
  });
});

Deno.test('reportsExpiry: on the wire, the queries of earlier releases get "" for an expired key', async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation, { size: 1 });
  await simulation.run(async () => {
    await cluster.startAll();
    await cluster.client().put("k", "v", { ttlMs: 1_000 });
    const { index } = (await cluster.client().watch(all).next()).value;
    await using client = new ServiceClient(cluster.addresses, kvProtocol, cluster.platform());
    const watch = { isPrefix: false, key: "k", index };
    for (const [set, [suffix, value]] of [["", ""], ["WithExpiry", new Uint8Array()]].entries()) {
      const alone = { kind: `watch${suffix}`, ...watch, offset: 0, maxBytes: 1_000 };
      const inSet = {
        kind: `watchSet${suffix}`,
        set,
        sequence: 0,
        added: [{ id: 1, shard: 0, ...watch }],
        removed: [],
      };
      const expected = [{ index, key: "k", version: 0, value }];
      assertEquals((await client.read(alone)).changes, expected);
      assertEquals((await client.wait(alone, { waitMs: 0 })).changes, expected);
      assertEquals((await client.wait(inSet, { waitMs: 0 })).readings[0].changes, expected);
    }
  });
});

Deno.test("reportsExpiry: must be a boolean in the second argument", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  assertThrows(() => clerk.watch(all, { reportsExpiry: "yes" as never }), ClerkError, "reportsExpiry");
  assertThrows(() => clerk.watch({ ...all, reportsExpiry } as never), ClerkError, "second argument");
});
