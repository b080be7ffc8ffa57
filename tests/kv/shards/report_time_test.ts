/** How long a report takes if the leader is out of reach. */
import { assert, assertEquals } from "@std/assert";
import { ShardController } from "../../../kv/mod.ts";
import { tunnelled } from "../../support/relays.ts";
import { inWorld } from "./in_world.ts";

const roundTripMs = 100;
const latency = { minMs: roundTripMs, maxMs: roundTripMs };

Deno.test("a report asks all followers for their leader at once", () =>
  inWorld({ groups: [1], servers: 5, shardCount: 1 }, async (world, simulation) => {
    await world.controller().join(world.groups(1));
    const leader = world.leaderOf(1);
    const followers = world.namesOf(1).filter((name) => name !== leader);

    async function reportMs(reached: readonly string[]): Promise<number> {
      const machine = `operator${reached.length}`;
      const { network, clock, random } = simulation.process(machine).start();
      for (const name of reached) simulation.network.setLinkLatency(name, machine, latency);
      const addresses = [...world.controllers, ...reached.map((name) => world.addressOf(name))];
      const routes = Object.fromEntries(addresses.map((address) => [address, address]));
      await using operator = new ShardController(world.controllers, {
        network: tunnelled(network, routes),
        clock,
        random,
      });
      const startedMs = clock.monotonicMs();
      const [report] = await operator.statuses();
      assertEquals(report.latest?.role, "leader");
      return clock.monotonicMs() - startedMs;
    }

    const oneMs = await reportMs(followers.slice(0, 1));
    const allMs = await reportMs(followers);
    assert(allMs < oneMs + roundTripMs, `${allMs} ms with four followers, and ${oneMs} ms with one`);
  }));
