/**
 * Tests the order in which the driver carries out effects, and how it handles failures.
 *
 * @module
 */
import { assert, assertEquals, assertNotEquals } from "@std/assert";
import { simpleConfiguration } from "../../../raft/core/configuration.ts";
import type { ConfigurationEntry } from "../../../raft/core/types.ts";
import { crc32 } from "../../../raft/common/encoding/checksums.ts";
import type { ClusterView, MembersPort } from "../../../raft/node/contracts/members_port.ts";
import type { ProposeOutcome } from "../../../raft/node/pending/commands.ts";
import type { ReadIndexOutcome } from "../../../raft/node/pending/reads.ts";
import { defaultTiming, electionTimeoutMs } from "../../../raft/node/contracts/timing.ts";
import { settle } from "../../support/manual_clock.ts";
import { Bench } from "./support/bench.ts";
import { Cluster } from "./support/cluster.ts";

const encode = (text: string): Uint8Array => new TextEncoder().encode(text);

/** The fields of an AppendEntries that is not part of a read confirmation round. */
const noRound = { readRound: 0, usesLease: false } as const;

/** Makes n1 follow n2 in term 1. */
const firstHeartbeat = {
  type: "AppendEntries",
  from: "n2",
  to: "n1",
  term: 1,
  prevLog: { index: 0, term: 0 },
  leaderCommit: 0,
  entries: [],
  ...noRound,
} as const;

Deno.test("a vote is sent only after it is durable", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using _node = await bench.start();
  bench.isDiskHeld = true;
  const lastLog = { index: 0, term: 0 };
  // Mark the request as a leadership transfer, because a node that has just started would not vote otherwise.
  bench.deliver({ type: "RequestVote", from: "n2", to: "n1", term: 1, lastLog, leadershipTransfer: true });
  await settle();
  assertEquals(bench.count("RequestVoteReply"), 0);
  await bench.releaseDisk();
  assertEquals(bench.count("RequestVoteReply"), 1);
});

Deno.test("a leader sends entries while it writes them, and counts its own copy only once the write is durable", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  await cluster.clock.advance(100);
  const before = cluster.network.sent.length;
  leader.replica.node.propose(encode('"x"'), () => {});
  await Promise.resolve();
  const sent = cluster.network.sent.slice(before);
  assertEquals(sent.filter(({ type }) => type === "AppendEntries").length, 2, "sent in the same turn");

  const bench = new Bench(["n1"]);
  await using node = await bench.start();
  await bench.clock.until("it leads", () => node.status().role === "leader" && bench.applied.length === 1);
  bench.isDiskHeld = true;
  node.propose(encode("x"), () => {});
  await bench.clock.advance(500);
  assertEquals(bench.applied.length, 1, "only the no-op");
  await bench.releaseDisk();
  assertEquals(bench.applied.length, 2);
});

Deno.test("a disk that blocks the event loop does not delay sending entries to followers", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using _node = await bench.start();
  const order: string[] = [];
  // Send in a microtask, as a socket does.
  bench.onSend = ({ type, to }) => queueMicrotask(() => void order.push(`${type} to ${to}`));
  await bench.clock.until("it asks for votes", () => bench.count("PreVote") > 0);
  const header = { from: "n2", to: "n1", voteGranted: true } as const;
  bench.deliver({ ...header, type: "PreVoteReply", term: 1 });
  await settle();
  bench.onWrite = () => void order.push("write");
  order.length = 0;
  bench.deliver({ ...header, type: "RequestVoteReply", term: 1 });
  await settle();
  assertEquals(order, ["AppendEntries to n2", "AppendEntries to n3", "write"]);
});

Deno.test("a follower acknowledges new entries before it applies earlier committed entries, unless its disk is slow", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using _node = await bench.start();
  const order: string[] = [];
  bench.onSend = (message) => {
    if (message.type === "AppendEntriesReply") queueMicrotask(() => void order.push(`matches ${message.matchIndex}`));
  };
  bench.onApply = (entries) => void order.push(...entries.map(({ index }) => `applies ${index}`));
  const append = (index: number, leaderCommit: number): void =>
    bench.deliver({
      type: "AppendEntries",
      from: "n2",
      to: "n1",
      term: 1,
      leaderCommit,
      ...noRound,
      prevLog: { index: index - 1, term: index === 1 ? 0 : 1 },
      entries: [{ kind: "noop", index, term: 1, clusterTimeMs: 0 }],
    });
  append(1, 0);
  await settle();
  append(2, 1);
  await settle();
  assertEquals(order, ["matches 1", "matches 2", "applies 1"]);
  bench.isDiskHeld = true;
  append(3, 2);
  await bench.clock.advance(50);
  assertEquals(order.at(-1), "applies 2");
  await bench.releaseDisk();
  assertEquals(order.at(-1), "matches 3");
});

Deno.test("proposals made in the same turn cause a single write, and one message per follower", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  await cluster.clock.advance(100);
  const { node } = leader.replica;
  const outcomes: ProposeOutcome[] = [];
  const before = { writes: leader.batches.length, messages: cluster.network.sent.length };
  for (let count = 0; count < 100; count++) node.propose(encode(`"${count}"`), (outcome) => outcomes.push(outcome));
  await settle();
  assertEquals(leader.batches.length - before.writes, 1);
  const appends = cluster.network.sent.slice(before.messages).filter(({ type }) => type === "AppendEntries");
  assertEquals(appends.length, 2);
  const entries = outcomes.map((outcome) => outcome.kind === "accepted" ? outcome.entry.index : -1);
  assertEquals(entries, Array.from({ length: 100 }, (_, at) => (entries[0] ?? 0) + at));
});

Deno.test("entries that arrive during a write are batched into the next write", async () => {
  const bench = new Bench(["n1"]);
  await using node = await bench.start();
  await bench.clock.until("it leads", () => node.status().role === "leader" && bench.applied.length === 1);
  let writes = 0;
  bench.onWrite = () => void writes++;
  bench.isDiskHeld = true;
  for (let turn = 0; turn < 10; turn++) {
    node.propose(encode("x"), () => {});
    await settle();
  }
  await bench.releaseDisk();
  assertEquals([bench.applied.length, writes], [11, 2]);
});

Deno.test("a failed write stops the node: callers are answered, the transport is closed, nothing is written again", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  const written = leader.batches.length;
  leader.breakDisk(new Error("disk on fire"));
  const submit = leader.replica.submit("lost").catch((error) => error);
  const read = new Promise<ReadIndexOutcome>((resolve) => leader.replica.node.readIndex(resolve, 1_000));
  const [error, readOutcome] = await cluster.outcome(Promise.all([submit, read]));
  assertEquals(error.name, "UnknownOutcomeError");
  assertEquals(readOutcome, { kind: "refused", reason: "stopped", leader: null });
  assertEquals(leader.stopped.map((reason) => reason?.message), ["disk on fire"]);
  assertEquals(leader.replica.status().state, "failed");
  assert(!cluster.network.isOpen(leader.id));
  await cluster.clock.advance(1_000);
  assertEquals(leader.batches.length, written);
  const next = await cluster.elect(cluster.others(leader).map(({ id }) => id));
  assertEquals(await cluster.outcome(next.replica.submit("elsewhere")) > 0, true);
});

Deno.test("a broken invariant stops the node", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using node = await bench.start();
  const header = { from: "n2", to: "n1", term: 1, type: "AppendEntries", leaderCommit: 0 } as const;
  // No leader sends entries with a gap between them.
  const entry = { kind: "noop", term: 1, clusterTimeMs: 0 } as const;
  bench.deliver({
    ...header,
    ...noRound,
    prevLog: { index: 0, term: 0 },
    entries: [{ ...entry, index: 1 }, { ...entry, index: 3 }],
  });
  await settle();
  assertEquals([node.state, bench.isTransportOpen, bench.stopped.length], ["failed", false, 1]);
  assert(bench.stopped[0]?.message.startsWith("Invariant broken"), bench.stopped[0]?.message);
});

Deno.test("a message with an impossible term is refused and reported; the node keeps its term", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  const problems: string[] = [];
  await using node = await bench.start({ emit: (_event, message) => problems.push(message) });
  const header = { from: "n2", to: "n1" } as const;
  const heartbeat = { type: "AppendEntries", prevLog: { index: 0, term: 0 }, entries: [], ...noRound } as const;
  bench.deliver({ ...header, ...heartbeat, term: 3, leaderCommit: 0 });
  await settle();
  const sent = bench.sent.length;
  const term = 3 + 2 ** 32 + 1;
  bench.deliver({ ...header, ...heartbeat, term, leaderCommit: 0 });
  const lastLog = { index: 9, term: 3 };
  bench.deliver({ ...header, type: "RequestVote", term, lastLog, leadershipTransfer: true });
  await settle();
  assertEquals([node.status().currentTerm, node.leader, bench.sent.length], [3, "n2", sent]);
  assertEquals(
    problems,
    ["AppendEntries", "RequestVote"].map((type) =>
      `Refused ${type} from n2: its term is ${term}, but this node's term is 3`
    ),
  );
  bench.deliver({ ...header, type: "RequestVote", term: term - 1, lastLog, leadershipTransfer: true });
  await settle();
  assertEquals(node.status().currentTerm, term - 1, "the highest permitted term is accepted");
});

Deno.test("a node neither sends nor receives until it has a cluster; then it bootstraps from the first entry", async () => {
  const bench = new Bench([]);
  const entered = Promise.withResolvers<ConfigurationEntry | null>();
  const views: ClusterView[] = [];
  const members: MembersPort = {
    entered: entered.promise,
    waiting: "",
    attach: () => {},
    tick: () => {},
    requireVersion: () => Promise.resolve(null),
    changed: (view) => views.push(view),
  };
  const { deliver } = bench;
  await using node = await bench.start({ members });
  await bench.clock.advance(2_000);
  assertEquals([bench.deliver === deliver, bench.sent.length], [true, 0], "the transport is not started");
  const configuration = simpleConfiguration(["n1"]);
  entered.resolve({ kind: "configuration", index: 1, term: 1, clusterTimeMs: 0, configuration });
  await settle();
  assertEquals(
    [node.status().role, node.status().currentTerm],
    ["leader", 2],
    "a sole voter does not wait for an election timeout",
  );
  assertEquals(bench.applied.map(({ kind }) => kind), ["configuration", "noop"]);
  assertEquals(views.at(-1), { leader: "n1", configuration });
});

Deno.test("the periodic tasks run once per election timeout, not at each tick", async () => {
  const bench = new Bench(["n1"]);
  let ticks = 0;
  const members: MembersPort = {
    entered: Promise.resolve(null),
    waiting: "",
    attach: () => {},
    tick: () => void ticks++,
    requireVersion: () => Promise.resolve(null),
    changed: () => {},
  };
  await using _node = await bench.start({ members });
  await bench.clock.advance(10.5 * electionTimeoutMs(defaultTiming));
  assertEquals(ticks, 10);
});

Deno.test("until its clock is checked, a leader holds commands back, but a follower refuses them at once", async () => {
  const members = {
    entered: Promise.resolve(null),
    waiting: "",
    isClockChecked: false,
    attach: () => {},
    tick: () => {},
    requireVersion: () => Promise.resolve(null),
    changed: () => {},
  };
  const outcomes: ProposeOutcome[] = [];
  const following = new Bench(["n1", "n2", "n3"]);
  await using follower = await following.start({ members });
  following.deliver(firstHeartbeat);
  follower.propose(encode("x"), (outcome) => outcomes.push(outcome));
  await settle();
  assertEquals(outcomes.splice(0), [{ kind: "refused", reason: "notLeader", leader: "n2" }]);

  const leading = new Bench(["n1"]);
  await using leader = await leading.start({ members });
  await leading.clock.until("it leads", () => leader.appliedIndex === 1);
  leader.propose(encode("x"), (outcome) => outcomes.push(outcome));
  await leading.clock.advance(100);
  assertEquals(outcomes, []);
  members.isClockChecked = true;
  await leading.clock.advance(defaultTiming.tickMs);
  assertEquals(outcomes, [{ kind: "accepted", entry: { index: 2, term: 1 } }]);
});

Deno.test("a long backlog does not block the event loop", async () => {
  const bench = new Bench(["n1"]);
  const longest = { entries: 0 };
  await using node = await bench.start();
  await bench.clock.until("it leads", () => node.status().role === "leader" && bench.applied.length === 1);
  let sinceTurn = 0;
  bench.onApply = (entries) => {
    bench.clock.stall(entries.length);
    sinceTurn += entries.length;
    longest.entries = Math.max(longest.entries, sinceTurn);
  };
  for (let count = 0; count < 500; count++) node.propose(encode("x"), () => {});
  const watch = (): void => {
    sinceTurn = 0;
    if (bench.applied.length < 501) bench.clock.after(0, watch);
  };
  watch();
  await bench.clock.until("all applied", () => bench.applied.length === 501);
  assert(longest.entries <= 40, `${longest.entries} ms without yielding`);
});

Deno.test("a caller that continues in microtasks does not starve timers", async () => {
  const bench = new Bench(["n1"]);
  await using node = await bench.start();
  await bench.clock.until("it leads", () => node.status().role === "leader" && bench.applied.length === 1);
  let reads = 0;
  let isTimerFired = false;
  const readAgain = (): void => {
    reads += 1;
    bench.clock.stall(1);
    if (!isTimerFired && reads < 1_000) node.readIndex(readAgain, 1_000);
  };
  bench.clock.after(10, () => isTimerFired = true);
  readAgain();
  await bench.clock.until("the timer fires", () => isTimerFired);
  assert(reads < 200, `${reads} reads of 1 ms each ran before the timer`);
});

Deno.test("an unanswered read is retried with a new context, and a reply to the old context serves no later read", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using node = await bench.start();
  const leader = { from: "n2", to: "n1", term: 1 } as const;
  const heartbeat = (leaderCommit: number): void =>
    bench.deliver({
      ...leader,
      type: "AppendEntries",
      prevLog: { index: 0, term: 0 },
      leaderCommit,
      ...noRound,
      entries: [{ kind: "noop", index: 1, term: 1, clusterTimeMs: 0 }],
    });
  heartbeat(1);
  await bench.clock.until("it follows", () => node.leader === "n2" && node.appliedIndex === 1);
  const outcomes: ReadIndexOutcome[] = [];
  node.readIndex((outcome) => outcomes.push(outcome), 5_000);
  const contexts = (): number[] =>
    bench.sent.flatMap((message) => message.type === "ReadIndex" ? [message.context] : []);
  for (let step = 0; step < 10; step++) {
    await bench.clock.advance(100);
    heartbeat(1);
  }
  const [first = 0, second = 0, ...more] = contexts();
  assertEquals(more, []);
  assertNotEquals(first, second);
  const later: ReadIndexOutcome[] = [];
  node.readIndex((outcome) => later.push(outcome), 5_000);
  await settle();
  for (const context of [first, second]) bench.deliver({ ...leader, type: "ReadIndexReply", context, index: 1 });
  await settle();
  assertEquals([outcomes, later], [[{ kind: "ready", index: 1 }], []]);
  bench.deliver({ ...leader, type: "ReadIndexReply", context: contexts()[2]!, index: 1 });
  await settle();
  assertEquals(later, [{ kind: "ready", index: 1 }]);
});

Deno.test("if the leader fails, a pending read is resent as soon as the next leader is known", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using node = await bench.start();
  const heartbeat = (from: string, term: number): void =>
    bench.deliver({
      from,
      to: "n1",
      term,
      type: "AppendEntries",
      prevLog: { index: 0, term: 0 },
      leaderCommit: 0,
      ...noRound,
      entries: [],
    });
  heartbeat("n2", 1);
  await bench.clock.until("it follows n2", () => node.leader === "n2");
  node.readIndex(() => {}, 5_000);
  await settle();
  heartbeat("n3", 2);
  await settle();
  const asked = bench.sent.flatMap((message) => message.type === "ReadIndex" ? [message] : []);
  assertEquals(asked.map(({ to }) => to), ["n2", "n3"]);
  assertNotEquals(asked[0]?.context, asked[1]?.context);
});

Deno.test("a read is served once its index is applied, or times out", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using node = await bench.start();
  const header = { from: "n2", to: "n1", term: 1 } as const;
  const append = (leaderCommit: number): void =>
    bench.deliver({
      ...header,
      type: "AppendEntries",
      prevLog: { index: 0, term: 0 },
      leaderCommit,
      ...noRound,
      entries: [1, 2].map((index) => ({ kind: "noop", index, term: 1, clusterTimeMs: 0 }) as const),
    });
  append(1);
  await bench.clock.until("it follows", () => node.leader === "n2" && node.appliedIndex === 1);
  const outcomes: ReadIndexOutcome[] = [];
  node.readIndex((outcome) => outcomes.push(outcome), 200);
  node.readIndex((outcome) => outcomes.push(outcome), 5_000);
  await settle();
  const asked = bench.sent.filter((message) => message.type === "ReadIndex");
  assertEquals(asked.length, 1, "reads in the same turn share a round");
  const context = asked[0]?.type === "ReadIndex" ? asked[0].context : 0;
  bench.deliver({ ...header, type: "ReadIndexReply", context, index: 2 });
  await settle();
  assertEquals(outcomes, []);
  await bench.clock.advance(250);
  assertEquals(outcomes, [{ kind: "timeout" }]);
  append(2);
  await settle();
  assertEquals(outcomes, [{ kind: "timeout" }, { kind: "ready", index: 2 }]);
});

Deno.test("on an otherwise idle follower, a read times out at the first tick after its deadline", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using node = await bench.start();
  bench.deliver(firstHeartbeat);
  const outcomes: ReadIndexOutcome[] = [];
  node.readIndex((outcome) => outcomes.push(outcome), 2.5 * defaultTiming.tickMs);
  await bench.clock.advance(3 * defaultTiming.tickMs);
  assertEquals(outcomes, [{ kind: "timeout" }]);
});

Deno.test("a node that stops in the middle of a turn ignores a message that arrives afterwards", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using node = await bench.start();
  bench.deliver(firstHeartbeat);
  // A read times out in a tick, which runs before the turn handles its messages.
  node.readIndex(() => {
    node.fail(new Error("stopped by a callback"));
    bench.deliver({ ...firstHeartbeat, from: "n3", term: 2 });
  }, 1);
  await bench.clock.advance(defaultTiming.tickMs);
  assertEquals([node.state, node.status().currentTerm, node.leader], ["failed", 1, null]);
});

Deno.test("a stopped node has no timer left and completes all calls immediately", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  const node = await bench.start();
  const outcomes: string[] = [];
  node.propose(encode("x"), (outcome) => outcomes.push(outcome.kind));
  node.readIndex((outcome) => outcomes.push(outcome.kind), 1_000);
  await node.stop();
  assertEquals(outcomes, ["refused", "refused"]);
  node.propose(encode("x"), (outcome) => outcomes.push(outcome.kind));
  assertEquals([outcomes.length, bench.clock.pendingTimers, bench.stopped], [3, 0, [null]]);
});

Deno.test("leadership can be transferred", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  await cluster.outcome(leader.replica.submit("x"));
  const [successor] = cluster.others(leader);
  assert(successor !== undefined);
  leader.replica.node.transferLeadership(successor.id);
  await cluster.clock.until("the successor leads", () => cluster.leader()?.id === successor.id, 500);
});

Deno.test("reads wait while a snapshot is being restored, even if their index is already applied", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using node = await bench.start();
  const header = { from: "n2", to: "n1", term: 1 } as const;
  const prevLog = { index: 0, term: 0 };
  const noop = { kind: "noop", index: 1, term: 1, clusterTimeMs: 0 } as const;
  bench.deliver({ ...header, type: "AppendEntries", prevLog, leaderCommit: 1, ...noRound, entries: [noop] });
  await bench.clock.until("it follows", () => node.appliedIndex === 1);
  const outcomes: ReadIndexOutcome[] = [];
  node.readIndex((outcome) => outcomes.push(outcome), 5_000);
  await settle();
  const context = bench.sent.find((message) => message.type === "ReadIndex")?.context ?? 0;

  let finish = (): void => {};
  bench.onRestore = () => new Promise((resolve) => finish = resolve);
  const snapshot = { last: { index: 9, term: 1 }, configuration: node.status().configuration };
  const data = new Uint8Array([1, 2, 3]);
  bench.deliver({ ...header, type: "InstallSnapshot", snapshot, offset: 0, data, checksum: crc32(data), done: true });
  await settle();
  assertEquals(node.status().snapshot.last.index, 9);
  bench.deliver({ ...header, type: "ReadIndexReply", context, index: 1 });
  await settle();
  assertEquals(outcomes, [], "the state machine is only partly restored");
  finish();
  await settle();
  assertEquals([outcomes, node.appliedIndex], [[{ kind: "ready", index: 1 }], 9]);
});

Deno.test("a snapshot that cannot be saved stops the node", async () => {
  const bench = new Bench(["n1"]);
  await using node = await bench.start();
  await bench.clock.until("it leads", () => node.appliedIndex === 1);
  const chunks = ReadableStream.from((async function* () {
    await Promise.resolve();
    yield new Uint8Array(1);
    throw new Error("the snapshot source failed");
  })());
  await node.saveSnapshot(node.snapshotMetaAt(1), chunks);
  assertEquals([node.state, node.failure?.message], ["failed", "the snapshot source failed"]);
});

Deno.test("a broken invariant in a membership change stops the node", async () => {
  const bench = new Bench(["n1"]);
  await using node = await bench.start();
  await bench.clock.until("it leads", () => node.appliedIndex === 1);
  const outcomes: ProposeOutcome[] = [];
  node.changeConfiguration({ ...node.status().configuration, voters: [] }, (outcome) => outcomes.push(outcome));
  assertEquals(outcomes, [{ kind: "unknown" }]);
  assertEquals([node.state, node.failure?.name, bench.stopped.length], ["failed", "InvariantError", 1]);
});

Deno.test("a snapshot's metadata contains the configuration in effect at the snapshot's index", async () => {
  await using cluster = await Cluster.start(3);
  const leader = await cluster.elect();
  await cluster.outcome(leader.replica.submit("x"));
  const { node } = leader.replica;
  const [staying] = cluster.others(leader);
  assert(staying !== undefined);
  const voters = [leader.id, staying.id].sort();
  const change = new Promise<ProposeOutcome>((resolve) =>
    node.changeConfiguration(simpleConfiguration(voters), resolve)
  );
  assertEquals((await cluster.outcome(change)).kind, "accepted");
  await cluster.clock.until("the change is complete", () => {
    const { configuration, lastApplied, last } = node.status();
    return configuration.outgoing.length === 0 && configuration.voters.length === 2 && lastApplied === last.index;
  });
  assertEquals(node.snapshotMetaAt(node.appliedIndex).configuration, simpleConfiguration(voters));
});
