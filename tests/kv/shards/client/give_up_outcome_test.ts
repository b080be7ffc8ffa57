/** `giveUp` runs a second call beside its change, whose failure must not hide the change's outcome. */
import { assertEquals } from "@std/assert";
import { type ClerkError, ShardController } from "../../../../kv/mod.ts";
import { tunnelled } from "../../../support/relays.ts";
import { slow } from "../../../support/slow.ts";
import { captureWarnings } from "../../../support/warnings.ts";
import { inWorld, numberOf } from "../in_world.ts";

for (const code of ["timeout", "aborted"]) {
  slow.test(`giveUp: a call that ends with "${code}" in any round trip never denies a change that it has made`, () =>
    inWorld({ groups: [1], servers: 1, shardCount: 1 }, async (world, simulation) => {
      using _ = captureWarnings();
      const witness = world.controller();
      await witness.join(world.groups(1));
      const { network, clock, random } = simulation.process("operator").start();
      for (const name of world.controllerNames) {
        simulation.network.setLinkLatency(name, "operator", { minMs: 50, maxMs: 50 });
      }
      let outcome = "";
      for (let group = 2; outcome !== "changed"; group++) {
        numberOf(await witness.join({ [group]: [`127.0.0.1:${9000 + group}`] }, { asksServers: false }));
        const routes = Object.fromEntries(world.controllers.map((address) => [address, address]));
        const ports = { network: tunnelled(network, routes), clock, random };
        await using operator = new ShardController(world.controllers, ports);
        await operator.query();
        // The second call needs a new connection, so it is still waiting at the end.
        for (const address of world.controllers) delete routes[address];
        const afterMs = 40 * group;
        const abort = new AbortController();
        clock.after(afterMs, () => abort.abort());
        const limits = code === "timeout" ? { timeoutMs: afterMs } : { signal: abort.signal };
        outcome = await operator.giveUp(group, limits).then(({ kind }) => kind, (error: ClerkError) => error.code);
        if (outcome === "unknown") continue;
        const isGivenUp = (await witness.query())!.known[group]!.givenUpAt > 0;
        assertEquals(outcome, isGivenUp ? "changed" : code, `after ${afterMs} ms`);
      }
    }));
}
