/** One port for several clusters: each connection reaches the node of the cluster that it names. */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { Clerk } from "../../../kv/client/clerk.ts";
import { KvServer } from "../../../kv/kv_server.ts";
import { ShardController } from "../../../kv/shards/client/controller.ts";
import { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import { clusterNameOf, controllerClusterName } from "../../../kv/shards/config.ts";
import { ShardServer } from "../../../kv/shards/server/server.ts";
import { parseAddress } from "../../../raft/common/ports/network.ts";
import { realPlatform } from "../../../raft/server/open.ts";
import type { Platform } from "../../../raft/server/platform.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { RpcClient } from "../../../raft/wire/rpc_client.ts";
import { SharedPort } from "../../../raft/wire/shared_port.ts";
import { slow } from "../../support/slow.ts";

const hosts = ["m1", "m2", "m3"];
const addressOf = (host: string): string => `127.0.0.1:${7001 + hosts.indexOf(host)}`;
const peers = Object.fromEntries(hosts.map((host) => [host, addressOf(host)]));

/** Starts a machine with a shared port. `nodeOf` returns the options for that machine's node in a given cluster. */
async function machine(simulation: Simulation, host: string) {
  const platform = simulation.process(host).start();
  const port = await SharedPort.open(addressOf(host), platform);
  const nodeOf = (clusterName: string) => {
    const own: Platform = { ...platform, network: port.networkOf(clusterName) };
    return { id: host, listen: port.address, peers, dataDir: clusterName, clusterName, platform: own };
  };
  return { port, nodeOf };
}

Deno.test("shared port: two clusters and their clients stay separate", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    for (const host of hosts) {
      const { nodeOf } = await machine(simulation, host);
      for (const cluster of ["red", "blue"]) await KvServer.start(nodeOf(cluster));
    }
    const { network, clock, random } = simulation.process("client").start();
    const clerkOf = (clusterName: string) =>
      new Clerk(Object.values(peers), { clusterName, network, clock, random, timeoutMs: 10_000 });
    const [red, blue] = [clerkOf("red"), clerkOf("blue")];
    await red.put("color", "red");
    await blue.put("color", "blue");
    assertEquals([await red.get("color"), await blue.get("color")], ["red", "blue"]);
    const connect = (clusterName: string) =>
      RpcClient.connect(network, addressOf("m1"), { clock, clusterName, timeoutMs: 1_000 });
    const refusal = await assertRejects(() => connect("green"), Error);
    assertStringIncludes(refusal.message, 'not "green"');
    await assertRejects(() => connect(""), Error);
  });
});

Deno.test("shared port: rejects a second node of the same cluster, rejects a wrong listen address, and closes a silent connection", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const { port, nodeOf } = await machine(simulation, "m1");
    const { network } = simulation.process("client").start();
    const socket = await network.connect(addressOf("m1"));
    const closed = new Promise<void>((resolve) => socket.start({ data: () => {}, closed: () => resolve() }));
    const first = port.networkOf("red");
    const accept = (): void => {};
    const listener = await first.listen(port.address, accept);
    await assertRejects(() => first.listen(port.address, accept), Error, "another node of this cluster");
    await assertRejects(() => port.networkOf("blue").listen("127.0.0.1:1", accept), Error, port.address);
    listener.close();
    await KvServer.start({ ...nodeOf("red"), peers: { m1: port.address } });
    const beganMs = simulation.nowMs;
    await closed;
    assertEquals(simulation.nowMs - beganMs <= 5_100, true);
  });
});

slow.test("shared port: a shard controller and two groups can run on three machines with one port per machine", async () => {
  using simulation = new Simulation({ seed: 2 });
  await simulation.run(async () => {
    const controllers = Object.values(peers);
    for (const host of hosts) {
      const { nodeOf } = await machine(simulation, host);
      await KvServer.start(nodeOf(controllerClusterName));
      for (const group of [1, 2]) {
        await ShardServer.start({
          ...nodeOf(clusterNameOf(group)),
          group,
          controllers,
        });
      }
    }
    const { network, clock, random } = simulation.process("client").start();
    const options = { network, clock, random, timeoutMs: 20_000 };
    const controller = new ShardController(controllers, { ...options, shardCount: 6 });
    await controller.join({ 1: controllers });
    const clerk = new ShardClerk(controllers, options);
    const keys = Array.from({ length: 12 }, (_, at) => `key ${at}`);
    for (const key of keys) await clerk.put(key, key);
    await controller.join({ 2: controllers });
    await controller.leave([1]);
    await controller.settled();
    for (const key of keys) assertEquals(await clerk.get(key), key);
  });
});

Deno.test("shared port: the port is free once close() has resolved", async () => {
  const port = await SharedPort.open("127.0.0.1:0", realPlatform);
  await port.close();
  Deno.listen(parseAddress(port.address)).close();
});
