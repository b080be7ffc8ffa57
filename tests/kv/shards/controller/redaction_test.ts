/** A token's hash unmasks its proofs, so the controller shows hashes only to nodes and admins. */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { Clerk, ClerkError, ShardClerk, ShardController, ShardTokens } from "../../../../kv/mod.ts";
import { stateOfShards } from "../../../../kv/shards/backup/save.ts";
import { answerFrom, answerOf, writeOf } from "../../../../kv/shards/controller/configurations.ts";
import { ConfigurationWriter } from "../../../../kv/shards/server/configuration_writer.ts";
import { presentedToken } from "../../../../raft/rsm/service/tokens.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { RpcClient } from "../../../../raft/wire/rpc_client.ts";
import { nodeKey } from "../../../support/node_key.ts";
import { tunnelled } from "../../../support/relays.ts";
import { ShardedWorld } from "../../../support/sharded_world.ts";

const zeros = "0".repeat(64);

Deno.test("the controller hides the hashes of tokens, and stores no configuration without them", async () => {
  // Secrets come from the real random number generator.
  using simulation = new Simulation({ seed: 1, guard: false });
  const world = new ShardedWorld(simulation, { groups: [1], servers: 1, shardCount: 2, nodeKey });
  await simulation.run(async () => {
    world.startAll();
    await world.controller().join(world.groups(1));
    const { network, clock, random } = simulation.process("administrator").start();
    const { controllers } = world;
    const as = (token?: string) => ({ network, clock, random, token });
    const ops = { name: "ops", read: true, write: true, admin: true, prefix: null };
    const admin = await new ShardTokens(controllers, as()).add(ops);
    const app = await new ShardTokens(controllers, as(admin)).add({ ...ops, name: "app", admin: false });
    await new ShardClerk(controllers, as(app)).put("k", "v");

    const whole = (await new ShardController(controllers, as(admin)).query())!;
    assertEquals(whole.tokens.map(({ hash }) => hash), [admin, app].map((token) => presentedToken(token).hash));
    const redacted = { ...whole, tokens: whole.tokens.map((token) => ({ ...token, hash: zeros })) };
    const clerk = new Clerk(controllers, as(admin));
    const { key, value } = answerOf(1, { clusterId: "c", configuration: whole, moves: [] });
    await clerk.put(key, value);
    for (const token of [undefined, app, "ops.wrong"]) {
      const controller = new ShardController(controllers, as(token));
      assertEquals(await controller.query(), redacted);
      assertEquals(
        answerFrom((await new Clerk(controllers, as(token)).getWithVersion(key)).value).configuration,
        redacted,
      );
      await assertRejects(() => stateOfShards(controller, {}), Error, "the right admin");
    }
    const embedded = world.controllerServers[0].clerk({ token: app });
    assertEquals(
      answerFrom((await embedded.getWithVersion(key, { consistency: "stale" })).value).configuration,
      redacted,
    );

    const next = writeOf({ ...redacted, number: whole.number + 1 });
    assertEquals((await assertRejects(() => clerk.transaction(next), ClerkError)).code, "forbidden");
    const keyless = new ConfigurationWriter(controllers, { network, clock, random, nodeId: "n9#claimed" });
    assertEquals((await assertRejects(() => keyless.latest(), ClerkError)).code, "forbidden");

    // The groups and the controller share their tokens, so they refuse each other's addresses too.
    const [group] = world.groups(1)[1];
    for (const [entry, target] of [[group, controllers[0]], [controllers[0], group]]) {
      const route = tunnelled(network, { [entry]: target });
      const { message } = await assertRejects(() => RpcClient.connect(route, entry, { ...as(app), timeoutMs: 1_000 }));
      assertStringIncludes(message, "which has the port of a node");
    }
  });
});
