/** The access tokens of a sharded store. */
import { assertEquals, assertRejects } from "@std/assert";
import { ClerkError, ShardClerk, ShardTokens } from "../../../../kv/mod.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { ShardedWorld } from "../../../support/sharded_world.ts";

Deno.test("ShardTokens: a change has reached the groups when it returns, and a silent group is reported", async () => {
  // Secrets come from the real random number generator.
  using simulation = new Simulation({ seed: 1, guard: false });
  const world = new ShardedWorld(simulation, { groups: [1], servers: 1, shardCount: 2 });
  await simulation.run(async () => {
    world.startAll();
    const { network, clock, random } = simulation.process("administrator").start();
    const ports = { network, clock, random };
    const ops = { name: "ops", read: true, write: true, admin: true, prefix: null };
    const anonymous = new ShardTokens(world.controllers, ports);
    await assertRejects(() => anonymous.add(ops), ClerkError, "no group yet");
    await world.controller().join(world.groups(1));
    const tokens = new ShardTokens(world.controllers, { ...ports, token: await anonymous.add(ops) });
    const clerk = new ShardClerk(world.controllers, { ...ports, token: await tokens.add({ ...ops, name: "web" }) });
    await clerk.put("k", "v");
    assertEquals(await tokens.remove("web"), [ops]);
    assertEquals((await assertRejects(() => clerk.get("k"), ClerkError)).code, "forbidden");
    await assertRejects(() => tokens.remove("web"), ClerkError, "Cannot remove the token");
    world.kill(world.namesOf(1)[0]!);
    await assertRejects(() => tokens.remove("ops", { timeoutMs: 2_000 }), ClerkError, "group 1 has not confirmed");
  });
});
