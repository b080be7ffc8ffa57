/**
 * A follower's disk acknowledges writes, but a power failure then erases them without a trace. The leader sends the
 * follower the last index that the follower acknowledged. The follower's log ends before that index, so the follower
 * detects the loss and stops.
 *
 * After an operator empties the node's directory, the node rejoins.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertNotEquals, assertStringIncludes } from "@std/assert";
import { LostDataError } from "../../../../raft/mod.ts";
import { MembersWorld } from "../world.ts";
import { dataDir } from "../../../support/simulated_cluster.ts";

/**
 * Starts a cluster of three, and returns the leader, the follower whose disk will lose writes, and the other follower.
 */
async function assignRoles(world: MembersWorld): Promise<{ leader: string; victim: string; other: string }> {
  await world.bootstrap();
  const leader = world.leader() ?? "";
  const [victim = "", other = ""] = world.names.filter((id) => id !== leader);
  return { leader, victim, other };
}

/** Waits until a node has stopped because its directory lacks data, and checks that the error gives the next step. */
async function untilStopped(world: MembersWorld, id: string): Promise<void> {
  await world.until(`${id} to stop`, () => world.failures.has(id));
  const error = world.failures.get(id);
  assert(error instanceof LostDataError, `${error}`);
  assertMatch(
    error.message,
    /its data directory lacks data that it has acknowledged \(n\d#\w+ knows that entry \d+ was acknowledged, but the log/,
  );
  assertStringIncludes(error.message, `\`mv DIR DIR.old\`. Start ${id} with an empty directory`);
}

Deno.test("a follower that has lost acknowledged entries stops, and rejoins once its directory is emptied", async () => {
  for (let seed = 1; seed <= 10; seed++) {
    const world = new MembersWorld(seed);
    await world.simulation.run(async () => {
      const { leader, victim } = await assignRoles(world);
      let expected = await world.append(0, 5);
      await world.untilCaughtUp(victim);
      const former = world.status(victim)?.memberId ?? "";
      const before = world.image(victim);
      expected += await world.append(5, 1 + seed % 3);
      await world.untilCaughtUp(victim);
      world.kill(victim);
      world.simulation.process(victim).disk.restore(dataDir, before);
      await world.start(victim);
      await untilStopped(world, victim);
      // If a supervisor restarts the node, the node stops again with the same error.
      await world.start(victim);
      await untilStopped(world, victim);
      expected += await world.append(10, 5);
      world.empty(victim);
      await world.start(victim);
      await world.untilMember(victim);
      assertEquals(world.leader(), leader, `seed ${seed}`);
      assertNotEquals(world.status(victim)?.memberId, former, `seed ${seed}`);
      assertEquals(await world.values("log"), world.names.map(() => expected), `seed ${seed}`);
    }, { timeoutMs: 600_000 });
  }
});

Deno.test("a node that lost entries and then got an empty directory does not help to elect a candidate that lacks those entries", async () => {
  for (let seed = 1; seed <= 10; seed++) {
    const world = new MembersWorld(seed);
    await world.simulation.run(async () => {
      const { leader, victim, other } = await assignRoles(world);
      let expected = await world.append(0, 5);
      await world.untilCaughtUp(victim);
      const before = world.image(victim);
      // Only the leader and the victim get the next entries.
      world.kill(other);
      expected += await world.append(5, 3);
      // Restart the victim within an election timeout. Otherwise the leader would lose its quorum and forget the index
      // that the victim acknowledged, and the victim could not detect its loss.
      world.kill(victim, "process");
      world.simulation.process(victim).disk.restore(dataDir, before);
      await world.start(victim);
      await untilStopped(world, victim);
      world.kill(leader);
      world.empty(victim);
      await Promise.all([world.start(other), world.start(victim)]);
      await world.hasNoLeaderFor(10_000);
      await world.start(leader);
      expected += await world.append(10, 5);
      await world.untilMember(victim);
      assertEquals(await world.values("log"), world.names.map(() => expected), `seed ${seed}`);
    }, { timeoutMs: 600_000 });
  }
});

Deno.test("a voter whose disk has lost everything but its member id also stops, and does not vote", async () => {
  for (const victim of ["n1", "n2"]) {
    const world = new MembersWorld(1);
    await world.simulation.run(async () => {
      await world.start(victim);
      await world.until("a new directory", () => world.status(victim)?.state === "waiting");
      const before = world.image(victim);
      world.kill(victim);
      await world.bootstrap();
      const expected = await world.append(0, 5);
      for (const id of world.names) world.kill(id);
      world.simulation.process(victim).disk.restore(dataDir, before);
      await world.startAll();
      await world.until(`${victim} to stop`, () => world.failures.has(victim));
      assertMatch(
        world.failures.get(victim)?.message ?? "",
        /\(n\d knows it as a voter, but the directory is empty\)\. If the cluster/,
      );
      world.empty(victim);
      await world.start(victim);
      await world.untilMember(victim);
      assertEquals(await world.values("log"), world.names.map(() => expected));
    });
  }
});
