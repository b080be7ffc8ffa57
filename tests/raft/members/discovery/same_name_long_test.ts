/**
 * Tests with several nodes named n2: the member itself, a new node at the member's address, a new node that an operator
 * starts at another address, and a clone. Only one of them counts as n2 at any time.
 *
 * @module
 */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { FileStorage } from "../../../../raft/storage/file_storage.ts";
import { at, type Flags, MembersWorld } from "../world.ts";
import { dataDir } from "../../../support/simulated_cluster.ts";

const elsewhere = at(7009);
const spare = "n2 new";

/** Returns the flags of a node named n2 that listens at `listen`. */
function flagsAt(world: MembersWorld, listen: string): Flags {
  return world.flagsWith("n2", { n2: listen });
}

/** Starts a cluster that n2 does not lead, and returns its leader and the member id of n2. */
async function bootstrapWithFollowerN2(
  world: MembersWorld,
): Promise<{ readonly leader: string; readonly former: string }> {
  await world.bootstrap();
  await world.append(0, 5);
  if (world.leader() === "n2") assertEquals((await world.change("n2", "lead", "n1")).kind, "done");
  return { leader: world.leader() ?? "", former: world.status("n2")?.memberId ?? "" };
}

Deno.test("a member that returns before it is replaced keeps its place, and the learner is removed", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    const { leader, former } = await bootstrapWithFollowerN2(world);
    world.kill("n2");
    await world.start(spare, flagsAt(world, world.peers.n2 ?? ""));
    await world.until("a learner in its place", () => world.configuration(leader).learners.length === 1);
    world.kill(spare);
    await world.start("n2");
    await world.until("the learner to leave", () => world.configuration(leader).learners.length === 0);
    await world.simulation.sleep(3_000);
    assertEquals(world.configuration(leader).voters.includes(former), true);
    await world.untilMember("n2");
  });
});

Deno.test("a node that was replaced regains its place when its replacement is gone", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    const { former } = await bootstrapWithFollowerN2(world);
    world.kill("n2");
    await world.start(spare, flagsAt(world, world.peers.n2 ?? ""));
    await world.untilMember(spare);
    const expected = "0 1 2 3 4 " + await world.append(5, 3);
    world.kill(spare);
    await world.start("n2");
    await world.untilMember("n2");
    assertEquals(world.status("n2")?.memberId, former);
    assertEquals(await world.values("log"), world.names.map(() => expected));
  });
});

Deno.test("a new node with the same name at another address does not take the place of a member that reboots", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    const { leader, former } = await bootstrapWithFollowerN2(world);
    world.kill("n2");
    await world.start(spare, flagsAt(world, elsewhere));
    await world.simulation.sleep(5_000);
    assertStringIncludes(
      world.status(spare)?.waiting ?? "",
      `has n2 at ${world.peers.n2}; if this is its new address, run: balsa member move n2 ${elsewhere}`,
    );
    const { voters, learners } = world.configuration(leader);
    assertEquals([voters.includes(former), learners], [true, []]);
    await world.start("n2");
    await world.untilMember("n2");
  });
});

for (const isOldUp of [true, false]) {
  const old = isOldUp ? "runs" : "is down and a third node is at its address";
  Deno.test(`an operator can move n2 to a new node while the old node ${old}`, async () => {
    for (let seed = 1; seed <= 5; seed++) {
      const world = new MembersWorld(seed);
      await world.simulation.run(async () => {
        const { leader, former } = await bootstrapWithFollowerN2(world);
        if (!isOldUp) {
          world.kill("n2");
          await world.start("n2 third", flagsAt(world, world.peers.n2 ?? ""));
        }
        await world.start(spare, flagsAt(world, elsewhere));
        await world.until("it to wait", () => world.status(spare)?.state === "waiting");
        const moved = async () => (await world.change(leader, "move", "n2", elsewhere)).kind;
        while (await moved() !== "done") await world.simulation.sleep(50);
        await world.untilMember(spare);
        await world.simulation.sleep(3_000);
        const { voters, learners, addresses } = world.configuration(leader);
        const id = world.status(spare)?.memberId ?? "";
        assertEquals([voters.length, learners, addresses.get(id)], [3, [], elsewhere], `seed ${seed}`);
        if (!isOldUp) {
          world.kill("n2 third");
          await world.start("n2");
        }
        // The old node learns that it was replaced, waits, and keeps its files.
        await world.until("the old one to wait", () => world.status("n2")?.state === "waiting");
        assertStringIncludes(world.status("n2")?.waiting ?? "", `has n2 at ${elsewhere}`);
        assertEquals(world.status("n2")?.memberId, former);
        const expected = "0 1 2 3 4 " + await world.append(5, 3);
        assertEquals(await world.values("log", ["n1", spare, "n3"]), [expected, expected, expected]);
      });
    }
  });
}

Deno.test("a leader whose own address in --peers is wrong can be moved to a node with an empty directory", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    await world.bootstrap();
    world.kill("n2");
    await world.start("n2", { ...flagsAt(world, at(7999)), listen: world.peers.n2 ?? "" });
    await world.untilCaughtUp("n2");
    const lead = async () => (await world.change(world.leader() ?? "", "lead", "n2")).kind;
    while (await lead() !== "done") await world.simulation.sleep(50);
    await world.start(spare, flagsAt(world, elsewhere));
    assertEquals((await world.change("n2", "move", "n2", elsewhere)).kind, "done");
    await world.untilMember(spare);
    await world.until("the old one to wait", () => world.status("n2")?.state === "waiting");
    const expected = await world.append(0, 3);
    assertEquals(await world.values("log", ["n1", spare, "n3"]), [expected, expected, expected]);
  });
});

Deno.test("if two processes have the same member id, the nodes that hear from both refuse the second process", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    const { leader, former } = await bootstrapWithFollowerN2(world);
    // While n2 is still running, an operator copies its directory to another machine, and declares the copy to be the
    // newest state of n2 (`balsa disk adopt`).
    const { disk } = world.simulation.process(spare);
    disk.restore(dataDir, world.image("n2"), true);
    await adopt(world, spare);
    await world.start(spare, flagsAt(world, elsewhere));
    await world.simulation.sleep(5_000);
    assertEquals([world.status(spare)?.memberId, world.status(spare)?.leader], [former, null]);
    const message = `n2 is already running at ${world.peers.n2}; stop one of the two processes`;
    assert(
      world.reports.some((line) => line.startsWith(`${spare}: `) && line.includes(message)),
      world.reports.join("\n"),
    );
    assertEquals(world.configuration(leader).addresses.get(former), world.peers.n2);
    const expected = "0 1 2 3 4 " + await world.append(5, 3);
    assertEquals(await world.values("log"), world.names.map(() => expected));
  });
});

/** Does the same as `balsa disk adopt`. */
async function adopt(world: MembersWorld, machine: string): Promise<void> {
  const { fileSystem, clock } = world.simulation.process(machine).start();
  const storage = await FileStorage.open({
    fileSystem: fileSystem(dataDir),
    clock,
    clusterName: "balsa",
    newMemberId: "n2#unused",
    acceptsCopy: true,
  });
  await storage[Symbol.asyncDispose]();
  world.kill(machine, "process");
}
