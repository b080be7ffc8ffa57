/** When a node that has a leader keeps polling for other clusters. */
import { assertEquals } from "@std/assert";
import { simpleConfiguration } from "../../../../raft/core/configuration.ts";
import { recentMs } from "../../../../raft/members/discovery/findings.ts";
import { Neighbours } from "../../../../raft/members/discovery/neighbours.ts";
import type { KnownCluster } from "../../../../raft/members/shared/known_cluster.ts";

/** Asks node `a` of a cluster that was recovered `ageMs` ago. */
function needsRounds(voters: string[], learners: string[], ageMs = 0): boolean {
  const recoveredAtMs = 1;
  const clusterId = `id_1_${recoveredAtMs}`;
  const addresses = new Map([...voters, ...learners].map((id) => [id, `${id}:7001`]));
  const cluster = {
    clusterId,
    knownConfiguration: { ...simpleConfiguration(voters), learners, addresses },
    contacts: () => ({}),
    options: {
      clock: { monotonicMs: () => 0, wallMs: () => recoveredAtMs + ageMs },
      meta: { meta: { memberId: "a", clusterId, origin: null, firstEntry: null } },
    },
  } as unknown as KnownCluster;
  return new Neighbours(cluster, new AbortController().signal).needsRounds;
}

Deno.test("after a recent recovery, only a sole voter that awaits a member polls for other clusters", () => {
  assertEquals(needsRounds(["a"], ["c"], recentMs - 1), true);
  assertEquals(needsRounds(["a"], ["c"], recentMs), false);
  assertEquals(needsRounds(["a"], []), false);
  assertEquals(needsRounds(["a", "b"], ["c"]), false);
});
