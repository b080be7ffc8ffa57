/** Liveness, readiness and the health warnings of a node. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { type HealthSample, warningsOf, whyNotAlive, whyNotReady } from "../../../raft/server/health.ts";
import type { ManagedNode } from "../../../raft/node/contracts/members_port.ts";
import type { NodeStatus } from "../../../raft/node/contracts/status.ts";

function node(status: Partial<NodeStatus>, hasCaughtUp = true): ManagedNode {
  const healthy = { state: "running", leader: "n1#a", waiting: "", commitIndex: 9, lastApplied: 7, storage: {} };
  return { status: () => ({ ...healthy, ...status }), hasCaughtUp } as unknown as ManagedNode;
}

Deno.test("health: a member is ready when it knows a leader and has caught up", () => {
  assertEquals(whyNotReady(node({})), null);
  assertStringIncludes(whyNotReady(null) ?? "", "opening its data directory");
  assertStringIncludes(whyNotReady(node({ leader: null })) ?? "", "no leader");
  assertStringIncludes(whyNotReady(node({}, false)) ?? "", "applied 7 of 9 entries");
  assertStringIncludes(whyNotReady(node({ commitIndex: 7 }, false)) ?? "", "7 entries, and waits for newer commits");
  assertEquals(whyNotReady(node({ waiting: "n4 waits", leader: null })), "n4 waits");
  assertStringIncludes(whyNotReady(node({ state: "diverged" })) ?? "", "diverged");
});

Deno.test("health: a waiting node is alive, and a failed node is not", () => {
  assertEquals([null, node({ leader: null }), node({ waiting: "n4 waits" })].map(whyNotAlive), [null, null, null]);
  assertStringIncludes(whyNotAlive(node({ state: "failed" })) ?? "", "failed");
});

const healthy: HealthSample = {
  slowestWriteMs: 20,
  sinceStarvedMs: Infinity,
  isDirectoryDeleted: false,
  diskSpace: { freeBytes: 50, totalBytes: 100 },
  clockOffsetMs: 3,
  clusterTimeAheadMs: 0,
  certificate: null,
  certificateProblem: null,
  wallMs: 1_000,
  store: null,
  backup: null,
};

Deno.test("health: each condition emits its warning, and a healthy node emits none", () => {
  const eventsOf = (changes: Partial<HealthSample>) => warningsOf({ ...healthy, ...changes }).map(([event]) => event);
  assertEquals(eventsOf({}), []);
  assertEquals(eventsOf({ diskSpace: null, clockOffsetMs: null }), []);
  assertEquals(eventsOf({ slowestWriteMs: 500 }), ["diskSlow"]);
  assertEquals(eventsOf({ diskSpace: { freeBytes: 9, totalBytes: 100 } }), ["diskNearlyFull"]);
  assertEquals(eventsOf({ isDirectoryDeleted: true }), ["directoryDeleted"]);
  assertEquals(eventsOf({ clockOffsetMs: -1_500 }), ["clockWrong"]);
  assertEquals(eventsOf({ clusterTimeAheadMs: 86_400_000 }), ["clusterTimeAhead"]);
  assertEquals(eventsOf({ certificate: { warnMs: 1_001, expiresMs: 2_000 } }), []);
  assertEquals(eventsOf({ certificate: { warnMs: 1_000, expiresMs: 2_000 } }), ["certificateExpires"]);
  assertEquals(eventsOf({ store: { storeBytes: 104, quotaBytes: 104, fitBytes: 100 } }), []);
  assertEquals(eventsOf({ store: { storeBytes: 0, quotaBytes: 200, fitBytes: 100 } }), ["memorySmall"]);
  assertEquals(eventsOf({ store: { storeBytes: 101, quotaBytes: 100, fitBytes: 100 } }), ["quotaExceeded"]);
  assertEquals(eventsOf({ certificateProblem: "the key belongs to another certificate" }), ["certificateProblem"]);
  assertEquals(eventsOf({ backup: { newestMs: 600, everyMs: 200 } }), []);
  assertEquals(eventsOf({ backup: { newestMs: 599, everyMs: 200 } }), ["backupOld"]);
  assertEquals(eventsOf({ backup: { newestMs: 0, everyMs: 200 } }), ["backupOld"]);
  const [[, message = ""] = []] = warningsOf({ ...healthy, clockOffsetMs: 86_400_000 });
  assertStringIncludes(message, "86400.0 s ahead of");
});

Deno.test("health: the warning about a small memory tells the two sizes apart", () => {
  const store = { storeBytes: 0, quotaBytes: 5.5 * 2 ** 20, fitBytes: 5 * 2 ** 20 };
  assertStringIncludes(warningsOf({ ...healthy, store }).join(), "may grow to 5.5 MiB, but only 5 MiB fit");
});
