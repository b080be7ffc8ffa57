/** One example for each row of the table that decides which cluster a client uses. */
import { assertEquals, assertNotEquals } from "@std/assert";
import { givenWayMessages, hasGivenWayTo } from "../../../../raft/common/encoding/wire_messages.ts";
import {
  decide,
  type Decision,
  type Facts,
  type GivenNode,
  rows,
} from "../../../../raft/members/shared/cluster_rule.ts";

/** A client of the confirmed cluster "own" meets an unrelated one at a reported address. */
const base: Facts = {
  clusterId: "other",
  ownId: "own",
  isConfirmed: true,
  isOperator: false,
  followsReplacement: false,
  isPinned: false,
  relation: "none",
  hasOwnName: true,
  isGiven: false,
  isAlreadyAdmitted: false,
  isEverywhere: false,
  isKnownCopy: false,
  isInDoubt: false,
};

const givenNode = (more: Partial<GivenNode> = {}): GivenNode => ({
  clusterId: "own",
  hasLeader: false,
  waiting: "",
  knowsServer: false,
  ...more,
});
const successor = (givenNodes: GivenNode[], isRecovery = false): Partial<Facts> => ({
  relation: "successor",
  successor: { givenNodes, isRecovery },
});
const newClient = { isConfirmed: false, isGiven: true, isInDoubt: true };
const removed = givenNode({ waiting: "n1 waits: the cluster does not know n1" });

const examples: Record<string, readonly [Decision, Partial<Facts>]> = {
  "a given node is in no cluster yet": ["use", { clusterId: "", isGiven: true }],
  "it is the own cluster": ["use", { clusterId: "own" }],
  "the survey has admitted its cluster": ["use", { isAlreadyAdmitted: true }],
  "an operator was given a relative": ["use", { isOperator: true, isGiven: true, relation: "sibling" }],
  "it precedes the confirmed cluster": ["refuse", {
    relation: "predecessor",
    isGiven: true,
    isEverywhere: true,
    followsReplacement: true,
  }],

  "it is at a given address": ["use", { relation: "successor", isGiven: true }],
  "the own cluster is pinned": ["refuse", { relation: "successor", isPinned: true }],
  "the given nodes were not asked": ["ask", { relation: "successor" }],
  "a given node belongs to it": ["use", { ...successor([givenNode({ clusterId: "other" })]), hasOwnName: false }],
  "it has another name": ["refuse", { ...successor([]), hasOwnName: false }],
  "a given node has given way to it": ["use", successor([givenNode({ waiting: givenWayMessages.found("other") })])],
  "the own cluster has a leader": ["refuse", successor([givenNode({ hasLeader: true, knowsServer: true })])],
  "it has run beside the own cluster": ["refuse", { ...successor([]), isKnownCopy: true }],
  "it runs on a member's directory": ["use", successor([givenNode({ knowsServer: true })])],
  "it is a recovery, and the given nodes wait": ["use", successor([removed], true)],
  "a given node is in the own cluster": ["refuse", successor([removed])],
  "no given node has survived": ["use", successor([givenNode({ clusterId: "third", hasLeader: true })])],

  "it is at a reported address": ["refuse", { isConfirmed: false }],
  "it has replaced the own cluster": ["use", { isGiven: true, isEverywhere: true, followsReplacement: true }],
  "the own cluster is confirmed": ["refuse", { isGiven: true, isEverywhere: true }],
  "the given addresses were not counted": ["count", newClient],
  "another cluster has as many of them": ["refuse", { ...newClient, rival: { clusterId: "third", addresses: [] } }],
  "nothing speaks against it": ["use", { ...newClient, rival: null }],
};

for (const [name, [decision, changes]] of Object.entries(examples)) {
  Deno.test(`cluster rule: ${decision}, if ${name}`, () => {
    const facts = { ...base, ...changes };
    assertEquals(decide(facts), decision);
    const table = facts.relation === "successor" ? rows.successor : rows.other;
    const [, next = "refuse"] = table.find(([other, , applies]) => other !== name && applies(facts)) ?? [];
    assertNotEquals(next, decision, "the example does not depend on its row");
  });
}

Deno.test("cluster rule: each row has an example", () => {
  const names = new Set([...rows.successor, ...rows.other].map(([name]) => name));
  assertEquals([...names], Object.keys(examples));
});

Deno.test("cluster rule: an operator refuses an unrelated cluster, and a relative at a reported address", () => {
  assertEquals(decide({ ...base, isOperator: true, isGiven: true }), "refuse");
  assertEquals(decide({ ...base, isOperator: true, relation: "sibling" }), "refuse");
});

Deno.test("cluster rule: a recovery is refused while a given node is a running member that does not know it", () => {
  assertEquals(decide({ ...base, ...successor([removed, givenNode()], true) }), "refuse");
});

Deno.test("cluster rule: before its cluster is confirmed, a client may use a predecessor at a given address", () => {
  assertEquals(decide({ ...base, relation: "predecessor", isGiven: true, isConfirmed: false }), "use");
});

Deno.test("cluster rule: a node that has given way names its successor in the released words", () => {
  const messages = Object.values(givenWayMessages).map((message) => message("ID"));
  assertEquals(messages, ["was succeeded by cluster ID", "is in the new cluster, ID"]);
  assertEquals(messages.map((message) => hasGivenWayTo("ID", message)), [true, true]);
});
