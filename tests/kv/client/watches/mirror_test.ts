/** `Clerk.mirror`, in virtual time. */
import { assert, assertEquals, assertRejects, assertThrows } from "@std/assert";
import { stub } from "@std/testing/mock";
import { ClerkError } from "../../../../kv/client/errors.ts";
import { KvServer } from "../../../../kv/mod.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";
import { inWorld, numberOf } from "../../shards/in_world.ts";
import { slow } from "../../../support/slow.ts";

const test = simulatedTests({ limitMs: 300_000, start: (simulation) => new KvCluster(simulation) });

slow(test)(
  "mirror: follows its prefix, applies a transaction at once, and is stale only without a majority",
  async (cluster, simulation) => {
    await cluster.startAll();
    await using clerk = cluster.client();
    await clerk.putJson("config/a", { on: true });
    const reports: unknown[] = [];
    const config = await clerk.mirror(
      { prefix: "config/" },
      { onChange: (keys) => reports.push([keys, config.size]), onStale: (isStale) => reports.push(isStale) },
    );
    assertEquals([config.getJson("config/a"), config.getJson("config/b"), config.isStale], [{ on: true }, null, false]);
    const puts = ["config/b", "config/c", "other"].map((key) => ({ kind: "put", key, value: "1" } as const));
    await clerk.transaction({ then: [{ kind: "delete", key: "config/a" }, ...puts] });
    await simulation.sleep(20_000);
    assertEquals(reports.splice(0), [[["config/a", "config/b", "config/c"], 2]]);

    cluster.kill("n1");
    cluster.kill("n2");
    await simulation.sleep(13_000);
    assertEquals([config.isStale, config.get("config/b"), reports.splice(0)], [true, "1", [true]]);
    await cluster.start("n1");
    await clerk.delete("config/b");
    await cluster.until("the mirror is current", () => reports.length === 2);
    assertEquals([[...config], new Set(reports.splice(0))], [[["config/c", "1"]], new Set([[["config/b"], 1], false])]);

    await config.close();
    assertEquals(
      [config.isStale, config.signal.reason.code, config.has("config/c"), reports],
      [true, "closed", true, []],
    );
  },
);

test("mirror: fails without a cluster or a prefix, and ends with its Clerk", async (cluster) => {
  const clerk = cluster.client();
  assertEquals((await assertRejects(() => clerk.mirror({ prefix: "" }), ClerkError, "10000 ms")).code, "timeout");
  await assertRejects(() => clerk.mirror({} as never), ClerkError, "prefix is missing");
  await cluster.startAll();
  const mirror = await clerk.mirror({ prefix: "" });
  await clerk.close();
  await cluster.until("the mirror has ended", () => mirror.signal.aborted);
  assert(mirror.isStale);
});

slow.test("mirror: follows a sharded store through a move, and is stale while one group is down", () =>
  inWorld({ groups: [1, 2], servers: 1 }, async (world, simulation) => {
    const [controller, clerk] = [world.controller(), world.clerk()];
    await controller.join(world.groups(1));
    await using mirror = await clerk.mirror({ prefix: "" });
    const number = numberOf(await controller.join(world.groups(2)));
    await Promise.all(Array.from({ length: 20 }, (_, at) => clerk.put(`key ${at}`, "")));
    await world.settled(number, [1, 2]);
    await simulation.sleep(15_000);
    assertEquals([mirror.size, mirror.isStale], [20, false]);
    world.turnOff(2);
    // A long poll of 10 s may just have begun, and may be 2 s late.
    await simulation.sleep(12_100);
    assert(mirror.isStale);
    world.turnOn(2);
    await simulation.sleep(15_000);
    assertEquals([mirror.size, mirror.isStale], [20, false]);
  }));

test("mirror: logs a callback that throws or rejects, and continues", async (cluster) => {
  await cluster.startAll();
  await using clerk = cluster.client();
  const logged: string[] = [];
  using _ = stub(console, "error", (...parts) => void logged.push(String(parts.at(-1))));
  const onChange = ([key]: readonly string[]) => {
    if (key === "config/throws") throw new Error(key);
    return Promise.reject(new Error(key));
  };
  await using _config = await clerk.mirror({ prefix: "config/" }, { onChange });
  for (const key of ["config/throws", "config/rejects", "config/last"]) {
    await clerk.put(key, "1");
    await cluster.until(`the error of ${key}`, () => logged.includes(`Error: ${key}`));
  }
});

Deno.test("mirror: a key outside the prefix is refused, not reported as missing", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  await clerk.put("dark", "true");
  await using mirror = await clerk.mirror({ prefix: "flags/" });
  for (const read of ["get", "getJson", "has"] as const) {
    const error = assertThrows(() => mirror[read]("dark"), ClerkError, 'from the mirror of "flags/"');
    assertEquals(error.code, "invalid");
  }
  assertEquals(
    [mirror.get("flags/dark"), mirror.getJson("flags/dark"), mirror.has("flags/")],
    [undefined, null, false],
  );
});
