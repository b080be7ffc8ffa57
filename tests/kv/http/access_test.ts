/** Tests access control in the HTTP API, and its limits on concurrent requests. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { httpLimits } from "../../../kv/http/callers.ts";
import { routes } from "../../../kv/http/routes.ts";
import { TokensClient } from "../../../raft/mod.ts";
import type { Token, TokenRights } from "../../../raft/rsm/service/tokens.ts";
import { addToken } from "../../simulation/operations/administration.ts";
import type { KvCluster } from "../../support/simulated_cluster.ts";
import { clientOf, withApi } from "./client.ts";
import { slow } from "../../support/slow.ts";

const none: TokenRights = { read: false, write: false, admin: false, prefix: null };
const bearer = (token: string): Record<string, string> => ({ authorization: `Bearer ${token}` });

function tokensOf(cluster: KvCluster, token?: string) {
  const { network, clock, random } = cluster.platform();
  const connection = { network, clock, random, token, timeoutMs: 10_000 };
  return {
    // Avoid `TokensClient.add`: it generates a random secret, which would make the simulation nondeterministic.
    add: (added: Token) => addToken(cluster.addresses, connection, added),
    remove: (name: string) => new TokensClient(cluster.addresses, connection).remove(name),
  };
}

/**
 * A sample request for each route, and the right that the request needs. A request that does not contain "app/" names
 * no key, so it is forbidden for every access token that is restricted to a key prefix.
 */
const needs: Readonly<Record<string, readonly [right: "read" | "write" | "any", line: string, body?: string]>> = {
  getKey: ["read", "GET /v1/kv/app/a"],
  putKey: ["write", "PUT /v1/kv/app/a", "1"],
  deleteKey: ["write", "DELETE /v1/kv/app/a"],
  appendKey: ["write", "POST /v1/append/app/a", "1"],
  incrementKey: ["write", "POST /v1/increment/app/a"],
  getKeys: ["read", "GET /v1/values?keys=app/a&keys=app/b"],
  getTtl: ["read", "GET /v1/ttl/app/a"],
  setTtl: ["write", "PUT /v1/ttl/app/a?ttl=1h"],
  removeTtl: ["write", "DELETE /v1/ttl/app/a"],
  listKeys: ["read", "GET /v1/keys?prefix=app/"],
  deleteKeys: ["write", "DELETE /v1/keys?prefix=app/"],
  countKeys: ["read", "GET /v1/count?prefix=app/"],
  listCollections: ["read", "GET /v1/collections?prefix=app/"],
  listRecords: ["read", "GET /v1/records/app/users"],
  runTransaction: ["write", "POST /v1/txn", '{"then":[{"kind":"delete","key":"app/a"}]}'],
  watchKeys: ["read", "GET /v1/watch?prefix=app/&after=1"],
  grantLease: ["write", "POST /v1/leases"],
  getLease: ["read", "GET /v1/leases/1"],
  renewLease: ["write", "PUT /v1/leases/1"],
  revokeLease: ["write", "DELETE /v1/leases/1"],
  acquireLock: ["write", "POST /v1/locks/app/l?wait=1s"],
  getLock: ["read", "GET /v1/locks/app/l"],
  renewLock: ["write", "PUT /v1/locks/app/l?token=1"],
  releaseLock: ["write", "DELETE /v1/locks/app/l?token=1"],
  campaign: ["write", "POST /v1/elections/e?ttl=100ms", "me"],
  getLeader: ["read", "GET /v1/elections/e"],
  renewLeadership: ["write", "PUT /v1/elections/e?token=1"],
  resign: ["write", "DELETE /v1/elections/e?token=1"],
  getStatus: ["any", "GET /v1/status"],
};

function withAndWithoutKey([right, line, body]: typeof needs[string]) {
  return (right === "write" ? [false, true] : [false]).map((isKeyed) => [right, line, body, isKeyed] as const);
}

slow.test("http: each route needs exactly the right of its call", () =>
  // The API keeps one Clerk for each access token in use. Allow fewer Clerks than there are tokens, so that the test
  // fails if the API reuses one token's Clerk for another token.
  withApi({ maxClerks: 3 }, async (client, cluster) => {
    assertEquals(Object.keys(needs), routes.map(({ id }) => id));
    const admin = await tokensOf(cluster).add({ ...none, name: "admin", admin: true });
    const tokens = tokensOf(cluster, admin);
    const holders: [string, TokenRights][] = [[admin, none]];
    for (const prefix of [null, "app/", "other/"]) {
      for (const right of ["read", "write"]) {
        const rights = { ...none, [right]: true, prefix };
        holders.push([await tokens.add({ ...rights, name: `t${holders.length}` }), rights]);
      }
    }
    const removed = await tokens.add({ ...none, name: "removed", read: true, write: true });
    assertEquals(await client.brief("PUT /v1/kv/a", "1", bearer(removed)), "204");
    await tokens.remove("removed");
    for (const [right, line, body, isKeyed] of Object.values(needs).flatMap(withAndWithoutKey)) {
      // All tokens send the same key, and each has its own.
      const once = isKeyed ? { "idempotency-key": `"${line}"` } : {};
      for (const headers of [bearer(removed), {}, bearer("admin.wrong"), bearer(""), { authorization: admin }]) {
        const answer = await client.send(line, body, headers);
        const challenge = "authorization" in headers ? 'Bearer error="invalid_token"' : "Bearer";
        assertEquals([answer.json.code, answer.headers.get("www-authenticate")], ["unauthorized", challenge], line);
      }
      for (const [token, rights] of holders) {
        const isAllowed = right === "any" ||
          rights[right] && (rights.prefix === null || `${line}${body}`.includes(rights.prefix));
        const { status, headers } = await client.send(line, body, { ...bearer(token), ...once });
        assertEquals(headers.get("www-authenticate"), isAllowed ? null : 'Bearer error="insufficient_scope"', line);
        const found = [200, 204, 404, 409].includes(status) ? "allowed" : status;
        assertEquals(found, isAllowed ? "allowed" : 403, `${line} with ${JSON.stringify(rights)}`);
      }
    }
  }));

Deno.test("http: a token may begin with the byte-order mark of its file", () =>
  withApi({}, async (client, cluster) => {
    const token = await tokensOf(cluster).add({ ...none, name: "ops", admin: true, write: true });
    assertEquals(await client.brief("PUT /v1/kv/a", "1", bearer(`\xef\xbb\xbf${token}`)), "204");
  }));

Deno.test("http: what is no token is told apart from a header without Bearer", () =>
  withApi({}, async (client) => {
    assertStringIncludes((await client.send("GET /v1/kv/a", null, bearer("wrong"))).text, "this is no access token");
    assertStringIncludes((await client.send("GET /v1/kv/a", null, { authorization: "a.b" })).text, "write Bearer");
  }));

Deno.test("http: by default, the API is closed whenever the cluster has no tokens", () =>
  withApi({ requireTokens: undefined }, async (client, cluster, simulation) => {
    const assertClosed = async (): Promise<void> => {
      assertEquals(await client.brief("PUT /v1/kv/a", "1"), "401 unauthorized");
      assertStringIncludes((await client.send("PUT /v1/kv/a", "1", bearer("any.thing"))).text, "has no access tokens");
    };
    await assertClosed();
    const token = await tokensOf(cluster).add({ ...none, name: "ops", admin: true, write: true });
    assertEquals(await client.brief("PUT /v1/kv/a", "1", bearer(token)), "204");
    await tokensOf(cluster, token).remove("ops");
    await simulation.sleep(1_000);
    await assertClosed();
  }));

Deno.test("http: a foreign origin or host is refused, unless it is listed", () =>
  withApi({}, async (client, cluster) => {
    const open = clientOf(cluster, { origins: ["https://app.test"], hosts: ["kv.test"] });
    for (
      const [host, origin, plain, listed] of [
        ["127.0.0.1:7091", null, 200, 200],
        ["localhost:7091", "http://localhost:7091", 200, 200],
        ["[::1]:7091", null, 200, 200],
        ["127.0.0.1:7091", "http://127.0.0.1:8000", 403, 403],
        ["127.0.0.1:7091", "null", 403, 403],
        ["127.0.0.1:7091", "https://app.test", 403, 200],
        ["127.0.0.1:7091", "https://app.test.example", 403, 403],
        ["kv.test", "https://kv.test", 403, 200],
        ["rebound.test:7091", "http://rebound.test:7091", 403, 403],
        ["127.0.0.1.rebound.test", null, 403, 403],
      ] as const
    ) {
      for (const [{ api }, expected] of [[client, plain], [open, listed]] as const) {
        const init = { method: "POST", headers: origin === null ? {} : { origin } };
        const { status, headers } = await api.fetch(new Request(`http://${host}/v1/increment/n`, init));
        const allowed = expected === 200 && origin === "https://app.test" ? origin : null;
        assertEquals([status, headers.get("access-control-allow-origin")], [expected, allowed], `${host} ${origin}`);
      }
    }
    assertEquals(await client.brief("GET /v1/kv/n"), "200 8");
    // A proxy has replaced the host.
    for (const [site, status] of [["same-origin", 200], ["same-site", 403], ["cross-site", 403]] as const) {
      const headers = { origin: "https://kv.test", "sec-fetch-site": site };
      assertEquals((await client.open("POST /v1/increment/n", headers)).status, status);
    }
    assertEquals((await client.api.fetch(new Request("http://balancer.test/readyz"))).status, 200);
    const preflight = { origin: "https://app.test" };
    assertEquals((await client.open("OPTIONS /v1/kv/n", preflight)).status, 403);
    assertEquals((await open.open("OPTIONS /v1/kv/n", preflight)).status, 204);
  }));

slow.test("http: streams, tokens and uploads are limited, and finished ones no longer count", () =>
  withApi({ maxClerks: 2 }, async (client, _, simulation) => {
    const open = (token: string): Promise<Response> => client.open("GET /v1/watch", bearer(token));
    const streams = await Promise.all(Array.from({ length: httpLimits.streams.each }, () => open("a.a")));
    assertEquals([(await open("a.a")).status, (await open("b.b")).status, (await open("c.c")).status], [429, 200, 429]);
    for (const { body } of streams) await body?.cancel();
    assertEquals((await open("c.c")).status, 200);

    const uploads: ReadableStreamDefaultController[] = [];
    const upload = (bytes = 1024 * 1024): Promise<Response> => {
      const start = (stream: ReadableStreamDefaultController): void => {
        uploads.push(stream);
        stream.enqueue(new Uint8Array(bytes));
      };
      return client.open("PUT /v1/kv/a", bearer("b.b"), new ReadableStream({ start }));
    };
    // Bodies of unknown length count with the bytes that have arrived, and small ones not at all.
    const stalled = [...Array.from({ length: 100 }, () => upload(47)), ...Array.from({ length: 32 }, () => upload())];
    await simulation.sleep(1);
    assertEquals((await upload(17 * 1024)).status, 429);
    assertEquals(await client.brief("PUT /v1/kv/a", "1", { ...bearer("b.b"), "content-length": "1" }), "204");
    for (const stream of uploads) stream.error(new Error("reset"));
    assertEquals(new Set((await Promise.all(stalled)).map(({ status }) => status)), new Set([400]));
    assertEquals(await client.brief("PUT /v1/kv/a", "x".repeat(20_000), bearer("b.b")), "204");
  }));

Deno.test("http: stalled uploads with invented tokens do not lock out another token", () =>
  withApi({ maxClerks: 2 }, async (client) => {
    const uploads: ReadableStreamDefaultController[] = [];
    const upload = (token: string): Promise<Response> =>
      client.open("PUT /v1/kv/a", bearer(token), new ReadableStream({ start: (stream) => void uploads.push(stream) }));
    const stalled = ["x.x", "y.y"].map(upload);
    assertEquals(await client.brief("PUT /v1/kv/a", "1", bearer("a.a")), "204");
    for (const stream of uploads) stream.error(new Error("reset"));
    await Promise.all(stalled);
  }));
