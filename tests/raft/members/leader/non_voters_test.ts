/** The rules for non-voters, as pure functions. */
import { assertEquals, assertThrows } from "@std/assert";
import {
  hasQuorum,
  jointConfiguration,
  leaveJoint,
  type Membership,
  nonVoterProblem,
  simpleConfiguration,
} from "../../../../raft/core/configuration.ts";
import type { Configuration } from "../../../../raft/core/types.ts";
import { changedMembership, type LeaderView, nextMembership } from "../../../../raft/members/leader/next_membership.ts";
import type { MemberAction } from "../../../../raft/members/shared/protocol.ts";
import { currentVersion } from "../../../../raft/core/version.ts";

const configuration = simpleConfiguration(["n1#a", "n2#b"], ["r1#c"], {
  nonVoters: ["r1#c"],
  addresses: new Map([["n1#a", "A"], ["n2#b", "B"], ["r1#c", "C"]]),
  formerAddresses: [],
  version: currentVersion,
});

const view: LeaderView = {
  self: "n1#a",
  configuration,
  isHeard: () => true,
  versionOf: () => 10,
  hasCaughtUp: () => true,
  newcomerInPlaceOf: () => null,
  confirmedAddress: () => null,
  configuredAddress: () => "",
};

/** Lists the members after a change, with "?" after a learner and "!" after a non-voter. */
function after(membership: Membership): string {
  const joint = jointConfiguration(configuration, membership);
  const { voters, learners, nonVoters } = leaveJoint(joint);
  assertEquals(joint.nonVoters, nonVoters);
  return [...voters, ...learners.map((id) => id + (nonVoters?.includes(id) ? "!" : "?"))].join(" ");
}

const silentWithNewcomer = (old: string, newcomer: string): Partial<LeaderView> => ({
  isHeard: (id) => id !== old,
  newcomerInPlaceOf: (id) => id === old ? newcomer : null,
});

const automatic: Record<string, readonly [Partial<LeaderView>, string | null]> = {
  "one that has caught up is not promoted": [{}, null],
  "a dead one is not removed": [{ isHeard: (id) => id !== "r1#c" }, null],
  "its replacement inherits the mark": [silentWithNewcomer("r1#c", "r1#new"), "n1#a n2#b r1#new!"],
  "a new address keeps the mark": [{ confirmedAddress: (id) => id === "r1#c" ? "M" : null }, "n1#a n2#b r1#c!"],
  "it does not make up a quorum for a change": [silentWithNewcomer("n2#b", "n2#new"), null],
};

for (const [title, [facts, expected]] of Object.entries(automatic)) {
  Deno.test(`non-voters: ${title}`, () => {
    const next = nextMembership({ ...view, ...facts });
    assertEquals(next && after(next.membership), expected);
  });
}

const requested: readonly (readonly [request: string, expected: string])[] = [
  ["addNonVoter r2 D r2#d", "n1#a n2#b r1#c! r2#d!"],
  ["add n3 D n3#d", "n1#a n2#b n3#d? r1#c!"],
  ["move r1 M r1#c", "n1#a n2#b r1#c!"],
  ["move r1 M r1#new", "n1#a n2#b r1#new!"],
  ["move n2 M n2#new", "n1#a n2#b n2#new? r1#c!"],
  ["promote r1", "n1#a n2#b r1#c?"],
  ["remove r1", "n1#a n2#b"],
  ["remove n2", "n1#a r1#c!"],
  ["promote n2", "n2 is already a voter"],
  ["promote r9", "the cluster has no member r9; its members are n1, n2, r1"],
  ["add r1 C r1#c", "r1 is already a member, at C; to give this non-voter a vote: balsa member promote r1"],
  ["addNonVoter r1 C r1#c", "r1 is already a member, at C"],
  ["addNonVoter n2 B n2#b", "n2 is already a member, at B; to make it a non-voter, remove it first"],
];

for (const [request, expected] of requested) {
  Deno.test(`non-voters: ${request}`, () => {
    const [action, name = "", address = "", found = ""] = request.split(" ");
    const next = changedMembership(view, { action: action as MemberAction, name, address }, found);
    assertEquals("refused" in next ? next.refused : after(next.membership), expected);
  });
}

Deno.test("non-voters: the log message of a change names the new member's role", () => {
  const reasonOf = (action: MemberAction, name: string): string => {
    const next = changedMembership(view, { action, name, address: "D" }, `${name}#new`);
    return "refused" in next ? next.refused : next.reason;
  };
  assertEquals(reasonOf("addNonVoter", "r2"), "r2 at D becomes a non-voter");
  assertEquals(reasonOf("move", "r1"), "r1 at D becomes a non-voter");
  assertEquals(reasonOf("add", "n3"), "n3 at D becomes a learner");
});

Deno.test("non-voters: a change by a program that does not know them keeps them", () => {
  const { voters, learners, addresses, formerAddresses } = configuration;
  assertEquals(after({ voters, learners, addresses, formerAddresses }), "n1#a n2#b r1#c!");
});

Deno.test("non-voters: they count for no quorum", () => {
  assertEquals(hasQuorum(configuration, (id) => id !== "n2#b"), false);
  assertEquals(hasQuorum(configuration, (id) => id !== "r1#c"), true);
});

Deno.test("non-voters: the structural rules", () => {
  const problemWith = (changes: Partial<Configuration>) => nonVoterProblem({ ...configuration, ...changes });
  const both = "r1 is a non-voter, and also votes or is about to";
  assertEquals(problemWith({}), null);
  assertEquals(problemWith({ learners: [] }), "the non-voter r1#c is no learner");
  assertEquals(problemWith({ voters: ["r1#other"] }), both);
  assertEquals(problemWith({ outgoing: ["r1#c"] }), both);
  assertEquals(problemWith({ learners: ["r1#c", "r1#other"] }), both);
  const demotion = { ...configuration, voters: ["n1#a"], learners: ["n2#b"], nonVoters: ["n2#b"] };
  assertThrows(() => jointConfiguration(configuration, demotion), Error, "n2 is a non-voter, and also votes");
});
