/** The limits that a leader derives from its followers' reports. */
import { assertEquals } from "@std/assert";
import { simpleConfiguration } from "../../../../raft/core/configuration.ts";
import { FollowerLimits } from "../../../../raft/node/proposals/follower_limits.ts";
import { defaultTiming } from "../../../../raft/node/contracts/timing.ts";

Deno.test("follower limits: a late report of an earlier term lifts no limit", () => {
  const log = { last: { index: 10 }, configuration: simpleConfiguration(["n1", "n2"]) };
  const limits = new FollowerLimits({ raft: { role: "leader", currentTerm: 2, log }, timing: defaultTiming }, 1_000);
  const report = (term, appliedIndex) => limits.receive({ from: "n2", term, appliedIndex, paceNs: 1e6 }, 0);
  report(2, 2);
  report(2, 3);
  report(1, 1);
  assertEquals(limits.ofMajority(0), { index: 3 + limits.maxLagMs, lagMs: 7 });
});
