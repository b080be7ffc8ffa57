/**
 * A replica that diverges is detected. It stops and reports the reason, while the others continue. To detect
 * divergence, the replicas exchange digests of their states and results at regular log indexes, called *checkpoints*.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { NotDoneError } from "../../../../raft/node/pending/errors.ts";
import { DivergenceError } from "../../../../raft/node/apply/replica_check.ts";
import { digestOf } from "../../../../raft/rsm/machine/value_digest.ts";
import { Cluster, type Member } from "../../node/support/cluster.ts";
import { Journal } from "../../node/support/journal.ts";
import { slow } from "../../../support/slow.ts";

/** A {@link Journal} (a state machine that records its commands) that also provides a digest of its state. */
class JournalWithDigest extends Journal {
  digest(): number {
    return digestOf(this.lines);
  }
}

/** Submits up to `count` commands to the leader, stopping early once `isReached` returns true. */
async function submitUntil(cluster: Cluster, count: number, isReached: () => boolean): Promise<void> {
  const batch = 16;
  for (let done = 0; done < count && !isReached(); done += batch) {
    const leader = cluster.leader() ?? await cluster.elect(runningIds(cluster));
    const calls = Array.from({ length: batch }, (_, at) => leader.replica.submit(`${done + at}`).catch(() => -1));
    await cluster.outcome(Promise.all(calls));
  }
}

function runningIds(cluster: Cluster): string[] {
  return [...cluster.members.values()].filter(({ replica }) => replica.node.state === "running").map(({ id }) => id);
}

/** Asserts that the victim has stopped because it diverged, and that the others still serve. */
async function assertDiverged(cluster: Cluster, victim: Member): Promise<void> {
  assertEquals(victim.replica.status().state, "diverged");
  const [reason] = victim.stopped;
  assert(reason instanceof DivergenceError, String(reason));
  assertEquals(reason.verdict, "minority");
  assertMatch(
    reason.message,
    /states differ at index \d+ \(n1 has [0-9a-f]{8}, n2 has .*\)\. A majority has a different/,
  );
  const error = await assertRejects(() => victim.replica.submit("refused"), NotDoneError);
  assertEquals(error.reason, "stopped");
  await assertRejects(() => victim.replica.read("all", { consistency: "stale" }), NotDoneError, "stopped");
  const others = cluster.others(victim);
  assertEquals(others.flatMap(({ stopped }) => stopped), []);
  const leader = await cluster.elect(others.map(({ id }) => id));
  assert(await cluster.outcome(leader.replica.submit("still here")) > 0);
}

for (const isLeader of [false, true]) {
  const who = isLeader ? "the leader" : "a follower";

  slow.test(`${who} that returns one divergent result is detected within 1,000 entries`, async () => {
    await using cluster = await Cluster.start(3);
    const leader = await cluster.elect();
    const victim = isLeader ? leader : cluster.others(leader)[0] ?? leader;
    await submitUntil(cluster, 100, () => false);
    const { journal } = victim;
    journal.apply = (command, context) => {
      // The state is correct; only the result differs.
      Object.assign(journal, { apply: Journal.prototype.apply });
      return journal.apply(command, context) + 1;
    };
    await submitUntil(cluster, 1000, () => victim.stopped.length > 0);
    await assertDiverged(cluster, victim);
  });

  slow.test(`${who} whose state is corrupted in memory is detected within 1,000 entries`, async () => {
    await using cluster = await Cluster.start(3, {}, () => new JournalWithDigest());
    const leader = await cluster.elect();
    const victim = isLeader ? leader : cluster.others(leader)[0] ?? leader;
    await submitUntil(cluster, 100, () => false);
    victim.journal.lines[7] = "never written";
    await submitUntil(cluster, 1000, () => victim.stopped.length > 0);
    await assertDiverged(cluster, victim);
  });
}

slow.test("a single divergent result is detected later, even if snapshots were taken in between and the states are equal", async () => {
  await using cluster = await Cluster.start(3, { maxRaftState: 2000 });
  const leader = await cluster.elect();
  const [victim] = cluster.others(leader);
  assert(victim !== undefined);
  victim.journal.apply = (command, context) => {
    Object.assign(victim.journal, { apply: Journal.prototype.apply });
    return victim.journal.apply(command, context) + 1;
  };
  // All messages about the first checkpoint are lost.
  cluster.network.drop = (message) => message.type === "StateDigest";
  await submitUntil(cluster, 320, () => false);
  assertEquals([...cluster.members.values()].flatMap(({ stopped }) => stopped), []);
  assert(victim.journal.snapshots > 0);
  cluster.network.drop = () => false;
  await submitUntil(cluster, 320, () => victim.stopped.length > 0);
  await assertDiverged(cluster, victim);
});

slow.test("identical replicas agree, including after a snapshot is installed", async () => {
  await using cluster = await Cluster.start(3, { maxRaftState: 2000 }, () => new JournalWithDigest());
  const leader = await cluster.elect();
  const [away] = cluster.others(leader);
  assert(away !== undefined);
  cluster.network.isolate(away.id);
  await submitUntil(cluster, 640, () => false);
  assertEquals([leader.replica.status().agreedIndex, away.replica.status().agreedIndex], [512, 0]);
  cluster.network.heal();
  await cluster.clock.until("a snapshot installed", () => away.journal.restores > 0);
  await submitUntil(cluster, 640, () => false);
  await cluster.clock.until(
    "all agree",
    () => [...cluster.members.values()].every((m) => m.replica.status().agreedIndex >= 1024),
  );
  assertEquals([...cluster.members.values()].flatMap(({ stopped }) => stopped), []);
});

Deno.test("a replica that reaches a checkpoint late, after a partition, still receives the others' digests", async () => {
  await using cluster = await Cluster.start(3, { maxRaftState: -1 });
  const leader = await cluster.elect();
  const [away] = cluster.others(leader);
  assert(away !== undefined);
  cluster.network.isolate(away.id);
  await submitUntil(cluster, 300, () => false);
  away.journal.apply = (command, context) => Journal.prototype.apply.call(away.journal, command, context) + 1;
  cluster.network.heal();
  await cluster.clock.until("the divergence is detected", () => away.stopped.length > 0);
  await assertDiverged(cluster, away);
});

Deno.test("if the replicas of a two-node cluster differ, both stop, because neither has a majority", async () => {
  await using cluster = await Cluster.start(2);
  await cluster.elect();
  const corrupted = cluster.member("n2").journal;
  corrupted.apply = (command, context) => Journal.prototype.apply.call(corrupted, command, context) + 1;
  await submitUntil(cluster, 1000, () => runningIds(cluster).length < 2);
  await cluster.clock.until("both stop", () => runningIds(cluster).length === 0);
  for (const { stopped } of cluster.members.values()) {
    assert(stopped[0] instanceof DivergenceError);
    assertEquals(stopped[0].verdict, "noMajority");
  }
});

slow.test("if two of three replicas differ while the third is unreachable, the two wait for the third for a while and then stop", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  const [corrupted, away] = cluster.others(leader);
  assert(corrupted !== undefined && away !== undefined);
  cluster.network.isolate(away.id);
  const { journal } = corrupted;
  journal.apply = (command, context) => Journal.prototype.apply.call(journal, command, context) + 1;
  await submitUntil(cluster, 256, () => false);
  assertEquals(runningIds(cluster).length, 3);
  await cluster.clock.until("both stop", () => runningIds(cluster).length === 1, 60_000);
  assertEquals(runningIds(cluster), [away.id]);
});

slow.test("if two of three replicas differ, the third breaks the tie when it returns in time", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  const [corrupted, away] = cluster.others(leader);
  assert(corrupted !== undefined && away !== undefined);
  cluster.network.isolate(away.id);
  const { journal } = corrupted;
  journal.apply = (command, context) => Journal.prototype.apply.call(journal, command, context) + 1;
  await submitUntil(cluster, 256, () => false);
  cluster.network.heal();
  await cluster.clock.until("one stops", () => runningIds(cluster).length < 3);
  assertEquals(runningIds(cluster).includes(corrupted.id), false);
  await cluster.clock.advance(20_000);
  await assertDiverged(cluster, corrupted);
});

Deno.test("a snapshot that restores to a different state stops the node immediately", async () => {
  await using cluster = await Cluster.start(3, { maxRaftState: 2000 }, () => new JournalWithDigest());
  const leader = await cluster.elect();
  const [away] = cluster.others(leader);
  assert(away !== undefined);
  away.journal.restore = async (chunks) => {
    await Journal.prototype.restore.call(away.journal, chunks);
    away.journal.lines.pop();
  };
  cluster.network.isolate(away.id);
  await submitUntil(cluster, 320, () => false);
  cluster.network.heal();
  await cluster.clock.until("it stops", () => away.stopped.length > 0);
  assertMatch(
    String(away.stopped[0]),
    /the state machine's digest was \d+ when the snapshot was taken, and is \d+ now/,
  );
});
