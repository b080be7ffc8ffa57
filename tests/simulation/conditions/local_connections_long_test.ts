/** Embedded Clerks reach their nodes in memory, in virtual time, while the nodes are stopped and killed. */
import { assert, assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { Clerk, ClerkError, type ClerkOptions, KvServer, type KvServerOptions } from "../../../kv/mod.ts";
import { MemorySocket } from "../../../raft/common/platform/memory.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { seeds } from "../../support/seeds.ts";
import { SimulatedCluster } from "../../support/simulated_cluster.ts";
import { bypassing, simulateTurns } from "./local_connections.ts";

type Cluster = SimulatedCluster<KvServer, KvServerOptions, Clerk, ClerkOptions>;

/** Runs `main` with three nodes, which it must start. Returns the hash of the trace. */
async function simulate(seed: number, main: (cluster: Cluster) => Promise<void>): Promise<string> {
  using simulation = new Simulation({ seed });
  using _turns = simulateTurns(simulation);
  const cluster: Cluster = new SimulatedCluster(simulation, {
    start: (options) => KvServer.start({ ...options, platform: bypassing(options.listen, options.platform) }),
    connect: (addresses, options) => new Clerk(addresses, options),
  });
  await simulation.run(async () => {
    try {
      await main(cluster);
    } finally {
      for (const id of cluster.ids) cluster.kill(id);
      await simulation.sleep(1_000);
    }
  });
  return simulation.trace.hash;
}

/** Each node's program appends to new keys and reads them back. Most faults hit the leader, which answers in memory. */
async function appendUnderFaults(cluster: Cluster): Promise<void> {
  const { simulation } = cluster;
  const random = simulation.random.stream("test");
  const acknowledged = new Map<string, string>();
  let serial = 0;
  const work = async (id: string, server: KvServer): Promise<void> => {
    const clerk = server.clerk({ timeoutMs: Infinity });
    while (cluster.servers.get(id) === server) {
      const key = `key ${serial++};`;
      // Large frames have reused buffers.
      const value = key.repeat(random.pick([1, 1_000]));
      await clerk.append(key, value);
      acknowledged.set(key, value);
      assert(await clerk.get(key) === value, `seed ${simulation.seed}: ${id} has read a wrong value of ${key}`);
    }
  };
  const start = async (id: string): Promise<void> => {
    const server = await cluster.start(id);
    for (let count = 0; count < 3; count++) {
      work(id, server).catch((error) => {
        if (!(error instanceof ClerkError && error.code === "closed")) throw error;
      });
    }
  };
  await Promise.all(cluster.ids.map(start));
  for (const fault of random.shuffle(["stop", "stop", "process", "process", "power", "power"] as const)) {
    const wanted = acknowledged.size + 100;
    await cluster.until(`${wanted} appends`, () => acknowledged.size >= wanted, 30_000);
    const id = (random.chance(0.7) ? cluster.leader() : null) ?? random.pick(cluster.ids);
    if (fault === "stop") await cluster.stop(id);
    else cluster.kill(id, fault);
    await start(id);
  }
  await using auditor = cluster.client();
  for (const [key, value] of [...acknowledged]) {
    assert(await auditor.get(key) === value, `seed ${simulation.seed}: ${key} was not appended exactly once`);
  }
}

Deno.test("local connections: a reply takes no turn of the simulated event loop, but a loop of calls does", async () => {
  await simulate(1, async (cluster) => {
    const { scheduler } = cluster.simulation;
    await cluster.startAll();
    await cluster.until("a leader", () => cluster.leader() !== null);
    const clerk = cluster.server(cluster.leader()!).clerk();
    await clerk.put("color", "blue");

    const { write } = MemorySocket.prototype;
    let turnOfLastWrite = 0;
    using _writes = stub(MemorySocket.prototype, "write", function (this: MemorySocket, ...args) {
      turnOfLastWrite = scheduler.eventsRun;
      write.apply(this, args);
    });
    await clerk.put("color", "green");
    assertEquals(scheduler.eventsRun, turnOfLastWrite, "the put must resolve in the turn in which the node replies");

    // These reads wait for no disk and no other node. Only their requests give timers and sockets a turn.
    let longestSeries = 0;
    for (let count = 0, series = 0; count < 2_000; count++) {
      const turn = scheduler.eventsRun;
      assertEquals(await clerk.get("color", { consistency: "stale" }), "green");
      series = scheduler.eventsRun === turn ? series + 1 : 0;
      longestSeries = Math.max(longestSeries, series);
    }
    assert(longestSeries < 300, `${longestSeries} reads ran without a turn of the event loop`);
  });
});

Deno.test("local connections: each append of an embedded Clerk takes effect once, and a seed repeats its run", async () => {
  const hashes = [];
  for (const seed of seeds(10)) hashes.push(await simulate(seed, appendUnderFaults));
  assertEquals(await simulate(1, appendUnderFaults), hashes[0]);
});
