/** Tests access control on nodes that have not applied a token change yet. */
import { assertEquals } from "@std/assert";
import { ClerkError } from "../../../mod.ts";
import { ServiceClient } from "../../../raft/rsm/service/client/client.ts";
import { presentedToken } from "../../../raft/rsm/service/tokens.ts";
import { tokensProtocol } from "../../../raft/rsm/service/client/tokens_client.ts";
import { Simulation } from "../../../raft/testing/simulation.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { nodeKey } from "../../support/node_key.ts";

/** Starts three simulated servers. Returns a Clerk with the token "app", and a function that removes the token. */
async function start(simulation: Simulation) {
  const cluster = new KvCluster(simulation, { nodeKey });
  await cluster.startAll();
  // Do not use a TokensClient, because it always generates random secrets.
  const tokens = new ServiceClient(cluster.addresses, tokensProtocol, {
    ...cluster.platform(),
    token: "ops.1",
    sessions: false,
    sendsTokenCommands: true,
  });
  for (const [name, admin] of [["ops", true], ["app", false], ["other", false]] as const) {
    const { hash } = presentedToken(`${name}.1`);
    await tokens.execute({ kind: "add", name, hash, read: true, write: true, admin, prefix: null });
  }
  const remove = async (): Promise<void> => {
    assertEquals((await tokens.execute({ kind: "remove", name: "app" })).problem, null);
  };
  return { cluster, remove, clerk: cluster.client("client", { token: "app.1" }) };
}

async function codeOf(call: Promise<unknown>): Promise<string> {
  return await call.then(() => "done", (error) => error instanceof ClerkError ? error.code : String(error));
}

Deno.test("access: a partitioned node still accepts a removed token, but serves only old data", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const { cluster, remove, clerk } = await start(simulation);
    await clerk.put("color", "blue");
    await simulation.sleep(1_000);
    const behind = cluster.ids.find((id) => id !== cluster.leader()) ?? "";
    const others = cluster.ids.filter((id) => id !== behind);
    simulation.network.partition([[behind], others]);
    await remove();
    assertEquals(await codeOf(clerk.get("color")), "forbidden");
    const writer = cluster.client("client", { token: "other.1" });
    await writer.put("color", "green");
    const visitor = cluster.client("client", { token: "app.1", timeoutMs: 3_000 }, [cluster.address(behind)]);
    assertEquals(await visitor.get("color", { consistency: "stale" }), "blue");
    assertEquals(
      await codeOf(visitor.get("color")),
      "forbidden",
      "a linearizable read goes to the nodes that have applied the removal",
    );
    simulation.network.heal();
    await simulation.sleep(3_000);
    assertEquals(await codeOf(visitor.get("color", { consistency: "stale" })), "forbidden");
  });
});

Deno.test("access: a new leader rejects writes with a token that was removed under the former leader", async () => {
  for (let seed = 1; seed <= 10; seed++) {
    using simulation = new Simulation({ seed });
    await simulation.run(async () => {
      const { cluster, remove, clerk } = await start(simulation);
      await clerk.put("color", "blue");
      await simulation.sleep(500);
      const before = cluster.leader() ?? "";
      // Slow down the links, so that the next leader will have the token's removal in its log without knowing yet that
      // the removal is committed.
      for (const from of cluster.ids) {
        for (const to of cluster.ids) {
          if (from !== to) simulation.network.setLinkLatency(from, to, { minMs: 40, maxMs: 40 });
        }
      }
      await remove();
      simulation.network.disconnect(before);
      cluster.kill(before, "power");
      while (cluster.leader() === null) await simulation.sleep(1);
      const late = cluster.client("client", { token: "app.1", sessions: false }, [
        cluster.address(cluster.leader() ?? ""),
      ]);
      assertEquals(await codeOf(late.putIfVersion("color", "red", 1)), "forbidden", `seed ${seed}`);
      const witness = cluster.client("client", { token: "other.1" });
      assertEquals(await witness.get("color"), "blue");
    });
  }
});
