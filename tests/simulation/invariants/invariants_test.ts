/**
 * Each invariant accepts correct states and reports incorrect states. The mutants (deliberate bugs, see `mutants/`)
 * show that the invariants also work in a running cluster.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import type { Operation } from "../../../kv/operations/mod.ts";
import { simpleConfiguration } from "../../../raft/core/configuration.ts";
import type { Message } from "../../../raft/core/message.ts";
import type { Configuration, Entry } from "../../../raft/core/types.ts";
import { TestCluster } from "../../raft/core/cluster.ts";
import { appendFrom } from "../../raft/core/single.ts";
import { CommittedLog } from "../checks/committed_log.ts";
import { capture } from "./core_invariants.ts";
import { allInvariants } from "./all.ts";
import type { Execution, Invariant } from "./invariant.ts";
import { NodePromises, NodeView } from "../checks/node_view.ts";
import type { KvCommand, KvResult } from "../checks/observation.ts";
import { releases } from "../faults/upgrades.ts";

interface Scene {
  readonly cluster: TestCluster;
  readonly committed: CommittedLog;
  /** The nodes that count as holding a leader lease. Empty until a test adds some. */
  readonly leaseHolders: NodeView[];
  view(id: string, promises?: NodePromises): NodeView;
  check(name: string): Invariant;
}

/** Creates three cores and fresh invariants. Node `a` leads term 1, and one command is committed at index 2. */
function scene(): Scene {
  const cluster = new TestCluster(["a", "b", "c"]);
  cluster.elect("a");
  cluster.propose("a", "one");
  cluster.settle();
  cluster.tick(2);
  const committed = new CommittedLog();
  const view = (id: string, promises = new NodePromises()): NodeView =>
    new NodeView(id, `${id}#1`, cluster.node(id).raft.state, promises);
  const leaseHolders: NodeView[] = [];
  const invariants = allInvariants({
    committed,
    viewOf: (id) => view(id),
    isRequested: (_action, name) => name === "requested",
    onRepeat: () => {},
    maxRaftState: 1,
    holdsLease: (node) => leaseHolders.includes(node),
    leaseHolders: () => leaseHolders,
    versionOf: (label) => label.startsWith("a") ? releases.older : releases.newer,
    allowsDowngrades: false,
  });
  const check = (name: string): Invariant => {
    const found = invariants.find((one) => one.name === name);
    assert(found !== undefined, name);
    return found;
  };
  return { cluster, committed, leaseHolders, view, check };
}

function entry(index: number, term: number, text: string): Entry {
  return { kind: "command", index, term, clusterTimeMs: 0, data: new TextEncoder().encode(text) };
}

function execution(index: number, changes: Partial<Execution> = {}): Execution {
  const command: KvCommand = {
    kind: "batch",
    session: 1,
    firstSerial: index,
    lowestSerial: 1,
    commands: [{ kind: "put", key: "k", value: String(index) }],
  };
  const result: KvResult = { kind: "results", results: [index] };
  const context = { index, term: 1, clusterTimeMs: 0 };
  return { replica: "a#1", previousIndex: null, command, context, result, hashBefore: "x", hashAfter: "y", ...changes };
}

Deno.test("a healthy cluster passes every invariant", () => {
  const { cluster, committed, view, check } = scene();
  committed.add({ index: 2, term: 1 }, 1);
  for (const id of cluster.nodes.keys()) {
    const node = view(id);
    const change = node.takeLogChange();
    assertEquals(change?.added.length, 2);
    for (const name of ["node-state", "node-step", "monotonic-commit", "commit-agreement", "leader-completeness"]) {
      assertEquals(check(name).stepped?.(node, capture(node.state)), null, name);
    }
    assertEquals(check("log-matching").logChanged?.(node, [], change?.added ?? []), null);
  }
});

Deno.test("log-bound: reports a leader that accepts a command although its log is full", () => {
  const { cluster, view, check } = scene();
  const leader = view("a");
  const before = capture(leader.state);
  const follower = view("b");
  const status = { logBytes: 4_095, snapshotBytes: 0, syncMs: 0, sync: { count: 0, p50Ms: 0, p99Ms: 0, maxMs: 0 } };
  leader.storage = { status: () => status };
  follower.storage = leader.storage;
  cluster.propose("a", "two");
  cluster.settle();
  const invariant = check("log-bound");
  assertEquals(invariant.stepped?.(leader, before), null);
  leader.storage = { status: () => ({ ...status, logBytes: 4_096 + 100 }) };
  follower.storage = leader.storage;
  assertMatch(
    invariant.stepped?.(leader, before) ?? "",
    /a#1: a command was accepted at index 3 although the log had \d+/,
  );
  assertEquals(invariant.stepped?.(leader, capture(leader.state)), null, "nothing was appended");
  assertEquals(invariant.stepped?.(follower, before), null, "a follower accepts what its leader appended");
});

Deno.test("election-safety: reports two leaders in the same term", () => {
  const { view, check } = scene();
  const [a, b] = [view("a"), view("b")];
  const follower = capture(b.state);
  assertEquals(check("election-safety").stepped?.(a, follower), null);
  b.state.role = "leader";
  assertEquals(check("election-safety").stepped?.(b, follower), "b#1 leads term 1, which a has led already");
});

Deno.test("leader-append-only: reports a leader that deletes an entry", () => {
  const { view, check } = scene();
  const { logChanged } = check("leader-append-only");
  assertEquals(logChanged?.(view("a"), [{ index: 2, term: 1 }], []), "a#1 leads term 1 and deletes entry 2");
  assertEquals(logChanged?.(view("b"), [{ index: 2, term: 1 }], []), null);
});

Deno.test("log-matching: reports entries with the same index and term but a different command or history", () => {
  const { view, check } = scene();
  const { logChanged } = check("log-matching");
  const node = view("a");
  assertEquals(logChanged?.(node, [], [entry(3, 1, "two")]), null);
  assertEquals(logChanged?.(node, [], [entry(3, 1, "two")]), null);
  assertEquals(
    logChanged?.(node, [], [entry(3, 1, "other")]),
    "a#1 has an entry 3 of term 1 whose contents differ from an earlier copy",
  );
});

Deno.test("leader-completeness: reports a leader that lacks an entry committed before its term", () => {
  const { committed, view, check } = scene();
  const node = view("a");
  const before = { ...capture(node.state), role: "candidate" as const };
  committed.add({ index: 2, term: 1 }, 1);
  node.state.currentTerm = 2;
  assertEquals(check("leader-completeness").stepped?.(node, before), null);
  committed.add({ index: 3, term: 1 }, 1);
  assertMatch(check("leader-completeness").stepped?.(node, before) ?? "", /without entry 3 of term 1/);
});

Deno.test("lease-promise: reports a follower that answers a lease round without promising not to vote", () => {
  const { view, check } = scene();
  const [{ state: { leadership } }, follower] = [view("a"), view("b")];
  const received = (readRound: number): string | null | undefined =>
    check("lease-promise").received?.(follower, appendFrom(1, { from: "a", to: "b", readRound }));
  assertEquals(received(6), null, "there is no lease");
  assert(leadership !== null && follower.state.ticksSincePromise > 0);
  leadership.lease = { afterRound: 5, idleTicks: 0 };
  assertEquals(received(5), null, "the round began before the lease");
  assertEquals(received(6), "b#1 answers round 6 without a promise, and a#1 counts the answer toward its lease");
  follower.state.ticksSincePromise = 0;
  assertEquals(received(6), null);
});

Deno.test("leader-lease: reports an election during a leader's lease, and a lease read that misses a committed entry", () => {
  const { committed, leaseHolders, view, check } = scene();
  const [node, holder] = [view("a"), view("b")];
  const before = { ...capture(node.state), role: "candidate" as const };
  leaseHolders.push(holder);
  node.state.currentTerm = 2;
  assertEquals(check("leader-lease").stepped?.(node, capture(node.state)), null, "it leads already");
  const problem = "a#1 is elected in term 2 while b#1 holds the lease of term 1";
  assertEquals(check("leader-lease").stepped?.(node, before), problem);
  holder.state.currentTerm = 2;
  assertEquals(check("leader-lease").stepped?.(node, before), null, "the lease is of the same term");
  committed.add({ index: 2, term: 1 }, 1);
  assertEquals(check("leader-lease").readByLease?.(node), null);
  committed.add({ index: 3, term: 1 }, 1);
  assertEquals(
    check("leader-lease").stepped?.(node, capture(node.state)),
    null,
    "a leader without a lease need not know the latest commit",
  );
  leaseHolders.push(node);
  const lag = "a#1 holds a lease with commitIndex 2, while entry 3 is committed";
  assertEquals(check("leader-lease").stepped?.(node, capture(node.state)), lag);
  assertMatch(check("leader-lease").readByLease?.(node) ?? "", /a#1 answers a lease read at index 2, while entry 3 is/);
});

Deno.test("commit-agreement: reports two different entries committed at the same index", () => {
  const { committed, view, check } = scene();
  const node = view("a");
  const before = { ...capture(node.state), committed: { index: 1, term: 1 } };
  committed.add({ index: 2, term: 7 }, 7);
  assertMatch(check("commit-agreement").stepped?.(node, before) ?? "", /entry 2 of term 1 .* term 7 before/);
});

Deno.test("commit-rule: reports an earlier term's entry committed by counting replicas, and a commit without a quorum", () => {
  const { cluster, view, check } = scene();
  const node = view("a");
  const before = { ...capture(node.state), committed: { index: 1, term: 1 } };
  assertEquals(check("commit-rule").stepped?.(node, before), null);
  node.state.currentTerm = 2;
  assertMatch(check("commit-rule").stepped?.(node, before) ?? "", /leads term 2 and commits entry 2 of term 1/);
  node.state.currentTerm = 1;
  for (const id of ["b", "c"]) cluster.node(id).stored = [];
  for (const id of ["b", "c"]) cluster.node(id).restart();
  assertMatch(check("commit-rule").stepped?.(node, before) ?? "", /which is durable only on: a$/);
});

Deno.test("commit-rule and durable-log check the disk's contents instead of the core's bookkeeping", () => {
  const { view, check } = scene();
  const node = view("a");
  const before = { ...capture(node.state), committed: { index: 1, term: 1 } };
  assertEquals(check("durable-log").stepped?.(node, before), null);
  // On disk, entry 2 is overwritten by an entry of another term, while the core still counts the original as durable.
  node.disk.written({ hardState: null, logStart: null, entries: [entry(2, 9, "other")] });
  assertMatch(check("durable-log").stepped?.(node, before) ?? "", /a#1 counts entry 2 as durable/);
  assertEquals(node.holdsDurably({ index: 2, term: 1 }), false);
  node.disk.written({ hardState: null, logStart: null, entries: [entry(2, 1, "one")] });
  assertEquals(node.holdsDurably({ index: 2, term: 1 }), true);
});

Deno.test("configuration-matches-log: reports a configuration that is not in the log, and a snapshot with an outdated configuration", () => {
  const { cluster, committed, view, check } = scene();
  const { started, logChanged, stepped } = check("configuration-matches-log");
  const node = view("a");
  const before = capture(node.state);
  assertEquals(started?.(node), null);
  cluster.node("a").raft.changeConfiguration(simpleConfiguration(["a", "b"]), 0);
  const added = node.takeLogChange()?.added ?? [];
  assertEquals(logChanged?.(node, [], added), null);
  const joint = node.state.log.configuration;
  node.state.log.reconcile([entry(3, 2, "instead")]);
  assertEquals(logChanged?.(node, [{ index: 3, term: 1 }], []), null);
  Object.defineProperty(node.state.log, "configuration", { value: joint });
  assertMatch(
    logChanged?.(node, [{ index: 3, term: 1 }], []) ?? "",
    /a#1 uses members a,b\|a,b,c\|\|, but the latest .* a,b,c/,
  );
  committed.add({ index: 3, term: 1 }, 1);
  const snapshot = { ...node.state.log.snapshot, last: { index: 3, term: 1 } };
  Object.defineProperty(node.state.log, "snapshot", { value: snapshot });
  assertMatch(stepped?.(node, before) ?? "", /a#1 has a snapshot at 3 with members a,b,c/);
});

Deno.test("non-voters: reports a mark that is misplaced, or that changes without a request", () => {
  const { view, check } = scene();
  const node = view("a");
  const withLearner = (learner: string, nonVoters: readonly string[]): Configuration => (
    { ...simpleConfiguration(["a", "b"], [learner]), nonVoters }
  );
  const problemOf = (before: Configuration, configuration: Configuration): string => {
    node.state.log.configurationAt = () => before;
    const added: Entry = { kind: "configuration", index: 3, term: 1, clusterTimeMs: 0, configuration };
    return check("non-voters").logChanged?.(node, [], [added]) ?? "";
  };
  const none = simpleConfiguration(["a", "b"]);
  const marked = withLearner("d#1", ["d#1"]);
  assertEquals(problemOf(none, withLearner("requested", ["requested"])), "");
  assertEquals(problemOf(marked, withLearner("d#2", ["d#2"])), "");
  assertMatch(problemOf(none, marked), /d becomes a non-voter without a request/);
  assertMatch(problemOf(marked, withLearner("d#2", [])), /without a request to promote it/);
  assertMatch(problemOf(marked, none), /without a request to remove it/);
  assertMatch(problemOf(withLearner("requested", []), withLearner("requested", ["requested"])), /is demoted/);
  assertMatch(problemOf(none, withLearner("d", ["b"])), /b is not a learner/);
  assertMatch(problemOf(none, withLearner("b#2", ["b#2"])), /b is a non-voter, and also votes/);
});

Deno.test("candidate-is-voter: reports a non-member that campaigns", () => {
  const { view, check } = scene();
  const node = view("b");
  const follower = capture(node.state);
  node.state.role = "candidate";
  assertEquals(check("candidate-is-voter").stepped?.(node, follower), null);
  const nonMember = new NodeView("z", "z#1", node.state, node.promises);
  assertMatch(check("candidate-is-voter").stepped?.(nonMember, follower) ?? "", /z#1 is candidate of term 1/);
});

Deno.test("monotonic-commit: reports a decrease of commitIndex or lastApplied", () => {
  const { view, check } = scene();
  const node = view("a");
  const before = capture(node.state);
  const { stepped } = check("monotonic-commit");
  assertMatch(stepped?.(node, { ...before, committed: { index: 9, term: 1 } }) ?? "", /commitIndex fell from 9 to 2/);
  assertMatch(stepped?.(node, { ...before, lastApplied: 9 }) ?? "", /lastApplied fell from 9/);
  assertMatch(stepped?.(node, { ...before, committed: { index: 2, term: 5 } }) ?? "", /committed entry 2 is gone/);
});

Deno.test("durable-vote: reports two votes in a term, and a vote lost in a restart", () => {
  const { view, check } = scene();
  const promises = new NodePromises();
  const node = view("b", promises);
  const grant = (to: string): Message => ({ type: "RequestVoteReply", from: "b", to, term: 1, voteGranted: true });
  const { sent, started } = check("durable-vote");
  assertEquals(sent?.(node, grant("a")), null);
  assertEquals(sent?.(node, grant("a")), null);
  assertEquals(started?.(node), null);
  assertEquals(sent?.(node, grant("c")), "b#1 votes for c in term 1, but it has voted for a");
  node.state.votedFor = null;
  assertMatch(started?.(node) ?? "", /starts with vote none in term 1, but it has voted for a/);
  node.state.currentTerm = 0;
  assertMatch(started?.(node) ?? "", /starts in term 0, but it has voted in term 1/);
});

Deno.test("durable-log: reports a node that acknowledges an entry that it lacks, unless the reply is from an earlier term", () => {
  const { view, check } = scene();
  const node = view("b");
  const { currentTerm } = node.state;
  const reply = { type: "AppendEntriesReply", from: "b", to: "a", success: true, matchIndex: 9, readRound: 0 } as const;
  const acknowledge = (term: number): Message => ({ ...reply, term, hint: { index: 0, term: 0 } });
  assertMatch(check("durable-log").sent?.(node, acknowledge(currentTerm)) ?? "", /b#1 acknowledges entry 9/);
  assertEquals(check("durable-log").sent?.(node, acknowledge(currentTerm - 1)), null);
});

Deno.test("durable-log: reports an acknowledged entry that is gone after a restart", () => {
  const { cluster, view, check } = scene();
  const promises = new NodePromises();
  const node = view("b", promises);
  const { stepped, started, logChanged } = check("durable-log");
  assertEquals(stepped?.(node, capture(node.state)), null);
  assertEquals(promises.durable, { index: 2, term: 1 });
  assertEquals(started?.(view("b", promises)), null);
  cluster.node("b").stored.pop();
  cluster.node("b").restart();
  assertMatch(started?.(view("b", promises)) ?? "", /promised to hold entry 2 of term 1/);
  logChanged?.(view("b", promises), [{ index: 2, term: 1 }], []);
  assertEquals(started?.(view("b", promises)), null, "a newer leader has overruled the promise");
  const shortened = view("a");
  shortened.takeLogChange();
  Object.defineProperty(shortened.state.log, "last", { value: { index: 1, term: 1 } });
  const change = shortened.takeLogChange();
  assertMatch(
    logChanged?.(shortened, change?.removed ?? [], []) ?? "",
    /a#1 deletes entry 2, although no entry conflicts with it/,
  );
});

Deno.test("state-machine-safety: reports different commands at the same index, and a command applied twice", () => {
  const { executed } = scene().check("state-machine-safety");
  assertEquals(executed?.(execution(1)), null);
  assertEquals(executed?.(execution(1, { replica: "b#1" })), null);
  assertMatch(executed?.(execution(1, { command: { kind: "open" } })) ?? "", /another replica/);
  assertMatch(executed?.(execution(2, { previousIndex: 2 })) ?? "", /applies entry 2 after entry 2/);
});

Deno.test("state-machine-safety: reports that cluster time decreases, but not that a replica is behind", () => {
  const { executed } = scene().check("state-machine-safety");
  const at = (index: number, clusterTimeMs: number, replica = "a#1"): string | null | undefined =>
    executed?.(execution(index, { replica, context: { index, term: 1, clusterTimeMs } }));
  assertEquals([at(1, 10), at(2, 20), at(1, 10, "b#1"), at(3, 20)], [null, null, null, null]);
  assertMatch(at(4, 19) ?? "", /applies entry 4 at cluster time 19, but entry 3 was applied at 20/);
});

Deno.test("replica-state: reports different states or results at the same index", () => {
  const { executed } = scene().check("replica-state");
  assertEquals(executed?.(execution(1)), null);
  assertMatch(executed?.(execution(1, { hashAfter: "z" })) ?? "", /has hash and result z .*\[1\]/);
  assertMatch(
    executed?.(execution(1, { result: { kind: "expired" } })) ?? "",
    /has hash and result y .*expired.* after/,
  );
});

Deno.test("exactly-once: reports a repeated write that changes the state again or returns a different result", () => {
  const { executed } = scene().check("exactly-once");
  const first = execution(1);
  const again = (changes: Partial<Execution>): string | null | undefined =>
    executed?.({ ...first, context: { ...first.context, index: 5 }, hashBefore: "y", ...changes });
  assertEquals(executed?.(first), null);
  assertEquals(again({}), null);
  assertMatch(again({ hashAfter: "z" }) ?? "", /executes a write at 5 that it has executed before/);
  assertMatch(again({ result: { kind: "results", results: [9] } }) ?? "", /with 9, but the first answer was 1$/);
});

Deno.test("exactly-once: also checks repeated writes in a batch that contains new writes", () => {
  const { executed } = scene().check("exactly-once");
  const operation = { kind: "append", key: "k", value: "v" } as const;
  const batch = (index: number, firstSerial: number, versions: readonly number[], hashAfter: string) =>
    executed?.(execution(index, {
      command: {
        kind: "batch",
        session: 1,
        firstSerial,
        lowestSerial: 1,
        commands: versions.map(() => operation),
      },
      result: { kind: "results", results: versions },
      hashBefore: "y",
      hashAfter,
    }));
  assertEquals(batch(1, 1, [1, 2], "z"), null);
  assertEquals(batch(2, 2, [2, 3], "w"), null);
  assertEquals(batch(3, 1, [1, 2, 3], "y"), null);
  assertMatch(batch(4, 1, [1, 2, 3], "x") ?? "", /executes a write at 4 that it has executed before/);
  assertMatch(batch(5, 3, [9, 4], "x") ?? "", /answers write 1.3 with 9, but the first answer was 3$/);
});

Deno.test("key-versions: reports a key version that is reused", () => {
  const { executed } = scene().check("key-versions");
  const run = (index: number, operation: Operation, result: number, firstSerial = 0): string | null | undefined =>
    executed?.(execution(index, {
      command: firstSerial === 0
        ? { kind: "plain", commands: [operation] }
        : { kind: "batch", session: 1, firstSerial, lowestSerial: 1, commands: [operation] },
      result: { kind: "results", results: [result] },
    }));
  const put: Operation = { kind: "put", key: "k", value: "" };
  assertEquals([run(3, put, 1), run(4, put, 2, 1), run(5, put, 3, 2)], [null, null, null]);
  assertEquals(run(6, put, 2, 1), null, "a repeated write");
  assertMatch(run(7, put, 3) ?? "", /gives k version 3 at index 7, but the key already had version 3/);
});

Deno.test("versions: reports a node that executes an unknown operation or receives an unsupported cluster version", () => {
  const { view, check } = scene();
  const { executed, logChanged } = check("versions");
  const command: KvCommand = { kind: "plain", commands: [{ kind: "setQuota", bytes: 1 }] };
  assertEquals(executed?.(execution(1, { command, replica: "b#1" })), null);
  assertMatch(
    executed?.(execution(1, { command, replica: "a#1" })) ?? "",
    /a#1 executes setQuota at index 1, but does not support/,
  );
  const configuration = { ...simpleConfiguration(["a"]), version: releases.newer };
  const added: Entry[] = [{ kind: "configuration", index: 9, term: 1, clusterTimeMs: 0, configuration }];
  assertEquals(logChanged?.(view("b"), [], added), null);
  assertMatch(logChanged?.(view("a"), [], added) ?? "", /a#1 receives an unsupported cluster version in entry 9/);
});

Deno.test("node-state and node-step report invalid states and invalid transitions", () => {
  const { view, check } = scene();
  const node = view("b");
  const before = capture(node.state);
  assertMatch(check("node-step").stepped?.(node, { ...before, currentTerm: 9 }) ?? "", /currentTerm fell from 9/);
  node.state.leader = "b";
  assertMatch(check("node-state").stepped?.(node, before) ?? "", /believes it does/);
});
