/** The delays before a transfer to a preferred leader. */
import { assertEquals } from "@std/assert";
import { simpleConfiguration } from "../../../../raft/core/configuration.ts";
import { LeaderPreference } from "../../../../raft/members/leader/leader_preference.ts";
import type { NodeStatus } from "../../../../raft/node/contracts/status.ts";

const common = { configuration: simpleConfiguration(["n1", "n2"], []), commitIndex: 1 };
const progress = [{ id: "n2", matchIndex: 1 }];
const leading = { ...common, role: "leader", leader: "n1", progress } as unknown as NodeStatus;
const following = { ...common, role: "follower", leader: "n2", progress: [] } as unknown as NodeStatus;

Deno.test("LeaderPreference: the delay grows with each transfer, until the preferred node has led for an hour", () => {
  const preference = new LeaderPreference(["n2"], undefined);
  let nowMs = 0;
  const delaysInSeconds = [0, 10, 10, 10, 3_599, 3_600].map((ledSeconds) => {
    preference.tick(following, nowMs += 1_000 * ledSeconds, () => 1);
    const startMs = nowMs;
    while (nowMs - startMs < 4e6 && preference.tick(leading, nowMs, () => 1).length === 0) nowMs += 1_000;
    preference.recordTransfer("n2");
    return (nowMs - startMs) / 1_000;
  });
  assertEquals(delaysInSeconds, [5, 60, 600, 3_600, 3_600, 5]);
});

Deno.test("LeaderPreference: a restart between two ticks starts the delay again", () => {
  const preference = new LeaderPreference(["n2"], undefined);
  const ticks = [[0, 1], [5_000, 2], [10_000, 2]] as const;
  assertEquals(ticks.map(([nowMs, run]) => preference.tick(leading, nowMs, () => run)), [[], [], ["n2"]]);
});
