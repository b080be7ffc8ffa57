/**
 * Tests of the rules that make elections converge: the tie-break between pre-candidates, and how long a candidate waits
 * for votes from nodes with a long round-trip time. The loser of the tie-break *yields*: it becomes a follower again.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import type { EntryId, NodeId } from "../../../raft/core/types.ts";
import type { TestNode } from "./cluster.ts";
import { answer, appendFrom, collect, makeLeader, startNode } from "./single.ts";

/** A node id that sorts before `a`, the node under test. The id `b` sorts after `a`. */
const earlier = "A";
const ownLast: EntryId = { index: 2, term: 1 };

function tick(node: TestNode, count = 1): void {
  for (let ticks = 0; ticks < count; ticks++) node.step({ type: "tick", nowMs: 0 });
  collect(node);
}

/** Ticks until the node is a pre-candidate; returns the number of ticks. */
function timeOut(node: TestNode): number {
  let ticks = 0;
  for (; node.raft.role !== "preCandidate" && ticks < 1_000; ticks++) tick(node);
  return ticks;
}

function preCandidate(): TestNode {
  const node = startNode({ others: [earlier, "b"], currentTerm: 1, log: [1, 1] });
  timeOut(node);
  return node;
}

/** Requests a PreVote for the next term. Returns whether the node grants it, and the node's role afterwards. */
function requestPreVote(node: TestNode, from: NodeId, lastLog: EntryId): [boolean, string] {
  const [reply] = answer(node, { type: "PreVote", from, to: "a", term: node.raft.currentTerm + 1, lastLog });
  return [reply?.type === "PreVoteReply" && reply.voteGranted, node.raft.role];
}

function grantPreVote(node: TestNode, from: NodeId): void {
  answer(node, { type: "PreVoteReply", from, to: "a", term: node.raft.currentTerm + 1, voteGranted: true });
}

Deno.test("of two pre-candidates with equal logs, the one with the greater id yields", () => {
  assertEquals(requestPreVote(preCandidate(), "b", ownLast), [true, "preCandidate"]);
  const node = preCandidate();
  assertEquals(requestPreVote(node, earlier, ownLast), [true, "follower"]);
  grantPreVote(node, earlier);
  assertEquals([node.raft.role, node.raft.currentTerm, node.raft.votedFor], ["follower", 1, null]);
});

Deno.test("of two pre-candidates with different logs, the one with the older log yields, regardless of its id", () => {
  assertEquals(requestPreVote(preCandidate(), "b", { index: 3, term: 1 }), [true, "follower"]);
  assertEquals(requestPreVote(preCandidate(), earlier, { index: 1, term: 1 }), [false, "preCandidate"]);
});

Deno.test("a pre-candidate yields only once per term, so it is not blocked by a rival that cannot reach a quorum", () => {
  const node = preCandidate();
  assertEquals(requestPreVote(node, earlier, ownLast), [true, "follower"]);
  timeOut(node);
  assertEquals(requestPreVote(node, earlier, ownLast), [true, "preCandidate"]);
  grantPreVote(node, "b");
  assertEquals([node.raft.role, node.raft.currentTerm], ["candidate", 2]);
  timeOut(node);
  assertEquals(requestPreVote(node, earlier, ownLast), [true, "follower"], "the node yields again in the next term");
});

for (const { near, far } of [{ near: [], far: "c" }, { near: ["b"], far: "e" }]) {
  const others = near.length === 0 ? ["b", "c"] : ["b", "c", "d", "e"];
  Deno.test(`with ${others.length + 1} voters, a former leader waits longer for a distant node's vote in its second election than in its first`, () => {
    const node = startNode({ others, config: { random: () => 0 } });
    const { electionTimeoutTicks } = node.config;
    makeLeader(node);
    answer(node, appendFrom(2));
    timeOut(node);
    const roundTripTicks = electionTimeoutTicks - 1;
    const waitedTicks = [1, 2].map(() => {
      for (const from of near) grantPreVote(node, from);
      tick(node, roundTripTicks);
      grantPreVote(node, far);
      const { currentTerm: term } = node.raft;
      for (const from of near) answer(node, { type: "RequestVoteReply", from, to: "a", term, voteGranted: true });
      return timeOut(node);
    });
    assertEquals(waitedTicks, [electionTimeoutTicks, electionTimeoutTicks + 2 * roundTripTicks]);
  });
}
