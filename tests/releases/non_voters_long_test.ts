/** Non-voters meet the servers and the clients of release 0.4.0. */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import * as current from "../../mod.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { NonVoterWorld } from "../support/non_voter_world.ts";
import { dataDir } from "../support/simulated_cluster.ts";
import { unpackBundle } from "./bundle.ts";

function test(name: string, body: (world: NonVoterWorld, old: typeof current) => Promise<void>): void {
  Deno.test(name, async () => {
    const directory = await Deno.makeTempDir({ prefix: "balsa-non-voters-" });
    await using stack = new AsyncDisposableStack();
    stack.defer(() => Deno.remove(directory, { recursive: true }));
    const old: typeof current = await import(await unpackBundle("0.4.0", directory));
    using simulation = new Simulation({ seed: 1 });
    await simulation.run(() => body(new NonVoterWorld(simulation), old), { timeoutMs: 300_000 });
  });
}

for (const leader of ["n1", "n3"]) {
  test(`a cluster whose n3 runs 0.4.0 refuses a non-voter while ${leader} leads, and says why`, async (world, old) => {
    const platform = world.simulation.process("n3").start();
    const options = { id: "n3", listen: world.address("n3"), peers: world.peers, dataDir: "data", platform };
    await Promise.all([world.start("n1"), world.start("n2"), old.KvServer.start(options)]);
    await world.join("r1");
    const members = world.members();
    await members.lead(leader);
    const adding = members.add("r1", world.address("r1"), { voter: false });
    const { message, outcome } = await assertRejects(() => adding, current.MembersError);
    assertEquals(
      message,
      "Cannot add the non-voter r1: this operation requires all members to support version 10; " +
        "n3 runs version 9: start it with a newer Balsa",
    );
    assertEquals([outcome, await world.lastingRoles()], ["notDone", "n1 n2 n3"]);
  });
}

test("a cluster that has switched refuses a non-voter while a member is back on 0.4.0", async (world, old) => {
  await world.startAll();
  await world.join("r1");
  const members = world.members();
  await members.lead("n1");
  assertEquals(await members.finishUpgrade(), 10);
  await world.stop("n3");
  const platform = world.simulation.process("n3").start();
  await old.KvServer.start({ id: "n3", listen: world.address("n3"), peers: world.peers, dataDir, platform });
  await world.until("n3 to answer", async () => (await members.list()).members.every(({ isHeard }) => isHeard));
  const adding = members.add("r1", world.address("r1"), { voter: false });
  const { message } = await assertRejects(() => adding, current.MembersError);
  assertStringIncludes(message, "n3 runs version 9: start it with a newer Balsa");
  world.kill("n2");
  await world.client().put("k", "n3 still counts");
});

test("clients of 0.4.0 use and manage a cluster that has non-voters", async (world, old) => {
  await world.startAll();
  await world.addNonVoters("r1", "r2");
  const { network, clock, random } = world.platform("old client");
  const through = [world.address("r1")];
  await using clerk = new old.Clerk(through, { network, clock, random });
  assertEquals((await clerk.status(world.address("r1"))).peers.map(({ id }) => id), ["n1", "n2", "n3", "r2"]);
  await clerk.put("k", "v");
  assertEquals(await clerk.get("k"), "v");

  const members = new old.MembersClient(through, { network, clock });
  const roles = (await members.list()).members.map(({ role }) => role);
  assertEquals(roles, ["voter", "voter", "voter", "learner", "learner"]);
  assertEquals((await members.upgradeStatus()).members.length, 5);
  await members.lead("n2");
  await members.remove("r2");
  await members.remove("n3");
  await members.add("n3", world.address("n3"));
  const moving = members.move("r1", world.address("r2"));
  assertStringIncludes((await assertRejects(() => moving, old.MembersError)).message, "use a newer Balsa to move it");
  assertEquals([world.leader(), await world.lastingRoles()], ["n2", "n1 n2 n3 r1!"]);
});
