/** A service opens before it serves, and passes each admitted request on directly. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { Service, type ServiceRules } from "../../../../../raft/rsm/service/server/server.ts";
import { Simulation } from "../../../../../raft/testing/mod.ts";
import { Line } from "../line_cluster.ts";

/** Runs `body` with a single node that is open and leads, but does not serve yet. */
async function withOpenService(
  rules: ServiceRules<string, string>,
  body: (service: Service<string, string, string, string>) => Promise<void>,
): Promise<void> {
  using simulation = new Simulation({ seed: 1, network: { fragmentProbability: 0 } });
  await simulation.run(async () => {
    const platform = simulation.process("n1").start();
    const listen = "127.0.0.1:7000";
    const options = { id: "n1", listen, peers: { n1: listen }, dataDir: "/data", platform };
    await using service = await Service.open(new Line(), options, rules);
    await service.caughtUp();
    await body(service);
  });
}

Deno.test("an open service refuses requests, and reports its status once it serves", () =>
  withOpenService({}, async (service) => {
    await using client = service.client();
    await assertRejects(() => client.execute("a", { timeoutMs: 500 }), Error, "this node is starting");
    assert(!service.isServingLeader);
    const leads: boolean[] = [];
    service.serve({ onStatus: () => leads.push(service.isServingLeader) });
    assertEquals(leads, [true]);
    assertEquals(await client.execute("a"), "1");
  }));

Deno.test("a service reports a failure from before it serves", () =>
  withOpenService({}, (service) => {
    service.node.fail(new Error("early"));
    let stops = 0;
    service.serve({ onStopped: () => stops++ });
    return Promise.resolve(assertEquals(stops, 1));
  }));

Deno.test("a request whose handler throws no longer counts as in progress", () => {
  let fails = true;
  const validate: ServiceRules<string, string>["validate"] = (request) => {
    if (fails && request.kind === "execute" && request.command.kind !== "open") throw new Error("a bug");
    return null;
  };
  return withOpenService({ validate }, async (service) => {
    service.serve();
    await using client = service.client();
    // Together, these would fill the window of admission control.
    const word = "x".repeat(400_000);
    for (let n = 0; n < 5; n++) await assertRejects(() => client.execute(word, { timeoutMs: 1_000 }), Error, "a bug");
    fails = false;
    assertEquals(await client.execute(word, { timeoutMs: 1_000 }), "1");
  });
});
