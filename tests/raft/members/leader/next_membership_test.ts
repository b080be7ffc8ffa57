/**
 * Table tests for the leader's membership decisions: automatic changes, and replies to operators.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { jointConfiguration, leaveJoint, simpleConfiguration } from "../../../../raft/core/configuration.ts";
import type { Configuration, NodeId } from "../../../../raft/core/types.ts";
import {
  changedMembership,
  type LeaderView,
  type NextMembership,
  nextMembership,
  nextRound,
  withVersion,
} from "../../../../raft/members/leader/next_membership.ts";
import type { MemberAction } from "../../../../raft/members/shared/protocol.ts";

/**
 * A test case. `members` lists each member as `id@address`, followed by "?" for a learner. The first member is the
 * leader.
 */
interface Case {
  readonly title: string;
  readonly members: string;
  /** Members that the leader does not hear from. */
  readonly silent?: readonly NodeId[];
  /** Learners that lag. */
  readonly behind?: readonly NodeId[];
  /** Maps a member's id to the id of the new node that answers at the member's address. */
  readonly newcomers?: Readonly<Record<NodeId, NodeId>>;
  /** The new addresses that members have announced, and at which the leader has reached them. */
  readonly reached?: Readonly<Record<NodeId, string>>;
  readonly former?: readonly string[];
  /** The versions that members support; 3 by default. */
  readonly versions?: Readonly<Record<NodeId, number>>;
}

function configurationOf({ members, former = [] }: Pick<Case, "members" | "former">): Configuration {
  const rows = members.split(" ").map((row) => row.split("@"));
  const addresses = new Map(rows.map(([id = "", address = ""]) => [id, address.replace("?", "")]));
  const ids = (isLearner: boolean) => rows.filter(([, at]) => at?.endsWith("?") === isLearner).map(([id = ""]) => id);
  return simpleConfiguration(ids(false), ids(true), { addresses, formerAddresses: former });
}

function viewOf(given: Case): LeaderView {
  const { silent = [], behind = [], newcomers = {}, reached = {}, versions = {} } = given;
  const configuration = configurationOf(given);
  return {
    self: given.members.split("@")[0] ?? "",
    configuration,
    isHeard: (id) => !silent.includes(id),
    versionOf: (id) => versions[id] ?? 3,
    hasCaughtUp: (id) => !behind.includes(id),
    newcomerInPlaceOf: (id) => newcomers[id] ?? null,
    confirmedAddress: (id) => reached[id] ?? null,
    configuredAddress: () => "",
  };
}

/** Formats the members after a change as a sorted list in the notation of {@link Case}. */
function written({ membership: { voters, learners, addresses } }: NextMembership): string {
  const row = (end: string) => (id: NodeId) => `${id}@${addresses.get(id)}${end}`;
  return [...voters.map(row("")), ...learners.map(row("?"))].sort().join(" ");
}

const three = "n1#a@A n2#b@B n3#c@C";

const automatic: readonly (Case & { readonly next: string | null })[] = [
  { title: "a healthy cluster needs no change", members: three, next: null },
  {
    title: "a silent member keeps its place while no other node answers at its address",
    members: three,
    silent: ["n2#b"],
    next: null,
  },
  {
    title: "a new node at the address of a silent member becomes a learner",
    members: three,
    silent: ["n2#b"],
    newcomers: { "n2#b": "n2#new" },
    next: "n1#a@A n2#b@B n2#new@B? n3#c@C",
  },
  {
    title: "a new node does not replace a member that is still reachable",
    members: three,
    newcomers: { "n2#b": "n2#new" },
    next: null,
  },
  {
    title: "a new node with a different name does not replace a member",
    members: three,
    silent: ["n2#b"],
    newcomers: { "n2#b": "n4#new" },
    next: null,
  },
  {
    title: "no member is replaced unless the other voters that are connected form a majority",
    members: three,
    silent: ["n2#b", "n3#c"],
    newcomers: { "n2#b": "n2#new" },
    next: null,
  },
  {
    title: "a new node replaces an earlier learner with the same name, so that learners do not accumulate",
    members: `${three} n2#old@B?`,
    silent: ["n2#b", "n2#old"],
    newcomers: { "n2#old": "n2#new" },
    next: "n1#a@A n2#b@B n2#new@B? n3#c@C",
  },
  {
    title: "a learner that lags is not promoted",
    members: `${three} n2#new@B?`,
    silent: ["n2#b"],
    behind: ["n2#new"],
    next: null,
  },
  { title: "an unreachable learner is not promoted", members: `${three} n4#d@D?`, silent: ["n4#d"], next: null },
  {
    title: "a learner that has caught up is promoted, and replaces the voter with the same name",
    members: `${three} n2#new@B?`,
    silent: ["n2#b"],
    next: "n1#a@A n2#new@B n3#c@C",
  },
  {
    title: "a learner with a new name becomes an additional voter",
    members: `${three} n4#d@D?`,
    next: "n1#a@A n2#b@B n3#c@C n4#d@D",
  },
  {
    title: "a member that comes back keeps its place, and the learner at its address is removed",
    members: `${three} n2#new@B?`,
    next: three,
  },
  {
    title:
      "a learner that an operator added at another address replaces the member with the same name, even if that member is reachable",
    members: `${three} n2#new@M?`,
    next: "n1#a@A n2#new@M n3#c@C",
  },
  {
    title: "a new node at a member's old address is ignored while an operator is moving that member",
    members: `${three} n2#new@M?`,
    silent: ["n2#b"],
    behind: ["n2#new"],
    newcomers: { "n2#b": "n2#third" },
    next: null,
  },
  {
    title: "a member's announced address is recorded if the member is reachable there",
    members: three,
    reached: { "n3#c": "M" },
    next: "n1#a@A n2#b@B n3#c@M",
  },
  { title: "announcing the current address changes nothing", members: three, reached: { "n3#c": "C" }, next: null },
  {
    title: "two members that have swapped addresses are both updated",
    members: three,
    reached: { "n2#b": "C", "n3#c": "B" },
    next: "n1#a@A n2#b@C n3#c@B",
  },
];

for (const { title, next, ...given } of automatic) {
  Deno.test(`without an operator: ${title}`, () => {
    const found = nextMembership(viewOf({ title, ...given }));
    assertEquals(found && written(found), next);
  });
}

const asked: readonly (Case & { readonly change: string; readonly found?: NodeId; readonly next: string })[] = [
  {
    title: "a new node is added as a learner",
    members: three,
    change: "add n4 D",
    found: "n4#d",
    next: `${three} n4#d@D?`,
  },
  {
    title: "a member is not added again",
    members: three,
    change: "add n2 M",
    found: "n2#new",
    next: "n2 is already a member, at B; to move it: balsa member move n2 M",
  },
  {
    title: "an address is not assigned twice",
    members: three,
    change: "add n4 C",
    found: "n4#d",
    next: "C is the address of member n3",
  },
  {
    title: "a member that moves with its data directory stays a voter",
    members: three,
    change: "move n2 M",
    found: "n2#b",
    next: "n1#a@A n2#b@M n3#c@C",
  },
  {
    title: "moving a member to a node with an empty data directory adds that node as a learner",
    members: three,
    change: "move n2 M",
    found: "n2#new",
    next: "n1#a@A n2#b@B n2#new@M? n3#c@C",
  },
  {
    title: "moving a member to a new node removes the learner that was added automatically to replace it",
    members: `${three} n2#old@B?`,
    silent: ["n2#b"],
    change: "move n2 M",
    found: "n2#new",
    next: "n1#a@A n2#b@B n2#new@M? n3#c@C",
  },
  {
    title: "a move to the current address is refused",
    members: three,
    change: "move n2 B",
    found: "n2#b",
    next: "n2 is already at B",
  },
  {
    title: "a node that is not a member is not moved",
    members: three,
    change: "move n4 M",
    found: "n4#d",
    next: "the cluster has no member n4; its members are n1, n2, n3",
  },
  { title: "a member is removed", members: three, change: "remove n3", next: "n1#a@A n2#b@B" },
  {
    title: "removing a member also removes a learner with the same name",
    members: `${three} n3#new@C?`,
    silent: ["n3#c"],
    change: "remove n3",
    next: "n1#a@A n2#b@B",
  },
  {
    title: "a member that is down can be removed",
    members: three,
    silent: ["n3#c"],
    change: "remove n3",
    next: "n1#a@A n2#b@B",
  },
  {
    title: "no member is removed unless a majority of the remaining voters is connected",
    members: three,
    silent: ["n3#c"],
    change: "remove n2",
    next: "too few voters would be left for a quorum: n3 does not answer. Start it first",
  },
  {
    title: "the last voter cannot be removed",
    members: "n1#a@A n2#b@B?",
    change: "remove n1",
    next: "n1 is the last voter",
  },
];

for (const { title, change, found = "", next, ...given } of asked) {
  Deno.test(`for an operator: ${title}`, () => {
    const [action = "", name = "", address = ""] = change.split(" ");
    const answer = changedMembership(
      viewOf({ title, ...given }),
      { action: action as MemberAction, name, address },
      found,
    );
    assertEquals("refused" in answer ? answer.refused : written(answer), next);
  });
}

Deno.test("former addresses are kept, newest first, until they are in use again", () => {
  const move = (former: readonly string[], from: string, to: string): readonly string[] => {
    const members = `n1#a@A n2#b@${from}`;
    const next = nextMembership(viewOf({ title: "", members, former, reached: { "n2#b": to } }));
    return next?.membership.formerAddresses ?? [];
  };
  assertEquals(move([], "B", "M"), ["B"]);
  assertEquals(move(["B"], "M", "N"), ["M", "B"]);
  assertEquals(move(["M", "B"], "N", "B"), ["N", "M"]);
  assertEquals(move(Array.from({ length: 32 }, (_, index) => `F${index}`), "B", "M").length, 32);
});

Deno.test("when a member is moved, its address in the leader's --peers is recorded as a former address", () => {
  const view = { ...viewOf({ title: "", members: three }), configuredAddress: (name: string) => `${name}'s flag` };
  for (const found of ["n2#b", "n2#new"]) {
    const answer = changedMembership(view, { action: "move", name: "n2", address: "M" }, found);
    assertEquals("refused" in answer ? [] : answer.membership.formerAddresses.slice(0, 1), ["n2's flag"]);
  }
});

Deno.test("the cluster version is raised once all members, including learners, are reachable and support the new version", () => {
  const members = `${three} n4#d@D?`;
  const versions = { "n1#a": 4, "n2#b": 4, "n3#c": 5, "n4#d": 4 };
  const after = (given: Partial<Case>) => {
    const next = withVersion(viewOf({ title: "", members, versions, ...given }), 4);
    return "refused" in next ? next : next.membership.version;
  };
  assertEquals(after({}), 4);
  assertEquals(after({ versions: { ...versions, "n4#d": 3 }, silent: ["n3#c"] }), {
    refused:
      "this operation requires all members to support version 4; n4 runs version 3: start it with a newer Balsa; " +
      "n3 does not answer: start it, or remove it",
    isUnreachable: false,
  });
  assertEquals(after({ silent: ["n3#c"] }), {
    refused: "this operation requires all members to support version 4; n3 does not answer: start it, or remove it",
    isUnreachable: true,
  });
});

Deno.test("a membership change never lowers the version", () => {
  const current = { ...configurationOf({ members: three }), version: 5 };
  const joint = jointConfiguration(current, simpleConfiguration(["n1#a"]));
  assertEquals([joint.version, leaveJoint(joint).version], [5, 5]);
});

Deno.test("rounds: a learner keeps up once its rounds are short and no longer shrink", () => {
  /** Returns the verdict after each round. The durations are in steps of 300 ms. */
  const verdicts = (...durations: number[]): boolean[] => {
    let round = nextRound(undefined, 0, 1, 300);
    return durations.map((steps, done) => {
      for (let step = 1; step <= steps; step++) round = nextRound(round, step < steps ? done : done + 1, done + 2, 300);
      return round.keepsUp;
    });
  };
  assertEquals(verdicts(9, 5, 3, 3), [false, false, false, true]);
  assertEquals(verdicts(3, 2, 3), [false, false, true]);
  assertEquals(verdicts(8, 16, 16), [false, false, false]);
});

Deno.test("rounds: a learner with a slow disk gets the time of two writes more", () => {
  const keepsUp = (roundMs: number, storeMs: number): boolean => {
    const first = nextRound(nextRound(undefined, 0, 1, roundMs), 1, 2, roundMs, storeMs);
    return nextRound(first, 2, 3, roundMs, storeMs).keepsUp;
  };
  assertEquals(keepsUp(7_000, 0), false);
  assertEquals(keepsUp(7_000, 2_000), true);
  assertEquals(keepsUp(7_001, 2_000), false);
});
