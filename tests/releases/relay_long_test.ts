/** A relayed client has the rights that it has on a direct connection, under a leader of this release or of 0.10.0. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { Clerk, type ClerkOptions, KvServer, MembersClient, realPlatform, TokensClient } from "../../mod.ts";
import { networkWith } from "../../raft/common/platform/tls_network.ts";
import { NodeClient } from "../../raft/members/shared/protocol.ts";
import { anonymousHello } from "../../raft/wire/hello.ts";
import { leaderTarget } from "../../raft/wire/relay_hello.ts";
import { TestCertificates } from "../support/certificates.ts";
import { InProcessCluster } from "../support/in_process_cluster.ts";
import { reachingOnly, relayedBy } from "../support/relays.ts";
import { type Bundle, unpackBundle } from "./bundle.ts";

const certificates = await TestCertificates.make();
const old: Bundle = await import(await unpackBundle("0.10.0", certificates.directory));
const { network, clock } = realPlatform;
/** Busy cores must not move the leader. */
const timing = { tickMs: 200 };

/** Starts n1 and n2, and makes n1 the leader. */
async function startPair(tls: ClerkOptions["tls"], Leader: typeof KvServer, Follower: typeof KvServer) {
  const cluster = new InProcessCluster(2, { tls, timing, onEvent() {} });
  await cluster.start("n1", {}, Leader);
  await cluster.start("n2", {}, Follower);
  await new MembersClient(cluster.addresses, { tls }).lead("n1");
  return cluster;
}

/** Returns which calls the client may make. */
async function rightsOf(address: string, options: Pick<ClerkOptions, "network" | "tls" | "token">): Promise<string[]> {
  await using clerk = new Clerk([address], options);
  await using tokens = new TokensClient([address], options);
  const calls = {
    // The first write decides on the connection that the others use.
    "write app/": () => clerk.put("app/k", "v"),
    write: () => clerk.put("k", "v"),
    "read app/": () => clerk.get("app/k"),
    read: () => clerk.get("k"),
    tokens: () => tokens.list(),
    members: () => new MembersClient([address], options).lead("n1"),
  };
  const allowed: string[] = [];
  for (const [name, call] of Object.entries(calls)) {
    await call().then(() => allowed.push(name), (error) => assert(/token/.test(error.message), error));
  }
  return allowed;
}

for (const [release, Leader] of [["this release", KvServer], ["0.10.0", old.KvServer]] as const) {
  for (const hasTls of [true, false]) {
    Deno.test(`relay: a client has its own rights under ${release}, ${hasTls ? "with" : "without"} TLS`, async () => {
      const nodeTls = hasTls ? certificates.of("node") : undefined;
      const tls = hasTls ? certificates.of("client") : undefined;
      await using cluster = await startPair(nodeTls, Leader, KvServer);
      const { n1: leader, n2: follower } = cluster.peers;
      const relayed = reachingOnly(network, follower);
      const everything = ["write app/", "write", "read app/", "read", "tokens", "members"];
      assertEquals(await rightsOf(follower, { tls, network: relayed }), everything, "before the first token");

      await using open = new TokensClient([leader], { tls });
      const admin = await open.add({ name: "ops", read: false, write: false, admin: true, prefix: null });
      await using tokens = new TokensClient([leader], { tls, token: admin });
      const add = (name: string, write: boolean, prefix: string | null) =>
        tokens.add({ name, read: true, write, admin: false, prefix });
      const removed = await add("removed", true, null);
      await tokens.remove("removed");
      const table: [string, Pick<ClerkOptions, "tls" | "token">, string[]][] = [
        ["no token", { tls }, []],
        ["an empty token", { tls, token: "" }, []],
        ["a read token", { tls, token: await add("reader", false, null) }, ["read app/", "read"]],
        ["a prefix token", { tls, token: await add("app", true, "app/") }, ["write app/", "read app/"]],
        ["an admin token", { tls, token: admin }, ["tokens", "members"]],
        ["a removed token", { tls, token: removed }, []],
        ["a node's certificate", { tls: nodeTls }, hasTls ? everything : []],
      ];
      await Promise.all(table.map(async ([name, options, expected]) => {
        assertEquals(await rightsOf(leader, options), expected, `${name}, direct`);
        assertEquals(await rightsOf(follower, { ...options, network: relayed }), expected, `${name}, relayed`);
      }));

      const hello = { ...anonymousHello, role: "member", targetNodeId: leaderTarget, token: admin } as const;
      const dialling = { network: networkWith(tls, network), clock, hello, timeoutMs: 5_000 };
      using node = await NodeClient.dial(follower, dialling) as NodeClient;
      assert(node.hello.nodeId.startsWith("n1#") && relayedBy(cluster.servers.get("n2")!) > 0);
      await assertRejects(() => node.request({ kind: "entries", term: 1, first: 1, last: 1 }));
    });
  }
}

Deno.test("relay: through a follower of 0.10.0, a client reads, and its writes name the leader", async () => {
  await using cluster = await startPair(undefined, KvServer, old.KvServer);
  const { n1: leader, n2: follower } = cluster.peers;
  await using clerk = new Clerk([follower], { network: reachingOnly(network, follower) });
  const message = `the leader is at ${leader}, which this client cannot reach`;
  await assertRejects(() => clerk.put("k", "v", { timeoutMs: 3_000 }), Error, message);
  assertEquals(await clerk.get("k"), "");
});
