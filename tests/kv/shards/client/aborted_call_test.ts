/** An administrative call of a sharded store sends nothing if its signal is already aborted. */
import { assertEquals, assertRejects } from "@std/assert";
import { ClerkError, ShardController, ShardTokens } from "../../../../kv/mod.ts";
import type { Network } from "../../../../raft/common/ports/network.ts";
import { inWorld, numberOf } from "../in_world.ts";

Deno.test("ShardController: a call whose signal is aborted fails, and does not dial", () =>
  inWorld({ groups: [1, 2], servers: 1, shardCount: 2 }, async (world, simulation) => {
    const witness = world.controller();
    const configuration = await witness.settled(numberOf(await witness.join(world.groups(1))));
    const { network: real, clock, random } = simulation.process("operator").start();
    const dialled: string[] = [];
    const network: Network = {
      listen: (...all) => real.listen(...all),
      connect: (address, options) => (dialled.push(address), real.connect(address, options)),
    };
    const controller = new ShardController(world.controllers, { network, clock, random });
    const tokens = new ShardTokens(world.controllers, { network, clock, random });
    const options = { signal: AbortSignal.abort() };
    const calls = [
      () => controller.join(world.groups(2), options),
      () => controller.leave([1], options),
      () => controller.move(0, 2, options),
      () => controller.rebalance(options),
      () => controller.giveUp(1, options),
      () => controller.recover(options),
      () => controller.statuses(undefined, options),
      () => controller.statuses(configuration, options),
      () => tokens.remove("ops", options),
    ];
    for (const call of calls) assertEquals((await assertRejects(call, ClerkError)).code, "aborted", `${call}`);
    assertEquals(dialled, []);
  }));
