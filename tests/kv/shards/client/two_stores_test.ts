/**
 * Tests situations in which one sharded store could be mistaken for another. These are the cases that the swarm
 * scenarios in `simulation/shards/replaced_stores.ts` do not cover: operator errors that are later reverted, and
 * unrelated stores.
 */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { ClerkError } from "../../../../kv/client/errors.ts";
import { BackupError } from "../../../../raft/rsm/admin/backup.ts";
import { Stage } from "../../../simulation/shards/replaced_stores.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import { slow } from "../../../support/slow.ts";

const test = simulatedTests({ start: (simulation) => new Stage(simulation), limitMs: 300_000 });

slow(test)(
  "two stores: a group keeps serving if its controller is down or empty, but stops serving while the controller belongs to another store",
  async (stage) => {
    const world = stage.start(1, 2);
    await stage.bootstrap(world);
    const backup = await world.backup();
    const witness = await world.witness();
    const serves = async (): Promise<void> => {
      await stage.simulation.sleep(5_000);
      await witness.put("key", "value", { timeoutMs: 5_000 });
    };
    for (const name of world.controllerNames) world.kill(name);
    await serves();
    world.wipeController();
    await serves();
    assertEquals(world.events, []);

    await world.controller().join({ 3: ["127.0.0.1:9"] }, { asksServers: false });
    await assertRejects(serves, ClerkError);
    assertStringIncludes(
      world.events[0]?.message ?? "",
      "serves no keys: its controller belongs to another sharded store",
    );

    await world.restoreController(backup);
    await serves();
  },
);

test("a new store: a watch from index 1 gets all changes, and a watch of an idle shard survives a move", async (stage) => {
  const world = stage.start(1, 2);
  await stage.bootstrap(world);
  const [clerk, controller] = [world.clerk(), world.controller()];
  await clerk.put("key", "first");
  assertEquals((await clerk.watch({ key: "key" }, { fromIndex: 1 }).next()).value?.kind, "put");
  const watch = clerk.watch({ prefix: "" });
  await watch.started;
  const next = watch.next();
  await controller.join(world.groups(2));
  await controller.leave([1]);
  await controller.settled();
  await stage.simulation.sleep(1_000);
  await clerk.put("key", "second");
  assertEquals((await next).value?.kind, "put");
});

slow(test)("two stores: unrelated stores are both listed, and a client uses neither", async (stage) => {
  const worlds = [stage.start(1), stage.start(1)] as const;
  for (const [at, world] of worlds.entries()) {
    await stage.bootstrap(world);
    await world.clerk().put("store", `${at}`);
  }
  const controllers = [...worlds.flatMap((world) => world.controllers), ...stage.start().controllers, "127.0.0.1:9"];
  const stores = await worlds[0].controller(controllers).stores();
  assertEquals(
    stores.map(({ servers, isSuperseded }) => [servers, isSuperseded]),
    worlds.map((world) => [world.controllers, false]),
  );
  const clerk = worlds[0].clerk(5_000, controllers.slice(0, 2));
  await assertRejects(() => clerk.get("store"), ClerkError, "addresses from only one store");
});

slow(test)(
  "two stores: after a store is rebuilt, its clients fail, and restoring a backup into the new store is refused",
  async (stage) => {
    const world = stage.start(1);
    await stage.bootstrap(world);
    const clerk = world.clerk();
    await clerk.put("old", "value");
    const controller = world.controller();
    await controller.query();
    const backup = await world.saveShards();
    world.killAll();
    await stage.simulation.sleep(1_000);
    const reconnect = world.cutOff(world.clientNames, world.controllerNames);
    const failures = [
      clerk.put("new", "value"),
      clerk.count({ prefix: "old" }),
      clerk.watch({ key: "later" }).next(),
      clerk.watch({ prefix: "old" }, { snapshot: "first" }).next(),
    ].map((call) => assertRejects(() => call, ClerkError, "restart the client"));
    world.wipeController();
    world.wipe(1);
    await stage.bootstrap(world);
    reconnect();
    failures.push(assertRejects(() => controller.rebalance(), ClerkError, "restart the client"));
    for (const { code } of await Promise.all(failures)) assertEquals(code, "replaced");
    assertEquals(await world.clerk().count(), 0);
    await assertRejects(() => world.restoreShards(backup, 1), BackupError, "it is already initialized");
  },
);
