/** With tokens, nothing gives keys, log entries or rights to a caller without a token, key or certificate. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { type KvServer, MembersClient, NodeOptionsError, type Platform, TokensClient } from "../../../../mod.ts";
import { ShardClerk, ShardTokens } from "../../../../kv/mod.ts";
import { overrideThresholds } from "../../../../raft/common/hooks/thresholds.ts";
import { NodeClient, refused } from "../../../../raft/members/shared/protocol.ts";
import { RaftNode } from "../../../../raft/node/node.ts";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import { anonymousHello } from "../../../../raft/wire/hello.ts";
import { WireListener } from "../../../../raft/wire/listener.ts";
import { entryPlaces, withDamagedEntries } from "../../../support/entry_damage.ts";
import { newNodeKey, nodeKey } from "../../../support/node_key.ts";
import { reachingOnly } from "../../../support/relays.ts";
import { ShardedWorld, type ShardedWorldOptions } from "../../../support/sharded_world.ts";
import { simulate, simulatedTests, started } from "../../../support/simulate.ts";
import { dataDir, type KvCluster } from "../../../support/simulated_cluster.ts";
import { slow } from "../../../support/slow.ts";
import { until } from "../../../support/until.ts";
import { callsGranted, claimsOf, framesGranted, type Target } from "./anonymous_caller.ts";

const ops = { name: "ops", read: true, write: true, admin: true, prefix: null };
const madeUp = { hello: { nodeId: "n9#claimed" } };
const otherKey = newNodeKey();

const portsOf = ({ network, clock, random }: Platform) => ({ network, clock, random, timeoutMs: 10_000 });

function targetOf({ address, service }: KvServer, kind: Target["kind"] = "store"): Target {
  return { address, node: service.node, clusterId: service.cluster.id, kind };
}

const defaults = {
  // The secret of a token is really random.
  guard: false,
  limitMs: 600_000,
  prepare: (cluster: KvCluster) => cluster.client().put("secret", "42"),
};
const test = simulatedTests(defaults);

async function addToken(cluster: KvCluster): Promise<string> {
  await using tokens = new TokensClient(cluster.addresses, portsOf(cluster.platform()));
  return await tokens.add(ops);
}

function membersOf(cluster: KvCluster, token?: string): MembersClient {
  const { network, clock } = cluster.platform();
  return new MembersClient(cluster.addresses, { network, clock, token, timeoutMs: 20_000 });
}

async function restart(cluster: KvCluster, id: string, options: Parameters<KvCluster["start"]>[1] = {}): Promise<void> {
  await cluster.stop(id);
  const server = await cluster.start(id, options);
  await cluster.until(`${id} to catch up`, () => server.service.node.hasCaughtUp);
}

async function assertFramesClosed(platform: Platform, targets: readonly Target[]): Promise<void> {
  for (const [at, target] of targets.entries()) {
    for (const [name, claim] of Object.entries(claimsOf(targets.at(at - 1)!.node.id))) {
      assertEquals(await framesGranted(platform, target, claim), [], `${target.node.id}, claiming ${name}`);
    }
  }
}

async function assertClosed(cluster: KvCluster): Promise<void> {
  const platform = cluster.platform("anonymous");
  const targets = [...cluster.servers.values()].map((server) => targetOf(server));
  await assertFramesClosed(platform, targets);
  // A follower relays a client that reaches nobody else.
  for (const { address, node } of targets) {
    const narrow = { ...platform, network: reachingOnly(platform.network, address) };
    for (const [name, claim] of Object.entries(claimsOf(node.id))) {
      assertEquals(await callsGranted(narrow, [address], claim), [], `${node.id}, claiming ${name}`);
    }
  }
}

test("node key: without tokens, an anonymous caller's requests succeed", { nodeKey }, async (cluster) => {
  const platform = cluster.platform("anonymous");
  const follower = cluster.server(cluster.ids.find((id) => id !== cluster.leader())!);
  const narrow = { ...platform, network: reachingOnly(platform.network, follower.address) };
  const calls = ["get", "stale get", "count", "watch", "put", "tokens"];
  assertEquals(await callsGranted(narrow, [follower.address], madeUp), calls);
  const relayed = ["relayed backup", "relayed change", "relayed upgrade"];
  const direct = ["backup", "promise", "hold", "founded", "quorum", "report", "entries", "time", "change", "upgrade"];
  const granted = await framesGranted(platform, targetOf(cluster.server(cluster.leader()!)), madeUp);
  assertEquals(granted.filter((name) => !name.startsWith("relayed")), [...direct, "lead"]);
  await cluster.client().put("settled", "");
  const relay = cluster.server(cluster.ids.find((id) => id !== cluster.leader())!);
  assertEquals(
    (await framesGranted(platform, targetOf(relay), madeUp)).filter((name) => name.startsWith("relayed")),
    relayed,
  );
});

const closedShapes = {
  "a single node": { size: 1 },
  "a single node with a key": { size: 1, nodeKey },
  "a cluster and its relays": { nodeKey },
};

for (const [shape, options] of Object.entries(closedShapes)) {
  slow(test)(
    `node key: with tokens, ${shape} grants an anonymous caller nothing`,
    options,
    async (cluster, simulation) => {
      const token = await addToken(cluster);
      await simulation.sleep(500);
      await assertClosed(cluster);
      assertEquals(await cluster.client("client", { token }).get("secret"), "42");
    },
  );
}

slow(test)(
  "node key: a node that restarts alone grants nothing, although it has not applied the token",
  { nodeKey },
  async (cluster, simulation) => {
    await addToken(cluster);
    await simulation.sleep(500);
    for (const id of cluster.ids) cluster.kill(id);
    const target = targetOf(await cluster.start("n1"));
    const granted = await framesGranted(cluster.platform("anonymous"), target, madeUp);
    // Without a leader, it postpones these.
    assertEquals(granted.filter((name) => !/backup|change|upgrade/.test(name)), []);
  },
);

slow(test)(
  "node key: a node with an empty directory demands the proof before it has any entry",
  { nodeKey },
  async (cluster, simulation) => {
    const token = await addToken(cluster);
    const joiner = await cluster.start("n4", { join: cluster.addresses });
    await simulation.sleep(500);
    const granted = await framesGranted(cluster.platform("anonymous"), {
      ...targetOf(joiner),
      node: cluster.server("n1").service.node,
    }, madeUp);
    assertEquals(granted.filter((name) => !/backup|change|upgrade/.test(name)), []);
    await membersOf(cluster, token).add("n4", joiner.address);
  },
);

slow(test)(
  "node key: a node that repairs its log gives no entries to an anonymous caller, and gets its own from the members",
  {
    nodeKey,
  },
  async (cluster, simulation) => {
    await addToken(cluster);
    await simulation.sleep(500);
    for (const id of cluster.ids) cluster.kill(id);
    const { disk } = simulation.process("n1");
    const image = disk.image(dataDir);
    disk.restore(dataDir, withDamagedEntries(image, [entryPlaces(image).get(3)!]));
    const starting = cluster.start("n1");
    await simulation.sleep(1_000);
    const { network, clock } = cluster.platform("anonymous");
    const hello = { ...anonymousHello, ...madeUp.hello, role: "member" } as const;
    const options = { network, clock, hello, timeoutMs: 1_000, cluster: null };
    using asked = await NodeClient.dial(cluster.address("n1"), options) as NodeClient;
    assertEquals(await asked.request({ kind: "report" }), refused("only a node may request this"));
    await cluster.start("n2");
    const { service } = await starting;
    await cluster.until("n1 to catch up", () => service.node.hasCaughtUp);
  },
);

for (const [which, key, advice] of [["no", undefined, "has no node key"], ["another", otherKey, "was not proved"]]) {
  slow(test)(
    `node key: a repair with ${which} key changes nothing, and says what to do`,
    { nodeKey },
    async (cluster, simulation) => {
      await addToken(cluster);
      await simulation.sleep(500);
      cluster.kill("n1");
      const { disk } = simulation.process("n1");
      const image = disk.image(dataDir);
      disk.restore(dataDir, withDamagedEntries(image, [entryPlaces(image).get(3)!]));
      const damaged = disk.image(dataDir);
      await assertRejects(() => cluster.start("n1", { nodeKey: key }), Error, advice);
      assertEquals(disk.image(dataDir), damaged);
      cluster.kill("n1");
      const { service } = await cluster.start("n1", { nodeKey });
      await cluster.until("n1 to catch up", () => service.node.hasCaughtUp);
    },
  );
}

test("node key: a connection from before the first token loses its rights", { nodeKey }, async (cluster) => {
  const { network, clock } = cluster.platform("anonymous");
  const hello = { ...anonymousHello, role: "member", nodeId: "n9#claimed" } as const;
  const address = cluster.address(cluster.leader()!);
  using asked = await NodeClient.dial(address, {
    network,
    clock,
    hello,
    timeoutMs: 1_000,
    cluster: null,
  }) as NodeClient;
  assertEquals((await asked.request({ kind: "report" })).kind, "report");
  await addToken(cluster);
  assertEquals((await asked.request({ kind: "report" })).kind, "refused");
});

slow(test)(
  "node key: a process at a stopped member's address gets no message, and does not replace it",
  { nodeKey },
  async (cluster, simulation) => {
    const token = await addToken(cluster);
    const { node, clusterId, address } = targetOf(cluster.server("n3"));
    await cluster.stop("n3");
    const { network, clock } = cluster.platform("n3");
    let [dials, frames] = [0, 0];
    const listener = await WireListener.listen(network, address, {
      clusterName: "balsa",
      nodeId: node.id,
      clock,
      clusterId: () => clusterId,
      onPeer(accepted) {
        dials++;
        accepted.start({ frame: () => void frames++, closed() {} });
      },
    });
    await cluster.client("client", { token }, [cluster.address("n1")]).put("later", "1");
    await cluster.until("a few dials", () => dials > 3);
    assertEquals(frames, 0);
    listener.close();

    cluster.kill("n3");
    const keyless = await cluster.start("n3", { dataDir: "/empty", nodeKey: undefined });
    await simulation.sleep(3_000);
    assertStringIncludes(keyless.status().waiting, "has not proved its node key");
    assertEquals(keyless.status().clusterId, "");
    await restart(cluster, "n3", { dataDir: "/empty" });
  },
);

slow(test)(
  "node key: the first token waits for the key on all members, which a rolling restart gives them",
  async (cluster) => {
    await assertRejects(() => addToken(cluster), Error, "balsa node-key node.key");
    for (const id of ["n1", "n2"]) await restart(cluster, id, { nodeKey });
    await membersOf(cluster).lead("n1");
    await assertRejects(() => addToken(cluster), Error, "n3 has not");
    await restart(cluster, "n3", { nodeKey: otherKey });
    await assertRejects(() => addToken(cluster), Error, "n3 has not");
    await cluster.stop("n3");
    await assertRejects(() => addToken(cluster), Error, "n3 does not answer");
    await restart(cluster, "n3", { nodeKey });
    assertEquals(await cluster.client("client", { token: await addToken(cluster) }).get("secret"), "42");
  },
);

slow(test)(
  "node key: a member without the key starts only if the tokens were removed",
  { nodeKey },
  async (cluster, simulation) => {
    const token = await addToken(cluster);
    await simulation.sleep(500);
    await cluster.stopAll();
    await assertRejects(() => cluster.start("n1", { nodeKey: undefined }), NodeOptionsError, "balsa node-key");
    cluster.kill("n1");
    await cluster.startAll();
    await new TokensClient(cluster.addresses, { ...portsOf(cluster.platform()), token }).remove("ops");
    await simulation.sleep(500);
    for (const id of cluster.ids) await restart(cluster, id, { nodeKey: undefined });
  },
);

slow(test)("node key: a start finds a token in a log that stays on disk, and reads little else again", {
  nodeKey,
  maxRaftState: -1,
  limits: { maxRetainedBytes: 2 ** 20 },
}, async (cluster, simulation) => {
  using _evicting = overrideThresholds((name, { tiny }) => name === "log.cachedBytes" ? tiny : undefined);
  const fill = async (token?: string): Promise<void> => {
    const clerk = cluster.client("client", { token });
    for (let count = 0; count < 8; count++) await clerk.put("large", "x".repeat(600_000));
    await simulation.sleep(500);
    await cluster.stop("n1");
  };
  const { readEvicted } = RaftNode.prototype;
  let reads = 0;
  RaftNode.prototype.readEvicted = function (from) {
    reads++;
    return readEvicted.call(this, from);
  };
  try {
    await fill();
    const { service } = await cluster.start("n1");
    assertEquals(reads, 0);
    await cluster.until("n1 to catch up", () => service.node.hasCaughtUp);
    await simulation.sleep(2_000);
    await fill(await addToken(cluster));
    reads = 0;
    await assertRejects(() => cluster.start("n1", { nodeKey: undefined }), NodeOptionsError, "balsa node-key");
    assertEquals(reads, 1);
  } finally {
    RaftNode.prototype.readEvicted = readEvicted;
  }
});

function withShards(
  options: ShardedWorldOptions,
  body: (world: ShardedWorld, simulation: Simulation, ports: ReturnType<typeof portsOf>) => Promise<void>,
): Promise<void> {
  const setup = { shardCount: 2, ...options, start: started(ShardedWorld), guard: false, limitMs: 600_000 };
  return simulate(setup, async (world, simulation) => {
    await world.controller().join(world.groups(1));
    await world.clerk().put("secret", "42");
    await body(world, simulation, portsOf(simulation.process("operator").start()));
  });
}

slow.test("node key: with tokens, a sharded store grants an anonymous caller nothing", () =>
  withShards({ groups: [1], servers: 2, nodeKey }, async (world, simulation, ports) => {
    const platform = simulation.process("anonymous").start();
    await new ShardTokens(world.controllers, ports).add(ops);
    await simulation.sleep(500);
    const groupTargets = world.servers.map((server): Target => (
      { address: server.address, node: server.node, clusterId: server.groupStatus().clusterId, kind: "group" }
    ));
    await assertFramesClosed(platform, groupTargets);
    await assertFramesClosed(platform, world.controllerServers.map((server) => targetOf(server, "controller")));
    for (const [name, claim] of Object.entries(claimsOf(groupTargets[0]!.node.id))) {
      assertEquals(await callsGranted(platform, world.controllers, claim, true), [], name);
    }
  }));

slow.test("node key: a sharded store refuses tokens, groups and starts without the key, and moves shards with it", async () => {
  const keys: Record<string, string | undefined> = { "g1-1": otherKey };
  const failures: string[] = [];
  const onStopped = (_name: string, { message }: Error) => void failures.push(message);
  await withShards(
    { groups: [1, 2], servers: 1, nodeKey: (name) => keys[name], onStopped },
    async (world, simulation, ports) => {
      const restartWith = async (name: string, key: string | undefined): Promise<void> => {
        keys[name] = key;
        world.kill(name);
        world.start(name);
        await simulation.sleep(1_000);
      };
      const tokens = new ShardTokens(world.controllers, ports);
      await assertRejects(() => tokens.add(ops), Error, "balsa node-key");
      await restartWith("c1", nodeKey);
      await assertRejects(() => tokens.add(ops), Error, `the server at ${world.addressOf("g1-1")} has not`);
      await restartWith("g1-1", nodeKey);
      const token = await tokens.add(ops);

      const controller = world.controller(world.controllers, token);
      await assertRejects(() => controller.join(world.groups(2)), Error, `${world.addressOf("g2-1")} has not`);
      await restartWith("g2-1", nodeKey);
      await controller.join(world.groups(2));
      await controller.leave([1]);
      await controller.settled();
      assertEquals(await new ShardClerk(world.controllers, { ...ports, token }).get("secret"), "42");

      assertEquals(failures, []);
      for (const name of ["g2-1", "c1"]) await restartWith(name, undefined);
      await until("two refusals", () => failures.length === 2, { clock: ports.clock });
      assert(failures.every((message) => message.includes("balsa node-key")), failures.join());
    },
  );
});

slow.test("node key: a sharded backup with tokens is restored with the key alone", () =>
  withShards({ groups: [1], servers: 1, nodeKey }, async (world, simulation, ports) => {
    const token = await new ShardTokens(world.controllers, ports).add(ops);
    const backup = await world.saveShards(undefined, token);
    const restored = new ShardedWorld(simulation, { groups: [1], servers: 1, site: 1, nodeKey });
    restored.startAll();
    await restored.restoreShards(backup, 1);
    assertEquals(await new ShardClerk(restored.controllers, { ...ports, token }).get("secret"), "42");
  }));
