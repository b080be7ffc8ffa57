/**
 * A node that an operator has removed from a cluster waits and serves no requests. A node cannot be removed if the
 * remaining nodes would have no quorum.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { NotDoneError } from "../../../../raft/mod.ts";
import { testLayer } from "../../../support/layers.ts";
import { MembersWorld } from "../world.ts";
import { slow } from "../../../support/slow.ts";

/** Checks that a node answers no stale read. */
async function refusesStaleReads(world: MembersWorld, id: string): Promise<void> {
  const error = await assertRejects(() => world.staleValue(id, "color"), NotDoneError);
  assertEquals(error.reason, "notCaughtUp");
}

/** Removes a member as an operator's client does, following redirects and retrying. */
async function remove(world: MembersWorld, name: string): Promise<void> {
  for (;;) {
    const answer = await world.change(world.leader() ?? "", "remove", name);
    if (answer.kind === "done") return;
    assert(answer.kind === "busy" || (answer.kind === "refused" && answer.leader !== ""), JSON.stringify(answer));
    await world.until("a leader", () => world.leader() !== null);
  }
}

for (const victimLeads of [false, true]) {
  slow.test(`a removed ${victimLeads ? "leader" : "follower"} waits, reports why and refuses stale reads, even after a restart`, async () => {
    for (let seed = 1; seed <= 5; seed++) {
      const world = new MembersWorld(seed);
      await world.simulation.run(async () => {
        await world.bootstrap();
        await using clerk = world.clerk();
        await clerk.put("color", "blue");
        const leader = world.leader() ?? "";
        const victim = victimLeads ? leader : world.names.find((id) => id !== leader) ?? "";
        await world.untilCaughtUp(victim);
        assertEquals(await world.staleValue(victim, "color"), "blue");
        await remove(world, victim);
        await clerk.put("color", "green");
        const waits = () => world.until(`${victim} to wait`, () => world.status(victim)?.state === "waiting", 5_000);
        await waits();
        const others = world.names.filter((id) => id !== victim);
        const waiting =
          `${victim} waits: cluster balsa (${others.join(", ")}) does not know ${victim}; run: balsa member ` +
          `add ${victim} ${world.peers[victim]} --servers ${others.map((id) => world.peers[id]).join()} ` +
          "(in a program: MembersClient.add)";
        assertEquals(world.status(victim)?.waiting, waiting);
        await refusesStaleReads(world, victim);
        world.kill(victim);
        await world.start(victim);
        await refusesStaleReads(world, victim);
        await waits();
        assertEquals(world.status(victim)?.waiting, waiting);
        // The command in the node's message adds the node back with its old directory.
        assertEquals((await world.change(world.leader() ?? "", "add", victim, world.peers[victim])).kind, "done");
        await world.untilMember(victim);
        await world.until(`${victim} to serve`, () => world.status(victim)?.waiting === "");
        assertEquals(await world.staleValue(victim, "color"), "green", `seed ${seed}`);
      });
    }
  });
}

Deno.test("a removed node refuses stale reads even while the others are down", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    await world.bootstrap();
    await using clerk = world.clerk();
    await clerk.put("color", "blue");
    const victim = world.names.find((id) => id !== world.leader()) ?? "";
    await remove(world, victim);
    await world.until(`${victim} to wait`, () => world.status(victim)?.state === "waiting");
    for (const id of world.names) if (id !== victim) world.kill(id);
    for (let second = 0; second < 5; second++) {
      await world.simulation.sleep(1_000);
      assertEquals(world.status(victim)?.state, "waiting");
    }
    await refusesStaleReads(world, victim);
  });
});

Deno.test("a removal is refused if no majority of the remaining voters is connected", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    await world.bootstrap();
    const leader = world.leader() ?? "";
    const [down = "", other = ""] = world.names.filter((id) => id !== leader);
    world.kill(down);
    await world.simulation.sleep(1_000);
    const answer = await world.change(leader, "remove", other);
    assertStringIncludes(
      JSON.stringify(answer),
      `too few voters would be left for a quorum: ${down} does not answer`,
    );
    assertEquals(world.configuration(leader).voters.length, 3);
    await remove(world, down);
    await world.until("two voters", () => world.configuration(leader).voters.length === 2);
    await world.append(0, 3);
    await remove(world, other);
    await world.until("one voter", () => world.configuration(leader).voters.length === 1);
    await world.append(3, 3);
    assertMatch(JSON.stringify(await world.change(leader, "remove", leader)), /is the last voter/);
  });
});

Deno.test("a new leader asks for a retry only while a silent voter may still answer", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    await world.bootstrap();
    world.kill(world.leader() ?? "");
    await world.until("a new leader", () => world.leader() !== null);
    const leader = world.leader() ?? "";
    const follower = world.names.find((id) => id !== leader && world.status(id) !== null) ?? "";
    const replyToRemoval = async (name: string): Promise<string> => (await world.change(leader, "remove", name)).kind;
    assertEquals(await replyToRemoval("n9"), "refused");
    assertEquals(await replyToRemoval(follower), "busy");
    await world.simulation.sleep(1_000);
    assertEquals(await replyToRemoval(follower), "refused");
  });
});

Deno.test("a removed node that restarts with an empty directory waits until an operator adds it again", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    await world.bootstrap();
    const victim = world.names.find((id) => id !== world.leader()) ?? "";
    await remove(world, victim);
    world.kill(victim);
    world.empty(victim);
    await world.start(victim);
    await world.simulation.sleep(5_000);
    assertStringIncludes(world.status(victim)?.waiting ?? "", `run: balsa member add ${victim} ${world.peers[victim]}`);
    assertEquals(world.configuration(world.leader() ?? "").voters.length, 2);
    assertEquals((await world.change(world.leader() ?? "", "add", victim, world.peers[victim])).kind, "done");
    await world.untilMember(victim);
  });
});

testLayer("RaftServer", "a node is removed only once its leader confirms it", { onEvent() {} }, async (context) => {
  const { cluster, simulation, leader } = context;
  const victim = context.followers[0]!;
  simulation.network.block(victim.options.id, leader.options.id, "reset");
  await cluster.client().remove(victim.options.id);
  await cluster.until("a follower's report", () => victim.status().waiting !== "");
  assertEquals(victim.status().isRemoved, false);
  simulation.network.heal();
  await cluster.until("the leader's report", () => victim.status().isRemoved === true);
  await cluster.client().add(victim.options.id, victim.options.listen);
  assertEquals(victim.status().isRemoved, false);
});
