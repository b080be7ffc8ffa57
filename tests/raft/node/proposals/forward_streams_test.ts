/** Each half of forwarding against scripted messages: late, repeated, and from former processes. */
import { assertEquals } from "@std/assert";
import { Commands } from "../../../../raft/node/pending/commands.ts";
import { ForwardReceiver } from "../../../../raft/node/proposals/forward_receiver.ts";
import { Forwarder } from "../../../../raft/node/proposals/forwarder.ts";
import { defaultTiming } from "../../../../raft/node/contracts/timing.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

function fakeNode(id, role) {
  const clock = new ManualClock();
  const configuration = { voters: ["n1", "n2"], outgoing: [], learners: [] };
  const sent = [];
  const heartbeats = [];
  return {
    id,
    clock,
    sent,
    heartbeats,
    timing: defaultTiming,
    raft: { role, currentTerm: 2, log: { configuration, commitIndex: 0 } },
    host: { activeLeader: "n1" },
    commands: new Commands(clock),
    channel: { send: (message) => sent.push(message), isConnected: () => true },
    sendHeartbeat: (to) => heartbeats.push(to),
  };
}

/** A leader. `send` returns its replies as [stream, settledBelow, …answers]. */
function startLeader() {
  const node = fakeNode("n1", "leader");
  const receiver = new ForwardReceiver(node);
  let index = 10;
  const send = ({ count = 1, refusal = null, quota = Infinity, ...fields }) => {
    const commands = Array(count).fill({ timeoutMs: 1_000, data: new Uint8Array(1) });
    receiver.receive({ from: "n2", term: 2, run: 7, stream: 1, first: 1, commands, ...fields });
    node.commands.append({ propose: () => refusal ?? { index: ++index, term: 2 } }, 0, quota);
    receiver.flush();
    return node.sent.splice(0).flatMap(({ stream, settledBelow, answers }) => [
      stream,
      settledBelow,
      ...answers.map(({ sequence, entry, reason }) => `${sequence} ${entry?.index ?? reason}`),
    ]);
  };
  return { ...node, send };
}

const request = { stream: 0, count: 0 };

Deno.test("forward receiver: a command is considered once, even if it was refused or overtaken", () => {
  const { send } = startLeader();
  assertEquals(send(request), [1, 0]);
  assertEquals(send({ count: 2 }), [1, 3, "1 11", "2 12"]);
  assertEquals(send({ first: 4, refusal: "overloaded" }), [1, 5, "4 overloaded"]);
  assertEquals(send(request), [1, 5]);
  for (const first of [1, 3, 4]) assertEquals(send({ first }), [1, 5]);
  assertEquals(send({ first: 5, quota: 0 }), [1, 5]);
  assertEquals(send({ first: 6, count: 0 }), [1, 6, "5 13"]);
});

Deno.test("forward receiver: the messages of a former process or term cannot be replayed", () => {
  const { send, raft } = startLeader();
  send(request);
  send({});
  assertEquals(send({ ...request, run: 8 }), [2, 0]);
  assertEquals([send(request), send({})], [[3, 0], [3, 0]]);
  raft.currentTerm = 3;
  assertEquals([send({ ...request, term: 3 }), send({})], [[4, 0], []]);
});

const changes = {
  "it no longer leads": (raft) => raft.role = "follower",
  "it leads a later term": (raft) => raft.currentTerm = 4,
  "the sender is no member": (raft) => raft.log.configuration.voters = ["n1"],
};
for (const [name, change] of Object.entries(changes)) {
  Deno.test(`forward receiver: if ${name}, it refuses only what it knows to be new`, () => {
    const { send, raft } = startLeader();
    send(request);
    send({});
    change(raft);
    assertEquals([send({}), send({ first: 2 })], [[1, 2], [1, 3, "2 notLeader"]]);
    const restarted = startLeader();
    change(restarted.raft);
    assertEquals([restarted.send(request), restarted.send({})], [[], []]);
  });
}

Deno.test("forward receiver: after notLeader, only a new stream takes commands", () => {
  const { send } = startLeader();
  send(request);
  send({ refusal: "notLeader" });
  assertEquals(send({ first: 2 }), [1, 3, "2 notLeader"]);
  assertEquals([send(request), send({ stream: 2, first: 3 })], [[2, 0], [2, 4, "3 11"]]);
});

Deno.test("forward receiver: commits are announced once, until the member's commands are committed", () => {
  const { send, raft, heartbeats } = startLeader();
  send(request);
  send({ count: 2 });
  const counts = [11, 11, 12, 13].map((commitIndex) => {
    raft.log.commitIndex = commitIndex;
    send(request);
    return heartbeats.splice(0).length;
  });
  assertEquals(counts, [1, 0, 1, 0]);
});

/** A follower that has sent the commands 1 and 2 on stream 5. */
function startFollower() {
  const node = fakeNode("n2", "follower");
  const forwarder = new Forwarder(node, { admits: () => true }, { next: () => 0 });
  const outcomes = [];
  for (const name of [1, 2]) {
    const callback = ({ kind, reason, result }) => outcomes.push(`${name} ${kind} ${reason ?? result}`);
    node.commands.add({ encoded: Uint8Array.of(name), startedMs: 0, deadlineMs: Infinity, callback });
  }
  const reply = (fields) => {
    forwarder.receive({ run: 0, term: 2, stream: 5, settledBelow: 0, answers: [], ...fields });
    forwarder.step();
  };
  forwarder.step();
  reply({});
  node.sent.length = 0;
  return { ...node, forwarder, outcomes, reply };
}

const accepted = (sequence, index, term = 2) => ({ kind: "accepted", sequence, entry: { index, term } });
const returned = (sequence) => ({ kind: "refused", sequence, reason: "notLeader" });

Deno.test("forwarder: replies to another process, term or stream settle nothing", () => {
  const { reply, commands, outcomes } = startFollower();
  reply({ run: 1, settledBelow: 9, answers: [accepted(1, 11)] });
  reply({ term: 1, settledBelow: 9 });
  reply({ stream: 4, settledBelow: 9 });
  assertEquals([outcomes, commands.inTransit], [[], 2]);
  reply({ settledBelow: 2 });
  assertEquals([outcomes, commands.size], [["1 unknown noQuorum"], 1]);
});

Deno.test("forwarder: a slot that was passed or overtaken gives an unknown outcome", () => {
  const passes = [
    ({ commands }) => commands.skipped(11),
    ({ commands }) => commands.taken(11, 2),
    ({ commands }) => commands.executed(11, 2, "early"),
    ({ reply }) => reply({ answers: [accepted(2, 12)] }),
  ];
  for (const pass of passes) {
    const follower = startFollower();
    pass(follower);
    follower.reply({ answers: [accepted(1, 11), accepted(2, 12)] });
    follower.commands.executed(12, 2, "own");
    assertEquals([follower.outcomes, follower.commands.size], [["1 unknown noQuorum", "2 done own"], 0]);
  }
});

Deno.test("forwarder: refused commands are sent again in order, on a new stream, with new numbers", () => {
  const { reply, sent, commands } = startFollower();
  reply({ answers: [returned(2)] });
  reply({ answers: [returned(1)], settledBelow: 3 });
  assertEquals(sent, []);
  reply({ stream: 6 });
  reply({ answers: [returned(1)], settledBelow: 3 });
  const messages = sent.map(({ stream, first, commands }) => [stream, first, commands.map(({ data }) => data[0])]);
  assertEquals([messages, commands.size], [[[6, 3, [1, 2]]], 2]);
});

Deno.test("forwarder: a refused command is not done when the node stops", () => {
  const { reply, forwarder, outcomes } = startFollower();
  reply({ answers: [returned(1)] });
  forwarder.abandon();
  assertEquals(outcomes, ["1 notDone notLeader", "2 unknown stopped"]);
});
