/** Runs the example configurations of nginx and HAProxy in front of three nodes. */
import { assertEquals } from "@std/assert";
import { maxKeyBytes, maxValueBytes } from "../../../kv/limits.ts";
import { eventsOf } from "../../kv/http/client.ts";
import { startApiCluster, untilReady } from "../../support/api_cluster.ts";
import { startRelay } from "../../support/cutting_relay.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { lacks } from "../../support/requirements.ts";

/** nginx's main file. It compresses, as that of a distribution may, and keeps all files in its prefix directory. */
const nginxMain = `daemon off; master_process off; pid pid; error_log stderr crit; events {}
http {
  access_log off; gzip on; gzip_types text/plain;
  ${["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) => `${kind}_temp_path ${kind};`).join(" ")}
  include nginx.conf;
}`;

const proxies = {
  nginx: { file: "nginx.conf", argsOf: (dir: string) => ["-e", "stderr", "-p", dir, "-c", "main.conf"] },
  haproxy: { file: "haproxy.cfg", argsOf: (dir: string) => ["-q", "-db", "-f", `${dir}/haproxy.cfg`] },
};

/** Starts a proxy with its example configuration, and returns its address. */
async function startProxy(cleanup: AsyncDisposableStack, name: keyof typeof proxies, nodes: string[]): Promise<string> {
  const { file, argsOf } = proxies[name];
  const dir = cleanup.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const address = freeAddress();
  const example = await Deno.readTextFile(new URL(`../../../examples/${file}`, import.meta.url));
  const moved = example.replace(/127\.0\.0\.1:(?:8080|709(\d))/g, (_, node) => nodes[node - 1] ?? address);
  await Deno.writeTextFile(`${dir}/${file}`, moved);
  await Deno.writeTextFile(`${dir}/main.conf`, nginxMain);
  cleanup.use(new Deno.Command(name, { args: argsOf(dir), stdin: "null" }).spawn());
  await untilReady(address);
  return address;
}

/** Sends a request on a connection of its own, so that curl never resends it. Returns the status, ETag and body. */
async function curl(...args: string[]): Promise<{ status: number; etag: string; body: string }> {
  const format = ["-s", "-m60", "--noproxy", "*", "--path-as-is", "-w", "|%{http_code}|%header{etag}"];
  const { stdout } = await new Deno.Command("curl", { args: [...format, ...args] }).output();
  const [body = "", status, etag = ""] = new TextDecoder().decode(stdout).split("|");
  return { status: Number(status), etag, body };
}

async function assertPassesThrough(address: string): Promise<void> {
  const v1 = `http://${address}/v1`;
  const events = eventsOf(await fetch(`${v1}/watch?key=a//b`));
  assertEquals((await events.next()).value?.event, "start");
  const value = "x".repeat(maxValueBytes);
  assertEquals((await fetch(`${v1}/kv/a//b`, { method: "PUT", body: value })).status, 204);
  assertEquals((await events.next()).value?.data.value, value);
  await events.return(undefined);
  // As the key browser does it, under a name and with compression.
  const site = ["-HHost: kv.test:8080", "-HOrigin: http://kv.test:8080", "--compressed"];
  const { etag } = await curl(...site, `${v1}/kv/a//b`);
  assertEquals((await curl(...site, "-XPUT", "-d1", `-HIf-Match: ${etag}`, `${v1}/kv/a//b`)).status, 204);
  const long = encodeURIComponent("é".repeat(maxKeyBytes / 2));
  assertEquals((await curl(`${v1}/keys?prefix=${long}&from=${long}&to=${long}&cursor=${long}`)).status, 200);
}

for (const name of ["nginx", "haproxy"] as const) {
  Deno.test({
    name: `api: ${name} passes requests on unchanged, and resends only those that are safe to resend`,
    ignore: lacks(name),
    async fn() {
      await using cleanup = new AsyncDisposableStack();
      const { cluster, apis } = await startApiCluster(cleanup, { hosts: ["kv.test"] }, true);
      let losesResponse = false;
      const cuts = (direction: string, request: string): boolean => {
        const isCut = losesResponse && direction === "response" && !request.startsWith("GET /readyz");
        if (isCut) losesResponse = false;
        return isCut;
      };
      const relays: string[] = [];
      for (const api of Object.values(apis)) {
        relays.push(cleanup.use(await startRelay({ target: () => api, cuts })).address);
      }
      // nginx avoids a node for ten seconds after a failure, so each part gets a new proxy.
      const fresh = async (): Promise<string> => `http://${await startProxy(cleanup, name, relays)}/v1`;
      const withLostResponse = async (path: string, ...args: string[]): ReturnType<typeof curl> => {
        const url = await fresh() + path;
        losesResponse = true;
        const answer = await curl(url, ...args);
        assertEquals(losesResponse, false);
        return answer;
      };
      await assertPassesThrough(await startProxy(cleanup, name, relays));

      // A resent request would get 412, although it has created the key.
      const create = ["-XPUT", "-d1", "-HIf-None-Match: *"];
      assertEquals((await withLostResponse("/kv/plain", ...create)).status, 502);
      assertEquals((await withLostResponse("/kv/plain")).body, "1");
      assertEquals((await withLostResponse("/kv/keyed", ...create, "-HIdempotency-Key: a")).status, 204);
      assertEquals((await withLostResponse("/increment/n", "-XPOST", "-HIdempotency-Key: b")).body, '{"value":1}\n');

      const v1 = await fresh();
      await cluster.kill(await cluster.leader());
      await cluster.leader();
      for (const sum of [2, 3, 4, 5]) {
        assertEquals(
          (await curl("-XPOST", `-HIdempotency-Key: ${sum}`, `${v1}/increment/n`)).body,
          `{"value":${sum}}\n`,
        );
      }
    },
  });
}
