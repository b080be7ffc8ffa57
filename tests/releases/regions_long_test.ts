/** A voter, a non-voter in another region and a client, each of this release or of 0.5.0. */
import { assert, assertEquals, assertLess, assertRejects } from "@std/assert";
import * as current from "../../mod.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { unpackBundle } from "./bundle.ts";

type Release = typeof current;

const first = "127.0.0.1:7001";
const second = "127.0.0.1:7002";
const roundTripMs = 150;

async function useRegion(simulation: Simulation, voter: Release, nonVoter: Release, client: Release): Promise<void> {
  const latency = { minMs: roundTripMs / 2, maxMs: roundTripMs / 2 };
  simulation.network.chargeForTls();
  for (const far of ["r1", "client"]) {
    simulation.network.setLinkLatency("n1", far, latency);
    simulation.network.setLinkLatency(far, "n1", latency);
  }
  const optionsOf = (id: string) => ({ id, dataDir: "data", platform: simulation.process(id).start(), onEvent() {} });
  const { network, clock, random } = simulation.process("client").start();
  const n1 = await voter.KvServer.start({ ...optionsOf("n1"), listen: first, peers: { n1: first } });
  const add = () => new client.MembersClient([first], { network, clock }).add("r1", second, { voter: false });
  await assertRejects(add, Error, "Start it first");
  await nonVoter.KvServer.start({ ...optionsOf("r1"), listen: second, join: [first] });
  await add();

  await using clerk = new client.Clerk([second], { network, clock, random });
  const watch = clerk.watch({ key: "k" });
  await watch.started;
  for (const value of ["a", "b"]) {
    await clerk.put("k", value);
    const { value: event } = await watch.next();
    assert(event?.kind === "put" && event.value === value);
    // Long enough for the checks of the node, and for a refresh of the list of members.
    for (let count = 0; count < 8; count++) {
      const startMs = simulation.nowMs;
      assertEquals(await clerk.get("k", { consistency: "stale" }), value);
      if (client === current && count > 0) assertLess(simulation.nowMs - startMs, roundTripMs / 2);
      await simulation.sleep(1_000);
    }
  }
  await n1[Symbol.asyncDispose]();
  assertEquals(await clerk.get("k", { consistency: "stale" }), "b");
}

Deno.test("a distant non-voter is added, and serves reads and watches, in each mix with 0.5.0", async (t) => {
  const directory = await Deno.makeTempDir({ prefix: "balsa-regions-" });
  await using stack = new AsyncDisposableStack();
  stack.defer(() => Deno.remove(directory, { recursive: true }));
  const old: Release = await import(await unpackBundle("0.5.0", directory));
  const roles = ["voter", "non-voter", "client"];
  for (const oldRoles of roles.flatMap((role) => [[role], roles.filter((other) => other !== role)])) {
    await t.step(`0.5.0 as ${oldRoles.join(" and ")}`, async () => {
      const releaseOf = (role: string): Release => oldRoles.includes(role) ? old : current;
      using simulation = new Simulation({ seed: 1 });
      const run = () => useRegion(simulation, releaseOf("voter"), releaseOf("non-voter"), releaseOf("client"));
      await simulation.run(run, { timeoutMs: 100_000 });
    });
  }
});
