/**
 * Lease reads (thesis section 6.4.1): when a leader may serve a read locally, and why no other node can have been
 * elected by then. A *round* is one broadcast of heartbeats. A follower that replies to a round *promises* not to vote
 * for one election timeout, and the leader's lease relies on a quorum of these promises. In these tests a lease lasts
 * (10 - 3) * 10 ms / 2 = 35 ms: the election timeout is 10 ticks, 3 ticks are a safety margin, a tick is 10 ms, and the
 * clock drift bound is 2.
 *
 * @module
 */
import { assert, assertEquals, assertThrows } from "@std/assert";
import { type RaftConfig, validateConfig } from "../../../raft/core/config.ts";
import { simpleConfiguration } from "../../../raft/core/configuration.ts";
import { leaseDurationMs } from "../../../raft/core/lease.ts";
import type { AppendEntries, AppendEntriesReply, Message, PreVote, RequestVote } from "../../../raft/core/message.ts";
import { Raft } from "../../../raft/core/raft.ts";
import { RoundTimes } from "../../../raft/core/reads.ts";
import type { NodeId } from "../../../raft/core/types.ts";
import { testConfig, type TestNode } from "./cluster.ts";
import { acknowledge, answer, appendFrom, collect, makeLeader, startNode, type StartOptions } from "./single.ts";

const leaseMs = leaseDurationMs(testConfig("a"));

/**
 * Returns node `a` as leader of term 1, with its no-op committed. `leaseIndex` has been called once, which makes the
 * leader request a lease with its next round.
 */
function leader(options: StartOptions = {}): TestNode {
  const node = startNode(options);
  makeLeader(node);
  for (const other of options.others ?? ["b", "c"]) acknowledge(node, other, node.raft.status().last.index);
  node.raft.leaseIndex(0);
  return node;
}

/** Ticks once to start a heartbeat round; returns the round's number. */
function beat(node: TestNode, nowMs: number): number {
  node.step({ type: "tick", nowMs });
  const heartbeat = collect(node).find((message): message is AppendEntries => message.type === "AppendEntries");
  assert(heartbeat !== undefined, "the node is the leader");
  return heartbeat.readRound;
}

function reply(node: TestNode, from: NodeId, readRound: number, changes: Partial<AppendEntriesReply> = {}): Message[] {
  const { currentTerm: term, commitIndex: matchIndex } = node.raft.status();
  const header = {
    type: "AppendEntriesReply",
    from,
    to: "a",
    term,
    success: true,
    hint: { index: 0, term: 0 },
  } as const;
  return answer(node, { ...header, matchIndex, readRound, ...changes });
}

function changeVoters(node: TestNode, voters: readonly NodeId[]): void {
  node.changeConfiguration(simpleConfiguration(voters));
}

Deno.test("thesis 6.4.1: a lease starts when a heartbeat round is sent, regardless of when a quorum replies", () => {
  const node = leader();
  assertEquals(node.raft.leaseIndex(0), null, "no follower has answered a round yet");
  const round = beat(node, 1000);
  assertEquals(node.raft.leaseIndex(1000), null);
  for (let tick = 1; tick <= 3; tick++) node.step({ type: "tick", nowMs: 1000 + 10 * tick });
  reply(node, "b", round);
  assertEquals(node.raft.leaseIndex(1030), 1, "the lease allows reads up to commitIndex");
  assertEquals(node.raft.leaseIndex(1000 + leaseMs - 0.001), 1);
  assertEquals(
    node.raft.leaseIndex(1000 + leaseMs),
    null,
    "the lease starts when the round is sent, not when the reply arrives",
  );
  reply(node, "c", round);
  assertEquals(node.raft.leaseIndex(1000 + leaseMs), null, "a second reply to the same round extends nothing");
  reply(node, "c", beat(node, 1040));
  assertEquals(node.raft.leaseIndex(1040 + leaseMs - 0.001), 1);
});

Deno.test("thesis 6.4.1: only rounds that start after the first lease read can establish a lease, because only they set usesLease", () => {
  const node = startNode();
  makeLeader(node);
  acknowledge(node, "b", 1);
  const usesLeaseFlags = (): boolean[] => {
    node.step({ type: "tick", nowMs: 100 });
    return collect(node).flatMap((message) => message.type === "AppendEntries" ? [message.usesLease] : []);
  };
  assertEquals(usesLeaseFlags(), [false, false]);
  const lastRound = (): number => node.raft.state.leadership?.reads.lastRound ?? 0;
  const before = lastRound();
  assertEquals(node.raft.leaseIndex(100), null);
  reply(node, "b", before);
  assertEquals(node.raft.leaseIndex(100), null, "b has not seen usesLease, and may vote for c");
  assertEquals(usesLeaseFlags(), [true, true]);
  reply(node, "b", lastRound());
  assertEquals(node.raft.leaseIndex(100), 1);
  // After 10 s without a lease read the leader stops renewing its lease, because a lease delays failover.
  for (let tick = 0; tick < 1_000; tick++) {
    node.step({ type: "tick", nowMs: 100 });
    reply(node, "b", lastRound());
  }
  assertEquals(
    [usesLeaseFlags(), node.raft.leaseIndex(100)],
    [[false, false], 1],
    "the last lease stays valid for its full duration",
  );
  reply(node, "b", lastRound());
  assertEquals(node.raft.leaseIndex(100 + leaseMs), null);
});

Deno.test("thesis 6.4.1: a reply that rejects entries also extends the lease; a reply to an old round does not", () => {
  const node = leader();
  const first = beat(node, 100);
  const second = beat(node, 120);
  reply(node, "b", second, { success: false, matchIndex: 5 });
  assertEquals(node.raft.leaseIndex(120 + leaseMs - 1), 1);
  reply(node, "b", first);
  reply(node, "c", first);
  assertEquals(node.raft.leaseIndex(120 + leaseMs - 1), 1, "an old reply does not shorten the lease either");
  assertEquals(node.raft.leaseIndex(120 + leaseMs), null);
});

Deno.test("thesis 6.4.1: if a read round starts between two ticks, its lease starts at the earlier tick", () => {
  const node = leader();
  beat(node, 100);
  node.step({ type: "readIndex", context: 1 });
  const asked = collect(node).filter((message): message is AppendEntries => message.type === "AppendEntries");
  reply(node, "b", asked[0]?.readRound ?? 0);
  assertEquals([node.raft.leaseIndex(100 + leaseMs - 1), node.raft.leaseIndex(100 + leaseMs)], [1, null]);
});

Deno.test("thesis 6.4.1: a leader that resumes after a long pause has no lease, because it checks its clock instead of counting ticks", () => {
  const node = leader();
  reply(node, "b", beat(node, 100));
  assertEquals(node.raft.leaseIndex(101), 1);
  // The process is stopped (SIGSTOP) for a minute. No tick has passed, and the replies queued in the sockets belong to
  // the round before the pause.
  reply(node, "c", node.raft.state.leadership?.reads.lastRound ?? 0);
  assertEquals(node.raft.leaseIndex(60_101), null);
});

Deno.test("thesis 6.4.1 and 6.4, step 1: there is no lease before the no-op of the term is committed", () => {
  const node = startNode({ currentTerm: 1, log: [1, 1] });
  makeLeader(node);
  assertEquals(node.raft.leaseIndex(100), null);
  reply(node, "b", beat(node, 100), { matchIndex: 2 });
  reply(node, "c", node.raft.state.leadership?.reads.lastRound ?? 0, { matchIndex: 2 });
  assertEquals(node.raft.leaseIndex(101), null, "the leader cannot know yet whether entry 2 is committed");
  acknowledge(node, "b", 3);
  assertEquals(node.raft.leaseIndex(101), 3);
});

Deno.test("thesis 6.4.1: a lease needs replies from a majority, and in a joint configuration from both majorities (4.3)", () => {
  const five = leader({ others: ["b", "c", "d", "e"] });
  const round = beat(five, 100);
  reply(five, "b", round);
  assertEquals(five.raft.leaseIndex(101), null, "two of five");
  reply(five, "e", round);
  assertEquals(five.raft.leaseIndex(101), 1);

  const node = leader();
  reply(node, "b", beat(node, 100));
  assertEquals(node.raft.leaseIndex(101), 1);
  changeVoters(node, ["a", "d", "e"]);
  collect(node);
  assertEquals(
    node.raft.leaseIndex(101),
    null,
    "the new voters have not heard from the leader, and may soon elect another leader",
  );
  const joint = beat(node, 110);
  reply(node, "d", joint);
  assertEquals(node.raft.leaseIndex(111), 1, "b completes the old majority, and d completes the new majority");
  assertEquals(
    node.raft.leaseIndex(100 + leaseMs),
    null,
    "the lease ends as soon as the promise of either majority expires",
  );
  reply(node, "c", joint);
  assertEquals(node.raft.leaseIndex(100 + leaseMs), 1);
});

Deno.test("thesis 6.4.1 and 4.2.2: a leader outside the configuration has no lease, even if the only voter has just replied", () => {
  const node = leader({ others: ["b"] });
  changeVoters(node, ["b"]);
  collect(node);
  acknowledge(node, "b", 2);
  assertEquals(node.raft.status().configuration, simpleConfiguration(["b"]));
  reply(node, "b", beat(node, 100), { matchIndex: 2 });
  assertEquals([node.raft.status().role, node.raft.leaseIndex(101)], ["leader", null]);
});

Deno.test("thesis 6.4.1: the only voter of a cluster always has a lease; a follower never does", () => {
  const alone = leader({ others: [] });
  assertEquals(alone.raft.leaseIndex(1e12), alone.raft.status().commitIndex);
  const follower = startNode({ currentTerm: 1 });
  answer(follower, appendFrom(1));
  assertEquals(follower.raft.leaseIndex(0), null);
});

Deno.test("thesis 6.4.1 and 3.10: TimeoutNow revokes the lease for the rest of the term, because the message may arrive late", () => {
  const node = leader();
  reply(node, "b", beat(node, 100));
  node.step({ type: "transferLeader", to: "c" });
  assertEquals(node.raft.leaseIndex(101), null, "the lease ends before TimeoutNow leaves the node");
  assertEquals(collect(node).map(({ type }) => type), ["TimeoutNow"]);
  for (let tick = 1; tick <= 10; tick++) {
    const round = beat(node, 100 + 10 * tick);
    for (const from of ["b", "c"]) reply(node, from, round);
  }
  assertEquals(node.raft.status().transferTarget, null, "the transfer has timed out");
  assertEquals(node.raft.leaseIndex(201), null);
});

Deno.test("thesis 6.4.1 and 3.10: a leadership transfer does not revoke the lease before TimeoutNow is sent", () => {
  const node = leader();
  reply(node, "b", beat(node, 100));
  node.propose([new Uint8Array(1)]);
  node.step({ type: "transferLeader", to: "c" });
  assertEquals(collect(node).some(({ type }) => type === "TimeoutNow"), false, "c lacks an entry");
  assertEquals(node.raft.leaseIndex(101), 1);
});

/** Sends `a` a PreVote and a RequestVote; returns whether each was granted. */
function askForVotes(node: TestNode, term: number, changes: Partial<RequestVote> = {}): boolean[] {
  const request = { from: "c", to: "a", term, lastLog: { index: 9, term: term - 1 } };
  const preVote: PreVote = { ...request, type: "PreVote" };
  const requestVote: RequestVote = { ...request, type: "RequestVote", leadershipTransfer: false, ...changes };
  const isGranted = (messages: readonly Message[]): boolean =>
    messages.some((message) => "voteGranted" in message && message.voteGranted);
  return [isGranted(answer(node, preVote)), isGranted(answer(node, requestVote))];
}

Deno.test("thesis 6.4.1 and 4.2.3: within an election timeout of hearing from a leader, a node does not vote in any term", () => {
  const node = startNode({ currentTerm: 1 });
  answer(node, appendFrom(1));
  assertEquals(askForVotes(node, 2), [false, false]);
  // The node learns a later term from another message. But `b`, the leader of term 1, still relies on the node's
  // promise.
  answer(node, { type: "AppendEntriesReply", from: "c", to: "a", term: 5, ...refusal });
  assertEquals(node.raft.status().currentTerm, 5);
  assertEquals(askForVotes(node, 5), [false, false], "a request for the current term");
  for (let tick = 1; tick < 10; tick++) node.step({ type: "tick", nowMs: 0 });
  assertEquals(askForVotes(node, 6), [false, false], "a request for a later term");
  node.step({ type: "tick", nowMs: 0 });
  assertEquals(askForVotes(node, 7), [true, true]);
});

const refusal = { success: false, matchIndex: 0, hint: { index: 0, term: 0 }, readRound: 0 };

Deno.test("thesis 6.4.1 and 3.10: a node votes immediately for the target of a leadership transfer", () => {
  const node = startNode({ currentTerm: 1 });
  answer(node, appendFrom(1));
  assertEquals(askForVotes(node, 2, { leadershipTransfer: true }), [false, true]);
});

Deno.test("thesis 6.4.1: a node that has just started does not vote, because it may have promised a lease before the restart", () => {
  const node = startNode({ currentTerm: 1 });
  // Use a fresh `Raft` instance, because the one from `startNode` pretends that an election timeout has already passed.
  node.raft = new Raft(node.config, { hardState: node.hardState, snapshot: node.snapshot, entries: [] });
  assertEquals(askForVotes(node, 2), [false, false]);
  for (let tick = 1; tick < 10; tick++) node.step({ type: "tick", nowMs: 0 });
  assertEquals(askForVotes(node, 3), [false, false]);
  node.step({ type: "tick", nowMs: 0 });
  assertEquals(askForVotes(node, 4), [true, true]);
});

Deno.test("round times: rounds with the same start time share a record, and old records are dropped", () => {
  const times = new RoundTimes(2);
  assertEquals(times.of(1), -Infinity);
  times.note(1, 10);
  times.note(2, 10);
  times.note(5, 20);
  assertEquals([0, 1, 2, 4, 5, 9].map((round) => times.of(round)), [-Infinity, 10, 10, 10, 20, 20]);
  times.note(6, 30);
  assertEquals([4, 5, 6].map((round) => times.of(round)), [-Infinity, 20, 30]);
});

Deno.test("a lease is shortened by the clock drift bound and by the tick slack; invalid bounds are refused", () => {
  const config: RaftConfig = testConfig("a", { electionTimeoutTicks: 12, tickMs: 25, clockDriftBound: 1 });
  assertEquals(leaseDurationMs(config), 225);
  assertEquals(leaseDurationMs({ ...config, clockDriftBound: 2 }), 112.5);
  assertEquals(leaseDurationMs({ ...config, electionTimeoutTicks: 3 }), 0);
  for (const clockDriftBound of [0, 0.99, NaN, Infinity]) {
    assertThrows(() => validateConfig({ ...config, clockDriftBound }), Error, "clockDriftBound must be at least 1");
  }
  for (const tickMs of [0, -1, NaN, Infinity]) {
    assertThrows(() => validateConfig({ ...config, tickMs }), Error, "tickMs must be positive");
  }
});
