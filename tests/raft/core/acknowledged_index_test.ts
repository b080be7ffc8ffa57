/**
 * If a follower rejects an AppendEntries at or below an index that it has already acknowledged, the leader sends it
 * that index in an AcknowledgedIndex message. The follower can then detect that its disk has lost entries.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import type { AcknowledgedIndex, AppendEntriesReply, Message } from "../../../raft/core/message.ts";
import type { LogIndex, Term } from "../../../raft/core/types.ts";
import { acknowledge, answer, entryOf, makeLeader, startNode } from "./single.ts";

function rejection(term: Term, rejectedIndex: LogIndex, hint: LogIndex): AppendEntriesReply {
  return {
    type: "AppendEntriesReply",
    from: "b",
    to: "a",
    term,
    success: false,
    matchIndex: rejectedIndex,
    hint: { index: hint, term: 1 },
    readRound: 0,
  };
}

function acknowledgedIndex(term: Term, matchIndex: LogIndex): AcknowledgedIndex {
  return { type: "AcknowledgedIndex", from: "b", to: "a", term, matchIndex };
}

function acknowledgedIndexes(messages: readonly Message[]): LogIndex[] {
  return messages.flatMap((message) => message.type === "AcknowledgedIndex" ? [message.matchIndex] : []);
}

Deno.test("a leader sends AcknowledgedIndex to a follower whose rejection falls within the entries that it has acknowledged", () => {
  const node = startNode({ currentTerm: 1, log: [1, 1, 1] });
  makeLeader(node);
  acknowledge(node, "b", 4);
  assertEquals(acknowledgedIndexes(answer(node, rejection(2, 4, 2))), [4]);
  assertEquals(acknowledgedIndexes(answer(node, rejection(2, 3, 2))), [4]);
});

Deno.test("if a follower rejects a probe beyond its acknowledged entries, the leader sends another probe", () => {
  const node = startNode({ currentTerm: 1, log: [1, 1, 1] });
  makeLeader(node);
  assertEquals(answer(node, rejection(2, 3, 2)).map((message) => message.type), ["AppendEntries"]);
  acknowledge(node, "b", 2);
  assertEquals(answer(node, rejection(2, 4, 3)).map((message) => message.type), ["AppendEntries"]);
});

Deno.test("a follower that has acknowledged nothing in a term gets no AcknowledgedIndex", () => {
  const node = startNode({ currentTerm: 1, log: [1, 1, 1] });
  makeLeader(node);
  assertEquals(answer(node, rejection(2, 0, 0)), []);
});

Deno.test("a follower whose log ends before its acknowledged index reports lost entries", () => {
  const node = startNode({ currentTerm: 2, log: [1, 1, 2] });
  node.step({ type: "message", message: acknowledgedIndex(2, 4) });
  assertEquals(node.raft.takeReady().lostEntries, { leader: "b", matchIndex: 4, last: 3 });
});

Deno.test("a follower that still has all acknowledged entries reports no loss: its rejection was only delayed", () => {
  const node = startNode({ currentTerm: 2, log: [1, 1, 2] });
  for (const matchIndex of [1, 3]) {
    node.step({ type: "message", message: acknowledgedIndex(2, matchIndex) });
    assertEquals(node.raft.hasReady(), false);
  }
});

Deno.test("an AcknowledgedIndex of an earlier term is ignored: the acknowledged entries may have been replaced since", () => {
  const node = startNode({ currentTerm: 3, log: [1, 1, 2] });
  node.step({ type: "message", message: acknowledgedIndex(2, 4) });
  assertEquals(node.raft.hasReady(), false);
});

Deno.test("entries that are not durable yet were never acknowledged, so they are not reported as lost", () => {
  const node = startNode({ currentTerm: 2, log: [1, 1, 2] });
  const entries = [entryOf(4, 2)];
  const append = { prevLog: { index: 3, term: 2 }, entries, leaderCommit: 3, readRound: 1, usesLease: false } as const;
  node.step({ type: "message", message: { type: "AppendEntries", from: "b", to: "a", term: 2, ...append } });
  node.takeReady();
  node.step({ type: "message", message: acknowledgedIndex(2, 3) });
  assertEquals(node.raft.hasReady(), false);
});
