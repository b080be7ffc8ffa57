/** Clients whose handshake reaches a node before it has a cluster, and whose request reaches it afterwards. */
import { assertEquals, assertRejects } from "@std/assert";
import { Clerk, ClerkError, MembersClient } from "../../../mod.ts";
import type { Network } from "../../../raft/common/ports/network.ts";
import { recoverDataDirectory } from "../../../raft/rsm/admin/disk.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { inWorld } from "../../kv/shards/in_world.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";

/** A network that can hold back the request that follows a handshake. */
class HoldingNetwork implements Network {
  readonly #network: Network;
  #isArmed = false;
  #send: (() => void) | null = null;

  constructor(network: Network) {
    this.#network = network;
  }

  get isHolding(): boolean {
    return this.#send !== null;
  }

  listen: Network["listen"] = (...all) => this.#network.listen(...all);

  connect: Network["connect"] = async (...all) => {
    const socket = await this.#network.connect(...all);
    const write = socket.write.bind(socket);
    let writes = 0;
    socket.write = (bytes) => {
      if (++writes !== 2 || !this.#isArmed) return write(bytes);
      this.#isArmed = false;
      const copy = bytes.slice();
      this.#send = () => write(copy);
    };
    return socket;
  };

  holdNext(): void {
    this.#isArmed = true;
  }

  release(): void {
    this.#send?.();
  }
}

/** Waits until a request to the lone n1 is held back, and then founds the cluster. */
async function found(cluster: KvCluster, network: HoldingNetwork, leader: string): Promise<void> {
  await cluster.until("the handshake is over", () => network.isHolding);
  await Promise.all([cluster.start("n2"), cluster.start("n3")]);
  await new MembersClient(cluster.addresses, cluster.platform("operator")).lead(leader);
}

Deno.test("late founding: a MembersClient takes the new cluster for its own", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation, { onEvent() {} });
  await simulation.run(async () => {
    await cluster.start("n1");
    const network = new HoldingNetwork(cluster.platform().network);
    const problems: string[] = [];
    const onWaiting = (problem: string) => problems.push(problem);
    const members = new MembersClient([cluster.address("n1")], { ...cluster.platform(), network, onWaiting });
    network.holdNext();
    const first = members.list();
    await found(cluster, network, "n1");
    assertEquals(problems, [], "The request must not have timed out");
    network.release();

    const { clusterId } = cluster.server("n1").status();
    assertEquals([(await first).clusterId, (await members.list()).clusterId], [clusterId, clusterId]);
  });
});

for (const [role, leader] of [["leader", "n1"], ["follower", "n2"]] as const) {
  Deno.test(`late founding: a Clerk takes no snapshot from the ${role} of a replacement`, async () => {
    using simulation = new Simulation({ seed: 1 });
    const cluster = new KvCluster(simulation, { onEvent() {} });
    await simulation.run(async () => {
      await cluster.startAll();
      const network = new HoldingNetwork(cluster.platform().network);
      await using clerk = new Clerk(cluster.addresses, { ...cluster.platform(), network });
      await clerk.put("color", "own");
      for (const id of cluster.ids) {
        cluster.kill(id);
        simulation.process(id).disk.restore("/data", new Map());
      }
      await cluster.start("n1");
      network.holdNext();
      const refused = assertRejects(() => Array.fromAsync(clerk.snapshot()), ClerkError);
      await found(cluster, network, leader);
      await cluster.client("other").put("color", "foreign");
      network.release();
      assertEquals((await refused).code, "replaced");
    });
  });
}

Deno.test("late founding: a waiting join accepts a group that has been recovered meanwhile", () =>
  inWorld({ groups: [1, 2], shardCount: 2 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    await controller.settled();
    await controller.leave([2]);
    await controller.settled();
    await simulation.sleep(2_000);
    const names = world.namesOf(2);
    const [first, second, survivor] = names;
    for (const name of names) world.kill(name);
    // Otherwise the group would register its new id by itself.
    const reconnect = world.cutOff(names, world.controllerNames);
    world.empty(first);
    await simulation.sleep(200);
    const joined = world.controller().join(world.groups(2), { timeoutMs: 60_000 });
    await simulation.sleep(500);

    await world.runOffline(survivor, recoverDataDirectory);
    world.empty(second);
    const options = { ...simulation.process("operator").start(), clusterName: "shard-group-2" };
    const members = new MembersClient([world.addressOf(survivor)], options);
    for (const name of [first, second]) await members.add(name, world.addressOf(name));
    await simulation.sleep(2_000);
    reconnect();
    assertEquals((await joined).kind, "changed");
  }));
