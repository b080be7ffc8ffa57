/**
 * Tests a replicated state machine in three-node and single-node clusters.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { encodeCbor } from "../../../../raft/common/encoding/cbor.ts";
import { NotDoneError, UnknownOutcomeError } from "../../../../raft/node/pending/errors.ts";
import { Cluster, type Member } from "../../node/support/cluster.ts";
import { slow } from "../../../support/slow.ts";

Deno.test("a command submitted to the leader is executed once on every member, and its result is returned", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  assertEquals(await cluster.outcome(leader.replica.submit("one")), 1);
  assertEquals(await cluster.outcome(leader.replica.submit("two")), 2);
  await cluster.clock.until(
    "all have both",
    () => [...cluster.members.values()].every((m) => m.journal.lines.length === 2),
  );
  for (const { journal } of cluster.members.values()) assertEquals(journal.lines, ["one", "two"]);
});

Deno.test("a single-node cluster elects itself immediately and commits alone", async () => {
  await using cluster = await Cluster.start(1);
  assertEquals(await cluster.outcome(cluster.member("n1").replica.submit("alone"), 100), 1);
});

Deno.test("a submit waits for the first election", async () => {
  await using cluster = await Cluster.start(3);
  const outcomes = [...cluster.members.values()].map(({ replica }) => replica.submit("early").catch((error) => error));
  const results = await cluster.outcome(Promise.all(outcomes));
  assertEquals(results.filter((result) => result === 1).length, 1);
  for (const result of results) {
    if (result !== 1) assert(result instanceof NotDoneError && result.reason === "notLeader");
  }
});

Deno.test("a follower refuses a command and names the leader", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  for (const { replica, journal } of cluster.others(leader)) {
    const error = await assertRejects(() => cluster.outcome(replica.submit("refused")), NotDoneError);
    assertEquals([error.reason, error.leader], ["notLeader", leader.id]);
    assertEquals(journal.lines, []);
  }
});

Deno.test("when the leader stops, another member takes over and nothing is lost", async () => {
  await using cluster = await Cluster.start(3);
  const first = await cluster.elect();
  await cluster.outcome(first.replica.submit("before"));
  await cluster.leave(first);
  const second = await cluster.elect(cluster.others(first).map(({ id }) => id));
  assertEquals(await cluster.outcome(second.replica.submit("after")), 2);
  assertEquals(second.journal.lines, ["before", "after"]);
});

Deno.test("if another command takes the log index of a deposed leader's command, the caller is notified", async () => {
  await using cluster = await Cluster.start(3);
  const old = await cluster.elect();
  cluster.network.isolate(old.id);
  const lost = old.replica.submit("lost").catch((error) => error);
  const next = await cluster.elect(cluster.others(old).map(({ id }) => id));
  await cluster.outcome(next.replica.submit("won"));
  cluster.network.heal();
  const error = await cluster.outcome(lost, 1_000);
  assert(error instanceof NotDoneError, `${error}`);
  assertEquals([error.reason, error.leader], ["slotLost", next.id]);
  await cluster.clock.until("it catches up", () => old.journal.lines.length === 1);
  assertEquals(old.journal.lines, ["won"]);
});

Deno.test("losing leadership does not fail a command: if its entry survives, the command is reported as done", async () => {
  await using cluster = await Cluster.start(3);
  const old = await cluster.elect();
  // The followers get the entry, but their replies never reach the leader.
  cluster.network.drop = ({ type, to }) => type === "AppendEntriesReply" && to === old.id;
  const outcome = old.replica.submit("survivor");
  await cluster.clock.until("it steps down", () => old.replica.status().role !== "leader");
  cluster.network.heal();
  assertEquals(await cluster.outcome(outcome), 1);
});

slow.test("a permanently partitioned leader reports an unknown outcome when the timeout expires", async () => {
  await using cluster = await Cluster.start(3);
  const old = await cluster.elect();
  cluster.network.isolate(old.id);
  const outcome = old.replica.submit("lost", { timeoutMs: 3_000 });
  const error = await assertRejects(() => cluster.outcome(outcome, 3_100), UnknownOutcomeError);
  assertEquals(error.reason, "timeout");
});

Deno.test("a partitioned leader fails pending commands after an election timeout, and fails later commands immediately", async () => {
  await using cluster = await Cluster.start(3);
  const { id, replica } = await cluster.elect();
  await cluster.clock.advance(100);
  cluster.network.isolate(id);
  const outcomes: string[] = [];
  const submit = (line: string): void =>
    replica.submitDecoded(line, encodeCbor(line), (outcome) => {
      outcomes.push(outcome.kind === "done" ? "done" : `${outcome.kind} ${outcome.reason}`);
    });
  submit("one");
  await cluster.clock.advance(250);
  assertEquals(outcomes, []);
  await cluster.clock.advance(75);
  assertEquals(outcomes, ["unknown noQuorum"]);
  submit("two");
  await cluster.clock.advance(0);
  assertEquals(outcomes, ["unknown noQuorum", "notDone notLeader"]);
});

Deno.test("a command submitted while there is no leader waits up to 400 ms for a new leader", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  await cluster.clock.advance(100);
  await leader.replica.node.stop();
  const [one, two] = cluster.others(leader);
  assert(one !== undefined && two !== undefined);
  await cluster.clock.advance(200);
  const outcomes: string[] = [];
  const submit = ({ id, replica }: Member): void =>
    replica.submitDecoded(id, encodeCbor(id), (outcome) => {
      outcomes.push(`${id} ${outcome.kind}${outcome.kind === "notDone" ? ` ${outcome.leader}` : ""}`);
    });
  for (const member of [one, two]) submit(member);
  assertEquals(outcomes, [], "no caller is redirected to a silent leader");
  const next = await cluster.elect([one.id, two.id]);
  await cluster.clock.until("both are answered", () => outcomes.length === 2);
  const other = next === one ? two : one;
  assertEquals(outcomes.sort(), [`${next.id} done`, `${other.id} notDone ${next.id}`].sort());

  await next.replica.node.stop();
  outcomes.length = 0;
  const startMs = cluster.clock.monotonicMs();
  await cluster.clock.advance(175);
  submit(other);
  await cluster.clock.until("it gives up", () => outcomes.length === 1);
  assertEquals(outcomes, [`${other.id} notDone null`]);
  const tookMs = cluster.clock.monotonicMs() - startMs;
  assert(tookMs > 400 && tookMs <= 600, `${tookMs} ms`);
  submit(other);
  await cluster.clock.advance(0);
  assertEquals(outcomes.length, 2, "later commands fail immediately");
});

Deno.test("when the node stops, a pending command has an unknown outcome, and a command submitted afterwards is reported as notDone", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  cluster.network.drop = () => true;
  const waiting = leader.replica.submit("waiting").catch((error) => error);
  await cluster.clock.advance(5);
  await cluster.leave(leader);
  const error = await cluster.outcome(waiting);
  assert(error instanceof UnknownOutcomeError && error.reason === "stopped", `${error}`);
  const late = await cluster.outcome(leader.replica.submit("late").catch((error) => error));
  assert(late instanceof NotDoneError && late.reason === "stopped", `${late}`);
  assertEquals(leader.stopped, [null]);
});

Deno.test("reads are served on every member and see all earlier commands", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  for (let count = 1; count <= 3; count++) {
    await cluster.outcome(leader.replica.submit(`line ${count}`));
    for (const { replica, id } of cluster.members.values()) {
      assertEquals((await cluster.outcome(replica.read("all"))).length, count, id);
    }
  }
});

slow.test("a partitioned member serves stale reads but not linearizable ones", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  await cluster.outcome(leader.replica.submit("old"));
  const [away] = cluster.others(leader);
  assert(away !== undefined);
  await cluster.clock.until("the follower has applied the command", () => away.journal.lines.length === 1);
  cluster.network.isolate(away.id);
  await cluster.outcome(leader.replica.submit("new"));
  assertEquals(await cluster.outcome(away.replica.read("all", { consistency: "stale" })), ["old"]);
  const error = await assertRejects(
    () => cluster.outcome(away.replica.read("all", { timeoutMs: 2_000 })),
    NotDoneError,
  );
  assert(error.reason === "timeout" || error.reason === "notLeader", error.message);
});

Deno.test("a member that has just started refuses stale reads until it has caught up with a leader", async () => {
  await using cluster = await Cluster.start(3);
  const { replica } = cluster.member("n3");
  cluster.network.isolate("n3");
  const leader = await cluster.elect(["n1", "n2"]);
  await cluster.outcome(leader.replica.submit("old"));
  const read = () => cluster.outcome(replica.read("all", { consistency: "stale" }));
  const error = await assertRejects(read, NotDoneError, "has not heard from a leader since it started");
  assertEquals(error.reason, "notCaughtUp");
  cluster.network.heal();
  await cluster.clock.until("it has caught up", () => replica.node.hasCaughtUp);
  assertEquals(await read(), ["old"]);
});

/** Performs a lease read on a member. Returns the number of lines read and the number of messages sent meanwhile. */
async function readByLease(cluster: Cluster, { replica }: Member): Promise<{ lines: number; sent: number }> {
  const sent = cluster.network.sent.length;
  const lines = await cluster.outcome(replica.read("all", { consistency: "lease" }));
  return { lines: lines.length, sent: cluster.network.sent.length - sent };
}

Deno.test("a leader with a lease reads without sending messages; a leader without a lease, or a follower, contacts a quorum", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  await cluster.outcome(leader.replica.submit("one"));
  assert((await readByLease(cluster, leader)).sent > 0, "the first read contacts a quorum, and enables leases");
  await cluster.clock.advance(200);
  assertEquals(await readByLease(cluster, leader), { lines: 1, sent: 0 });
  const [follower] = cluster.others(leader);
  assert(follower !== undefined);
  const atFollower = await readByLease(cluster, follower);
  assertEquals(atFollower.lines, 1);
  assert(atFollower.sent > 0);
  // The process stalls for longer than the lease. The read is the first thing to run afterwards, so it must contact a
  // quorum.
  cluster.clock.stall(120);
  const afterPause = await readByLease(cluster, leader);
  assertEquals(afterPause.lines, 1);
  assert(afterPause.sent > 0);
});

slow.test("a partitioned leader serves lease reads only until its lease expires", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  await cluster.outcome(leader.replica.submit("one"));
  await readByLease(cluster, leader);
  await cluster.clock.advance(200);
  cluster.network.isolate(leader.id);
  assertEquals(await readByLease(cluster, leader), { lines: 1, sent: 0 });
  await cluster.clock.advance(115);
  const error = await assertRejects(
    () => cluster.outcome(leader.replica.read("all", { consistency: "lease", timeoutMs: 2_000 })),
    NotDoneError,
  );
  assert(error.reason === "timeout" || error.reason === "notLeader", error.message);
});

Deno.test("a deposed leader does not serve a stale result for a linearizable read", async () => {
  await using cluster = await Cluster.start(3);
  const old = await cluster.elect();
  await cluster.outcome(old.replica.submit("old"));
  cluster.network.isolate(old.id);
  const read = old.replica.read("all");
  const next = await cluster.elect(cluster.others(old).map(({ id }) => id));
  await cluster.outcome(next.replica.submit("new"));
  cluster.network.heal();
  assertEquals(await cluster.outcome(read), ["old", "new"]);
});

Deno.test("aborting a submit rejects with NotDoneError before the command is proposed, and with UnknownOutcomeError afterwards", async () => {
  await using cluster = await Cluster.start(3);
  const early = await assertRejects(
    () => cluster.outcome(cluster.member("n1").replica.submit("x", { signal: AbortSignal.abort() })),
    NotDoneError,
  );
  assertEquals(early.reason, "aborted");
  const leader = await cluster.elect();
  cluster.network.isolate(leader.id);
  const controller = new AbortController();
  const submit = leader.replica.submit("y", { signal: controller.signal }).catch((error) => error);
  await cluster.clock.advance(5);
  controller.abort(new Error("enough"));
  const late = await cluster.outcome(submit);
  assert(late instanceof UnknownOutcomeError && late.reason === "aborted", `${late}`);
});

Deno.test("a command larger than the limit is refused before it is proposed", async () => {
  await using cluster = await Cluster.start(1, { maxCommandBytes: 100 });
  const error = await assertRejects(
    () => cluster.outcome(cluster.member("n1").replica.submit("x".repeat(200))),
    NotDoneError,
  );
  assertEquals(error.reason, "tooLarge");
});

Deno.test("a state machine that throws stops the node, and pending calls fail", async () => {
  await using cluster = await Cluster.start(1);
  const { replica, stopped } = cluster.member("n1");
  const error = await assertRejects(() => cluster.outcome(replica.submit("poison")), UnknownOutcomeError);
  assertEquals(error.reason, "stopped");
  assertEquals([stopped.length, replica.status().state], [1, "failed"]);
  assert(stopped[0]?.message.includes("cannot swallow poison"), stopped[0]?.message);
});

Deno.test("cluster time is equal on all members, and does not decrease when the leader's clock is set back", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  for (const offsetMs of [0, 5, -60_000, 0]) {
    cluster.clock.wallOffsetMs = offsetMs;
    await cluster.outcome(leader.replica.submit("tick"));
  }
  const times = leader.journal.contexts.map(({ clusterTimeMs }) => clusterTimeMs);
  const [first = 0, second = 0, third = 0, fourth = 0] = times;
  assert(first > 1.6e12 && second > first && third === second && fourth >= third, `${times}`);
  await cluster.clock.until("all", () => cluster.others(leader).every(({ journal }) => journal.lines.length === 4));
  for (const { journal } of cluster.others(leader)) assertEquals(journal.contexts, leader.journal.contexts);
});

Deno.test("calls waiting for a leader fail when the node stops", async () => {
  await using cluster = await Cluster.start(3);
  const member = cluster.member("n1");
  const { replica } = member;
  const outcomes = [replica.submit("x"), replica.read("all")].map((promise) => promise.catch((error) => error));
  await cluster.clock.advance(1);
  await cluster.leave(member);
  for (const error of await cluster.outcome(Promise.all(outcomes), 10)) {
    assert(error instanceof NotDoneError && error.reason === "stopped", `${error}`);
  }
});

Deno.test("a query that throws fails its read and nothing else", async () => {
  await using cluster = await Cluster.start(1);
  const { replica } = cluster.member("n1");
  for (const consistency of ["linearizable", "stale"] as const) {
    await assertRejects(
      () => cluster.outcome(replica.read("impossible", { consistency })),
      RangeError,
      "no such question",
    );
  }
  assertEquals(await cluster.outcome(replica.submit("still here")), 1);
});
