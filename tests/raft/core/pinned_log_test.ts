/**
 * What a leader keeps for a follower that is catching up, and how it sends it.
 */
import { assertEquals } from "@std/assert";
import type { RaftConfig } from "../../../raft/core/config.ts";
import type { Message } from "../../../raft/core/message.ts";
import { Progress } from "../../../raft/core/progress.ts";
import { testConfig, type TestNode } from "./cluster.ts";
import { acknowledge, answer, collect, entryOf, makeLeader, startNode } from "./single.ts";

/** Commits `count` commands of 10 bytes with the help of `b`. Returns the messages sent meanwhile. */
function commit(node: TestNode, count: number): Message[] {
  for (let n = 0; n < count; n++) node.raft.propose(new Uint8Array(10), 0);
  return [...collect(node), ...acknowledge(node, "b", node.raft.log.last.index)];
}

/** Returns the leader of term 2 with a snapshot at index 4, of which `c` has stored 100 bytes. */
function leaderInTransfer(): TestNode {
  const node = startNode({ currentTerm: 1, log: [1, 1, 1], config: { maxAppendEntries: 3 } });
  makeLeader(node);
  commit(node, 0);
  node.compact();
  const header = { from: "c", to: "a", term: 2 } as const;
  const hint = { index: 0, term: 0 };
  answer(node, { ...header, type: "AppendEntriesReply", success: false, matchIndex: 3, hint, readRound: 0 });
  answer(node, { ...header, type: "InstallSnapshotReply", snapshot: { index: 4, term: 2 }, nextOffset: 100 });
  return node;
}

function hasEntries(message: Message): boolean {
  return message.type === "AppendEntries" && message.entries.length > 0;
}

function pinOfC({ raft }: TestNode): readonly (number | undefined)[] | undefined {
  const pin = raft.pins().find(({ id }) => id === "c");
  return pin && [pin.index, pin.snapshot?.index, pin.storedBytes];
}

/** Lets `c` report that it has the log up to `matchIndex`. Its effects stay in the core. */
function reach({ raft }: TestNode, matchIndex: number): void {
  const reply = { type: "AppendEntriesReply", from: "c", to: "a", term: 2, success: true, readRound: 0 } as const;
  raft.step({ type: "message", message: { ...reply, matchIndex, hint: { index: 0, term: 0 } } });
}

Deno.test("a transfer outlasts newer snapshots, and the entries after it are then loaded one message at a time", () => {
  const node = leaderInTransfer();
  for (let round = 0; round < 3; round++) {
    commit(node, 4);
    node.compact(1_000);
  }
  assertEquals(pinOfC(node), [4, 4, 100]);
  reach(node, 4);
  assertEquals(node.raft.takeReady().entryLoads, [{ to: "c", from: 5, last: { index: 7, term: 2 } }]);
  assertEquals(node.raft.hasReady(), false);
  const entries = [5, 6, 7].map((index) => entryOf(index, 2));
  node.raft.step({ type: "entriesLoaded", to: "c", from: 5, entries });
  const [message] = node.raft.takeReady().messages;
  assertEquals(message?.type === "AppendEntries" && [message.prevLog, message.entries], [
    { index: 4, term: 2 },
    entries,
  ]);
  reach(node, 7);
  assertEquals(node.raft.takeReady().entryLoads, [{ to: "c", from: 8, last: { index: 8, term: 2 } }]);
});

Deno.test("a transfer restarts with the newest snapshot once the entries after it exceed the limit", () => {
  const node = leaderInTransfer();
  commit(node, 4);
  node.compact(50);
  assertEquals(pinOfC(node), [4, 4, 100]);
  commit(node, 1);
  node.compact(50);
  assertEquals(pinOfC(node), [9, 9, 0]);
});

Deno.test("a follower gets the newest snapshot if its pinned entries cannot be read", () => {
  const node = leaderInTransfer();
  commit(node, 4);
  node.compact(1_000);
  reach(node, 4);
  node.raft.takeReady();
  node.raft.step({ type: "entriesLoaded", to: "c", from: 5, entries: null });
  assertEquals(pinOfC(node), [8, 8, 0]);
});

Deno.test("a follower in a catch-up keeps its pin for 32 election timeouts of silence, and no longer", () => {
  const node = leaderInTransfer();
  commit(node, 4);
  node.compact(1_000);
  for (let tick = 0; tick < 32 * node.config.electionTimeoutTicks; tick++) {
    assertEquals(pinOfC(node), [4, 4, 100]);
    node.step({ type: "tick", nowMs: 0 });
    commit(node, 0);
  }
  assertEquals([pinOfC(node), node.raft.state.leadership?.pinned.runs], [undefined, []]);
});

Deno.test("at most half of maxUncommittedBytes is in flight to a follower", () => {
  const config: Partial<RaftConfig> = { maxAppendBytes: 10, maxUncommittedBytes: 60 };
  const node = startNode({ currentTerm: 1, config });
  makeLeader(node);
  for (const from of ["b", "c"]) acknowledge(node, from, 1);
  const countToC = (messages: readonly Message[]): number =>
    messages.filter(hasEntries).filter(({ to }) => to === "c").length;
  assertEquals(countToC([...commit(node, 3), ...commit(node, 3)]), 3);
  assertEquals(countToC(acknowledge(node, "c", 3)), 2);
});

Deno.test("bytes that were in flight before a probe no longer count against the limit", () => {
  const config = { ...testConfig("a"), maxUncommittedBytes: 60 };
  const progress = new Progress("c", 1);
  progress.becomeReplicate();
  progress.sent(3, 30);
  assertEquals(progress.canSend(config), false);
  // The message is lost, so no reply ever releases its bytes.
  progress.becomeProbe(1);
  progress.sent(1, 10);
  progress.matched(1);
  progress.becomeReplicate();
  assertEquals(progress.canSend(config), true);
});

Deno.test("loaded entries are dropped if the follower has advanced meanwhile", () => {
  const node = leaderInTransfer();
  commit(node, 4);
  node.compact(1_000);
  reach(node, 4);
  node.raft.takeReady();
  reach(node, 6);
  node.raft.step({ type: "entriesLoaded", to: "c", from: 5, entries: [5, 6, 7].map((index) => entryOf(index, 2)) });
  const { messages, entryLoads } = node.raft.takeReady();
  assertEquals([messages.filter(hasEntries), entryLoads], [[], [{ to: "c", from: 7, last: { index: 7, term: 2 } }]]);
});
