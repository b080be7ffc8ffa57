import { assertEquals } from "@std/assert";
import type { ClientWaiting } from "../../../kv/mod.ts";
import type { ReachableServer, UnreachableServer } from "../../../shell/common/render.ts";
import { describeWaiting, WaitingNotice } from "../../../shell/common/waiting.ts";
import { RecordedOutput, someLeader } from "../fakes.ts";

const state: ClientWaiting = { reason: "noReply", server: "a:1", detail: "", attempts: 1, sinceMs: 1000 };

function down(address: string): UnreachableServer {
  return { kind: "down", address, reason: "connection refused" };
}

function follower(address: string, connected = false): ReachableServer {
  const peers = ["n2", "n3"].map((id) => ({ id, address: `${id}:1`, connected }));
  return { ...someLeader, address, role: "follower", leader: null, peers };
}

Deno.test("if no server is reachable, the notice says that the call waits for a server", () => {
  assertEquals(
    describeWaiting(state, [down("a:1"), down("b:2")]).text,
    "Waiting for a server: a:1, b:2 cannot be reached (connection refused)",
  );
});

Deno.test("without a quorum, the notice says how many nodes answer and how many are needed", () => {
  assertEquals(
    describeWaiting(state, [down("a:1"), follower("b:2"), down("c:3")]).text,
    "Waiting for a leader: 1 of 3 nodes answers, 2 are needed; not reachable: a:1, c:3",
  );
});

Deno.test("the notice does not count non-voters", () => {
  const { peers, ...rest } = follower("b:2");
  const nonVoter = { id: "r1", address: "r:1", connected: true, isNonVoter: true } as const;
  const reports = [
    { ...rest, peers: [...peers, nonVoter] },
    { ...rest, isNonVoter: true, peers: [...peers, { id: "n1", address: "b:2", connected: true }] } as const,
  ];
  assertEquals(describeWaiting(state, reports).text, "Waiting for a leader: 1 of 3 voters answers, 2 are needed");
});

Deno.test("the notice counts all members of the cluster, not only the listed servers", () => {
  assertEquals(
    describeWaiting(state, [follower("b:2")]).text,
    "Waiting for a leader: 1 of 3 nodes answers, 2 are needed",
  );
});

Deno.test("during an election, the notice says that there is no leader yet", () => {
  assertEquals(
    describeWaiting(state, [down("a:1"), follower("b:2"), follower("c:3")]).text,
    "Waiting for a leader: 2 of 3 nodes answer, none is leader yet",
  );
});

Deno.test("while a cluster bootstraps, the notice counts every node that answers as a member", () => {
  const starting = ["a:1", "b:2", "c:3"].map((address) => ({ ...follower(address), peers: [] }));
  assertEquals(describeWaiting(state, starting).text, "Waiting for a leader: 3 of 3 nodes answer, none is leader yet");
});

Deno.test("if a node is not in a cluster yet, the notice shows the node's own advice", () => {
  const waiting: ReachableServer = { ...follower("b:2"), state: "waiting", waiting: "n4 waits: run this" };
  assertEquals(describeWaiting(state, [down("a:1"), waiting]).text, "n4 waits: run this");
  assertEquals(describeWaiting(state, [someLeader, waiting]).text, "Waiting for an answer from a:1");
});

Deno.test("if the leader is up but does not answer, the notice says that the call waits for an answer", () => {
  assertEquals(describeWaiting(state, [someLeader]).text, "Waiting for an answer from a:1");
});

Deno.test("without a terminal, a notice is shown once for each kind of cause", () => {
  const output = new RecordedOutput();
  const notice = new WaitingNotice(output);
  notice.show({ kind: "silence", text: "first" }, 1000);
  notice.show({ kind: "silence", text: "first, in other words" }, 2000);
  notice.show({ kind: "election", text: "second" }, 3000);
  assertEquals(notice.cause?.text, "second");
  notice.clear();
  assertEquals(notice.cause, null);
  assertEquals(output.notes, ["first", "second"]);
  assertEquals(output.controls, []);
});

Deno.test("on a terminal, each notice replaces the previous one, and the last one is cleared", () => {
  const output = new RecordedOutput(true);
  const notice = new WaitingNotice(output);
  notice.show({ kind: "election", text: "Waiting for a leader" }, 1000);
  notice.clear();
  notice.clear();
  assertEquals(output.controls, ["\r\x1b[K1 s (Ctrl-C cancels): Waiting for a leader", "\r\x1b[K"]);
});

Deno.test("a notice is truncated to the terminal's width, so that it can be replaced", () => {
  const output = new RecordedOutput(true);
  new WaitingNotice(output).show({ kind: "silence", text: "x".repeat(200) }, 1000);
  assertEquals(output.controls.map((control) => control.length), ["\r\x1b[K".length + output.columns - 1]);
});

Deno.test("if the nodes can reach the leader but the client cannot, the notice does not blame the cluster", () => {
  const detail = "the leader is at n2.inside:1, which this client cannot reach: no such name";
  const far: ClientWaiting = { ...state, reason: "unreachable", server: "n2.inside:1", detail };
  assertEquals(
    describeWaiting(far, [{ ...follower("a:1"), leader: "n2" }]).text,
    `Waiting for the leader: ${detail}`,
  );
  assertEquals(describeWaiting(far, [follower("a:1")]).kind, "minority");
});

Deno.test("in a pipe, a call without a timeout names the flag that sets one", () => {
  const output = new RecordedOutput();
  new WaitingNotice(output, { waitsForever: true }).show({ kind: "silence", text: "Waiting" }, 1000);
  assertEquals(output.notes, ["Waiting; to limit the wait, use --timeout"]);
});

Deno.test("through a tunnel to one node, the notice relies on what that node knows of the others", () => {
  assertEquals(describeWaiting(state, [{ ...follower("a:1"), leader: "n2" }]).text, "Waiting for an answer from a:1");
  assertEquals(
    describeWaiting(state, [follower("a:1", true)]).text,
    "Waiting for a leader: 3 of 3 voters are connected, none is leader yet",
  );
});
