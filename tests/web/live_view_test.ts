/** Tests the text of the live status page, and checks that the generated pages are up to date. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import {
  callRateBetween,
  changesBetween,
  cutLinks,
  frameOf,
  keyCountOf,
  leaderOf,
  problemOf,
  statisticsOf,
  summaryOf,
  verdictOf,
} from "../../web/status/live_view.ts";
import { type ClusterStatus, type MemberReport, type ServiceStatus, statusFromCbor } from "../../raft/server/status.ts";
import { browserPageFile, browserPageModule, livePageFile, livePageModule } from "../../tools/live_page.ts";

function up(id: string, changes: Partial<ServiceStatus> = {}): MemberReport {
  const fields = { id, state: "running", role: "follower", term: 4, commitIndex: 9, lastApplied: 9 };
  return { id, address: `${id}:7001`, kind: "up", status: { ...statusFromCbor(fields), ...changes } };
}

function down(id: string): MemberReport {
  return { id, address: `${id}:7001`, kind: "down", reason: "connection refused" };
}

/** Returns the status of a cluster with three voters, as n1 reports it. */
function cluster(...members: MemberReport[]): ClusterStatus {
  return { self: "n1", clusterName: "balsa", voters: ["n1", "n2", "n3"], members, atMs: 0 };
}

const peers = (isConnected: boolean) =>
  ["n1", "n3"].map((id) => ({ id, address: `${id}:7001`, connected: id === "n1" || isConnected }));
const leader = up("n2", { role: "leader", peers: peers(false) });
const healthy = cluster(up("n1"), leader, up("n3"));

Deno.test("live page: the headline names a silent non-voter as such", () => {
  const status = { ...cluster(up("n1"), leader, up("n3"), down("r1")), nonVoters: ["r1"] };
  assertEquals(verdictOf(status).text, "r1 (non-voter) does not answer n1. All voters answer: n2 leads term 4.");
});

Deno.test("live page: the headline summarizes the cluster's health", () => {
  const headline = (...members: MemberReport[]) => Object.values(verdictOf(cluster(...members)));
  assertEquals(headline(up("n1"), leader, up("n3")), ["All 3 members answer; n2 leads term 4.", "good"]);
  assertEquals(headline(up("n1"), leader, down("n3")), [
    "n3 does not answer n1. The others still form a majority: n2 leads term 4.",
    "warning",
  ]);
  assertEquals(headline(up("n1"), leader, up("n3", { state: "diverged" }))[0]?.slice(0, 16), "n3 has stopped. ");
  assertEquals(headline(up("n1"), down("n2"), up("n3")), [
    "n2 does not answer n1. The cluster has no leader at the moment; the members are electing one.",
    "bad",
  ]);
  assertEquals(headline(up("n1"), down("n2"), down("n3")), [
    "No majority: n2 and n3 do not answer n1. " +
    "The cluster accepts no writes until 2 of its 3 voters are running and can reach each other.",
    "bad",
  ]);
  assertEquals(headline(up("n1", { state: "waiting", waiting: "n1 waits for n2" })), ["n1 waits for n2", "bad"]);
});

Deno.test("live page: a store that refuses writes does not look healthy", () => {
  const using = (storeBytes: number, quotaBytes = 1_000) => ({ figures: { storeBytes, quotaBytes } });
  const verdict = (own: Partial<ServiceStatus>, other = own) =>
    verdictOf(cluster(up("n1", other), up("n2", { role: "leader", lastApplied: 10, ...own }), up("n3")));
  assertEquals([0, 899, 900, 990, 1_200].map((bytes) => verdict(using(bytes)).kind), [
    "good",
    "good",
    "warning",
    "bad",
    "bad",
  ]);
  assertMatch(verdict(using(995)).text, /^The store is full: it uses 995 B of 1000 B, .* All 3 members answer/);
  assertEquals([verdict(using(5, 0)).kind, verdict(using(10), using(1_000)).kind], ["good", "good"]);
  assertEquals([verdict({ isDiskFull: true }, {}).kind, verdict({}, { isDiskFull: true }).kind], ["bad", "warning"]);
  assertMatch(verdict({}, { leader: "n2", notReady: "the disk hangs" }).text, /^n1 needs attention/);
});

Deno.test("live page: a member that only other members reach counts as running", () => {
  const farFollower = cluster(up("n1"), up("n2", { role: "leader", peers: peers(true) }), down("n3"));
  assertEquals(verdictOf(farFollower).text, "n3 does not answer n1. n2 leads term 4, and is connected to n3.");
  const farLeader = cluster(up("n1"), up("n2", { leader: "n3", peers: peers(true) }), down("n3"));
  assertEquals(verdictOf(farLeader).text, "n3 does not answer n1. n2 reports that n3 leads term 4.");
  assertEquals([farFollower, farLeader].map(summaryOf), ["3 of 3 running", "3 of 3 running"]);
  assertEquals(changesBetween(healthy, farLeader), ["n3 does not answer"]);
});

Deno.test("live page: the title counts the running members", () => {
  assertEquals([healthy, cluster(up("n1"), leader, down("n3"))].map(summaryOf), ["3 of 3 running", "2 of 3 running"]);
});

Deno.test("live page: a running learner does not count toward a majority", () => {
  assertMatch(verdictOf(cluster(up("n1"), down("n2"), down("n3"), up("n4"))).text, /^No majority: n2 and n3 do not/);
});

Deno.test("live page: the leader is the running leader with the highest term", () => {
  assertEquals(leaderOf(cluster(up("n1", { role: "leader", term: 3 }), leader))?.id, "n2");
  assertEquals(leaderOf(cluster(up("n1"), up("n2", { role: "leader", state: "failed" }))), null);
});

Deno.test("live page: if a member answers the leader but not the reporting node, only that one link is shown as cut", () => {
  assertEquals(cutLinks(healthy), []);
  assertEquals(cutLinks(cluster(up("n1"), leader, down("n3"))), ["n1 n3", "n2 n3"]);
  const reached = up("n2", { role: "leader", peers: peers(true) });
  assertEquals(cutLinks(cluster(up("n1"), reached, down("n3"))), ["n1 n3"]);
});

Deno.test("live page: changes between two statuses are listed", () => {
  assertEquals(changesBetween(healthy, healthy), []);
  const without = cluster(up("n1"), down("n2"), up("n3"));
  assertEquals(changesBetween(healthy, without), ["n2 does not answer", "No leader"]);
  const after = cluster(up("n1", { role: "leader", term: 5 }), up("n2"), up("n4"));
  assertEquals(changesBetween(without, after), [
    "n2 answers again",
    "n4 is a member",
    "n3 is no longer a member",
    "n1 leads term 5",
  ]);
});

Deno.test("live page: a member's statistics and problems are formatted for display", () => {
  const status: ServiceStatus = {
    ...statusFromCbor({ id: "n1", commitIndex: 1_007, lastApplied: 1_006, logBytes: 1_536, connections: 3 }),
    maxConnections: 4_096,
    syncP99Ms: 0.419,
    figures: { storeBytes: 2 ** 20, quotaBytes: 2 ** 22 },
  };
  assertEquals(Object.fromEntries(statisticsOf(status, cluster(up("n2", { commitIndex: 1_009 })))), {
    "Committed": "entry 1,007",
    "Commit lag": "2 entries",
    "Apply lag": "1 entry",
    "Log": "1.5 KiB",
    "Snapshot": "none",
    "Store": "1.0 MiB, 25.0 %",
    "Client connections": "3 of 4,096",
    "fsync p99": "0.42 ms",
  });
  assertEquals([up("n1"), down("n1")].map(problemOf), ["", "connection refused"]);
  assertMatch(problemOf(up("n1", { isDiskFull: true })), /^The disk is full/);
  assertEquals(problemOf(up("n1", { leader: "n2", notReady: "the disk hangs" })), "Not ready: the disk hangs");
  assertMatch(problemOf(up("n1", { state: "failed" })), /has failed; see its log for the reason/);
  assertEquals([up("n1"), down("n1"), up("n1", { state: "failed" })].map((member) => frameOf(member).power), [
    "on",
    "silent",
    "stopped",
  ]);
});

Deno.test("live page: the number of keys comes from the most up-to-date member", () => {
  const ahead = up("n2", { lastApplied: 10, figures: { keys: 5, openKvKeys: 2 } });
  assertEquals(keyCountOf(cluster(up("n1", { figures: { keys: 4 } }), ahead, down("n3"))), 7);
  assertEquals([keyCountOf(healthy), keyCountOf(cluster(down("n1")))], [null, null]);
});

Deno.test("live page: the call rate sums over members, and has no spike when one returns or restarts", () => {
  const before = cluster(up("n1", { calls: 100 }), up("n2", { calls: 900 }), down("n3"));
  const after = (...calls: number[]) => ({
    ...cluster(...calls.map((calls, at) => up(`n${at + 1}`, { calls }))),
    atMs: 2_000,
  });
  assertEquals(callRateBetween(before, after(120, 1_000, 50_000)), 60);
  assertEquals(callRateBetween(before, after(120, 4)), 12);
  // The node caches its status, so two polls may return the same one.
  assertEquals(callRateBetween(before, before), null);
});

Deno.test("live page: the generated file in raft/common/monitoring is up to date", async () => {
  const isSame = await Deno.readTextFile(livePageFile) === await livePageModule();
  assert(isSame, "raft/common/monitoring/live_page.ts is out of date; run: deno task build:live-page");
});

Deno.test("key browser: the generated file in kv/http is up to date", async () => {
  const isSame = await Deno.readTextFile(browserPageFile) === await browserPageModule();
  assert(isSame, "kv/http/browser_page.ts is out of date; run: deno task build:live-page");
});

Deno.test("live page: a member that waits is shown as running, and not as stopped", () => {
  const waiting = up("n3", { state: "waiting", waiting: "n3 waits: start more members" });
  assertEquals(
    verdictOf(cluster(up("n1"), leader, waiting)).text,
    "n3 runs but is waiting. The others still form a majority: n2 leads term 4.",
  );
});
