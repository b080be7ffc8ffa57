import { assertEquals } from "@std/assert";
import { simpleConfiguration } from "../../../raft/core/configuration.ts";
import { testConfig, TestNode } from "./cluster.ts";
import { makeLeader } from "./single.ts";

Deno.test("if a leader's latest snapshot is unavailable, the leader tries to send it again only after a timeout", () => {
  const last = { index: 3, term: 1 };
  const node = new TestNode(testConfig("a"), {
    hardState: { currentTerm: 1, votedFor: null },
    snapshot: { last, configuration: simpleConfiguration(["a", "b", "c"]) },
    entries: [],
  });
  makeLeader(node);
  const { raft } = node;
  const reply = { type: "AppendEntriesReply", to: "a", term: 2, hint: { index: 0, term: 0 }, readRound: 0 } as const;
  raft.step({ type: "message", message: { ...reply, from: "b", success: false, matchIndex: 3 } });
  assertEquals(raft.takeReady().snapshotSends.length, 1);

  raft.step({ type: "snapshotUnavailable", to: "b", snapshot: last });
  assertEquals(raft.takeReady().snapshotSends.length, 0);

  for (let tick = 0; tick < node.config.electionTimeoutTicks; tick++) {
    raft.step({ type: "message", message: { ...reply, from: "c", success: true, matchIndex: 4 } });
    raft.step({ type: "tick", nowMs: 0 });
  }
  assertEquals(raft.takeReady().snapshotSends.length, 1);
});
