/** Tests which cluster a new client uses when its addresses belong to different clusters. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { findRival, type RivalCluster } from "../../../../../../raft/wire/cluster_survey.ts";
import { Clerk, KvServer } from "../../../../../../mod.ts";
import { Simulation } from "../../../../../../raft/testing/mod.ts";
import { maxRoundTripMs } from "../../../../../../raft/wire/limits.ts";
import { FakeCluster } from "../../../../../kv/fake_cluster.ts";
import { captureWarnings } from "../../../../../support/warnings.ts";

/**
 * Runs `findRival` for a client that has reached cluster "a". The other servers are in the given clusters. The id
 * "silent" stands for a server that does not answer.
 */
function rivalAmong(...clusterIds: string[]): Promise<RivalCluster | null> {
  return findRival({ clusterId: "a" }, clusterIds.map((_, at) => String(at)), (address) => {
    const clusterId = clusterIds[Number(address)] ?? "";
    return clusterId === "silent" ? Promise.reject(new Error("no answer")) : Promise.resolve({ clusterId });
  });
}

Deno.test("cluster survey: the cluster found first wins, unless another cluster answers at more addresses", async () => {
  assertEquals(await rivalAmong("a", "b"), null);
  assertEquals(await rivalAmong("", "silent"), null);
  assertEquals(await rivalAmong("b", "silent"), { clusterId: "b", addresses: ["0"], isLarger: false });
  assertEquals(await rivalAmong("b", "b"), { clusterId: "b", addresses: ["0", "1"], isLarger: true });
});

/** Starts one server for each of the cluster ids. */
async function serversIn(...clusterIds: string[]): Promise<FakeCluster> {
  const cluster = await FakeCluster.start(clusterIds.length);
  for (const [at, address] of cluster.addresses.entries()) {
    cluster.stopServer(address);
    await cluster.startServer(address, clusterIds[at]);
  }
  return cluster;
}

const usedServers = ({ seen }: FakeCluster): string[] => [...new Set(seen.map(({ address }) => address))];

Deno.test("cluster survey: a client sends nothing to a foreign node at its first address", async () => {
  await using cluster = await serversIn("foreign", "a", "a");
  using warnings = captureWarnings();
  await using clerk = cluster.clerk({ timeoutMs: 1_000 });
  await cluster.after(1_000, clerk.put("k", "v"));
  assertEquals([usedServers(cluster), warnings.lines], [[cluster.addresses[1]], []]);
});

Deno.test("cluster survey: in a tie, a client warns once and keeps to the first cluster, even while that cannot serve", async () => {
  await using cluster = await serversIn("a", "b");
  cluster.script = () =>
    cluster.seen.length > 3 ? { kind: "serve" } : { kind: "refuse", reply: { kind: "unavailable", message: "" } };
  using warnings = captureWarnings();
  await using clerk = cluster.clerk({ timeoutMs: 2_000 });
  await cluster.after(2_000, clerk.put("k", "v"));
  assertEquals([usedServers(cluster), warnings.lines.length], [[cluster.addresses[0]], 1]);
  assertStringIncludes(warnings.lines[0]!, `cluster b answers at ${cluster.addresses[1]}. This client uses cluster a.`);
});

Deno.test("cluster survey: a client notices a second cluster at the longest distance", async () => {
  using simulation = new Simulation({ seed: 1 });
  using warnings = captureWarnings();
  await simulation.run(async () => {
    const addresses = { a: "127.0.0.1:7001", b: "127.0.0.1:7002" };
    const latency = { minMs: maxRoundTripMs / 2, maxMs: maxRoundTripMs / 2 + 1 };
    for (const [id, listen] of Object.entries(addresses)) {
      await KvServer.start({ listen, dataDir: "data", platform: simulation.process(id).start(), onEvent() {} });
      simulation.network.setLinkLatency(id, "client", latency);
      simulation.network.setLinkLatency("client", id, latency);
    }
    const { network, clock, random } = simulation.process("client").start();
    await using clerk = new Clerk(Object.values(addresses), { network, clock, random });
    await clerk.get("k");
  });
  assertStringIncludes(warnings.lines.join(), "Give the client addresses from only one cluster");
});
