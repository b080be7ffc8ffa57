/**
 * Nodes that are far from each other, or have a slow line between them, under production servers with their default timing.
 */
import { assert, assertEquals } from "@std/assert";
import { Clerk, KvServer } from "../../kv/mod.ts";
import { type NetworkProfile, Simulation } from "../../raft/testing/mod.ts";

const peers: Readonly<Record<string, string>> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };

/** Three servers and a client. The client is near to all of them. */
class Site {
  readonly simulation: Simulation;
  readonly servers = new Map<string, KvServer>();
  readonly clerk: Clerk;

  constructor(simulation: Simulation) {
    this.simulation = simulation;
    const { network, clock, random } = simulation.process("client").start();
    this.clerk = new Clerk(Object.values(peers), { network, clock, random, timeoutMs: 120_000 });
  }

  async start(id: string, dataDir = "data"): Promise<void> {
    const platform = this.simulation.process(id).start();
    const listen = peers[id] ?? "";
    this.servers.set(id, await KvServer.start({ id, listen, peers, dataDir, platform, maxRaftState: 100_000 }));
  }

  get term(): number {
    return Math.max(...[...this.servers.values()].map((server) => server.status().term));
  }

  get leader(): string {
    return [...this.servers].find(([, server]) => server.status().role === "leader")?.[0] ?? "";
  }
}

/** Starts three servers with `network` between them, and runs `body`. */
async function withSite(seed: number, network: Partial<NetworkProfile>, body: (site: Site) => Promise<void>) {
  using simulation = new Simulation({ seed, network });
  for (const id of Object.keys(peers)) {
    for (const [from, to] of [[id, "client"], ["client", id]] as const) {
      simulation.network.setLinkLatency(from, to, { minMs: 0.1, maxMs: 0.6 });
      simulation.network.setLinkBandwidth(from, to, Infinity);
    }
  }
  await simulation.run(async () => {
    const site = new Site(simulation);
    await Promise.all(Object.keys(peers).map((id) => site.start(id)));
    await site.clerk.put("ready", "yes");
    await body(site);
  });
}

Deno.test("nodes at the ends of the earth find a leader, keep it, and find another one", async () => {
  for (const latencyMs of [1, 10, 50, 100, 140, 200, 300]) {
    await withSite(latencyMs, { latency: { minMs: latencyMs, maxMs: 1.02 * latencyMs } }, async (site) => {
      const { simulation, clerk } = site;
      const foundMs = simulation.nowMs;
      await simulation.sleep(5_000);
      const { leader, term } = site;
      await simulation.sleep(20_000);
      assertEquals([site.leader, site.term], [leader, term], `${latencyMs} ms: nothing happens, and the leader stays`);
      simulation.process(leader).kill({ kind: "power" });
      site.servers.delete(leader);
      const killedMs = simulation.nowMs;
      await clerk.put("k", "v");
      const tookMs = simulation.nowMs - killedMs;
      assert(foundMs < 20_000 && tookMs < 20_000, `${latencyMs} ms: ${foundMs} ms and ${tookMs} ms`);
    });
  }
});

Deno.test("values of 1 MB go over a slow line, and the leader stays", async () => {
  const lines = [[125_000, 0.3], [250_000, 0.3], [2_000_000, 0.3], [2_000_000, 50], [2_000_000, 200], [2_000_000, 300]];
  for (const [bytesPerSecond = 0, latencyMs = 0] of lines) {
    const latency = { minMs: latencyMs, maxMs: 1.02 * latencyMs };
    await withSite(1, { bytesPerSecond, latency }, async (site) => {
      await site.simulation.sleep(1_000);
      const { term, simulation } = site;
      const startMs = simulation.nowMs;
      await Promise.all([1, 2].map((n) => site.clerk.put(`big${n}`, "x".repeat(1_000_000))));
      const tookMs = simulation.nowMs - startMs;
      const line = `${bytesPerSecond} bytes/s, ${latencyMs} ms`;
      assertEquals(site.term, term, line);
      // On a long line it takes some answers to find out how much it carries.
      const limitMs = 1.1 * 1_000 * 2_000_000 / bytesPerSecond + 32 * latencyMs;
      assert(tookMs < limitMs, `${line}: ${tookMs} ms`);
    });
  }
});

Deno.test("an empty node catches up over a slow line, and the leader stays", async () => {
  await withSite(1, {}, async (site) => {
    const { simulation, clerk } = site;
    simulation.process("n3").kill();
    for (let n = 0; n < 30; n++) await clerk.put(`k${n}`, "x".repeat(100_000));
    for (const id of ["n1", "n2"]) {
      simulation.network.setLinkBandwidth(id, "n3", 250_000);
      simulation.network.setLinkBandwidth("n3", id, 250_000);
    }
    const { term } = site;
    const startMs = simulation.nowMs;
    await site.start("n3", "new");
    const hasCaughtUp = (): boolean => (site.servers.get("n3")?.status().lastApplied ?? 0) >= 30;
    while (!hasCaughtUp()) await simulation.sleep(100);
    const tookMs = simulation.nowMs - startMs;
    assert(tookMs < 20_000, `${tookMs} ms, of which the line needs 12,000`);
    assertEquals(site.term, term);
  });
});
