/** When a client asks for a relay, and when it returns to the direct path. */
import { assert, assertEquals, assertLess, assertRejects } from "@std/assert";
import { MembersClient } from "../../../../../../mod.ts";
import { HttpApi } from "../../../../../../kv/http/mod.ts";
import { ShardClerk } from "../../../../../../kv/mod.ts";
import type { Network } from "../../../../../../raft/common/ports/network.ts";
import { Simulation } from "../../../../../../raft/testing/mod.ts";
import { inWorld, numberOf } from "../../../../../kv/shards/in_world.ts";
import { cut, reachingOnly, relayedBy, tunnelled } from "../../../../../support/relays.ts";
import { simulate, simulatedTests } from "../../../../../support/simulate.ts";
import type { KvCluster } from "../../../../../support/simulated_cluster.ts";
import { slow } from "../../../../../support/slow.ts";
import { AppCluster } from "../../../../replicate/app_cluster.ts";

interface World {
  simulation: Simulation;
  cluster: KvCluster;
  leader: string;
  follower: string;
  other: string;
  /** Returns the number of relayed connections in the cluster. */
  relayed(): number;
  /** Returns how many milliseconds a call takes. */
  timed(call: () => Promise<unknown>): Promise<number>;
}

const defaults = {
  limitMs: 600_000,
  async around(cluster: KvCluster, body: (world: World) => Promise<unknown>, simulation: Simulation) {
    await cluster.client("setup").put("ready", "");
    const leader = cluster.leader()!;
    const [follower, other] = cluster.ids.filter((id) => id !== leader);
    const timed = async (call: () => Promise<unknown>) => {
      const startedMs = simulation.nowMs;
      await call();
      return simulation.nowMs - startedMs;
    };
    const relayed = () => relayedBy(...cluster.servers.values());
    await body({ simulation, cluster, leader, follower, other, relayed, timed });
  },
};
const test = simulatedTests(defaults);

for (const [mode, limitMs] of [["reset", 1_000], ["drop", 2_500]] as const) {
  slow(test)(
    `relay: a client writes through one follower, and returns when it reaches the leader (${mode})`,
    async ({ simulation, cluster, leader, follower, other, relayed, timed }) => {
      cut(simulation, "client", [leader, other], mode);
      const clerk = cluster.client("client", {}, [cluster.address(follower)]);
      assertLess(await timed(() => clerk.put("log", "")), limitMs);
      const appendFor = async (seconds: number) => {
        for (let n = 0; n < 2 * seconds; n++) {
          assertLess(await timed(() => clerk.append("log", "x")), 100);
          await simulation.sleep(500);
        }
      };
      await appendFor(20);
      assertEquals(relayedBy(cluster.server(follower)), 1);
      simulation.network.heal();
      await appendFor(7);
      assertEquals(relayed(), 0);
      assertEquals((await clerk.get("log")).length, 54);
    },
  );
}

for (const client of ["a remote client", "an embedded client"]) {
  slow.test(`relay: ${client} leaves a link that drops packets in about two seconds`, async () => {
    for (let seed = 1; seed <= 5; seed++) {
      await simulate({ ...defaults, seed }, async ({ simulation, cluster, leader, follower, relayed, timed }) => {
        const isEmbedded = client === "an embedded client";
        const clerk = isEmbedded ? cluster.server(follower).clerk() : cluster.client("client");
        await clerk.put("k", "1");
        cut(simulation, isEmbedded ? follower : "client", [leader], "drop");
        assertLess(await timed(() => clerk.append("k", "2")), 2_600, `seed ${seed}`);
        assertEquals([await clerk.get("k"), cluster.leader(), relayed()], ["12", leader, 1]);
      });
    }
  });
}

slow(test)(
  "relay: a busy client dials the leader five seconds after it is relayed, and then every five seconds",
  async ({ simulation, cluster, leader, follower, relayed }) => {
    cut(simulation, "client", [leader], "reset");
    const { network } = cluster.platform();
    const dialsMs: number[] = [];
    const connect: Network["connect"] = (address, options) => {
      if (address === cluster.address(leader) && relayed() > 0) dialsMs.push(simulation.nowMs);
      return network.connect(address, options);
    };
    const clerk = cluster.client("client", { network: { ...network, connect } }, [cluster.address(follower)]);
    await clerk.put("k", "v");
    const relayedMs = simulation.nowMs;
    while (simulation.nowMs < relayedMs + 12_000) {
      await simulation.sleep(200);
      await clerk.put("k", "v");
    }
    assertEquals(dialsMs.map((atMs) => Math.round((atMs - relayedMs) / 1_000)), [5, 10]);
  },
);

test("relay: a client leaves a relaying node that loses power", async ({ simulation, cluster, leader, follower, other, timed }) => {
  cut(simulation, "client", [leader], "drop");
  const clerk = cluster.client("client", {}, [cluster.address(follower)]);
  await clerk.put("k", "1");
  cluster.kill(follower, "power");
  assertLess(await timed(() => clerk.append("k", "2")), 2_600);
  assertEquals([await clerk.get("k"), relayedBy(cluster.server(other))], ["12", 1]);
});

test("relay: a tunnel works even if its local address is the leader's", async ({ cluster, leader, follower, relayed }) => {
  const network = tunnelled(cluster.platform().network, { [cluster.address(leader)]: cluster.address(follower) });
  await cluster.client("client", { network }, [cluster.address(leader)]).put("k", "v");
  assertEquals(relayed(), 1);
});

slow(test)(
  "relay: a client finds the leader's tunnel once that works",
  async ({ simulation, cluster, leader, follower, relayed }) => {
    const tunnels: Record<string, string> = { "127.0.0.1:9001": cluster.address(follower) };
    const network = tunnelled(cluster.platform().network, tunnels);
    const clerk = cluster.client("client", { network }, ["127.0.0.1:9001", "127.0.0.1:9002"]);
    await clerk.put("k", "v");
    assertEquals(relayed(), 1);
    tunnels["127.0.0.1:9002"] = cluster.address(leader);
    await cluster.until("the direct path", async () => {
      await clerk.put("k", "v");
      await simulation.sleep(500);
      return relayed() === 0;
    }, 20_000);
  },
);

slow.test("relay: a client that reaches the leader is not relayed in a failover, or by slow disks and routes", async () => {
  const disturbances: Record<string, (world: World) => void> = {
    crash: ({ cluster, leader }) => cluster.kill(leader),
    "power loss": ({ cluster, leader }) => cluster.kill(leader, "power"),
    pause: ({ simulation, leader }) => simulation.process(leader).pause(),
    "reset connections": ({ simulation }) => simulation.network.resetConnections("client"),
    "slow disks": ({ simulation, cluster }) => {
      for (const id of cluster.ids) {
        const { disk } = simulation.process(id);
        disk.profile = { ...disk.profile, sync: { ...disk.profile.sync, minMs: 2_500, maxMs: 2_500 } };
      }
    },
  };
  for (const [name, disturb] of Object.entries(disturbances)) {
    for (const latencyMs of [1, 200]) {
      await simulate(defaults, async (world) => {
        const { simulation, cluster, relayed } = world;
        for (const id of cluster.ids) {
          simulation.network.setLinkLatency("client", id, { minMs: latencyMs, maxMs: latencyMs });
          simulation.network.setLinkLatency(id, "client", { minMs: latencyMs, maxMs: latencyMs });
        }
        const clerk = cluster.client("client", { timeoutMs: 60_000 });
        await clerk.put("k", "v");
        disturb(world);
        for (let n = 0; n < 3; n++) {
          await clerk.put("k", "v");
          assertEquals(relayed(), 0, `${name}, ${latencyMs} ms`);
        }
      });
    }
  }
});

test("relay: a leader that is slow in the handshake is not dialled again through a voter", async ({ simulation, cluster, leader, follower, relayed }) => {
  const { network } = cluster.platform();
  let dials = 0;
  const connect: Network["connect"] = async (address, options) => {
    dials++;
    const socket = await network.connect(address, options);
    options?.onReached?.();
    if (address === cluster.address(leader)) await simulation.sleep(3_000);
    return socket;
  };
  await cluster.client("client", { network: { ...network, connect } }, [cluster.address(follower)]).put("k", "v");
  assertEquals([dials, relayed()], [2, 0]);
});

test("relay: a client leaves a silent path to the leader even if a proxy accepts its dials", async ({ simulation, cluster, leader, relayed, timed }) => {
  const { network } = cluster.platform();
  const connect: Network["connect"] = (address, options) => {
    options?.onReached?.();
    return network.connect(address, options);
  };
  const clerk = cluster.client("client", { network: { ...network, connect } });
  await clerk.put("k", "v");
  cut(simulation, "client", [leader], "drop");
  assertLess(await timed(() => clerk.put("k", "v")), 4_600);
  assertEquals(relayed(), 1);
});

test("relay: a failed dial of a former leader does not count when it leads again", async ({ simulation, cluster, leader, follower, other, relayed }) => {
  const members = new MembersClient(cluster.addresses, cluster.platform("setup"));
  const clerk = cluster.client("client", {}, [cluster.address(follower)]);
  cut(simulation, "client", [leader, other], "reset");
  await assertRejects(() => clerk.put("k", "v", { timeoutMs: 100 }));
  await members.lead(follower);
  await clerk.put("k", "v");
  simulation.network.heal();
  await simulation.sleep(1_000);
  await members.lead(leader);
  await clerk.put("k", "v");
  assertEquals(relayed(), 0);
});

for (const [mode, idleMs] of [["reset", 0], ["drop", 6_000]] as const) {
  test(`relay: stale reads stay at the voter that relays the other calls (${mode})`, async ({ simulation, cluster, leader, follower, other }) => {
    cut(simulation, "client", [leader, other], mode);
    const clerk = cluster.client("client", {}, [cluster.address(follower)]);
    const read = () => clerk.get("k", { consistency: "stale", timeoutMs: 500 });
    await clerk.put("k", "1");
    // After a pause, the next answer starts a probe of the direct path.
    await simulation.sleep(idleMs);
    await clerk.put("k", "2");
    assertEquals(await read(), "2");
    cut(simulation, follower, [leader, other], "drop");
    assertEquals(await read(), "2");
  });
}

test("relay: a client that is relayed to a new leader finds the direct path to it", async ({ simulation, cluster, leader, follower, other, relayed }) => {
  cut(simulation, "client", [leader], "reset");
  const clerk = cluster.client("client", {}, [cluster.address(follower)]);
  await clerk.put("k", "v");
  await new MembersClient(cluster.addresses, cluster.platform("setup")).lead(other);
  await simulation.sleep(1_000);
  await cluster.until("the direct path", async () => {
    await clerk.put("k", "v");
    await simulation.sleep(500);
    return relayed() === 0;
  }, 7_000);
});

test("relay: if a voter has no slot for a relay, the client asks another", async ({ simulation, cluster, leader, follower, other, timed }) => {
  await cluster.stop(follower);
  await cluster.start(follower, { maxConnections: 1 });
  await simulation.sleep(2_000);
  cut(simulation, "client", [leader], "reset");
  const clerk = cluster.client("client", {}, [cluster.address(follower)]);
  assertLess(await timed(() => clerk.put("k", "v")), 2_000);
  assertEquals(relayedBy(cluster.server(other)), 1);
});

slow(test)(
  "relay: if no voter relays, a timeout at any moment names the leader",
  async ({ simulation, cluster, leader, follower, other }) => {
    await cluster.stop(follower);
    await cluster.start(follower, { maxConnections: 1 });
    await simulation.sleep(2_000);
    cut(simulation, "client", [leader, other], "reset");
    simulation.network.setLinkLatency("client", follower, { minMs: 20, maxMs: 20 });
    const clerk = cluster.client("client", {}, [cluster.address(follower)]);
    const unreachable = `the leader is at ${cluster.address(leader)}, which this client cannot reach`;
    const timeoutsMs = Array.from({ length: 500 }, (_, at) => 1_000 + 10 * at);
    await Promise.all(
      timeoutsMs.map((timeoutMs) => assertRejects(() => clerk.put("k", "v", { timeoutMs }), Error, unreachable)),
    );
  },
);

slow.test("relay: no client is relayed when the same node leads after a restart of the whole cluster", async () => {
  let reelections = 0;
  for (let seed = 1; seed <= 8; seed++) {
    await simulate({ ...defaults, seed }, async ({ simulation, cluster, leader, follower, relayed }) => {
      const clerks = Array.from({ length: 10 }, (_, at) => cluster.client(`c${at}`, {}, [cluster.address(follower)]));
      await Promise.all(clerks.map((clerk) => clerk.put("k", "1")));
      for (const id of cluster.ids) cluster.kill(id);
      const puts = clerks.map((clerk) => clerk.put("k", "2"));
      await simulation.sleep(1_000);
      await cluster.startAll();
      await Promise.all(puts);
      if (cluster.leader() === leader) reelections++;
      assertEquals(relayed(), 0, `seed ${seed}`);
    });
  }
  assert(reelections > 0);
});

slow(test)(
  "relay: a non-voter relays nobody, and its client goes on to a voter that it reaches",
  async ({ simulation, cluster, leader, follower }) => {
    await cluster.start("edge", { join: cluster.addresses });
    const edge = cluster.address("edge");
    await new MembersClient(cluster.addresses, cluster.platform("setup")).add("edge", edge, { voter: false });
    cut(simulation, "client", cluster.ids, "reset");
    const clerk = cluster.client("client", { timeoutMs: 3_000 }, [edge]);
    const unreachable = `the leader is at ${cluster.address(leader)}, which this client cannot reach`;
    await assertRejects(() => clerk.put("k", "v"), Error, unreachable);
    const members = new MembersClient([edge], { ...cluster.platform(), timeoutMs: 1_000 });
    await assertRejects(() => members.lead(), Error, cluster.address(leader));
    assertEquals(await clerk.get("k", { consistency: "stale" }), "");
    simulation.network.unblock("client", follower);
    simulation.network.unblock(follower, "client");
    await clerk.put("k", "v");
    assertEquals([relayedBy(cluster.server("edge")), relayedBy(cluster.server(follower))], [0, 1]);
  },
);

for (const mode of ["reset", "drop"] as const) {
  test(`relay: an operator changes the members and the leader through one follower (${mode})`, async ({ simulation, cluster, leader, follower, other }) => {
    await cluster.start("n4", { join: cluster.addresses });
    cut(simulation, "client", [leader, other, "n4"], mode);
    const address = [cluster.address(follower)];
    const members = new MembersClient(address, cluster.platform());
    await members.add("n4", cluster.address("n4"));
    await members.lead("n4");
    await members.remove(leader);
    const found = (await members.list()).members.map(({ name, isLeader }) => [name, isLeader]);
    assertEquals(found.sort(), [[follower, false], [other, false], ["n4", true]].sort());
  });
}

test("relay: the HTTP API writes through one follower", async ({ cluster, follower }) => {
  const { network, clock, random } = cluster.platform();
  const address = cluster.address(follower);
  await using api = new HttpApi([address], {
    requireTokens: false,
    network: reachingOnly(network, address),
    clock,
    random,
  });
  const response = await api.fetch(new Request("http://localhost/v1/kv/k", { method: "PUT" }));
  assertEquals([response.ok, relayedBy(cluster.server(follower))], [true, 1]);
});

Deno.test("relay: connect() calls commands through one follower", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const commands = { add: (state: { sum: number }, by: number) => state.sum += by };
    const cluster = new AppCluster(simulation, { state: () => ({ sum: 0 }), commands });
    await cluster.startAll();
    await cluster.server("n1").call.add(1);
    const address = cluster.address(cluster.ids.find((id) => id !== cluster.leader())!);
    const remote = cluster.client("client", { network: reachingOnly(cluster.platform().network, address) }, [address]);
    assertEquals(await remote.call.add(2), 3);
  });
});

slow.test("relay: a ShardClerk writes and locks through one follower of the controller and of each group", () =>
  inWorld({ groups: [1, 2] }, async (world, simulation) => {
    await world.settled(numberOf(await world.controller().join(world.groups(1, 2))), [1, 2]);
    const unreachable = [1, 2].flatMap((group) => {
      const follower = world.namesOf(group).find((name) => name !== world.leaderOf(group));
      return world.namesOf(group).filter((name) => name !== follower);
    });
    cut(simulation, "remote", [...unreachable, ...world.controllerNames.slice(1)], "drop");
    const { network, clock, random } = simulation.process("remote").start();
    const clerk = new ShardClerk(world.controllers.slice(0, 1), { network, clock, random });
    const keys = Array.from({ length: 24 }, (_, at) => `k${at}`);
    await Promise.all(keys.map((key) => clerk.append(key, "x")));
    const lock = await clerk.lock("job");
    await simulation.sleep(30_000);
    assert(lock.isHeld);
    assertEquals(await Promise.all(keys.map((key) => clerk.get(key))), keys.map(() => "x"));
  }));
