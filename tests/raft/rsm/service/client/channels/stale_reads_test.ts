/** Stale reads and watches of clients beside a non-voter, far from the only voter. */
import { assert, assertEquals, assertLess } from "@std/assert";
import { type Clerk, MembersClient } from "../../../../../../mod.ts";
import { HttpApi } from "../../../../../../kv/http/mod.ts";
import type { Simulation } from "../../../../../../raft/testing/mod.ts";
import { FakeCluster } from "../../../../../kv/fake_cluster.ts";
import { simulatedTests } from "../../../../../support/simulate.ts";
import { KvCluster } from "../../../../../support/simulated_cluster.ts";
import { slow } from "../../../../../support/slow.ts";

const roundTripMs = 100;

class Region {
  readonly cluster: KvCluster;

  constructor(readonly simulation: Simulation) {
    this.cluster = new KvCluster(simulation, { size: 1 });
  }

  /** Returns a client that knows only the non-voter. */
  client(): Clerk {
    return this.cluster.client("client", {}, [this.cluster.address("r1")]);
  }

  /** Sets the time that a message takes between the voter and a machine. */
  delay(machine: string, ms: number): void {
    this.simulation.network.setLinkLatency("n1", machine, { minMs: ms, maxMs: ms });
    this.simulation.network.setLinkLatency(machine, "n1", { minMs: ms, maxMs: ms });
  }

  /** Writes through a client of its own. */
  async put(value: string): Promise<void> {
    await using writer = this.cluster.client("writer");
    await writer.put("k", value);
  }

  /** Makes the non-voter's next fsync take 20 s, and writes "new". */
  async stall(): Promise<void> {
    const { disk } = this.simulation.process("r1");
    const { profile } = disk;
    disk.profile = { ...profile, sync: { minMs: 20_000, maxMs: 20_000 } };
    await this.put("new");
    await this.simulation.sleep(roundTripMs);
    disk.profile = profile;
  }

  /** Returns a stale value, and whether the read has stayed in the region. */
  async read(clerk: Clerk, timeoutMs = 10_000): Promise<string> {
    const startMs = this.simulation.nowMs;
    const value = await clerk.get("k", { consistency: "stale", timeoutMs });
    return `${value} ${this.simulation.nowMs - startMs < roundTripMs / 2 ? "near" : "far"}`;
  }

  /** Reads four times a second, and returns the results without repetitions. */
  async readFor(clerk: Clerk, durationMs: number): Promise<string[]> {
    const results: string[] = [];
    for (const endMs = this.simulation.nowMs + durationMs; this.simulation.nowMs < endMs;) {
      const result = await this.read(clerk);
      if (result !== results.at(-1)) results.push(result);
      await this.simulation.sleep(250);
    }
    return results;
  }

  /** The client connections of the voter and of the non-voter. */
  async connections(): Promise<number[]> {
    await this.simulation.sleep(2 * roundTripMs);
    return ["n1", "r1"].map((id) => this.cluster.server(id).status().connections);
  }
}

const test = simulatedTests({
  topic: "near reads",
  limitMs: 200_000,
  start: (simulation) => new Region(simulation),
  async prepare(region) {
    const { cluster } = region;
    await cluster.startAll();
    await region.put("old");
    await cluster.start("r1", { join: cluster.addresses });
    const { network, clock } = cluster.platform("writer");
    await new MembersClient(cluster.addresses, { network, clock }).add("r1", cluster.address("r1"), { voter: false });
    for (const machine of ["r1", "client"]) region.delay(machine, roundTripMs / 2);
  },
});

test("an embedded Clerk reads at its node, also after a write", async (region) => {
  for (let count = 0; count < 6; count++) {
    await using clerk = region.cluster.server("r1").clerk();
    assertEquals(await region.read(clerk), "old near");
    await clerk.put("k", "old");
    assertEquals([await region.read(clerk), await region.read(clerk)], ["old far", "old near"]);
  }
  assertEquals(await region.connections(), [0, 0]);
});

test("a node's HTTP API reads at that node after a write", async ({ cluster }) => {
  const { network, clock, random } = cluster.platform();
  const ownAddresses = [cluster.address("r1")];
  await using api = new HttpApi([...cluster.addresses, ...ownAddresses], {
    network,
    clock,
    random,
    ownAddresses,
    requireTokens: false,
  });
  assert((await api.fetch(new Request("http://localhost/v1/kv/k", { method: "DELETE" }))).ok);
  const { status } = await api.fetch(new Request("http://localhost/v1/kv/k?consistency=stale"));
  assertEquals([status, cluster.server("r1").status().calls], [404, 1]);
});

test("a node that lags hides nothing that the client has written or read", async (region) => {
  const clerk = region.client();
  await clerk.put("k", "old");
  region.delay("r1", 250);
  for (const value of ["a", "b"]) {
    await clerk.put("k", value);
    assertEquals([await region.read(clerk), await region.read(clerk)], [`${value} far`, `${value} near`]);
  }
  await region.put("c");
  await clerk.get("k");
  assertEquals([await region.read(clerk), await region.read(clerk)], ["c far", "c near"]);
  await clerk.put("k", "d");
  assertEquals(await region.read(clerk, 1.2 * roundTripMs), "d far");
});

test("only stale reads away from the given servers open a second connection", async (region) => {
  const { cluster } = region;
  const listsAll = cluster.client("client", {}, ["n1", "r1"].map((id) => cluster.address(id)));
  const regional = region.client();
  for (const clerk of [listsAll, regional]) await clerk.put("k", "v");
  await region.read(listsAll);
  await regional.get("k");
  assertEquals(await region.connections(), [2, 0]);
  await region.read(regional);
  assertEquals(await region.connections(), [2, 1]);
});

for (const who of ["reader", "writer"]) {
  const connect = async (region: Region): Promise<Clerk> => {
    const clerk = region.client();
    if (who === "writer") await clerk.put("k", "old");
    await region.read(clerk);
    return clerk;
  };

  slow(test)(`a ${who} leaves a stuck node within seven seconds, and returns`, async (region) => {
    const clerk = await connect(region);
    await region.stall();
    assertEquals(await region.readFor(clerk, 7_000), ["old near", "new far"]);
    assertEquals(await region.readFor(clerk, 20_000), ["new far", "new near"]);
  });

  slow(test)(`a ${who} keeps its node if no other is better`, async (region) => {
    const clerk = await connect(region);
    region.simulation.network.disconnect("n1");
    assertEquals(await region.readFor(clerk, 12_000), ["old near"]);
  });
}

for (const pauseMs of [1_500, 3_000, 8_000]) {
  test(`a client that reads every ${pauseMs} ms leaves a stuck node in time`, async (region) => {
    const { simulation } = region;
    const clerk = region.client();
    await region.read(clerk);
    await region.stall();
    // The first read after a long pause cannot know, but the second one can.
    const endMs = simulation.nowMs + Math.max(7_000, 2 * pauseMs);
    let result = "";
    while (simulation.nowMs < endMs) {
      await simulation.sleep(pauseMs);
      result = await region.read(clerk);
    }
    assertEquals(result, "new far");
  });
}

for (const [timeoutMs, pauseMs] of [[roundTripMs / 2, 0], [2 * roundTripMs, 2 * roundTripMs]] as const) {
  test(`reads with a timeout of ${timeoutMs} ms return to the node after a write`, async (region) => {
    const clerk = region.client();
    for (const value of ["a", "b"]) {
      await clerk.put("k", value);
      for (let count = 0; count < 8; count++) {
        const result = await region.read(clerk, timeoutMs).catch(() => value);
        assert(result.startsWith(value), result);
        await region.simulation.sleep(pauseMs);
      }
      assertEquals(await region.read(clerk, timeoutMs), `${value} near`);
    }
  });
}

for (const fault of ["stuck", "dead", "without a leader"]) {
  test(`a read after a write succeeds although the node is ${fault}`, async (region) => {
    const clerk = region.client();
    await clerk.put("k", "old");
    await region.read(clerk);
    if (fault === "stuck") await region.stall();
    await clerk.put("k", "own");
    await region.simulation.sleep(500);
    if (fault !== "stuck") region.cluster.kill(fault === "dead" ? "r1" : "n1");
    assert((await region.read(clerk, 1_000)).startsWith("own"));
  });
}

slow(test)("a watch leaves a stuck node, and returns", async (region) => {
  const { simulation } = region;
  const watch = region.client().watch({ key: "k" });
  await watch.started;
  const first = watch.next();
  // The worst case: the node has only just begun to hold the poll.
  await simulation.sleep(2 * roundTripMs);
  await region.stall();
  const startMs = simulation.nowMs;
  await first;
  assertLess(simulation.nowMs - startMs, 7_200);
  const second = watch.next();
  await simulation.sleep(25_000);
  assertEquals(await region.connections(), [0, 1]);
  await region.put("last");
  const { value: event } = await second;
  assertEquals(event?.kind === "put" && event.value, "last");
});

test("a watch whose first poll gets no answer does not try that node again", async (region) => {
  await region.stall();
  const startMs = region.simulation.nowMs;
  await region.client().watch({ key: "k" }).started;
  assertLess(region.simulation.nowMs - startMs, 3_000);
});

Deno.test("near reads: a client that closes while it checks its server leaves no timer", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  await clerk.get("k", { consistency: "stale" });
  await cluster.clock.advance(2_000);
  cluster.script = () => ({ kind: cluster.seen.length <= 2 ? "serve" : "ignore" });
  await cluster.after(0, clerk.get("k", { consistency: "stale" }));
  assertEquals(cluster.seen.length, 3, "two reads and the check");
  await cluster.after(0, clerk.close());
  assertEquals(cluster.clock.pendingTimers, 0);
});
