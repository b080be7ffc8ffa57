/** Locks and their queues in a sharded store. */
import { assert, assertEquals } from "@std/assert";
import { Lock } from "../../../../kv/mod.ts";
import { lockQueuesSince } from "../../../../kv/version.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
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

slow.test("shards: when a lock moves to a group without queues, its holder keeps it and its waiters poll", () => {
  const versionOf = (group: number): number => group === 2 ? lockQueuesSince - 1 : currentVersion;
  return inWorld({ groups: [1, 2], servers: 1, shardCount: 1, versionOf }, async (world, simulation) => {
    const [controller, clerk] = [world.controller(), world.clerk()];
    await controller.join(world.groups(1, 2));
    const held = await new Lock(clerk, "l").acquire();
    const waiting = new Lock(clerk, "l").acquire();
    await simulation.sleep(200);
    await controller.settled(numberOf(await controller.move(0, 2)));
    assertEquals(await held.release(), true);
    assertEquals((await clerk.lockState("l")).token, 0, "an older release would not have granted the lock");
    assert((await waiting).token > held.token);
  });
});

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
