/** The address at which a restore offers the shards to the groups. */
import { assertEquals, assertRejects } from "@std/assert";
import { restoreShardsBackup, type RestoreShardsOptions } from "../../../../kv/shards/backup/restore.ts";
import { backupGroup } from "../../../../kv/shards/config.ts";
import { BackupError, NodeOptionsError } from "../../../../raft/mod.ts";
import { ShardedWorld } from "../../../support/sharded_world.ts";
import { onHost } from "../../../support/host_network.ts";
import { until } from "../../../support/until.ts";
import { inWorld } from "../in_world.ts";
import { slow } from "../../../support/slow.ts";

slow.test("shards restore: offers the address that was given, which a second run can correct", () =>
  inWorld({ groups: [1], servers: 1 }, async (old, simulation) => {
    await old.controller().join(old.groups(1));
    await old.clerk().put("color", "blue");
    const backup = await old.saveShards();
    old.killAll();
    const world = new ShardedWorld(simulation, { groups: [1], servers: 1, site: 1 });
    world.startAll();
    const own = simulation.process("operator").start();
    // Only the operator's machine knows this name.
    const platform = { ...own, network: onHost(own.network, "10.0.0.9", { operator: "10.0.0.9" }) };
    const restore = (options: Partial<RestoreShardsOptions>) =>
      restoreShardsBackup(backup, world.controllers, { platform, insecure: true, groups: world.groups(1), ...options });
    const controller = world.controller();
    const offered = async () => (await controller.query())?.known[backupGroup]?.servers;

    await assertRejects(() => restore({ listen: "0.0.0.0:7100" }), NodeOptionsError, "`listen` or `advertise` must");
    const interrupt = new AbortController();
    const first = restore({ listen: "operator:7100", signal: interrupt.signal });
    const isWaiting = async () => (await controller.query())?.shards.every((group) => group === 1) === true;
    await until("the group to wait for the shards", isWaiting, { clock: simulation.clock });
    await simulation.sleep(2_000);
    interrupt.abort();
    await assertRejects(() => first);
    assertEquals(await offered(), ["operator:7100"]);

    const wrong = { listen: "0.0.0.0:7200", advertise: "10.0.0.8:0" };
    await assertRejects(() => restore(wrong), BackupError, "Cannot offer the shards to the groups: ");
    assertEquals(await offered(), ["operator:7100"]);
    await restore({ ...wrong, advertise: "10.0.0.9:0" });
    assertEquals(await offered(), ["10.0.0.9:7200"]);
    assertEquals(await world.clerk().get("color"), "blue");
  }));
