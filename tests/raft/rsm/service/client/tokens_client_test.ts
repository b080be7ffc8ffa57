/** The client that manages access tokens. */
import { assertEquals, assertRejects } from "@std/assert";
import { CallError } from "../../../../../raft/rsm/service/client/contracts/call_error.ts";
import { TokensClient } from "../../../../../raft/rsm/service/client/tokens_client.ts";
import { Simulation } from "../../../../../raft/testing/mod.ts";
import { LineCluster } from "../line_cluster.ts";

Deno.test("TokensClient: removing an unknown token fails with the cluster's reason", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new LineCluster(simulation, { size: 1 });
  await simulation.run(async () => {
    await cluster.startAll();
    await using tokens = new TokensClient(cluster.addresses, cluster.platform());
    const error = await assertRejects(() => tokens.remove("nobody"), CallError, 'Cannot remove the token "nobody": ');
    assertEquals([error.outcome, error.reason], ["notDone", "invalid"]);
    assertEquals(await tokens.list(), []);
  });
});

// `ServiceRules` is not exported, so the lists of published names do not cover its members.

Deno.test("TokensClient: a new token works until it is removed, and invalid arguments are rejected", async () => {
  // Secrets come from the real random number generator.
  using simulation = new Simulation({ seed: 1, guard: false });
  const cluster = new LineCluster(simulation, { size: 1 });
  await simulation.run(async () => {
    await cluster.startAll();
    const ops = { name: "ops", read: true, write: true, admin: true, prefix: null };
    await using anonymous = new TokensClient(cluster.addresses, cluster.platform());
    await using tokens = new TokensClient(cluster.addresses, {
      ...cluster.platform(),
      token: await anonymous.add(ops),
    });
    await using web = cluster.client("client", { token: await tokens.add({ ...ops, name: "web" }) });
    assertEquals([await web.execute("a"), await tokens.remove("web")], ["1", [ops]]);
    for (const call of [() => anonymous.list(), () => web.execute("b"), () => cluster.client().execute("b")]) {
      assertEquals((await assertRejects(call, CallError)).reason, "forbidden");
    }
    await assertRejects(() => tokens.add({ ...ops, ttlMs: 1 } as never), CallError, "does not expire");
    await assertRejects(() => tokens.remove(1 as never), CallError, "remove()");
    await assertRejects(() => tokens.list({ signal: 1 } as never), CallError, "list()");
  });
});

Deno.test("TokensClient: omitted rights are denied, and only an admin token may omit its prefix", async () => {
  using simulation = new Simulation({ seed: 1, guard: false });
  const cluster = new LineCluster(simulation, { size: 1 });
  await simulation.run(async () => {
    await cluster.startAll();
    await using first = new TokensClient(cluster.addresses, cluster.platform());
    const token = await first.add({ name: "ops", admin: true } as never);
    await using tokens = new TokensClient(cluster.addresses, { ...cluster.platform(), token });
    await assertRejects(() => tokens.add({ name: "app", read: true } as never), CallError, "or null for all keys");
    await tokens.add({ name: "app", read: true, prefix: "app/" } as never);
    assertEquals(await tokens.list(), [
      { name: "ops", read: false, write: false, admin: true, prefix: null },
      { name: "app", read: true, write: false, admin: false, prefix: "app/" },
    ]);
  });
});
