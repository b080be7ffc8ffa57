/**
 * A {@link MembersClient} reports a change as done only when the change is committed. A leader uses a configuration as
 * soon as it has appended the entry, but the next leader may not have that entry.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { type Configuration, MembersClient, MembersError, nameOf } from "../../../raft/mod.ts";
import { at, MembersWorld } from "./world.ts";

const newAddress = at(7010);

interface Case {
  /** Starts the node that the change needs, if any. `name` is a follower. */
  prepare(world: MembersWorld, name: string): Promise<void>;
  change(client: MembersClient, name: string): Promise<void>;
  /** Returns whether a configuration reflects the change. */
  isMade(configuration: Configuration, name: string): boolean;
}

const votesAtNewAddress = ({ voters, addresses }: Configuration): boolean =>
  voters.some((id) => addresses.get(id) === newAddress);

function startNew(world: MembersWorld, id: string): Promise<void> {
  return world.start("new", { id, listen: newAddress, join: Object.values(world.peers) });
}

const cases: Readonly<Record<string, Case>> = {
  add: {
    prepare: (world) => startNew(world, "n9"),
    change: (client) => client.add("n9", newAddress),
    isMade: votesAtNewAddress,
  },
  remove: {
    prepare: () => Promise.resolve(),
    change: (client, name) => client.remove(name),
    isMade: ({ addresses }, name) => ![...addresses.keys()].map(nameOf).includes(name),
  },
  replace: {
    prepare(world, name) {
      world.kill(name);
      return startNew(world, name);
    },
    change: (client, name) => client.move(name, newAddress),
    isMade: (configuration) => votesAtNewAddress(configuration) && configuration.addresses.size === 5,
  },
};

/**
 * Bootstraps five nodes with so much latency between them that a commit takes longer than the client's polling
 * interval.
 */
async function bootstrapCluster(
  world: MembersWorld,
): Promise<{ leader: string; follower: string; machines: string[] }> {
  const machines = [...world.names, "new"];
  for (const from of machines) {
    for (const to of machines) world.simulation.network.setLinkLatency(from, to, { minMs: 40, maxMs: 41 });
  }
  await world.bootstrap();
  for (const name of world.names) await world.untilMember(name);
  const leader = world.leader() ?? "";
  return { leader, follower: world.names.find((name) => name !== leader) ?? "", machines };
}

function clientOf(world: MembersWorld, timeoutMs: number): MembersClient {
  const { network, clock } = world.simulation.process("operator").start();
  return new MembersClient(Object.values(world.peers), { network, clock, timeoutMs });
}

for (const [action, { prepare, change, isMade }] of Object.entries(cases)) {
  Deno.test(`${action}: resolves only when the change is committed, even if the leader is partitioned away`, async () => {
    const world = new MembersWorld(1, 5);
    using simulation = world.simulation;
    await simulation.run(async () => {
      const { leader, follower, machines } = await bootstrapCluster(world);
      await prepare(world, follower);
      const isCommitted = change(clientOf(world, 60_000), follower).then(() =>
        machines.some((machine) => world.isSettled(machine) && isMade(world.configuration(machine), follower))
      );
      await world.until("the leader to append the change", () => isMade(world.configuration(leader), follower));
      for (const other of machines.filter((machine) => machine !== leader)) {
        simulation.network.block(leader, other, "drop");
        simulation.network.block(other, leader, "drop");
      }
      assert(await isCommitted, "the call resolved, but no node knows that the change is committed");
    });
  });
}

Deno.test("a change that cannot be committed in time has an unknown outcome", async () => {
  const world = new MembersWorld(1, 5);
  using simulation = world.simulation;
  await simulation.run(async () => {
    const { leader, follower } = await bootstrapCluster(world);
    const failure = assertRejects(() => clientOf(world, 3_000).remove(follower), MembersError);
    await world.until("the last step of the change", () => world.configuration(leader).addresses.size === 4);
    for (const other of world.names.filter((name) => name !== leader)) world.kill(other);
    assertEquals((await failure).outcome, "unknown");
  });
});

Deno.test("a leader does not use an uncommitted configuration as grounds to refuse a request", async () => {
  const world = new MembersWorld(1, 5);
  using simulation = world.simulation;
  await simulation.run(async () => {
    const { leader } = await bootstrapCluster(world);
    await startNew(world, "n9");
    const add = async (): Promise<string> => (await world.change(leader, "add", "n9", newAddress)).kind;
    assertEquals([await add(), await add()], ["done", "busy"]);
    await world.untilMember("new", 6);
    assertEquals(await add(), "refused");
  });
});
