/**
 * Lease reads in the driver: which time the lease is checked against, and when a read must wait.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import type { RaftNode } from "../../../raft/node/node.ts";
import type { ReadIndexOutcome } from "../../../raft/node/pending/reads.ts";
import { settle } from "../../support/manual_clock.ts";
import { Bench } from "./support/bench.ts";

/**
 * Elects `n1` as leader of three nodes in term 1, commits its no-op, requests a lease, and delivers the followers'
 * replies to a heartbeat round.
 */
async function makeLeader(bench: Bench, node: RaftNode): Promise<void> {
  const header = { from: "n2", to: "n1", term: 1 } as const;
  await bench.clock.until("the node sends PreVotes", () => bench.count("PreVote") > 0);
  bench.deliver({ ...header, type: "PreVoteReply", voteGranted: true });
  await settle();
  bench.deliver({ ...header, type: "RequestVoteReply", voteGranted: true });
  await settle();
  assertEquals(node.status().role, "leader");
  node.readLease(() => {}, 1_000);
  await bench.clock.advance(50);
  answerRound(bench, 1);
  await settle();
  assertEquals(bench.applied.length, 1, "the no-op");
}

/**
 * Delivers the replies of n2 and n3 to the latest heartbeat round. Their logs match the leader's up to `matchIndex`.
 */
function answerRound(bench: Bench, matchIndex: number): void {
  const rounds = bench.sent.map((message) => message.type === "AppendEntries" ? message.readRound : 0);
  const reply = { type: "AppendEntriesReply", to: "n1", term: 1, success: true, hint: { index: 0, term: 0 } } as const;
  for (const from of ["n2", "n3"]) bench.deliver({ ...reply, from, matchIndex, readRound: Math.max(...rounds) });
}

Deno.test("thesis 6.4.1: a lease read uses the current time, not that of the last tick", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using node = await bench.start();
  await makeLeader(bench, node);
  const outcomes: ReadIndexOutcome[] = [];
  const read = (): void => node.readLease((outcome) => outcomes.push(outcome), 1_000);
  read();
  assertEquals(outcomes, [{ kind: "ready", index: 1 }], "the read is answered in the same turn");
  // Simulate SIGSTOP and SIGCONT. The 112 ms lease has expired, and the read runs before any timer fires.
  bench.clock.stall(115);
  const sent = bench.count("AppendEntries");
  read();
  assertEquals(outcomes.length, 1);
  await bench.clock.advance(0);
  assertEquals(
    [outcomes.length, bench.count("AppendEntries") > sent],
    [1, true],
    "the read falls back to a quorum round",
  );
  answerRound(bench, 1);
  await settle();
  assertEquals(outcomes[1], { kind: "ready", index: 1 });
  await node.stop();
  read();
  assertEquals(outcomes[2], { kind: "refused", reason: "stopped", leader: null });
});

Deno.test("thesis 6.4, step 4: a lease read waits until all committed entries are applied", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using node = await bench.start();
  await makeLeader(bench, node);
  // Both followers store the entry before the leader does. The entry is committed, but the leader cannot apply it yet.
  bench.isDiskHeld = true;
  node.propose(new TextEncoder().encode("x"), () => {});
  await settle();
  answerRound(bench, 2);
  await settle();
  assertEquals([node.status().commitIndex, node.appliedIndex], [2, 1]);
  const outcomes: ReadIndexOutcome[] = [];
  node.readLease((outcome) => outcomes.push(outcome), 1_000);
  await settle();
  answerRound(bench, 2);
  await settle();
  assertEquals(outcomes, []);
  await bench.releaseDisk();
  assertEquals([outcomes, node.appliedIndex], [[{ kind: "ready", index: 2 }], 2]);
});
