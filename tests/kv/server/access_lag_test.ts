/** Guarantees of nodes that have not applied a change of tokens yet. */
import { assertEquals } from "@std/assert";
import { Clerk, ClerkError, KvServer } from "../../../mod.ts";
import { ServiceClient } from "../../../raft/service/client/client.ts";
import { shownToken } from "../../../raft/service/tokens.ts";
import { tokensProtocol } from "../../../raft/service/client/tokens_client.ts";
import { Simulation } from "../../../raft/testing/simulation.ts";

const peers: Readonly<Record<string, string>> = { n1: "127.0.0.1:1", n2: "127.0.0.1:2", n3: "127.0.0.1:3" };
const addresses = Object.values(peers);

/** Three simulated servers, a Clerk with the token "app", and a function that removes the token. */
async function start(simulation: Simulation) {
  const servers = await Promise.all(
    Object.entries(peers).map(([id, listen]) =>
      KvServer.start({ id, listen, peers, dataDir: "data", platform: simulation.process(id).start() })
    ),
  );
  const { network, clock, random } = simulation.process("client").start();
  const means = { network, clock, random };
  // Not with a TokensClient, whose secrets are always random.
  const tokens = new ServiceClient(addresses, tokensProtocol, {
    ...{ ...means, token: "ops.1", sessions: false, isAboutTokens: true },
  });
  for (const [name, admin] of [["ops", true], ["app", false], ["other", false]] as const) {
    const { hash } = shownToken(`${name}.1`);
    await tokens.execute({ kind: "add", name, hash, read: true, write: true, admin, prefix: null });
  }
  const remove = async (): Promise<void> => {
    assertEquals((await tokens.execute({ kind: "remove", name: "app" })).problem, null);
  };
  const leader = (): string =>
    servers.find(({ id }, at) => simulation.process(id).isAlive && servers[at]?.status().role === "leader")?.id ?? "";
  return { leader, remove, means, clerk: new Clerk(addresses, { ...means, token: "app.1" }) };
}

async function codeOf(call: Promise<unknown>): Promise<string> {
  return await call.then(() => "done", (error) => error instanceof ClerkError ? error.code : String(error));
}

Deno.test("access: a partitioned node still answers a removed token, but only with old data", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const { leader, remove, means, clerk } = await start(simulation);
    await clerk.put("color", "blue");
    await simulation.sleep(1_000);
    const behind = Object.keys(peers).find((id) => id !== leader()) ?? "";
    const others = Object.keys(peers).filter((id) => id !== behind);
    simulation.network.partition([[behind], others]);
    await remove();
    assertEquals(await codeOf(clerk.get("color")), "forbidden");
    const writer = new Clerk(addresses, { ...means, token: "other.1" });
    await writer.put("color", "green");
    const visitor = new Clerk([peers[behind] ?? ""], { ...means, token: "app.1", timeoutMs: 3_000 });
    assertEquals(await visitor.get("color", { consistency: "stale" }), "blue");
    assertEquals(await codeOf(visitor.get("color")), "forbidden", "what is new the others have to tell");
    simulation.network.heal();
    await simulation.sleep(3_000);
    assertEquals(await codeOf(visitor.get("color", { consistency: "stale" })), "forbidden");
  });
});

Deno.test("access: a new leader executes no write for a token whose removal the former leader acknowledged", async () => {
  for (let seed = 1; seed <= 10; seed++) {
    using simulation = new Simulation({ seed });
    await simulation.run(async () => {
      const { leader, remove, means, clerk } = await start(simulation);
      await clerk.put("color", "blue");
      await simulation.sleep(500);
      const before = leader();
      // The next leader has the removal in its log, but does not know yet that it is committed.
      for (const from of Object.keys(peers)) {
        for (const to of Object.keys(peers)) {
          if (from !== to) simulation.network.setLinkLatency(from, to, { minMs: 40, maxMs: 40 });
        }
      }
      await remove();
      simulation.network.disconnect(before);
      simulation.process(before).kill({ kind: "power" });
      while (leader() === "") await simulation.sleep(1);
      const late = new Clerk([peers[leader()] ?? ""], { ...means, token: "app.1", sessions: false });
      assertEquals(await codeOf(late.putIfVersion("color", "red", 1)), "forbidden", `seed ${seed}`);
      const witness = new Clerk(addresses, { ...means, token: "other.1" });
      assertEquals(await witness.get("color"), "blue");
    });
  }
});
