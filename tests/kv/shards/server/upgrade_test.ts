/** Shards move between groups of different cluster versions. */
import { assertEquals } from "@std/assert";
import { keepVersionsSince } from "../../../../kv/version.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { inWorld, numberOf } from "../in_world.ts";

for (const isUpgraded of [true, false]) {
  const title = isUpgraded
    ? "a group with a pending upgrade raises its cluster version early when it receives a shard with monotonic key versions"
    : "a shard with monotonic key versions still moves to a group that runs an older release";
  Deno.test(`shards: ${title}`, () => {
    let version = keepVersionsSince - 1;
    const versionOf = (group: number): number => group === 2 ? version : currentVersion;
    return inWorld(
      { groups: [1, 2], servers: 1, shardCount: 1, versionOf, upgradeAfterMs: 3_600_000 },
      async (world) => {
        const [controller, clerk] = [world.controller(), world.clerk()];
        await controller.join(world.groups(1, 2));
        if (isUpgraded) version = currentVersion;
        world.turnOff(2);
        world.turnOn(2);
        for (const value of ["a", "b", "c"]) await clerk.put("key", value);
        await clerk.delete("key");
        await controller.settled(numberOf(await controller.move(0, 2)));
        await clerk.put("key", "d");
        assertEquals(await clerk.getWithVersion("key"), { value: "d", version: isUpgraded ? 4 : 1 });
      },
    );
  });
}
