/** Requests that wait: for a lock, for the leadership of an election, or for a key to change. */
import { assert, assertEquals } from "@std/assert";
import { httpLimits } from "../../../kv/http/callers.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { type ApiClient, assertSteps, withApi, withShardedApi } from "./client.ts";
import { slow } from "../../support/slow.ts";

Deno.test("http: a lock lasts for its ttl, also after a wait, and the handler does not renew it", () =>
  withApi({}, async (client, _, simulation) => {
    let former = { token: 0, expiresMs: 0 };
    for (const ttlMs of [3_000, 40_000, 2_000, 1_000]) {
      const { token, remainingMs } = (await client.send(`POST /v1/locks/l?ttl=${ttlMs}ms&wait=1m`)).json;
      const lateMs = simulation.nowMs - former.expiresMs;
      assert(Number(token) > former.token && lateMs >= 0 && (former.token === 0 || lateMs < 1_000), `${lateMs}`);
      assert(Number(remainingMs) >= ttlMs / 2 && Number(remainingMs) <= ttlMs, `${remainingMs} of ${ttlMs}`);
      former = { token: Number(token), expiresMs: simulation.nowMs + Number(remainingMs) };
    }
  }));

Deno.test("http: a short wait has a known outcome, also during a failover, and leaves no lock behind", () =>
  withApi({ size: 3 }, async (client, cluster) => {
    const { token } = (await client.send("POST /v1/locks/l?ttl=5m&wait=1ms")).json;
    assertEquals(await client.brief("POST /v1/locks/l?ttl=5m&wait=1ms"), "409 lockHeld");
    assertEquals(await client.brief(`DELETE /v1/locks/l?token=${token}`), "204");
    cluster.kill(cluster.leader() ?? "");
    assertEquals((await client.send("POST /v1/locks/l?wait=1ms")).status, 200);
  }));

Deno.test("http: a waiter that disconnects leaves the lock's queue", () =>
  withApi({}, async (client, _, simulation) => {
    const { token } = (await client.send("POST /v1/locks/l?ttl=1h")).json;
    const gone = new AbortController();
    const request = new Request("http://localhost/v1/locks/l?ttl=1h&wait=1h", { method: "POST", signal: gone.signal });
    const waiting = client.api.fetch(request);
    await simulation.sleep(1_000);
    gone.abort();
    await waiting;
    await client.send(`DELETE /v1/locks/l?token=${token}`);
    assertEquals((await client.send("POST /v1/locks/l")).status, 200);
  }));

Deno.test("http: HTTP clients and Clerks take part in the same election", () =>
  withApi({}, async (client, cluster) => {
    const election = cluster.client().election("e");
    const leadership = await election.campaign("clerk");
    const campaign = client.send("POST /v1/elections/e?wait=1m", "curl");
    assertEquals((await client.send("GET /v1/elections/e")).json, { value: "clerk", token: leadership.token });
    await leadership.resign();
    const { token } = (await campaign).json;
    assertEquals(await election.leader(), { value: "curl", token: Number(token) });
  }));

Deno.test("http: a campaign whose value is refused does not keep the election's lock", () =>
  withApi({}, (client) =>
    assertSteps(client, [
      ["POST /v1/elections/e?ttl=1h", "400 invalid", "x".repeat(1024 * 1024)],
      ["GET /v1/locks/election/e", '200 {"token":0,"remainingMs":0}'],
    ])));

async function assertBlockingGet(client: ApiClient, simulation: Simulation): Promise<void> {
  let headers = {};
  assertEquals(await client.brief("GET /v1/kv/a?wait=1s"), "404 noKey");
  for (
    const [line, body, expected] of [["PUT", "1", "200 1"], ["PUT", "1", "200 1"], ["DELETE", null, "404"]] as const
  ) {
    let isAnswered = false;
    const waiting = client.send("GET /v1/kv/a?wait=1h", null, headers).finally(() => isAnswered = true);
    await client.send("PUT /v1/kv/ab", "another key");
    await simulation.sleep(20_000);
    assertEquals(isAnswered, false);
    await client.send(`${line} /v1/kv/a`, body);
    const answer = await waiting;
    assertEquals(answer.status === 200 ? `200 ${answer.text}` : `${answer.status}`, expected);
    if (body === null) return;
    assertEquals(await client.brief("GET /v1/kv/a?wait=1h", null, headers), expected);
    headers = { "if-none-match": answer.headers.get("etag") };
    assertEquals(await client.brief("GET /v1/kv/a?wait=1s", null, headers), "304");
  }
}

slow.test("http: a blocking GET returns when the key is created, written or deleted", async () => {
  await withApi({}, (client, _, simulation) => assertBlockingGet(client, simulation));
  await withShardedApi((client, _, simulation) => assertBlockingGet(client, simulation));
});

slow.test("http: blocking GETs count as streams, and do not claim that a key is unchanged during an outage", () =>
  withApi({}, async (client, cluster, simulation) => {
    const waiting = Array.from({ length: httpLimits.streams.each }, () => client.brief("GET /v1/kv/a?wait=10s"));
    await simulation.sleep(3_000);
    assertEquals(await client.brief("GET /v1/kv/a?wait=10s"), "429 overloaded");
    cluster.kill("n1");
    assertEquals(new Set(await Promise.all(waiting)), new Set(["503 timeout"]));
    await cluster.start("n1");
    assertEquals(await client.brief("GET /v1/kv/a?wait=1s"), "404 noKey");
  }));
