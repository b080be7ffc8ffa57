/** Tests when a membership change may start, and when a removed voter may campaign (thesis sections 4.1 and 4.2.2). */
import { assertEquals } from "@std/assert";
import { simpleConfiguration } from "../../../raft/core/configuration.ts";
import { acknowledge, answer, appendFrom, collect, makeCandidate, makeLeader, startNode } from "./single.ts";

Deno.test("a membership change waits for the commit of the leader's first entry, and of the previous change", () => {
  const node = startNode();
  makeLeader(node);
  const isRefused = (...voters: string[]) => {
    const outcome = node.raft.changeConfiguration(simpleConfiguration(voters), 0);
    collect(node);
    return outcome === "configurationChangeInProgress";
  };
  assertEquals(isRefused("a", "b"), true);
  acknowledge(node, "b", 1);
  assertEquals(isRefused("a", "b"), false);
  // The joint configuration, and then the new one.
  for (const index of [2, 3]) {
    assertEquals(isRefused("a"), true);
    acknowledge(node, "b", index);
  }
  assertEquals(isRefused("a"), false);
});

Deno.test("a removed voter campaigns only until it knows that its removal is committed", () => {
  const configuration = simpleConfiguration(["b", "c"]);
  const entries = [{ kind: "configuration", index: 1, term: 1, clusterTimeMs: 0, configuration }] as const;
  const requestsWith = (leaderCommit: number) => {
    const node = startNode();
    answer(node, appendFrom(1, { entries, leaderCommit }));
    return makeCandidate(node).length;
  };
  assertEquals([requestsWith(0), requestsWith(1)], [2, 0]);
});
