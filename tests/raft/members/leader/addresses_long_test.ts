/**
 * Members that move to new addresses: they identify themselves by their ids, and the leader records the new addresses.
 * No operator is needed, and the quorum does not change.
 *
 * @module
 */
import { assertEquals, assertNotEquals } from "@std/assert";
import { nameOf } from "../../../../raft/mod.ts";
import type { Socket } from "../../../../raft/testing/mod.ts";
import { at, type Flags, MembersWorld } from "../world.ts";

/** Waits until every node's configuration has exactly these addresses, which are keyed by node name. */
async function untilAt(world: MembersWorld, addresses: Readonly<Record<string, string>>, what: string): Promise<void> {
  const wanted = Object.entries(addresses).map((row) => row.join(" ")).sort().join();
  for (const id of world.names) {
    await world.until(`${id} to know that ${what}`, () => {
      if (world.status(id) === null) return false;
      const rows = [...world.configuration(id).addresses].map(([member, address]) => `${nameOf(member)} ${address}`);
      return rows.sort().join() === wanted;
    });
  }
}

/** Restarts all nodes, each with flags that list the new addresses of all nodes. */
async function moveAll(world: MembersWorld, addresses: Readonly<Record<string, string>>): Promise<void> {
  for (const id of world.names) world.kill(id);
  await Promise.all(world.names.map((id) => world.start(id, world.flagsWith(id, addresses))));
}

/** Returns the addresses of the initial nodes after they have moved `moves` times. */
function addressesAfter(moves: number): Readonly<Record<string, string>> {
  return { n1: at(7001 + 10 * moves), n2: at(7002 + 10 * moves), n3: at(7003 + 10 * moves) };
}

Deno.test("the cluster keeps working when all nodes restart at new addresses, and when they move back", async () => {
  for (let seed = 1; seed <= 5; seed++) {
    const world = new MembersWorld(seed);
    await world.simulation.run(async () => {
      await world.bootstrap();
      let expected = await world.append(0, 5);
      const members = world.configuration("n1").voters;
      for (const [round, moves] of [1, 0, 2, 1, 0].entries()) {
        const addresses = addressesAfter(moves);
        await moveAll(world, addresses);
        await world.until("a leader", () => world.leader() !== null, 5_000);
        expected += await world.append(10 * (round + 1), 3);
        await untilAt(world, addresses, `all have moved, round ${round} of seed ${seed}`);
        assertEquals(await world.values("log"), world.names.map(() => expected));
      }
      assertEquals(world.configuration("n1").voters, members, "the voters are unchanged");
    });
  }
});

Deno.test("nodes that swap addresses find each other", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    await world.bootstrap();
    let expected = await world.append(0, 5);
    const { n1 = "", n2 = "", n3 = "" } = world.peers;
    const rotated = { n1: n2, n2: n3, n3: n1 };
    await moveAll(world, rotated);
    await world.until("a leader", () => world.leader() !== null, 10_000);
    expected += await world.append(10, 3);
    assertEquals(await world.values("log"), world.names.map(() => expected));
    await untilAt(world, rotated, "all have moved");
  });
});

for (const victimLeads of [false, true]) {
  Deno.test(`a ${victimLeads ? "leader" : "follower"} can move while the other nodes keep their old flags`, async () => {
    for (let seed = 1; seed <= 5; seed++) {
      const world = new MembersWorld(seed);
      await world.simulation.run(async () => {
        await world.bootstrap();
        let expected = await world.append(0, 5);
        const leader = world.leader() ?? "";
        const victim = victimLeads ? leader : world.names.find((id) => id !== leader) ?? "";
        const others = world.names.filter((id) => id !== victim);
        world.kill(victim);
        await world.start(victim, world.flagsWith(victim, { [victim]: at(7009) }));
        const addresses = { ...world.peers, [victim]: at(7009) };
        await untilAt(world, addresses, `${victim} has moved, seed ${seed}`);
        expected += await world.append(10, 3);
        // Restarting with old flags does not bring back the old address.
        for (const id of others) world.kill(id);
        await Promise.all(others.map((id) => world.start(id)));
        expected += await world.append(20, 3);
        // Clients that know only the other nodes can find the moved node once it has become the leader.
        let answer = await world.change(world.leader() ?? "", "lead", victim);
        // A newly elected leader has not heard from all members yet.
        while (answer.kind === "busy") {
          await world.simulation.sleep(50);
          answer = await world.change(world.leader() ?? "", "lead", victim);
        }
        assertEquals(answer.kind, "done");
        await using clerk = world.clerk(others);
        await clerk.append("log", "30 ", { timeoutMs: 10_000 });
        expected += "30 ";
        assertEquals(await world.values("log"), world.names.map(() => expected), `seed ${seed}`);
      });
    }
  });
}

Deno.test("after all other nodes have moved, clients find the leader through a node started with --join", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    await world.bootstrap();
    await world.start("n4", { id: "n4", listen: at(7004), join: Object.values(world.peers) });
    assertEquals((await world.change(world.leader() ?? "", "add", "n4", at(7004))).kind, "done");
    await world.untilMember("n4", 4);
    await moveAll(world, addressesAfter(1));
    await world.until("a leader", () => world.leader() !== null);
    assertNotEquals(world.leader(), "n4");
    await using clerk = world.clerk(["n4"]);
    await clerk.put("color", "blue", { timeoutMs: 10_000 });
  });
});

Deno.test("the leader learns the new address of a learner that moves before it is promoted", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    await world.bootstrap();
    const join = Object.values(world.peers);
    await world.start("n4", { id: "n4", listen: at(7004), join });
    const leader = world.leader() ?? "";
    const added = world.change(leader, "add", "n4", at(7004));
    await world.until("n4 to be in its cluster", () => (world.status("n4")?.clusterId ?? "") !== "");
    assertEquals(world.configuration(leader).learners.map(nameOf), ["n4"]);
    world.kill("n4");
    await added.catch(() => {});
    await world.start("n4", { id: "n4", listen: at(7009), join });
    await world.untilMember("n4", 4);
    await untilAt(world, { ...world.peers, n4: at(7009) }, "n4 has moved");
  });
});

Deno.test("an address that a member announces is not recorded unless the member is reachable there", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    await world.bootstrap();
    const wrong: Flags = { ...world.flagsWith("n3", { n3: at(7009) }), listen: world.peers.n3 ?? "" };
    world.kill("n3");
    await world.start("n3", wrong);
    for (const leader of ["n1", "n3"]) {
      await world.untilCaughtUp("n3");
      await world.simulation.sleep(1_000);
      assertEquals((await world.change(world.leader() ?? "", "lead", leader)).kind, "done");
      await world.simulation.sleep(5_000);
      assertEquals([...world.configuration("n1").addresses.values()].sort(), Object.values(world.peers));
    }
    const expected = await world.append(0, 5);
    assertEquals(await world.values("log"), world.names.map(() => expected));
  });
});

/** Runs a TCP proxy from one address to another, on a separate machine. */
async function forward(world: MembersWorld, from: string, to: string): Promise<void> {
  const { network } = world.simulation.process(`proxy ${from}`).start();
  await network.listen(from, (inner) => {
    const early: Uint8Array[] = [];
    let outer: Socket | null = null;
    inner.start({
      data: (bytes) => outer === null ? void early.push(bytes.slice()) : outer.write(bytes.slice()),
      closed: (reason) => outer?.close(reason, { flush: true }),
    });
    network.connect(to).then((socket) => {
      outer = socket;
      socket.start({
        data: (bytes) => inner.write(bytes.slice()),
        closed: (reason) => inner.close(reason, { flush: true }),
      });
      for (const bytes of early) socket.write(bytes);
    }, (error) => inner.close(String(error)));
  });
}

Deno.test("a node that lost its data rejoins even if the nodes reach each other only through proxies", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    const proxies = addressesAfter(5);
    for (const id of world.names) await forward(world, proxies[id] ?? "", world.peers[id] ?? "");
    const start = (id: string) => world.start(id, world.flagsWith(id, { ...proxies, [id]: world.peers[id] ?? "" }));
    await Promise.all(world.names.map(start));
    let expected = await world.append(0, 5);
    const victim = world.names.find((id) => id !== world.leader()) ?? "";
    const former = world.status(victim)?.memberId;
    world.kill(victim);
    world.empty(victim);
    await start(victim);
    await world.untilMember(victim);
    expected += await world.append(5, 5);
    assertNotEquals(world.status(victim)?.memberId, former);
    assertEquals(await world.values("log"), world.names.map(() => expected));
    const rows = [...world.configuration("n1").addresses.values()].sort();
    assertEquals(
      rows,
      Object.values(world.peers),
      "the proxy addresses in a node's flags are not recorded in the configuration",
    );
  });
});

Deno.test("a node uses the address that a peer announces if the peer's address in --peers is unreachable", async () => {
  const world = new MembersWorld(7);
  await world.simulation.run(async () => {
    await world.bootstrap();
    const leader = world.leader() ?? "";
    const victim = world.names.find((id) => id !== leader) ?? "";
    world.kill(victim);
    // The victim's --peers get a wrong address for the leader. That address was never in the configuration, so the
    // victim could mistake it for the address of a proxy.
    await world.start(victim, world.flagsWith(victim, { ...world.peers, [leader]: addressesAfter(5)[leader] ?? "" }));
    const others = world.names.filter((id) => id !== victim && id !== leader);
    for (const other of others) world.kill(other);
    // The two remaining nodes are a majority, provided that the victim can reply to the leader.
    const expected = await world.append(0, 3);
    assertEquals(await world.values("log", [leader, victim]), [expected, expected]);
  });
});
