/** When a follower's ReadIndex is its own confirmation, and when it needs a round of heartbeats. */
import { assertEquals } from "@std/assert";
import { simpleConfiguration } from "../../../raft/core/configuration.ts";
import type { Message } from "../../../raft/core/message.ts";
import { TestCluster } from "./cluster.ts";
import { acknowledge, answer, makeLeader, startNode } from "./single.ts";

/** Returns a cluster that `a` leads. Each character is a member. */
function ledByA(voters: string, learners = ""): TestCluster {
  const cluster = new TestCluster([...voters], { learners: [...learners] });
  cluster.elect("a");
  return cluster;
}

/** Starts a read on `id`, delivers only its request, and returns what the leader sends. */
function ask(cluster: TestCluster, id: string, context = 1): Message[] {
  cluster.network.length = 0;
  cluster.step(id, { type: "readIndex", context });
  const [message] = cluster.network.splice(0);
  cluster.step("a", { type: "message", message: message! });
  return [...cluster.network];
}

const typesOf = (messages: readonly Message[]): string[] => messages.map(({ type }) => type);
const isAnswered = (messages: readonly Message[]): boolean => typesOf(messages).includes("ReadIndexReply");

/** Returns the members whose reads `a` answers without a round. */
function answeredAtOnce(cluster: TestCluster): string {
  return [...cluster.nodes.keys()].filter((id) => id !== "a" && isAnswered(ask(cluster, id))).join("");
}

for (const [voters, expected] of [["a", "z"], ["ab", "b"], ["abc", "bc"], ["abcd", ""], ["abcde", ""]] as const) {
  Deno.test(`follower reads: voters ${voters} and learner z: no round for [${expected}]`, () => {
    assertEquals(answeredAtOnce(ledByA(voters, "z")), expected);
  });
}

for (const [next, expected] of [["abd", "b"], ["ade", ""], ["bcd", ""], ["abcde", ""], ["a", "bc"]] as const) {
  Deno.test(`follower reads: joint configuration of abc and ${next}: no round for [${expected}]`, () => {
    const cluster = ledByA("abc", "de");
    cluster.node("a").changeConfiguration(simpleConfiguration([...next], [..."bcde"]));
    cluster.drain("a");
    assertEquals(answeredAtOnce(cluster), expected);
  });
}

Deno.test("follower reads: a leader that is being removed does not count itself", () => {
  const cluster = ledByA("abc");
  const { log } = cluster.node("a").raft;
  cluster.node("a").changeConfiguration(simpleConfiguration(["b", "c"]));
  cluster.drain("a");
  while (log.configuration.outgoing.length > 0) {
    const message = cluster.network.shift()!;
    cluster.step(message.to, { type: "message", message });
  }
  assertEquals([cluster.node("a").raft.role, answeredAtOnce(cluster)], ["leader", ""]);
});

Deno.test("follower reads: a request needs the leader's term and its committed no-op", () => {
  const node = startNode({ currentTerm: 1, log: [1] });
  const request = (term: number, context: number): Message[] =>
    answer(node, { type: "ReadIndex", from: "b", to: "a", term, context });
  makeLeader(node);
  assertEquals(request(2, 1), []);
  assertEquals(isAnswered(acknowledge(node, "b", 2)), false);
  assertEquals(typesOf(request(1, 2)), ["AppendEntries", "AppendEntries"]);
  assertEquals(request(2, 3), [{ type: "ReadIndexReply", from: "a", to: "b", term: 2, context: 3, index: 2 }]);
});

Deno.test("follower reads: a delayed request confirms no other read of a deposed leader", () => {
  const cluster = ledByA("abc");
  cluster.step("b", { type: "readIndex", context: 1 });
  const [delayed] = cluster.network.splice(0);
  cluster.setConnected("a", false);
  cluster.tick(30, ["b", "c"]);
  assertEquals(cluster.node("b").raft.currentTerm, 2);
  cluster.step("a", { type: "readIndex", context: 2 });
  for (let tick = 0; tick < 30; tick++) {
    cluster.step("a", { type: "message", message: delayed! });
    cluster.tick(1, ["a"]);
  }
  assertEquals(cluster.node("a").readStates, [{ kind: "refused", context: 2 }]);
});

Deno.test("follower reads: a reader learns of its commit although the budget for notices is spent", () => {
  const cluster = ledByA("abc");
  for (let count = 0; count < 20; count++) {
    cluster.propose("a", "x");
    cluster.settle();
  }
  assertEquals(cluster.appliedTexts("b").length, 19);
  assertEquals(typesOf(ask(cluster, "b")), ["ReadIndexReply", "AppendEntries"]);
  cluster.settle();
  assertEquals([cluster.appliedTexts("b").length, cluster.appliedTexts("c").length], [20, 19]);
  assertEquals(typesOf(ask(cluster, "b", 2)), ["ReadIndexReply"]);
});
