/**
 * Elections and transfers allow for the time that writes take.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { Message } from "../../../raft/core/message.ts";
import { TestCluster, type TestNode } from "./cluster.ts";
import { answer, appendFrom, collect, makeCandidate, makeLeader, startNode } from "./single.ts";
import { slow } from "../../support/slow.ts";

const lastLog = { index: 0, term: 0 };
const timeoutTicks = startNode().config.electionTimeoutTicks;

function voteOf(from: string, term = 1): Message {
  return { type: "RequestVoteReply", from, to: "a", term, voteGranted: true };
}

/** Ticks without finishing the write in flight. */
function tick(node: TestNode, count: number): void {
  for (let ticks = 0; ticks < count; ticks++) {
    node.step({ type: "tick", nowMs: 0 });
    if (node.raft.hasReady()) node.takeReady();
  }
}

function ticksUntilPreVote(node: TestNode): number {
  let ticks = 0;
  for (; node.raft.role !== "preCandidate" && ticks < 10_000; ticks++) tick(node, 1);
  return ticks;
}

/** Returns a node that has granted its vote in term 2, and has begun to write it. */
function writingVoter(): TestNode {
  const node = startNode({ currentTerm: 1, config: { random: () => 0 } });
  node.step({
    type: "message",
    message: { type: "RequestVote", from: "b", to: "a", term: 2, lastLog, leadershipTransfer: true },
  });
  node.takeReady();
  return node;
}

slow.test("a node does not time out while it writes its vote, and then waits as long again, within a bound", () => {
  const waitAfter = (writeTicks: number): number => {
    const node = writingVoter();
    tick(node, writeTicks);
    assertEquals(node.raft.role, "follower");
    node.finishWrite();
    return ticksUntilPreVote(node);
  };
  assertEquals(waitAfter(0), timeoutTicks);
  assertEquals(waitAfter(50), timeoutTicks + 50);
  assertEquals(waitAfter(100_000), 16 * timeoutTicks + 1);
});

/** Returns a candidate whose vote took 50 ticks to write. Those in `alive` have answered its PreVote. */
function slowCandidate(...alive: string[]): TestNode {
  const node = startNode();
  ticksUntilPreVote(node);
  for (const from of alive) {
    node.step({ type: "message", message: { type: "PreVoteReply", from, to: "a", term: 1, voteGranted: true } });
  }
  tick(node, 50);
  collect(node);
  return node;
}

Deno.test("after a split vote, a candidate allows for another write only if a live voter has yet to answer", () => {
  const waitAfterRefusal = (node: TestNode): number => {
    answer(node, { type: "RequestVoteReply", from: "b", to: "a", term: 1, voteGranted: false });
    return ticksUntilPreVote(node);
  };
  assertEquals(waitAfterRefusal(slowCandidate("b")), timeoutTicks);
  assertEquals(waitAfterRefusal(slowCandidate("b", "c")), timeoutTicks + 50);

  const late = slowCandidate("b");
  tick(late, timeoutTicks + 47);
  assertEquals(waitAfterRefusal(late), 3, "the refusal must not lengthen the wait");
});

Deno.test("a candidate gives up on a silent voter only once until there is a leader, because it may be writing", () => {
  const node = startNode();
  const waitAfterSplit = (): number => {
    ticksUntilPreVote(node);
    const header = { from: "b", to: "a", term: node.raft.currentTerm + 1 };
    node.step({ type: "message", message: { ...header, type: "PreVoteReply", voteGranted: true } });
    tick(node, 50);
    collect(node);
    answer(node, { ...header, type: "RequestVoteReply", voteGranted: false });
    return ticksUntilPreVote(node);
  };
  assertEquals([waitAfterSplit(), waitAfterSplit()], [timeoutTicks, timeoutTicks + 50]);
  answer(node, appendFrom(2));
  assertEquals(waitAfterSplit(), timeoutTicks);
  answer(node, voteOf("c", 3));
  assertEquals([node.raft.role, waitAfterSplit()], ["leader", timeoutTicks]);
});

Deno.test("the target of a transfer allows for the voters' writes, although it has asked for no PreVote", () => {
  const node = startNode();
  answer(node, appendFrom(1));
  node.step({ type: "message", message: { type: "TimeoutNow", from: "b", to: "a", term: 1 } });
  tick(node, 50);
  collect(node);
  assertEquals(ticksUntilPreVote(node), 3 * timeoutTicks + 50);
});

Deno.test("a follower's timeout does not grow while it has a leader, however long its vote takes", () => {
  const node = writingVoter();
  node.step({ type: "message", message: appendFrom(2) });
  assertEquals(ticksUntilPreVote(node), timeoutTicks);
});

Deno.test("a node answers PreVotes and stale messages only once its vote is written", () => {
  const messages: Message[] = [
    { type: "PreVote", from: "c", to: "a", term: 3, lastLog },
    { type: "PreVote", from: "c", to: "a", term: 2, lastLog },
    appendFrom(1),
  ];
  for (const message of messages) {
    const node = writingVoter();
    tick(node, 2 * timeoutTicks);
    node.step({ type: "message", message });
    assertEquals(node.takeReady().messages, []);
    node.finishWrite();
    if (message.type === "PreVote") tick(node, timeoutTicks);
    assertEquals(answer(node, message).length, 1);
  }
});

Deno.test("a vote that was slow to write gets as long to elect its candidate, up to an election timeout", () => {
  const ticksUntilAnswer = (writeTicks: number): number => {
    const node = writingVoter();
    tick(node, writeTicks);
    node.finishWrite();
    let ticks = 0;
    for (; answer(node, { type: "PreVote", from: "c", to: "a", term: 3, lastLog }).length === 0; ticks++) tick(node, 1);
    return ticks;
  };
  assertEquals([0, 3, 50].map(ticksUntilAnswer), [0, 3, timeoutTicks]);
});

Deno.test("a node whose vote is stuck refuses a stale leader after all, so that it can follow the next one", () => {
  const node = writingVoter();
  const answersAfter = (ticks: number): number => {
    tick(node, ticks);
    node.step({ type: "message", message: appendFrom(1) });
    return node.takeReady().messages.length;
  };
  assertEquals(answersAfter(16 * timeoutTicks - 1), 0);
  assertEquals(answersAfter(1), 1);
});

Deno.test("a PreVote that lasts as long as a disk hangs does not stretch the election after it", () => {
  const node = writingVoter();
  node.step({ type: "message", message: appendFrom(2) });
  tick(node, 5_000);
  answer(node, { type: "PreVoteReply", from: "c", to: "a", term: 3, voteGranted: true });
  assertEquals(node.raft.role, "candidate");
  assert(ticksUntilPreVote(node) <= 3 * timeoutTicks);
});

function timedOutCandidate(): TestNode {
  const node = startNode();
  makeCandidate(node);
  ticksUntilPreVote(node);
  collect(node);
  return node;
}

Deno.test("a vote that arrives after the timeout elects the candidate, whose followers get as long to answer", () => {
  const node = timedOutCandidate();
  tick(node, 3 * timeoutTicks);
  answer(node, voteOf("b"));
  assertEquals([node.raft.role, node.raft.currentTerm], ["leader", 1]);
  tick(node, 4 * timeoutTicks);
  assertEquals(node.raft.role, "leader");
});

Deno.test("late votes count for nothing once the term has a leader, or the node has led it or restarted", () => {
  const following = timedOutCandidate();
  answer(following, appendFrom(1));
  const deposed = startNode();
  makeLeader(deposed);
  const restarted = timedOutCandidate();
  restarted.restart();
  for (const node of [following, deposed, restarted]) {
    ticksUntilPreVote(node);
    for (const from of ["b", "c"]) answer(node, voteOf(from));
    assertEquals([node.raft.role, node.raft.currentTerm], ["preCandidate", 1]);
  }
});

/** A cluster led by `a`, in which the writes of `b` take `writeTicks`. */
class SlowFollower {
  readonly cluster = new TestCluster(["a", "b", "c"]);
  writeTicks = 0;
  #writingTicks = 0;

  constructor() {
    const { cluster } = this;
    cluster.elect("a");
    const drain = cluster.drain.bind(cluster);
    cluster.drain = (id) => drain(id, id !== "b" || this.#writingTicks >= this.writeTicks);
  }

  get storeTicks(): number {
    const { raft, config } = this.cluster.node("a");
    return (raft.status().progress.find(({ id }) => id === "b")?.storeMs ?? NaN) / config.tickMs;
  }

  tick(count: number): void {
    for (let ticks = 0; ticks < count; ticks++) {
      const node = this.cluster.node("b");
      if (node.writing !== null && ++this.#writingTicks >= this.writeTicks) {
        this.cluster.send(node.finishWrite());
        this.#writingTicks = 0;
      }
      this.cluster.tick();
    }
  }

  write(writeTicks: number): void {
    this.writeTicks = writeTicks;
    this.cluster.propose("a", "command");
    this.cluster.settle();
    this.tick(writeTicks + 1);
  }
}

Deno.test("a leader remembers a follower's slowest write, up to a bound, and forgets it only through later writes", () => {
  const world = new SlowFollower();
  world.write(0);
  assertEquals(world.storeTicks, 0);
  world.write(100);
  assert(world.storeTicks >= 95, `${world.storeTicks}`);
  world.write(0);
  assertEquals(world.storeTicks, 0, "a single stall");
  world.write(100);
  const measured = world.storeTicks;
  assert(measured >= 95 && measured <= 102, `${measured}`);
  world.tick(500);
  assert(world.storeTicks >= measured - 3, `${world.storeTicks}`);
  for (let count = 0; count < 23; count++) {
    world.write(0);
    world.tick(timeoutTicks);
  }
  assert(world.storeTicks >= 43 && world.storeTicks <= 52, `${world.storeTicks}`);
  world.write(1_000);
  assert(world.storeTicks <= 16 * timeoutTicks, `${world.storeTicks}`);
});

Deno.test("a follower that is cut off does not appear to have a slow disk", () => {
  const world = new SlowFollower();
  world.cluster.setConnected("b", false);
  world.write(0);
  world.tick(100);
  world.cluster.setConnected("b", true);
  world.tick(3 * timeoutTicks);
  assertEquals(world.cluster.appliedTexts("b"), ["command"]);
  assertEquals(world.storeTicks, 0);
});

Deno.test("a transfer waits for three writes of its target, and no other follower campaigns meanwhile", () => {
  const world = new SlowFollower();
  const { cluster } = world;
  world.write(50);
  for (const command of ["in flight", "queued"]) {
    cluster.propose("a", command);
    cluster.settle();
  }
  cluster.step("a", { type: "transferLeader", to: "b" });
  world.tick(145);
  assertEquals(cluster.node("a").raft.status().transferTarget, "b");
  world.tick(10);
  assertEquals([cluster.node("b").raft.role, cluster.node("b").raft.currentTerm], ["leader", 2]);
});

Deno.test("a transfer to a slow voter that is cut off ends after one election timeout", () => {
  const world = new SlowFollower();
  world.write(50);
  world.cluster.setConnected("b", false);
  world.write(0);
  world.cluster.step("a", { type: "transferLeader", to: "b" });
  world.tick(timeoutTicks + 1);
  assertEquals(world.cluster.node("a").raft.status().transferTarget, null);
});

Deno.test("a transfer ends at once when the process of its target exits", () => {
  const world = new SlowFollower();
  const { cluster } = world;
  world.write(50);
  cluster.step("a", { type: "transferLeader", to: "b" });
  cluster.step("a", { type: "peerGone", peer: "c" });
  assertEquals(cluster.node("a").raft.status().transferTarget, "b");
  cluster.step("a", { type: "peerGone", peer: "b" });
  assertEquals(cluster.node("a").raft.status().transferTarget, null);
});
