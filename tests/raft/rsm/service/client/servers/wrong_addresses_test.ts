/** Clients whose addresses are malformed, or belong to an HTTP server. */
import { assertEquals, assertMatch, assertRejects } from "@std/assert";
import { Clerk, ClerkError, KvServer, MembersClient, MembersError, ShardClerk } from "../../../../../../mod.ts";
import { WrongAddresses } from "../../../../../../raft/rsm/service/client/servers/wrong_addresses.ts";
import type { HelloReply } from "../../../../../../raft/wire/hello.ts";
import { RpcConnectError } from "../../../../../../raft/wire/rpc_client.ts";
import { captureWarnings } from "../../../../../support/warnings.ts";
import { portlessAddress } from "../../../../../../raft/server/single_node.ts";
import { inWorld } from "../../../../../kv/shards/in_world.ts";

const single = { id: "n1", listen: "127.0.0.1:0", peers: { n1: "127.0.0.1:0" } };

function serveHttp(): Deno.HttpServer<Deno.NetAddr> {
  return Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, () => new Response());
}

Deno.test("a call fails with the cause, not with a timeout, if all addresses are wrong", async () => {
  await using http = serveHttp();
  const api = `127.0.0.1:${http.addr.port}`;
  for (
    const [addresses, cause] of [
      [["http://127.0.0.1:7001"], /it is a URL/],
      [["127.0.0.1"], /it has no port/],
      [[portlessAddress], /without `listen` has no port; use server\.clerk\(\)/],
      [["127.0.0.1:1,127.0.0.1:2"], /it is a list/],
      [[api], /speaks HTTP; give the node's --listen port/],
      [["127.0.0.1", api, api], /it has no port; .* speaks HTTP/],
    ] as const
  ) {
    for (const Client of [Clerk, ShardClerk]) {
      await using clerk = new Client(addresses, { timeoutMs: Infinity });
      const status = () => clerk.status(addresses[0], { timeoutMs: 60_000 });
      const calls = [() => clerk.put("a", "1"), () => clerk.get("a"), () => clerk.watch({ key: "a" }).started];
      for (const call of addresses.length === 1 ? [...calls, status] : calls) {
        const { code, message } = await assertRejects(call, ClerkError);
        assertEquals(code, "invalid", message);
        assertMatch(message, cause);
      }
    }
    const members = new MembersClient(addresses, { timeoutMs: Infinity });
    assertMatch((await assertRejects(() => members.list(), MembersError)).message, cause);
  }
});

Deno.test("a client with one right address works, and warns once about each wrong one", async () => {
  await using cleanup = new AsyncDisposableStack();
  const dataDir = cleanup.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const server = cleanup.use(await KvServer.start({ ...single, dataDir, onEvent() {} }));
  const api = `127.0.0.1:${cleanup.use(serveHttp()).addr.port}`;
  using warnings = captureWarnings();
  for (const value of ["1", "2"]) {
    await using clerk = new Clerk([api, server.address, "no-port"], { random: { next: () => 0 }, timeoutMs: 60_000 });
    await clerk.put("a", value);
  }
  assertEquals(warnings.lines.map((line) => /speaks HTTP|has no port/.exec(line)?.[0]), ["speaks HTTP", "has no port"]);
});

Deno.test("a ShardClerk warns about a wrong controller address, and about nothing else", () =>
  inWorld({ groups: [1], servers: 3 }, async (world) => {
    using warnings = captureWarnings();
    await world.controller().join(world.groups(1));
    const clerk = world.clerk(Infinity, [...world.controllers, "controller"]);
    for (const key of "abcdefgh") await clerk.put(key, "1");
    assertEquals(warnings.lines.map((line) => /"[^"]*"/.exec(line)?.[0]), ['"controller"']);
  }));

Deno.test("an address whose foreign node has stopped is not wrong, because the right node may start there", () => {
  const wrong = new WrongAddresses(["a:1", "b:1"]);
  const foreign = new RpcConnectError("unreachable", "foreign", false, { clusterId: "other" } as HelloReply);
  const down = new RpcConnectError("unreachable", "down");
  const dials = [["a:1", foreign], ["a:1", down], ["b:1", foreign], ["a:1", foreign]] as const;
  assertEquals(dials.map(([address, error]) => wrong.failed(address, error)), [null, null, null, "foreign"]);
});
