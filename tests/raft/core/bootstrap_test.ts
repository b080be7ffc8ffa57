/**
 * Tests the two ways to bootstrap an empty log. The initial members of a cluster all append the same first entry,
 * through a `begin` event. Any other node receives its first entries from a leader.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import type { RaftConfig } from "../../../raft/core/config.ts";
import { emptyConfiguration, simpleConfiguration } from "../../../raft/core/configuration.ts";
import type { ConfigurationEntry, Entry } from "../../../raft/core/types.ts";
import { TestCluster, testConfig, TestNode } from "./cluster.ts";
import { answer, appendFrom, collect, entryOf, logOf } from "./single.ts";

const first: ConfigurationEntry = {
  kind: "configuration",
  index: 1,
  term: 1,
  clusterTimeMs: 0,
  configuration: simpleConfiguration(["a", "b", "c"]),
};

/** Returns a node whose stored state has no Raft configuration, unless `entries` contains one. */
function newNode(id = "a", entries: readonly Entry[] = [], config: Partial<RaftConfig> = {}): TestNode {
  return new TestNode(testConfig(id, config), {
    hardState: { currentTerm: entries.at(-1)?.term ?? 0, votedFor: null },
    snapshot: { last: { index: 0, term: 0 }, configuration: emptyConfiguration },
    entries,
  });
}

Deno.test("the first entry of a cluster is appended only once, and the entry and its term are persisted", () => {
  const node = newNode();
  for (let time = 0; time < 3; time++) {
    node.step({ type: "begin", entry: first });
    collect(node);
    const { last, currentTerm, configuration, role } = node.raft.status();
    assertEquals([last, currentTerm, role], [{ index: 1, term: 1 }, 1, "follower"]);
    assertEquals(configuration, first.configuration);
    assertEquals([node.stored, node.hardState], [[first], { currentTerm: 1, votedFor: null }]);
    if (time === 1) node.restart();
  }
});

Deno.test("a node whose log already has entries does not append the cluster's first entry again", () => {
  const node = newNode("a", [first, entryOf(2, 4)]);
  node.step({ type: "begin", entry: first });
  assertEquals(node.raft.hasReady(), false);
  assertEquals([node.raft.status().last, node.raft.status().currentTerm], [{ index: 2, term: 4 }, 4]);
});

Deno.test("a node recovered into a single-node cluster continues its old log and becomes leader", () => {
  const alone: ConfigurationEntry = { ...first, index: 4, term: 8, configuration: simpleConfiguration(["a"]) };
  const node = newNode("a", [first, ...logOf(1, 7, 7).slice(1)]);
  node.step({ type: "begin", entry: alone });
  collect(node);
  for (let tick = 0; tick < 20; tick++) {
    node.step({ type: "tick", nowMs: 0 });
    collect(node);
  }
  const { role, currentTerm, commitIndex } = node.raft.status();
  assertEquals([role, currentTerm, commitIndex], ["leader", 9, 5]);
});

Deno.test("members that bootstrap with the same entry need not send it to each other, and the first leader's term is 2", () => {
  const cluster = new TestCluster(["a", "b", "c"]);
  for (const [position, id] of ["a", "b", "c"].entries()) {
    const node = newNode(id, [], { random: () => position / 10 });
    cluster.nodes.set(id, node);
    cluster.step(id, { type: "begin", entry: first });
  }
  cluster.elect("a");
  cluster.tick(2);
  assertEquals(cluster.node("a").raft.status().currentTerm, 2);
  for (const id of ["a", "b", "c"]) {
    assertEquals(cluster.node(id).applied.map(({ index, kind }) => `${index} ${kind}`), ["1 configuration", "2 noop"]);
  }
  const sent = cluster.sent.flatMap((message) => message.type === "AppendEntries" ? message.entries : []);
  assertEquals(sent.filter(({ index }) => index === 1), []);
});

Deno.test("a node without a configuration never campaigns, and sends no messages of its own accord", () => {
  const node = newNode();
  for (let tick = 0; tick < 100; tick++) node.step({ type: "tick", nowMs: 0 });
  assertEquals(collect(node), []);
  assertEquals([node.raft.status().role, node.raft.status().currentTerm], ["follower", 0]);
});

Deno.test("a node without a configuration accepts a leader's entries, and grants votes because the candidate decides which votes count", () => {
  const node = newNode();
  const lastLog = { index: 5, term: 3 };
  const request = { type: "RequestVote", from: "c", to: "a", term: 4, lastLog, leadershipTransfer: false } as const;
  const [vote] = answer(node, request);
  assertEquals(vote?.type === "RequestVoteReply" && vote.voteGranted, true);
  answer(node, appendFrom(5, { entries: [first, entryOf(2, 5)], leaderCommit: 2 }));
  assertEquals(node.raft.status().configuration, first.configuration);
  assertEquals(node.applied.length, 2);
});

/** Returns a node that has just started and bootstrapped, so it is still in its quiet period. */
function justBootstrapped(id: string, entry = first): TestNode {
  const node = newNode(id);
  node.raft.state.ticksSinceLeader = node.raft.state.ticksSincePromise = 0;
  node.step({ type: "begin", entry });
  collect(node);
  return node;
}

Deno.test("a new cluster has a leader after one tick, and only the voter with the lowest random id campaigns", () => {
  const ids = ["a#y", "b#x", "c#z"];
  const cluster = new TestCluster(ids);
  const entry = { ...first, configuration: simpleConfiguration(ids) };
  for (const id of ids) cluster.nodes.set(id, justBootstrapped(id, entry));
  cluster.tick(1);
  assertEquals(ids.map((id) => cluster.node(id).raft.leader), ["b#x", "b#x", "b#x"]);
  assertEquals(cluster.sent.filter(({ type }) => type === "PreVote").map(({ from }) => from), ["b#x", "b#x"]);
});

Deno.test("a node that may have forgotten the first leader observes the quiet period for every later term", () => {
  const request = { from: "c", to: "a", term: 3, lastLog: { index: 2, term: 2 } };
  const node = justBootstrapped("a");
  assertEquals(answer(node, { ...request, type: "PreVote" }), []);
  assertEquals(answer(node, { ...request, type: "RequestVote", leadershipTransfer: false }), []);
  // This node was to campaign first, but must not do so once it knows of term 2.
  answer(node, { type: "PreVoteReply", from: "c", to: "a", term: 2, voteGranted: false });
  for (let tick = 1; tick < node.config.electionTimeoutTicks; tick++) node.step({ type: "tick", nowMs: 0 });
  assertEquals(collect(node), []);
});

Deno.test("a node that bootstraps after it has voted keeps its term and its vote", () => {
  const node = newNode("a");
  const lastLog = { index: 1, term: 1 };
  answer(node, { type: "RequestVote", from: "c", to: "a", term: 2, lastLog, leadershipTransfer: false });
  node.step({ type: "begin", entry: first });
  const { currentTerm, votedFor, firstElectionTerm } = node.raft.state;
  assertEquals([currentTerm, votedFor, firstElectionTerm], [2, "c", null]);
});
