/** Nodes and clients that announce cluster version 11 are refused, and the advice works. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { ClerkError } from "../../kv/client/errors.ts";
import { collection } from "../../kv/collections/mod.ts";
import { ShardTokens } from "../../kv/mod.ts";
import { minWireVersion } from "../../raft/core/version.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { dial } from "../../raft/wire/dial.ts";
import { anonymousHello, olderAdvice } from "../../raft/wire/hello.ts";
import { importLastRelease } from "../support/last_release.ts";
import { nodeKey } from "../support/node_key.ts";
import { ShardedWorld } from "../support/sharded_world.ts";
import { simulate } from "../support/simulate.ts";
import { KvCluster } from "../support/simulated_cluster.ts";
import { slow } from "../support/slow.ts";
import { wireLimits } from "../../raft/wire/limits.ts";

const version = minWireVersion - 1;

Deno.test("too old: a client gets the advice", () =>
  simulate({ size: 1 }, async (cluster) => {
    const { network, clock } = cluster.platform();
    const hello = { ...anonymousHello, version };
    const outcome = await dial(network, cluster.address("n1"), { clock, hello, limits: wireLimits, timeoutMs: 1_000 });
    assert(outcome.kind === "refused");
    assertStringIncludes(outcome.reason, olderAdvice);
  }));

slow.test("too old: a node and a client beside older nodes get the advice, and an upgrade of all at once works", async () => {
  const release = await importLastRelease();
  await simulate({ start: (simulation) => new KvCluster(simulation), limitMs: 120_000 }, async (cluster) => {
    await cluster.startAll({ release, version });
    await using old = new release.Clerk(cluster.addresses, cluster.platform("old client"));
    await old.put("key", "before");
    await assertRejects(() => cluster.client().get("key", { timeoutMs: 3_000 }), Error, olderAdvice);

    const messages: string[] = [];
    await cluster.stop("n3");
    await cluster.start("n3", { onEvent: ({ message }) => void messages.push(message) });
    await cluster.until("the advice", () => messages.some((message) => message.includes(olderAdvice)));
    await old.append("key", ", beside");

    await cluster.stopAll();
    const servers = await cluster.startAll();
    assertEquals(await cluster.client().get("key"), "before, beside");
    await cluster.until("the migration", () => servers.every((one) => one.status().clusterVersion === minWireVersion));
  });
});

Deno.test("too old: nodes of the last release that have not finished their upgrade delete no foreign key", async () => {
  const release = await importLastRelease();
  await simulate({ start: (simulation) => new KvCluster(simulation, { size: 1 }) }, async (cluster) => {
    const [first] = await cluster.startAll({ release, version });
    await cluster.until("the cluster", () => first?.status().role === "leader");
    await cluster.stopAll();
    const [server] = await cluster.startAll({ release, upgradeAfterMs: Infinity });
    const clerk = cluster.client();
    await clerk.put("users@i/mine", "precious");
    assertEquals(server?.status().clusterVersion, version);
    const users = collection(clerk, "users", { indexes: { byAge: ["age"] } });
    assertEquals((await assertRejects(() => users.insert({ age: 1 }), ClerkError)).code, "reserved");
    assertEquals(await clerk.get("users@i/mine"), "precious");
  });
});

slow.test("too old: a sharded store gets no token while a group would not demand the node key", async () => {
  const release = await importLastRelease();
  let supported = version;
  const options = { groups: [1], servers: 1, shardCount: 1, nodeKey, upgradeAfterMs: Infinity };
  // Secrets come from the real random number generator.
  using simulation = new Simulation({ seed: 1, guard: false });
  const world = new ShardedWorld(simulation, { ...options, releaseOf: () => release, versionOf: () => supported });
  await simulation.run(async () => {
    world.startAll();
    while (world.leaderOf(1) === undefined) await simulation.sleep(100);
    supported = minWireVersion;
    world.kill("g1-1");
    world.start("g1-1");
    assertEquals((await world.controller().join(world.groups(1))).kind, "changed");
    const { network, clock, random } = simulation.process("administrator").start();
    const tokens = new ShardTokens(world.controllers, { network, clock, random });
    const ops = { name: "ops", read: true, write: true, admin: true, prefix: null };
    await assertRejects(() => tokens.add(ops), ClerkError, "balsa upgrade finish");
  });
});
