/** The HTTP endpoints of a node. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { handleRequest, serveHttp } from "../../../../raft/common/monitoring/http.ts";
import { NodeMetrics } from "../../../../raft/common/monitoring/metrics.ts";

async function get(path: string, problem: string | null = null, method = "GET"): Promise<[number, string]> {
  const sources = {
    whyNotAlive: () => problem,
    whyNotReady: () => problem,
    metrics: new NodeMetrics(),
    clusterStatus: () => problem === null ? Promise.resolve({ self: "n1" }) : null,
  };
  const response = await handleRequest({ method, url: `http://127.0.0.1:7080${path}` }, sources);
  return [response.status, await response.text()];
}

Deno.test("http: a healthy node returns ok, and an unhealthy one returns its problem", async () => {
  assertEquals(await get("/livez"), [200, "ok\n"]);
  assertEquals(await get("/readyz?verbose"), [200, "ok\n"]);
  assertEquals(await get("/livez", "it has failed"), [503, "it has failed\n"]);
  assertEquals(await get("/readyz", "no leader"), [503, "no leader\n"]);
  assertStringIncludes((await get("/metrics"))[1], "# TYPE balsa_leader_changes_total counter\n");
});

Deno.test("http: /status.json returns the cluster status, or the reason why it is not available yet", async () => {
  assertEquals(await get("/status.json"), [200, '{"self":"n1"}']);
  assertEquals(await get("/status.json", "the node is opening its data directory"), [
    503,
    "the node is opening its data directory\n",
  ]);
});

Deno.test("http: the status page is small and loads no external resources", async () => {
  const [status, page] = await get("/");
  assertEquals(status, 200);
  assert(page.length < 60_000, `the page has ${page.length} characters`);
  // This URL is the SVG namespace, which is never fetched. The content security policy forbids all other loads.
  assertEquals(page.match(/\w+:\/\/[\w./]+/g), ["http://www.w3.org/2000/svg"]);
  assertStringIncludes(page, "default-src 'none'; connect-src 'self'");
});

Deno.test("http: an unknown path or method is refused with a list of the valid ones", async () => {
  assertEquals(await get("/status"), [404, "not found; try /, /status.json, /livez, /readyz or /metrics\n"]);
  assertEquals(await get("/metrics", null, "POST"), [405, "only GET and HEAD are supported\n"]);
});

Deno.test("http: the server relays responses and handler errors until it is disposed of", async () => {
  const server = await serveHttp("127.0.0.1:0", ({ method, url }) => {
    const { pathname, search } = new URL(url);
    if (pathname === "/bad") return Promise.reject(new Error("no answer"));
    return Promise.resolve(new Response(`${method} ${search}`, { status: 503, headers: { "x-node": "n1" } }));
  });
  const request = async (path: string, method = "GET") => {
    const response = await fetch(`http://${server.address}${path}`, { method });
    return [response.status, response.headers.get("x-node"), await response.text()];
  };
  assertEquals(await request("/a?b=1"), [503, "n1", "GET ?b=1"]);
  assertEquals(await request("/a", "HEAD"), [503, "n1", ""]);
  assertEquals(await request("/bad"), [500, null, "Error: no answer\n"]);
  const taken = `Cannot serve HTTP on ${server.address}: the port is in use`;
  await assertRejects(() => serveHttp(server.address, () => Promise.reject()), Error, taken);
  await server[Symbol.asyncDispose]();
  await assertRejects(() => request("/a"));
});

Deno.test("http: simultaneous requests for /metrics share one reading, and a later one gets a new one", async () => {
  const metrics = new NodeMetrics();
  let readings = 0;
  metrics.onRead(() => void readings++);
  const sources = { whyNotAlive: () => null, whyNotReady: () => null, metrics, clusterStatus: () => null };
  const scrape = async () => (await handleRequest({ method: "GET", url: "http://n1/metrics" }, sources)).text();
  for (const page of await Promise.all([scrape(), scrape(), scrape()])) assertStringIncludes(page, "# TYPE balsa_");
  assertEquals(readings, 1);
  await scrape();
  assertEquals(readings, 2);
});
