/** Shards move between groups of the last cluster version and of the current one. */
import { assertEquals } from "@std/assert";
import { currentVersion, minWireVersion } from "../../../../raft/core/version.ts";
import { slow } from "../../../support/slow.ts";
import { until } from "../../../support/until.ts";
import { inWorld, numberOf } from "../in_world.ts";

const values = new Map<string, string | Uint8Array>([
  ["a@i/t/id é", "id é"],
  ["bytes", Uint8Array.of(0, 255)],
  ["key", "text"],
  ["keys", "я".repeat(5_000)],
]);

slow.test("shards: a shard stays whole in moves to the current cluster version, and is served while it cannot move back", () => {
  const versions = new Map([
    [1, minWireVersion],
    [2, currentVersion],
    [3, minWireVersion],
  ]);
  const versionOf = (group: number): number => versions.get(group)!;
  const options = { groups: [1, 2, 3], servers: 1, shardCount: 1, chunkBytes: 500, upgradeAfterMs: 0, versionOf };
  return inWorld(options, async (world, { clock }) => {
    const [controller, clerk] = [world.controller(), world.clerk(60_000)];
    const statusOf = (group: number) => world.server(`g${group}-1`)?.status();
    const restart = (group: number): void => {
      world.turnOff(group);
      world.turnOn(group);
    };
    let count = 0;
    const check = async (): Promise<void> => {
      const entries = await Array.fromAsync(clerk.scan({ prefix: "" }), ({ key, value }) => [key, value] as const);
      assertEquals(new Map(entries), new Map([...values, ["count", `${count}`]]));
      assertEquals(await clerk.increment("count"), ++count);
    };
    const moveTo = async (group: number): Promise<void> => {
      await controller.settled(numberOf(await controller.move(0, group)));
      await check();
      restart(group);
      await check();
      assertEquals(statusOf(group)?.keys, values.size + 1);
    };
    await world.settled(numberOf(await controller.join(world.groups(1))), [1]);
    await controller.settled(numberOf(await controller.join(world.groups(2, 3), { force: true })));
    for (const [key, value] of [...values, ["count", "0"] as const]) await clerk.put(key, value);

    await moveTo(3);
    await moveTo(2);
    assertEquals((await controller.move(0, 1)).kind, "silentReceiver");
    await check();
    versions.set(1, currentVersion);
    restart(1);
    await until("the switch", () => statusOf(1)?.clusterVersion === currentVersion, { clock });
    await moveTo(1);
    await moveTo(2);
  });
});
