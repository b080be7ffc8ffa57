/** A group is recovered from a server that has missed part of a move, and its former majority may return. */
import { assert, assertEquals } from "@std/assert";
import { adoptDataDirectory, recoverDataDirectory } from "../../../../raft/rsm/admin/disk.ts";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import type { ShardedWorld } from "../../../support/sharded_world.ts";
import { inWorld, numberOf } from "../in_world.ts";
import { leaveEvenLast } from "../../../support/last_group.ts";

/** Fails the simulation as soon as the open leaders of two clusters execute commands for the only shard. */
function forbidTwoOwners(world: ShardedWorld, simulation: Simulation): Disposable {
  let isRunning = true;
  void (async () => {
    while (isRunning) {
      // The key statistics cover the served shards, including those that are leaving.
      const owners = world.servers.filter((server) => server.groupStatus().isServing && server.status().keys > 0);
      if (new Set(owners.map((server) => server.groupStatus().clusterId)).size > 1) {
        simulation.scheduler.fail(new Error(`${owners.map(({ id }) => id).join(" and ")} serve the shard`));
      }
      await simulation.sleep(5);
    }
  })();
  return { [Symbol.dispose]: () => isRunning = false };
}

async function until(simulation: Simulation, isMet: () => boolean): Promise<void> {
  while (!isMet()) await simulation.sleep(1);
}

/** The stages of a move from group 1 to group 2. */
const stages = ["planned", "assigned", "half sent", "finished"] as const;

for (const group of [1, 2]) {
  for (const [at, lastSeen] of stages.slice(0, -1).entries()) {
    for (const lostAt of stages.slice(Math.max(1, at))) {
      const role = group === 1 ? "sender" : "receiver";
      Deno.test(`the ${role} of a move that is ${lostAt} is recovered from a server that saw it ${lastSeen}`, () =>
        inWorld({ groups: [1, 2], shardCount: 1, chunkBytes: 64 }, async (world, simulation) => {
          const [controller, clerk] = [world.controller(), world.clerk()];
          const joined = numberOf(await controller.join(world.groups(1, 2)));
          await clerk.put("key", "old");
          await world.settled(joined, [1, 2]);
          using _check = forbidTwoOwners(world, simulation);
          const survivor = world.namesOf(group).find((name) => name !== world.leaderOf(group)) ?? "";
          const majority = world.namesOf(group).filter((name) => name !== survivor);
          const statusOf = (name = "") => world.server(name)?.groupStatus();
          const nextToken = async (name: string): Promise<number> => {
            const result = await clerk.acquireLock(name, 60_000);
            assert(result.kind === "acquired");
            return result.token;
          };

          const reunite = world.separate([1, 2]);
          let token = 0;
          const reach = {
            planned: () => until(simulation, () => world.isWhole(group)),
            async assigned() {
              const number = numberOf(await controller.move(0, 2));
              await until(simulation, () => world.servers.every((server) => server.groupStatus().number === number));
            },
            async "half sent"() {
              // A survivor that misses this write has a shorter copy than what the receiver has fetched.
              await clerk.put("padding", "x".repeat(2_000));
              token = await nextToken("leaving");
              reunite();
              await until(simulation, () => (statusOf(world.leaderOf(2))?.shards[0]?.bytes ?? 0) > 1_000);
            },
            async finished() {
              await until(simulation, () => world.servers.every(({ id }) => world.isAtRest(id, joined + 1)));
              token = await nextToken("arrived");
            },
          };
          for (const stage of stages.slice(0, stages.indexOf(lostAt) + 1)) {
            await reach[stage]();
            if (stage === lastSeen) world.kill(survivor);
          }
          for (const name of majority) world.kill(name);
          await world.runOffline(survivor, recoverDataDirectory);
          await until(simulation, () => statusOf(survivor)?.isServing === true);

          // The former majority reaches everybody except the survivor, which would make it wait.
          world.cutOff([survivor], majority);
          for (const name of majority) world.start(name);
          reunite();
          await until(simulation, () => majority.some((name) => statusOf(name)?.problem.includes("has taken over")));
          await controller.settled();
          // If the receiver has lost the arrival, and the sender has dropped its copy, no server has the data.
          const kept = group === 2 && lostAt === "finished" ? "" : "old";
          assertEquals(await clerk.get("key"), kept);
          assert(await nextToken("recovered") > token, "a fencing token was issued again");
          await clerk.append("key", " new");
          await until(simulation, () => statusOf(group === 1 ? survivor : world.leaderOf(1))?.shards.length === 0);

          world.kill(survivor);
          world.start(survivor);
          await controller.settled(numberOf(await leaveEvenLast(controller, [2])));
          await controller.passedOn(2);
          assertEquals(await world.clerk().get("key"), `${kept} new`);
          assertEquals((await world.saveShards()).offsets.size, 1);
        }));
    }
  }
}

Deno.test("an adopted group serves, cannot be given up, and rejoins after it was the last to leave", () =>
  inWorld({ groups: [1], servers: 1, shardCount: 1 }, async (world) => {
    const [controller, clerk] = [world.controller(), world.clerk()];
    await controller.join(world.groups(1));
    await clerk.put("key", "a");
    await world.runOffline("g1-1", adoptDataDirectory);
    await clerk.append("key", "b");
    assertEquals((await controller.giveUp(1)).kind, "livingGroup");
    await world.settled(numberOf(await leaveEvenLast(controller, [1])), [1]);
    await world.runOffline("g1-1", adoptDataDirectory);
    await controller.settled(numberOf(await controller.join(world.groups(1))));
    assertEquals(await clerk.get("key"), "ab");
  }));

Deno.test("a second recovery, from another server of the former cluster, takes over from the first", () =>
  inWorld({ groups: [1], shardCount: 1 }, async (world, simulation) => {
    await world.controller().join(world.groups(1));
    await world.clerk().put("key", "a");
    await until(simulation, () => world.isWhole(1));
    for (const name of world.namesOf(1)) world.kill(name);
    world.cutOff(["g1-1"], ["g1-2"]);
    for (const name of ["g1-1", "g1-2"]) {
      await world.runOffline(name, recoverDataDirectory);
      await until(simulation, () => world.server(name)?.groupStatus().isServing === true);
    }
    await until(simulation, () => world.server("g1-1")?.groupStatus().isServing === false);
    assertEquals(await world.clerk().get("key"), "a");
  }));

for (const trips of [1, 2]) {
  Deno.test(`a survivor keeps its data of a shard that left and returned without it (round trips: ${trips})`, () =>
    inWorld({ groups: [1, 2], shardCount: 1 }, async (world, simulation) => {
      const [controller, clerk] = [world.controller(), world.clerk()];
      await controller.join(world.groups(1, 2));
      await clerk.put("key", "old");
      await until(simulation, () => world.isWhole(1));
      world.kill("g1-1");
      for (let move = 0; move < 2 * trips; move++) {
        const number = numberOf(await controller.move(0, 2 - move % 2));
        await until(simulation, () => world.servers.every(({ id }) => world.isAtRest(id, number)));
      }
      const lost = await clerk.acquireLock("lost", 60_000);
      for (const name of world.namesOf(1)) world.kill(name);
      await world.runOffline("g1-1", recoverDataDirectory);
      assertEquals(await world.clerk().get("key"), "old");
      const next = await world.clerk().acquireLock("next", 60_000);
      assert(lost.kind === "acquired" && next.kind === "acquired" && next.token > lost.token);
      assertEquals(world.server("g1-1")?.groupStatus().shards.map(({ state }) => state), ["serving"]);
    }));
}

for (const asksServers of [true, false]) {
  Deno.test(`a former leader that was never stopped closes after a recovery (asksServers: ${asksServers})`, () =>
    inWorld({ groups: [1], shardCount: 1 }, async (world, simulation) => {
      await world.controller().join(world.groups(1), { asksServers });
      await world.clerk().put("key", "a");
      await until(simulation, () => world.isWhole(1));
      const leader = world.leaderOf(1) ?? "";
      const [survivor = "", other = ""] = world.namesOf(1).filter((name) => name !== leader);
      const statusOf = (name: string) => world.server(name)?.groupStatus();
      world.cutOff([survivor], [leader, other]);
      await world.runOffline(survivor, recoverDataDirectory);
      await until(simulation, () => statusOf(survivor)?.isServing === true && statusOf(leader)?.problem !== "");
      assertEquals(statusOf(leader)?.isServing, false);

      // The operator goes back to the former cluster's data.
      world.kill(other);
      await world.runOffline(leader, recoverDataDirectory);
      await until(simulation, () => statusOf(leader)?.isServing === true && !statusOf(survivor)?.isServing);
    }));
}
