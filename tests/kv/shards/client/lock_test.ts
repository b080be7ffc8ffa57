/** Locks and their queues in a sharded store. */
import { assert, assertEquals } from "@std/assert";
import { Lock } from "../../../../kv/mod.ts";
import { inWorld, numberOf } from "../in_world.ts";
import { slow } from "../../../support/slow.ts";

slow.test("shards: waiters keep their order when the lock moves, and get the lock of a holder that has died", () =>
  inWorld({ groups: [1, 2], servers: 1, shardCount: 1 }, async (world, simulation) => {
    const [controller, clerk] = [world.controller(), world.clerk()];
    await controller.join(world.groups(1, 2));
    await clerk.acquireLock("l", 8_000);
    const startMs = simulation.nowMs;
    const turns: number[] = [];
    const waiters: Promise<void>[] = [];
    for (let number = 0; number < 4; number++) {
      waiters.push(
        new Lock(clerk, "l", { leaseMs: 60_000 }).acquire().then(async (held) => {
          turns.push(number);
          const then = [{ kind: "put", key: "l", value: "" }] as const;
          assert(await clerk.transaction({ compare: [{ lock: "l", token: held.token }], then }));
          await held.release();
        }),
      );
      await simulation.sleep(200);
    }
    await controller.settled(numberOf(await controller.move(0, 2)));
    assertEquals(turns, []);
    await Promise.all(waiters);
    assertEquals(turns, [0, 1, 2, 3]);
    assert(simulation.nowMs - startMs < 10_000, "the waiters were woken, and did not wait for a renewal");
  }));

Deno.test("shards: lock() and election() exclude other clients", () =>
  inWorld({ groups: [1, 2], servers: 1, shardCount: 4 }, async (world) => {
    const [first, second] = [world.clerk(), world.clerk()];
    await world.controller().join(world.groups(1, 2));
    await using held = await first.lock("l");
    assertEquals((await second.lockState("l")).token, held.token);
    await first.election("e").lead(async ({ token }) => {
      assertEquals(await second.election("e").leader(), { value: "first", token });
    }, { value: "first" });
    assertEquals(await second.election("e").leader(), null);
  }));
