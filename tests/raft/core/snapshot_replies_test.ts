/** How a leader reacts to the replies to its snapshot chunks. */
import { assertEquals } from "@std/assert";
import { simpleConfiguration } from "../../../raft/core/configuration.ts";
import type { InstallSnapshotReply } from "../../../raft/core/message.ts";
import { testConfig, TestNode } from "./cluster.ts";
import { makeLeader } from "./single.ts";

const last = { index: 3, term: 1 };

function nodeIn(currentTerm: number): TestNode {
  return new TestNode(testConfig("a"), {
    hardState: { currentTerm, votedFor: null },
    snapshot: { last, configuration: simpleConfiguration(["a", "b", "c"]) },
    entries: [],
  });
}

/** Returns a leader of term 2 that has sent the first chunk to `b`. */
function sendingLeader(): TestNode {
  const node = nodeIn(1);
  makeLeader(node);
  const reply = { type: "AppendEntriesReply", to: "a", term: 2, hint: { index: 0, term: 0 }, readRound: 0 } as const;
  node.raft.step({ type: "message", message: { ...reply, from: "b", success: false, matchIndex: 3 } });
  assertEquals(node.raft.takeReady().snapshotSends.map(({ offset }) => offset), [0]);
  return node;
}

/** Delivers a reply, and returns the offsets of the chunks that the node then sends. */
function offsetsAfter({ raft }: TestNode, changes: Partial<InstallSnapshotReply>): number[] {
  const reply = { type: "InstallSnapshotReply", from: "b", to: "a", term: 2, snapshot: last, nextOffset: 10 } as const;
  raft.step({ type: "message", message: { ...reply, ...changes } });
  return raft.takeReady().snapshotSends.map(({ offset }) => offset);
}

Deno.test("a leader continues a snapshot at the offset that the follower reports, and ignores a duplicate reply", () => {
  const node = sendingLeader();
  assertEquals([10, 10, 20, 0].map((nextOffset) => offsetsAfter(node, { nextOffset })), [[10], [], [20], [0]]);
});

Deno.test("a snapshot reply that belongs to no current transfer is ignored", () => {
  const node = sendingLeader();
  for (const stray of [{ from: "removed" }, { from: "c" }, { snapshot: { index: 2, term: 1 } }, { term: 1 }]) {
    assertEquals(offsetsAfter(node, stray), [], JSON.stringify(stray));
  }
  assertEquals(offsetsAfter(node, {}), [10]);
  assertEquals(offsetsAfter(nodeIn(2), {}), [], "the leader has restarted as a follower");
});
