/** Idempotency keys in a sharded store while shards move and leaders are killed, in virtual time. */
import { assert, assertEquals } from "@std/assert";
import { ClerkError } from "../../../../kv/client/errors.ts";
import { inWorld } from "../in_world.ts";

Deno.test("shards: increments that are repeated from other clients until they are answered take effect once", () =>
  inWorld({ groups: [1, 2], shardCount: 4, maxRaftState: 5_000 }, async (world, simulation) => {
    const random = simulation.random.stream("test");
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    const clerks = [world.clerk(), world.clerk(), world.clerk()];
    const keys = ["a", "b", "c", "d", "e", "f"];
    let [unknown, isOver] = [0, false];
    const count = async (key: string): Promise<number> => {
      let sum = 0;
      while (!isOver) {
        const options = { idempotencyKey: `${key} ${sum}`, timeoutMs: random.pick([3, 10, 30, 500]) };
        try {
          assertEquals(await random.pick(clerks).increment(key, 1, options), sum + 1);
          sum++;
        } catch (error) {
          if (!(error instanceof ClerkError) || !["unknown", "timeout", "overloaded"].includes(error.code)) throw error;
          if (error.code === "unknown") unknown++;
        }
        await simulation.sleep(50);
      }
      return await random.pick(clerks).increment(key, 1, { idempotencyKey: `${key} ${sum}` }) - sum;
    };
    const counting = Promise.all(keys.map(count));
    for (let round = 0; round < 10; round++) {
      await controller.move(random.integer(4), 1 + round % 2);
      await simulation.sleep(random.between(0, 300));
      const leader = world.leaderOf(random.pick([1, 2]));
      if (leader !== undefined) world.kill(leader);
      await simulation.sleep(1_500);
      if (leader !== undefined) world.start(leader);
    }
    isOver = true;
    assertEquals(await counting, keys.map(() => 1));
    assert(unknown > 10, `only ${unknown} outcomes were unknown`);
  }));
