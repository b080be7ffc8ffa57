/** What a leader does when its state changes while it asks a learner. */
import { assertEquals } from "@std/assert";
import { simpleConfiguration } from "../../../../raft/core/configuration.ts";
import { AutomaticChanges } from "../../../../raft/members/leader/automatic_changes.ts";
import type { LeaderContext } from "../../../../raft/members/leader/leader_facts.ts";
import type { LeaderView } from "../../../../raft/members/leader/next_membership.ts";
import type { NodeStatus } from "../../../../raft/node/contracts/status.ts";

const configuration = { ...simpleConfiguration(["a"]), learners: ["b"] };
const settled = {
  role: "leader",
  configuration,
  configurationIndex: 5,
  commitIndex: 5,
  last: { index: 5, term: 1 },
  progress: [{ id: "b", matchIndex: 5, storeMs: 0 }],
} as unknown as NodeStatus;

function view(_: NodeStatus, able?: string): LeaderView {
  return {
    self: "a",
    configuration,
    isHeard: () => true,
    versionOf: () => 10,
    hasCaughtUp: (id) => id === able,
    configuredAddress: () => "",
    newcomerInPlaceOf: () => null,
    confirmedAddress: () => null,
  };
}

/** Returns the voters that the leader proposes, if its status has changed by the time that the learner answers. */
async function proposedAfter(change: Partial<NodeStatus>): Promise<string[]> {
  const proposed: string[] = [];
  const answer = Promise.resolve("b");
  const changes = new AutomaticChanges({
    cluster: { options: { electionTimeoutMs: 300 } },
    facts: { isHeard: () => true, view },
    transferees: { find: () => answer },
    node: {
      id: "a",
      status: () => ({ ...settled, ...change }),
      changeConfiguration: ({ voters }: { voters: string[] }) => proposed.push(...voters),
    },
  } as unknown as LeaderContext);
  changes.tick(settled);
  changes.tick(settled);
  await answer;
  return proposed;
}

Deno.test("a learner's answer starts no promotion once the leader is deposed, or has begun another change", async () => {
  assertEquals(await proposedAfter({}), ["a", "b"]);
  assertEquals(await proposedAfter({ role: "follower" }), []);
  assertEquals(await proposedAfter({ configurationIndex: 6 }), []);
});
