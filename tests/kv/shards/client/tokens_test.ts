/** The access tokens of a sharded store. */
import { assertEquals, assertRejects } from "@std/assert";
import { ClerkError, ShardClerk, ShardTokens } from "../../../../kv/mod.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { ShardedWorld } from "../../../support/sharded_world.ts";
import { slow } from "../../../support/slow.ts";
import { nodeKey } from "../../../support/node_key.ts";

Deno.test("ShardTokens: a change has reached the groups when it returns, and a silent group is reported", async () => {
  // Secrets come from the real random number generator.
  using simulation = new Simulation({ seed: 1, guard: false });
  const world = new ShardedWorld(simulation, { groups: [1], servers: 1, shardCount: 2, nodeKey });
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

for (const code of ["timeout", "aborted", "closed"]) {
  slow.test(`ShardTokens: a call that ends with "${code}" in any round trip never denies a change that it has made`, async () => {
    using simulation = new Simulation({ seed: 1, guard: false });
    const world = new ShardedWorld(simulation, { groups: [1], servers: 1, shardCount: 2, nodeKey });
    await simulation.run(async () => {
      world.startAll();
      await world.controller().join(world.groups(1));
      const { network, clock, random } = simulation.process("administrator").start();
      const ports = { network, clock, random };
      const ops = { name: "ops", read: true, write: true, admin: true, prefix: null };
      const options = { ...ports, token: await new ShardTokens(world.controllers, ports).add(ops) };
      const witness = new ShardTokens(world.controllers, options);
      // Each round trip to the controller outlasts a step of the search, and the group lags by several polls.
      for (const name of world.controllerNames) {
        simulation.network.setLinkLatency(name, "administrator", { minMs: 50, maxMs: 50 });
        simulation.network.setLinkLatency(name, world.namesOf(1)[0]!, { minMs: 400, maxMs: 400 });
      }

      for (const change of ["add", "remove"]) {
        let successes = 0;
        for (let afterMs = 40; successes < 3; afterMs += 40) {
          const name = `${change}${afterMs}`;
          if (change === "remove") await witness.add({ ...ops, name });
          await using tokens = new ShardTokens(world.controllers, options);
          await tokens.list();
          const abort = new AbortController();
          if (code === "aborted") clock.after(afterMs, () => abort.abort());
          if (code === "closed") clock.after(afterMs, () => void tokens[Symbol.asyncDispose]());
          const limits = code === "timeout" ? { timeoutMs: afterMs } : { signal: abort.signal };
          const call = change === "add" ? tokens.add({ ...ops, name }, limits) : tokens.remove(name, limits);
          const error = await call.then(() => null, (error: ClerkError) => error);
          if (error === null) successes++;
          if (error?.code === "unknown") continue;
          const exists = (await witness.list()).some((token) => token.name === name);
          const isReported = error === null || error.message.includes("is removed, but");
          assertEquals(isReported, exists === (change === "add"), `${name}: ${error?.message}`);
        }
      }
    });
  });
}
