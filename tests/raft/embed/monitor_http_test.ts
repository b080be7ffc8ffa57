/** Answers over HTTP, and the health of a node. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { type HealthSample, warningsOf, whyNotAlive, whyNotReady } from "../../../raft/embed/health.ts";
import { cachedFor } from "../../../raft/monitoring/cached.ts";
import { answer, serveHttp } from "../../../raft/monitoring/http.ts";
import { NodeMetrics } from "../../../raft/monitoring/metrics.ts";
import type { ManagedNode } from "../../../raft/node/members_port.ts";
import type { NodeStatus } from "../../../raft/node/status.ts";
import { ManualClock } from "../../support/manual_clock.ts";

async function get(path: string, problem: string | null = null, method = "GET"): Promise<[number, string]> {
  const watched = {
    whyNotAlive: () => problem,
    whyNotReady: () => problem,
    metrics: new NodeMetrics(),
    clusterStatus: () => problem === null ? Promise.resolve({ self: "n1" }) : null,
  };
  const response = await answer({ method, url: `http://127.0.0.1:7080${path}` }, watched);
  return [response.status, await response.text()];
}

Deno.test("http: a healthy node answers ok, another one with its problem", async () => {
  assertEquals(await get("/livez"), [200, "ok\n"]);
  assertEquals(await get("/readyz?verbose"), [200, "ok\n"]);
  assertEquals(await get("/livez", "it has failed"), [503, "it has failed\n"]);
  assertEquals(await get("/readyz", "no leader"), [503, "no leader\n"]);
  assertStringIncludes((await get("/metrics"))[1], "# TYPE balsa_leader_changes_total counter\n");
});

Deno.test("http: the status of the cluster, or why there is none yet", async () => {
  assertEquals(await get("/status.json"), [200, '{"self":"n1"}']);
  assertEquals(await get("/status.json", "the node is opening its data directory"), [
    503,
    "the node is opening its data directory\n",
  ]);
});

Deno.test("http: the page is small and loads nothing but the status", async () => {
  const [status, page] = await get("/");
  assertEquals(status, 200);
  assert(page.length < 60_000, `the page has ${page.length} characters`);
  // The name of SVG's elements, which nothing loads. The policy forbids the rest.
  assertEquals(page.match(/\w+:\/\/[\w./]+/g), ["http://www.w3.org/2000/svg"]);
  assertStringIncludes(page, "default-src 'none'; connect-src 'self'");
});

Deno.test("http: what is asked for often is found out once in a while", async () => {
  const clock = new ManualClock();
  let reads = 0;
  let answer = Promise.withResolvers<number>();
  const read = cachedFor(1_000, clock, () => (reads++, answer.promise));
  const first = read();
  await clock.advance(5_000);
  assertEquals(read(), first);
  answer.resolve(1);
  await first;
  await clock.advance(999);
  assertEquals([read(), reads], [first, 1]);
  await clock.advance(1);
  answer = Promise.withResolvers();
  read();
  assertEquals(reads, 2);
  const later = cachedFor(1_000, clock, () => reads++ < 3 ? null : Promise.resolve(reads));
  assertEquals([later(), await later()], [null, 4]);
});

Deno.test("http: other paths and methods are refused with the right ones", async () => {
  assertEquals(await get("/status"), [404, "ask for /, /status.json, /livez, /readyz or /metrics\n"]);
  assertEquals(await get("/metrics", null, "POST"), [405, "only GET is answered here\n"]);
});

Deno.test("http: what answers is served on a port, a failure too, until it is disposed of", async () => {
  const server = await serveHttp("127.0.0.1:0", ({ method, url }) => {
    const { pathname, search } = new URL(url);
    if (pathname === "/bad") return Promise.reject(new Error("no answer"));
    return Promise.resolve(new Response(`${method} ${search}`, { status: 503, headers: { "x-node": "n1" } }));
  });
  const ask = async (path: string, method = "GET") => {
    const response = await fetch(`http://${server.address}${path}`, { method });
    return [response.status, response.headers.get("x-node"), await response.text()];
  };
  assertEquals(await ask("/a?b=1"), [503, "n1", "GET ?b=1"]);
  assertEquals(await ask("/a", "HEAD"), [503, "n1", ""]);
  assertEquals(await ask("/bad"), [500, null, "Error: no answer\n"]);
  const taken = `Cannot serve HTTP on ${server.address}: the port is in use`;
  await assertRejects(() => serveHttp(server.address, () => Promise.reject()), Error, taken);
  await server[Symbol.asyncDispose]();
  await assertRejects(() => ask("/a"));
});

function node(status: Partial<NodeStatus>, hasCaughtUp = true): ManagedNode {
  const calm = { state: "running", leader: "n1#a", waiting: "", commitIndex: 9, lastApplied: 7 };
  return { status: () => ({ ...calm, ...status }), hasCaughtUp } as unknown as ManagedNode;
}

Deno.test("health: ready is a member that knows a leader and has caught up", () => {
  assertEquals(whyNotReady(node({})), null);
  assertStringIncludes(whyNotReady(null) ?? "", "opening its data directory");
  assertStringIncludes(whyNotReady(node({ leader: null })) ?? "", "no leader");
  assertStringIncludes(whyNotReady(node({}, false)) ?? "", "applied 7 of 9 entries");
  assertEquals(whyNotReady(node({ waiting: "n4 waits", leader: null })), "n4 waits");
  assertStringIncludes(whyNotReady(node({ state: "diverged" })) ?? "", "diverged");
});

Deno.test("health: a node that only waits is alive, one that has failed is not", () => {
  assertEquals([null, node({ leader: null }), node({ waiting: "n4 waits" })].map(whyNotAlive), [null, null, null]);
  assertStringIncludes(whyNotAlive(node({ state: "failed" })) ?? "", "failed");
});

const calm: HealthSample = {
  ...{ slowestWriteMs: 20, isDirectoryDeleted: false, room: { freeBytes: 50, totalBytes: 100 } },
  ...{ clockOffsetMs: 3, clusterTimeAheadMs: 0, certificate: null, wallMs: 1_000, store: null, backup: null },
};

Deno.test("concerns: each has its event, and a healthy node none", () => {
  const eventsOf = (vitals: Partial<HealthSample>) => warningsOf({ ...calm, ...vitals }).map(([event]) => event);
  assertEquals(eventsOf({}), []);
  assertEquals(eventsOf({ room: null, clockOffsetMs: null }), []);
  assertEquals(eventsOf({ slowestWriteMs: 500 }), ["diskSlow"]);
  assertEquals(eventsOf({ room: { freeBytes: 9, totalBytes: 100 } }), ["diskNearlyFull"]);
  assertEquals(eventsOf({ isDirectoryDeleted: true }), ["directoryDeleted"]);
  assertEquals(eventsOf({ clockOffsetMs: -1_500 }), ["clockWrong"]);
  assertEquals(eventsOf({ clusterTimeAheadMs: 86_400_000 }), ["clusterTimeAhead"]);
  assertEquals(eventsOf({ certificate: { warnMs: 1_001, endMs: 2_000 } }), []);
  assertEquals(eventsOf({ certificate: { warnMs: 1_000, endMs: 2_000 } }), ["certificateExpires"]);
  assertEquals(eventsOf({ store: { quotaBytes: 104, fitBytes: 100 } }), []);
  assertEquals(eventsOf({ store: { quotaBytes: 200, fitBytes: 100 } }), ["memorySmall"]);
  assertEquals(eventsOf({ backup: { newestMs: 600, everyMs: 200 } }), []);
  assertEquals(eventsOf({ backup: { newestMs: 599, everyMs: 200 } }), ["backupOld"]);
  assertEquals(eventsOf({ backup: { newestMs: 0, everyMs: 200 } }), ["backupOld"]);
  const [[, message = ""] = []] = warningsOf({ ...calm, clockOffsetMs: 86_400_000 });
  assertStringIncludes(message, "86400.0 s ahead of");
});
