/** Watches with `reportsExpiry` at servers that may not know it, in virtual time. */
import { assertEquals } from "@std/assert";
import * as current from "../../mod.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { ShardedWorld } from "../support/sharded_world.ts";
import { SimulatedCluster } from "../support/simulated_cluster.ts";
import { unpackBundle } from "./bundle.ts";

const directory = await Deno.makeTempDir();
const old: typeof current = await import(await unpackBundle("0.11.0", directory));
await Deno.remove(directory, { recursive: true });

/** Starts a store whose shards are all at group 1, which runs `release`. Group 2 runs this code. */
async function startStore(simulation: Simulation, release: typeof current) {
  const world = new ShardedWorld(simulation, { groups: [1, 2], shardCount: 1, maxRaftState: null });
  const peers = Object.fromEntries(world.namesOf(1).map((id) => [id, world.addressOf(id)]));
  const common = { peers, group: 1, controllers: world.controllers, dataDir: "data", onEvent: () => {} };
  const starting = Object.entries(peers).map(([id, listen]) =>
    release.ShardServer.start({ ...common, id, listen, platform: simulation.process(id).start() })
  );
  world.startAll();
  const servers = await Promise.all(starting);
  const controller = world.controller();
  await controller.join(world.groups(1));
  const leaders = () => world.namesOf(1).filter((_, at) => servers[at]?.status().role === "leader");
  return { world, controller, leaders };
}

for (const [name, release, mark] of [["this code", current, { isExpired: true }], ["0.11.0", old, {}]] as const) {
  for (const fault of ["a leader", "an unreachable leader", "no leader"]) {
    Deno.test(`a late watch reads an expiry at a former owner of ${name} with ${fault}`, async () => {
      using simulation = new Simulation({ seed: 1 });
      await simulation.run(async () => {
        const { world, controller, leaders } = await startStore(simulation, release);
        const clerk = world.clerk();
        const fast = clerk.watch({ key: "moved" });
        const late = clerk.watch({ key: "k" }, { reportsExpiry: true });
        await Promise.all([fast.started, late.started]);
        await clerk.put("k", "v", { ttlMs: 200 });
        await simulation.sleep(2_000);
        await controller.join(world.groups(2));
        await controller.leave([1]);
        await controller.settled();
        await clerk.put("moved", "");
        // This takes the route of both watches to the new owner.
        await fast.next();
        if (fault === "an unreachable leader") world.cutOff(world.clientNames, leaders());
        if (fault === "no leader") world.cutOff(world.namesOf(1), world.namesOf(1));
        await simulation.sleep(3_000);
        assertEquals((await late.next()).value?.kind, "put");
        const { value } = await late.next();
        assertEquals(value, { kind: "delete", key: "k", index: value?.index ?? 0, isLast: true, ...mark });
      }, { timeoutMs: 60_000 });
    });
  }
}

Deno.test("a watch that began at a node of 0.11.0 reports expiry after its upgrade", async () => {
  using simulation = new Simulation({ seed: 1 });
  let release = old;
  const cluster = new SimulatedCluster(simulation, {
    start: (options) => release.KvServer.start(options),
    connect: (addresses, options) => new current.Clerk(addresses, options),
  }, { size: 1 });
  await simulation.run(async () => {
    await cluster.startAll();
    const clerk = cluster.client();
    await clerk.put("k", "v", { ttlMs: 50_000 });
    const asks = Array.from({ length: 100 }, (_, at) => at === 99);
    const watches = asks.map((reportsExpiry) => clerk.watch({ key: "k" }, { reportsExpiry }));
    await Promise.all(watches.map(({ started }) => started));
    const events = Promise.all(watches.map((watch) => watch.next()));
    await simulation.sleep(10_000);
    cluster.kill("n1");
    release = current;
    await cluster.start("n1");
    assertEquals((await events).map(({ value }) => value !== undefined && "isExpired" in value), asks);
  }, { timeoutMs: 200_000 });
});
