/** Which entries a core keeps in memory, and how it gets the others back. */
import { assertEquals } from "@std/assert";
import { entryHeapBytes } from "../../../raft/core/log_outline.ts";
import type { TestNode } from "./cluster.ts";
import { answer, appendFrom, collect, entryOf, logOf, makeLeader, startNode } from "./single.ts";

const terms = [1, 1, 1, 1, 1, 1, 1, 1, 1];

/** Returns a follower that has nine entries, and memory for four. */
function follower(): TestNode {
  const config = { maxCachedBytes: 4 * (entryHeapBytes + 3), maxApplyBytes: 3, maxAppendEntries: 3 };
  return startNode({ currentTerm: 1, log: terms, config });
}

function commit(node: TestNode, leaderCommit: number): void {
  node.step({ type: "message", message: appendFrom(1, { prevLog: { index: 9, term: 1 }, leaderCommit }) });
}

/** Returns the indexes that the core hands out while the state machine reports no progress. */
function handedOut(node: TestNode): number[] {
  const indexes: number[] = [];
  while (node.raft.hasReady()) {
    const { committedEntries, entryLoads } = node.raft.takeReady();
    indexes.push(...committedEntries.map(({ index }) => index));
    node.loads.push(...entryLoads);
  }
  return indexes;
}

Deno.test("committed entries beyond the limit leave memory, down to three quarters of it", () => {
  const node = follower();
  const firstIndexes = [4, 5, 6, 7].map((index) => {
    commit(node, index);
    collect(node);
    return node.raft.log.firstIndex;
  });
  assertEquals([firstIndexes, node.raft.log.termAt(1)], [[1, 3, 3, 5], 1]);
});

Deno.test("a state machine that keeps up needs no load, however much is committed at once", () => {
  const node = follower();
  commit(node, 9);
  collect(node);
  assertEquals([node.applied, node.loads], [logOf(...terms), []]);
});

Deno.test("a slow state machine gets a window of entries, and the later ones from disk", () => {
  const node = follower();
  commit(node, 9);
  assertEquals([handedOut(node), node.raft.log.firstIndex, node.loads], [[1, 2, 3, 4], 7, []]);
  node.step({ type: "applied", index: 3 });
  assertEquals([handedOut(node), node.loads], [[], [{ to: "a", from: 5, last: { index: 6, term: 1 } }]]);
  node.finishLoads();
  assertEquals(handedOut(node), [5, 6, 7]);
});

Deno.test("a resumed node loads only the entries that are committed and not applied", () => {
  const node = follower();
  node.restart();
  node.step({ type: "resumed", index: 4 });
  assertEquals([node.raft.log.commitIndex, node.raft.log.lastApplied, node.raft.hasReady()], [4, 4, false]);
  commit(node, 5);
  collect(node);
  assertEquals(node.loads, [{ to: "a", from: 5, last: { index: 5, term: 1 } }]);
});

Deno.test("a load that a received snapshot has overtaken is dropped", () => {
  const node = follower();
  node.restart();
  commit(node, 9);
  collect(node);
  node.receiveSnapshot("b", { ...node.snapshot, last: { index: 20, term: 1 } });
  const entries = [21, 22, 23, 24, 25].map((index) => entryOf(index, 1));
  answer(node, appendFrom(1, { prevLog: { index: 20, term: 1 }, entries, leaderCommit: 25 }));
  node.takeReady();
  node.step({ type: "entriesLoaded", to: "a", from: 1, entries: logOf(1, 1, 1) });
  assertEquals([handedOut(node), node.loads.at(-1)?.from], [[], 21]);
});

Deno.test("evicted entries are checked and replaced like others, and a late load of the old ones is not sent", () => {
  const node = follower();
  node.restart();
  const [reply] = answer(node, appendFrom(2, { prevLog: { index: 5, term: 2 } }));
  assertEquals(reply?.type === "AppendEntriesReply" && reply.success, false);
  answer(node, appendFrom(2, { prevLog: { index: 4, term: 1 }, entries: [entryOf(5, 2)] }));
  assertEquals([4, 5, 6].map((index) => node.raft.log.termAt(index)), [1, 2, undefined]);

  makeLeader(node);
  const rejection = { type: "AppendEntriesReply", from: "c", to: "a", term: 3, success: false, readRound: 0 } as const;
  answer(node, { ...rejection, matchIndex: 5, hint: { index: 3, term: 1 } });
  node.step({ type: "entriesLoaded", to: "c", from: 4, entries: [entryOf(4, 1), entryOf(5, 1)] });
  assertEquals(collect(node), []);
  node.finishLoads();
  assertEquals(collect(node).map((sent) => sent.type === "AppendEntries" && sent.entries), [[entryOf(4, 1)]]);
});
