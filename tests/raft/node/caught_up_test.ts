/**
 * Tests the conditions under which a node's state may be read without contacting a leader, and how a leader transfers
 * leadership before it stops.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { Entry } from "../../../raft/core/types.ts";
import type { MembersPort } from "../../../raft/node/contracts/members_port.ts";
import { settle } from "../../support/manual_clock.ts";
import { Bench } from "./support/bench.ts";
import { Cluster, type Member } from "./support/cluster.ts";

/**
 * Delivers an AppendEntries from the leader of `term`. The message's entries start at index 1, and `terms` lists their
 * terms.
 */
async function receiveEntries(
  bench: Bench,
  term: number,
  terms: readonly number[],
  leaderCommit: number,
): Promise<void> {
  const entries = terms.map((of, at): Entry => ({ kind: "noop", index: at + 1, term: of, clusterTimeMs: 0 }));
  const header = { type: "AppendEntries", from: "n2", to: "n1", readRound: 0, usesLease: false } as const;
  bench.deliver({ ...header, term, prevLog: { index: 0, term: 0 }, entries, leaderCommit });
  await settle();
}

Deno.test("a node has caught up once it has applied the entries that were committed when it first heard from a leader", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using node = await bench.start();
  assertEquals(node.hasCaughtUp, false);
  await receiveEntries(bench, 1, [1], 3);
  assertEquals([node.appliedIndex, node.hasCaughtUp], [1, false]);
  await receiveEntries(bench, 1, [1, 1, 1], 9);
  assertEquals([node.appliedIndex, node.hasCaughtUp], [3, true], "entries committed later do not count");
});

Deno.test("a node has not caught up until it applies an entry of the leader's term, because a new leader's commit index may be too low", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using node = await bench.start();
  // All nodes have restarted. Entry 2 was committed, but the leader of term 5 cannot know that yet.
  await receiveEntries(bench, 5, [4, 4, 5], 0);
  assertEquals([node.appliedIndex, node.hasCaughtUp], [0, false]);
  await receiveEntries(bench, 5, [4, 4, 5], 3);
  assertEquals([node.appliedIndex, node.hasCaughtUp], [3, true]);
});

Deno.test("a leader has caught up when the first entry of its term is applied", async () => {
  const bench = new Bench(["n1"]);
  bench.isDiskHeld = true;
  await using node = await bench.start();
  await bench.clock.advance(100);
  assertEquals(node.hasCaughtUp, false);
  await bench.releaseDisk();
  assertEquals([node.status().role, node.hasCaughtUp], ["leader", true]);
});

Deno.test("a node that was removed from its cluster has not caught up, regardless of its applied index", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  const members: MembersPort & { waiting: string } = {
    entered: Promise.resolve(null),
    waiting: "",
    attach: () => {},
    changed: () => {},
    tick: () => {},
    requireVersion: () => Promise.resolve(null),
  };
  await using node = await bench.start({ members });
  await settle();
  await receiveEntries(bench, 1, [1], 1);
  assertEquals(node.hasCaughtUp, true);
  members.waiting = "n1 waits: the cluster continues without it";
  assertEquals(node.hasCaughtUp, false);
});

Deno.test("a leader that stops transfers leadership to the voter with the longest log", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  const [behind, ahead] = cluster.others(leader);
  assert(behind !== undefined && ahead !== undefined);
  cluster.network.drop = (message) =>
    message.type === "AppendEntries" && message.entries.length > 0 && message.to === behind.id;
  await cluster.outcome(leader.replica.submit("x"));
  const startedMs = cluster.clock.monotonicMs();
  await cluster.outcome(leader.replica.node.handOver());
  assertEquals([leader.replica.leader, ahead.replica.status().role], [ahead.id, "leader"]);
  const tookMs = cluster.clock.monotonicMs() - startedMs;
  assert(tookMs < 50, `${tookMs} ms`);
});

/** Whether `handOver` resolves without any time passing. */
async function handsOverImmediately({ replica }: Member): Promise<boolean> {
  let isResolved = false;
  void replica.node.handOver().then(() => isResolved = true);
  await settle();
  return isResolved;
}

Deno.test("handOver resolves immediately on a follower, on a single node, and on an isolated leader once it has stepped down", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  for (const follower of cluster.others(leader)) assertEquals(await handsOverImmediately(follower), true);
  await cluster.clock.advance(60);
  cluster.network.isolate(leader.id);
  assertEquals(await handsOverImmediately(leader), false, "the leader has not noticed its isolation yet");
  await cluster.clock.advance(310);
  assertEquals([leader.replica.status().role, await handsOverImmediately(leader)], ["follower", true]);

  await using single = await Cluster.start(1);
  assertEquals(await handsOverImmediately(await single.elect()), true);
});
