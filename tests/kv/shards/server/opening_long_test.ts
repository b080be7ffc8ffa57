/** A new leader needs a read to open its group, and that read waits behind those of clients. */
import { assertEquals } from "@std/assert";
import { ShardClerk } from "../../../../mod.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { ShardedWorld } from "../../../support/sharded_world.ts";

const keyCount = 500;
/** A page of all keys takes 100 ms. */
const cost = { unitMs: 100 / keyCount, maxTurnUnits: Infinity };

Deno.test("group opening: a herd of large reads does not keep a new leader's group closed", async () => {
  using simulation = new Simulation({ seed: 1, cost });
  await simulation.run(async () => {
    const world = new ShardedWorld(simulation, { groups: [1], shardCount: 1, maxRaftState: null });
    world.startAll();
    await world.controller().join(world.groups(1));
    const writer = world.clerk();
    await Promise.all(Array.from({ length: keyCount }, (_, at) => writer.put(`page/${at}`, "")));
    const readers = Array.from({ length: 200 }, (_, at) => {
      const { network, clock, random } = simulation.process(`reader ${at}`).start();
      return new ShardClerk(world.controllers, { network, clock, random, timeoutMs: 60_000, attemptTimeoutMs: 60_000 });
    });
    for (const reader of readers) await reader.configuration();

    world.kill(world.leaderOf(1)!);
    const pages = Promise.all(readers.map((reader) => reader.range({ prefix: "page/" })));
    await writer.put("meanwhile", "", { timeoutMs: 30_000 });
    assertEquals(new Set((await pages).map(({ entries }) => entries.length)), new Set([keyCount]));
  });
});
