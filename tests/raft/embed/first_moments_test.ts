/** A new cluster has no needless waits or messages, in virtual time. */
import { assert, assertEquals } from "@std/assert";
import { Simulation } from "../../../raft/testing/mod.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";

function test(name, options, body) {
  Deno.test(`first moments: ${name}`, async () => {
    for (const seed of [1, 2, 3, 4]) {
      using simulation = new Simulation({ seed, ...options });
      await simulation.run(() => body(simulation));
    }
  });
}

test("a waiting put ends soon after a new node's election", {}, async (simulation) => {
  const cluster = new KvCluster(simulation, { size: 1 });
  await cluster.startAll();
  const put = cluster.client().put("k", "v");
  await cluster.until("a leader", () => cluster.leader() !== null);
  const electedMs = simulation.nowMs;
  await put;
  assert(simulation.nowMs - electedMs < 100, `${simulation.nowMs - electedMs} ms`);
});

test("a client backs off from a node that stays without a cluster", {}, async (simulation) => {
  const cluster = new KvCluster(simulation);
  await cluster.start("n1");
  const { network } = cluster.platform();
  const connect = network.connect.bind(network);
  let lateDials = 0;
  network.connect = (...args) => {
    if (simulation.nowMs > 5_000) lateDials++;
    return connect(...args);
  };
  await cluster.client("client", {}, [cluster.address("n1")]).put("k", "v").catch(() => {});
  // A round has two dials, and is followed by at least 250 ms.
  assert(lateDials > 0 && lateDials <= 40, `${lateDials} dials in 5 s`);
});

const distant = { network: { latency: { minMs: 10, maxMs: 10 } } };

test("an election sends no pings, and no PreVotes that piled up behind a dial", distant, async (simulation) => {
  const frames = [];
  simulation.network.intercept(({ role, from, to, bytes }) => {
    // A frame has four bytes of length, the head of a CBOR array, and then its type. A ping is an array of one.
    if (role === "peer") {
      frames.push({ isPing: bytes[4] === 0x81, isPreVote: bytes[5] === 1, at: `${from} ${to} ${simulation.nowMs}` });
    }
    return null;
  });
  const cluster = new KvCluster(simulation);
  await cluster.startAll();
  await cluster.until("a leader", () => cluster.leader() !== null);
  assertEquals(frames.filter(({ isPing }) => isPing), []);
  const preVotes = frames.filter(({ isPreVote }) => isPreVote).map(({ at }) => at);
  assert(preVotes.length > 0);
  assertEquals([...new Set(preVotes)], preVotes);
});
