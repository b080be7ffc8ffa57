/** `balsa node --api`, with real processes and sockets. */
import { assert, assertEquals, assertMatch, assertRejects, assertThrows } from "@std/assert";
import { connect } from "node:net";
import { fileURLToPath } from "node:url";
import { httpLimits } from "../../../kv/http/callers.ts";
import { checkApi, startWithApi } from "../../../kv/http/node.ts";
import { Clerk, KvServer, NodeOptionsError, ShardController, ShardServer, TokensClient } from "../../../mod.ts";
import { eventsOf } from "../../kv/http/client.ts";
import { startApiCluster } from "../../support/api_cluster.ts";
import { TestCertificates } from "../../support/certificates.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { until } from "../../support/until.ts";

async function outputOf(program: string, ...args: string[]): Promise<string> {
  const { stdout, stderr } = await new Deno.Command(program, { args, env: { no_proxy: "*" } }).output();
  return new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
}

const curl = (...args: string[]): Promise<string> => outputOf("curl", "-sS", "-m", "60", ...args);

/** Increments a key 10 times with compare-and-set, and moves to the next node after any failure. */
const python = `
import sys, time, urllib.request as http
nodes, deadline = sys.argv[1:], time.time() + 60
while time.time() < deadline:
    url = f"http://{nodes[0]}/v1/kv/count"
    try:
        read = http.urlopen(url, timeout=20)
        count = int(read.read())
        if count == 10: sys.exit(print("done"))
        http.urlopen(http.Request(url, b"%d" % (count + 1), {"If-Match": read.headers["ETag"]}, method="PUT"), timeout=20)
    except OSError:
        nodes = nodes[1:] + nodes[:1]
`;

Deno.test("api: curl, Python and a watch continue across a killed leader", async () => {
  await using cleanup = new AsyncDisposableStack();
  const { cluster, apis } = await startApiCluster(cleanup);
  const leader = await cluster.leader();
  const [first = "", second = ""] = cluster.ids.filter((id) => id !== leader).map((id) => apis[id]);
  const before = eventsOf(await fetch(`http://${apis[leader]}/v1/watch?key=count`));
  assertEquals(await curl("-XPUT", "-d0", `${first}/v1/kv/count`), "");
  await before.next();
  const { id = "", data } = (await before.next()).value ?? {};
  assertEquals(data?.value, "0");
  await before.return(undefined);
  await cluster.kill(leader);
  assertEquals(await outputOf("python3", "-c", python, apis[leader] ?? "", first, second), "done\n");
  assertEquals(await curl(`${second}/v1/kv/count`), "10");
  const values: unknown[] = [];
  for await (const { event, data } of eventsOf(await fetch(`http://${second}/v1/watch?key=count&after=${id}`))) {
    if (event !== "start" && values.push(data.value) === 10) break;
  }
  assertEquals(values.join(), "1,2,3,4,5,6,7,8,9,10");
});

const single = { id: "n1", listen: "127.0.0.1:0", peers: { n1: "127.0.0.1:0" } };
const local = { listen: "127.0.0.1:0" };

async function directoryIn(cleanup: AsyncDisposableStack): Promise<string> {
  return cleanup.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
}

Deno.test("api: with TLS, a request without a token does not get the node's rights", async () => {
  await using cleanup = new AsyncDisposableStack();
  const certificates = await TestCertificates.make();
  const tls = certificates.of("node");
  const node = cleanup.use(
    await startWithApi(local, { ...single, tls, dataDir: await directoryIn(cleanup) }, KvServer.start),
  );
  const tokens = cleanup.use(new TokensClient([node.address], { tls, timeoutMs: 60_000 }));
  const token = await tokens.add({ name: "ops", read: true, write: true, admin: true, prefix: null });
  const request = ["--cacert", tls.ca, "-w%{http_code}", "-o/dev/null", "-XPUT", "-d1", `${node.apiUrl}/v1/kv/a`];
  assertEquals(await curl(...request), "401");
  assertEquals(await curl(...request, `-HAuthorization: Bearer ${token}`), "204");

  const renewed = (await TestCertificates.make()).of("node");
  for (const file of ["cert", "key", "ca"] as const) await Deno.copyFile(renewed[file], tls[file]);
  assertEquals(await curl("--cacert", tls.ca, "-w%{http_code}", "-o/dev/null", `${node.apiUrl}/openapi.json`), "200");
});

Deno.test("api: with TLS, it refuses calls on loopback too while the cluster has no tokens, unless it is insecure", async () => {
  const tls = (await TestCertificates.make()).of("node");
  for (const [insecure, statuses] of [[false, ["401", "403"]], [true, ["204", "204"]]] as const) {
    await using cleanup = new AsyncDisposableStack();
    const options = { ...single, tls, insecure, dataDir: await directoryIn(cleanup) };
    const { apiUrl } = cleanup.use(await startWithApi(local, options, KvServer.start));
    const request = ["--cacert", tls.ca, "-w%{http_code}", "-o/dev/null", "-XPUT", "-d1", `${apiUrl}/v1/kv/a`];
    assertEquals([await curl(...request), await curl(...request, "-HAuthorization: Bearer any.thing")], [...statuses]);
  }
});

Deno.test("api: a node forgets an idempotency key after its retention time", async () => {
  await using cleanup = new AsyncDisposableStack();
  const api = { ...local, idempotency: { retentionMs: 1 } };
  const node = cleanup.use(await startWithApi(api, { ...single, dataDir: await directoryIn(cleanup) }, KvServer.start));
  const put = (value: string) => curl("-XPUT", `-d${value}`, "-HIdempotency-Key: k", `${node.apiUrl}/v1/kv/a`);
  assertEquals(await put("1"), "");
  await until("the key is free for another request", async () => await put("2") === "");
  const tooLong = { ...local, idempotency: { retentionMs: 32 * 86_400_000 } };
  assertThrows(() => checkApi(tooLong, { ...single, dataDir: "unused" }), NodeOptionsError, "at most 31d");
});

Deno.test("api: listening beyond loopback requires TLS or the option insecure", () => {
  const [api, options] = [{ listen: "0.0.0.0:7091" }, { ...single, dataDir: "unused" }];
  assertThrows(() => checkApi(api, options), NodeOptionsError, "without TLS");
  checkApi(api, { ...options, insecure: true });
  checkApi(api, { ...options, tls: { cert: "c", key: "k", ca: "a" } });
});

Deno.test("api: behind a reverse proxy it demands a token, unless it is insecure", async () => {
  for (
    const [hosts, insecure, status] of [
      [["kv.test"], false, "401"],
      [["*"], false, "401"],
      [["kv.test"], true, "204"],
      [["localhost"], false, "204"],
    ] as const
  ) {
    await using cleanup = new AsyncDisposableStack();
    const options = { ...single, insecure, dataDir: await directoryIn(cleanup) };
    const { apiUrl } = cleanup.use(await startWithApi({ ...local, hosts }, options, KvServer.start));
    assertEquals(await curl("-w%{http_code}", "-o/dev/null", "-XPUT", `${apiUrl}/v1/kv/a`), status, `${hosts}`);
  }
});

Deno.test("api: beyond loopback it refuses all calls until the cluster has tokens", async () => {
  await using cleanup = new AsyncDisposableStack();
  const tls = (await TestCertificates.make()).of("node");
  const options = { ...single, tls, dataDir: await directoryIn(cleanup) };
  const node = cleanup.use(await startWithApi({ listen: "0.0.0.0:0" }, options, KvServer.start));
  const url = `https://127.0.0.1:${new URL(node.apiUrl).port}/v1/kv/a`;
  const put = (...args: string[]) => curl("--cacert", tls.ca, "-w%{http_code}", "-o/dev/null", "-XPUT", url, ...args);
  const tokens = cleanup.use(new TokensClient([node.address], { tls, timeoutMs: 60_000 }));
  await tokens.list();
  assertEquals([await put(), await put("-HAuthorization: Bearer any.thing")], ["401", "403"]);
  const token = await tokens.add({ name: "ops", read: true, write: true, admin: true, prefix: null });
  assertEquals(await put(`-HAuthorization: Bearer ${token}`, "-HHost: kv.test"), "204");
});

/** Starts a node with an API, and waits until it answers. */
async function startSingle(cleanup: AsyncDisposableStack): Promise<string> {
  const options = { ...single, dataDir: await directoryIn(cleanup) };
  const { apiUrl } = cleanup.use(await startWithApi(local, options, KvServer.start));
  await until("the API", async () => await curl(`${apiUrl}/v1/count`) === '{"count":0}\n');
  return apiUrl;
}

/**
 * Sends requests on one connection at once, and reads until `end` arrives or the connection closes. Then disconnects.
 */
async function pipeline(apiUrl: string, lines: readonly string[], end: string): Promise<string> {
  const socket = connect(Number(new URL(apiUrl).port), "127.0.0.1").setEncoding("utf8").on("error", () => {});
  let text = "";
  socket.setTimeout(60_000, () => socket.destroy());
  socket.on("data", (chunk) => (text += chunk).includes(end) && socket.destroy());
  socket.write(lines.map((line) => `${line} HTTP/1.1\r\nHost: localhost\r\n\r\n`).join(""));
  await new Promise((resolve) => socket.once("close", resolve));
  return text;
}

Deno.test("api: watches end when their client disconnects, also if they are pipelined", async () => {
  await using cleanup = new AsyncDisposableStack();
  const apiUrl = await startSingle(cleanup);
  for (let count = 0; count < httpLimits.streams.each; count++) {
    await pipeline(apiUrl, ["GET /v1/watch", "GET /v1/watch"], "\r\n\r\n");
  }
  // The number of open watches is limited. If each connection above had leaked its second watch, one slot could still
  // be free. So open two watches at once.
  const responses = [await fetch(`${apiUrl}/v1/watch`), await fetch(`${apiUrl}/v1/watch`)];
  for (const { body } of responses) await body?.cancel();
  assertEquals(responses.map(({ status }) => status), [200, 200]);
});

Deno.test("api: pipelined requests run in order, and too many close the connection", async () => {
  await using cleanup = new AsyncDisposableStack();
  const apiUrl = await startSingle(cleanup);
  const lines = ["POST /v1/locks/l?ttl=1h", "POST /v1/locks/l?wait=200ms", "POST /v1/increment/n", "GET /v1/keys"];
  assertMatch(await pipeline(apiUrl, lines, "cursor"), /token.*lockHeld.*"key":"n","value":"1"/s);
  const flood = ["GET /v1/watch", ...Array.from({ length: 33 }, () => "POST /v1/increment/n")];
  assertEquals(await pipeline(apiUrl, flood, "data"), "");
  assertEquals(await curl(`${apiUrl}/v1/kv/n`), "1");
});

Deno.test("api: Content-Length counts bytes", async () => {
  await using cleanup = new AsyncDisposableStack();
  const apiUrl = await startSingle(cleanup);
  await curl("-XPUT", "-dcafé 😀", `${apiUrl}/v1/kv/a`);
  assertEquals(await curl("-w|%header{content-length}", `${apiUrl}/v1/kv/a`), "café 😀|10");
});

/** Uploads bodies that are refused, each followed by a read with the same client. A hang ends in an exception. */
const refusedUploads = `
import http.client, sys
for path, size, headers in ("a?ttl=5", 900_000, {}), ("a", 20_000_000, {}), ("a", 20_000_000, {"Connection": "close"}):
    for body in b"x" * size, iter([b"x" * size]):
        connection = http.client.HTTPConnection(sys.argv[1], timeout=25)
        for request in ("PUT", "/v1/kv/" + path, body, headers), ("GET", "/v1/kv/a"):
            connection.request(*request)
            response = connection.getresponse()
            response.read()
            print(response.status, end=" ")
`;

Deno.test("api: a client gets the refusal of its upload, and can go on", async () => {
  await using cleanup = new AsyncDisposableStack();
  const apiUrl = await startSingle(cleanup);
  const statuses = await outputOf("python3", "-c", refusedUploads, new URL(apiUrl).host);
  assertEquals(statuses, "400 404 ".repeat(2) + "413 404 ".repeat(4));
  const file = `${await directoryIn(cleanup)}/value`;
  for (const [size, expected] of [[2_000_000, ["413"]], [1_000, ["100", "204"]]] as const) {
    await Deno.writeFile(file, new Uint8Array(size));
    const text = await curl(
      "-i",
      "-HExpect: 100-continue",
      "--expect100-timeout",
      "60",
      "-T",
      file,
      `${apiUrl}/v1/kv/a`,
    );
    assertEquals(text.match(/(?<=^HTTP\/1.1 )\d+/gm), [...expected]);
  }
});

Deno.test("api: an absolute URL is a valid target, and a probe needs no host", async () => {
  await using cleanup = new AsyncDisposableStack();
  const apiUrl = await startSingle(cleanup);
  assertEquals(await curl("--request-target", `${apiUrl}/v1/count`, apiUrl), '{"count":0}\n');
  assertMatch(await curl("--request-target", "http://rebound.test/v1/count", apiUrl), /"status":403/);
  assertEquals(await curl("-0", "-HHost:", "-XOPTIONS", "-w%{http_code}", apiUrl), "204");
  assertEquals(await curl("-0", "-HHost:", `${apiUrl}/readyz`), "ok\n");
});

Deno.test("api: a shard server serves the whole store, and fails to start if its API port is in use", async () => {
  await using cleanup = new AsyncDisposableStack();
  const dir = await directoryIn(cleanup);
  const controller = cleanup.use(
    await KvServer.start({ ...single, clusterName: "shard-controller", dataDir: `${dir}/c` }),
  );
  const controllers = [controller.address];
  const start = (listen: string) =>
    startWithApi(
      { listen, controllers },
      { ...single, dataDir: `${dir}/1` },
      (own) => ShardServer.start({ ...own, group: 1, controllers }),
    );
  await assertRejects(() => start(controller.address), Error, "the port is in use");
  const node = cleanup.use(await start(local.listen));
  await cleanup.use(new ShardController(controllers, { shardCount: 4, timeoutMs: 60_000 })).join({ 1: [node.address] });
  await until("a put", async () => await curl("-XPUT", "-dblue", "--path-as-is", `${node.apiUrl}/v1/kv/a/../é`) === "");
  assertEquals(await curl(`${node.apiUrl}/v1/kv/?key=a/../%C3%A9`), "blue");
  assertMatch(await curl(`${node.apiUrl}/readyz`, `${node.apiUrl}/v1/status`), /^ok\n.*"clusterName":"[\w-]*1"/);
});

Deno.test("api: a node with few descriptors keeps enough for its disk, however many clients connect", async () => {
  await using cleanup = new AsyncDisposableStack();
  const dir = await directoryIn(cleanup);
  const [address, api] = [freeAddress(), freeAddress()];
  const program = fileURLToPath(new URL("../../../shell/node_process.ts", import.meta.url));
  const flags = ["--id=n1", `--listen=${address}`, `--peers=n1=${address}`, `--api=${api}`, `--data=${dir}/n1`];
  const node = [Deno.execPath(), "run", "--no-config", "-A", program, ...flags, "--max-raft-state=100000B"];
  const args = ["-c", 'ulimit -n 256; exec "$@" >"$0/log" 2>&1', dir, ...node];
  cleanup.adopt(new Deno.Command("sh", { args, stdin: "null" }).spawn(), async (child) => {
    await Promise.try(() => child.kill("SIGKILL")).catch(() => {});
    await child.status;
  });
  const log = (): string => Deno.readTextFileSync(`${dir}/log`);
  await until("the API", async () => await curl(`${api}/v1/count`) === '{"count":0}\n');
  for (let count = 0; count < 300; count++) cleanup.use(await Deno.connect({ port: Number(api.split(":")[1]) }));
  await until("the log to name the limit", () => log().includes("refuses connections to the API"), { details: log });
  const clerk = cleanup.use(new Clerk([address], { timeoutMs: 30_000 }));
  await until("a snapshot", async () => {
    await clerk.put("key", "x".repeat(60_000));
    return (await clerk.status(address, { timeoutMs: 30_000 })).snapshotBytes > 60_000;
  }, { details: log });
  assertEquals(log().match(/ (failed|snapshotFailed):.*|too many open files/i), null);
});

Deno.test("api: neither the library nor the command imports the HTTP API statically", async () => {
  for (const entry of ["mod.ts", "shell/node_process.ts"]) {
    const info = await outputOf(
      Deno.execPath(),
      "info",
      "-q",
      "--json",
      "--no-config",
      import.meta.resolve(`../../../${entry}`),
    );
    type Module = { specifier: string; dependencies?: { specifier: string; isDynamic?: boolean }[] };
    const modules: Module[] = JSON.parse(info).modules;
    assert(modules.length > 100);
    const imports = modules.filter(({ specifier }) => !specifier.includes("/kv/http/"))
      .flatMap(({ dependencies = [] }) => dependencies);
    assertEquals(imports.filter(({ specifier, isDynamic }) => !isDynamic && /\bhttp\/\w+\.ts$/.test(specifier)), []);
  }
});
