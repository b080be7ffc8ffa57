/** Without TLS, a process on a node's port gets no token, and cannot pass a client's handshake on. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { createHash, createHmac } from "node:crypto";
import { Clerk, ClerkError, KvServer, MembersClient, TokensClient } from "../../../mod.ts";
import { decodeCbor, encodeCbor } from "../../../raft/common/encoding/cbor.ts";
import { realNetwork } from "../../../raft/common/platform/real_network.ts";
import type { Network } from "../../../raft/common/ports/network.ts";
import { frameHeaderBytes, frameOf } from "../../../raft/wire/frame.ts";
import { decodeHello, encodeHello, type Hello } from "../../../raft/wire/hello.ts";
import { leaderTarget } from "../../../raft/wire/relay_hello.ts";
import { RpcClient } from "../../../raft/wire/rpc_client.ts";
import { encodeTokenProof } from "../../../raft/wire/token_proof.ts";
import { nodeKey } from "../../support/node_key.ts";
import { reachingOnly, relayedBy, tunnelled } from "../../support/relays.ts";
import { simulatedTests } from "../../support/simulate.ts";
import type { KvCluster } from "../../support/simulated_cluster.ts";
import { slow } from "../../support/slow.ts";

const ops = { name: "ops", read: true, write: true, admin: true, prefix: null };
const binding = { nonce: "n", dialled: "127.0.0.1:7001", clusterName: "balsa" };

async function worldOf(cluster: KvCluster) {
  await cluster.client("setup").put("secret", "42");
  const { network, clock, random } = cluster.platform("app");
  const token = await new TokensClient(cluster.addresses, { network, clock, random }).add(ops);
  const leader = cluster.leader()!;
  const [follower, other] = cluster.ids.filter((id) => id !== leader);
  const [atLeader, atFollower, atOther] = [leader, follower, other].map((id) => cluster.address(id));
  /** Returns the secret, or the error's code and message. */
  const read = (address: string, route: Network, own = token) =>
    new Clerk([address], { network: route, clock, random, token: own, timeoutMs: 3_000 }).get("secret")
      .catch(({ code, message }) => `${code}: ${message}`);
  return { cluster, network, clock, token, follower, other, atLeader, atFollower, atOther, read };
}

const test = simulatedTests({
  topic: "token proof",
  nodeKey,
  // The secret of a token is really random.
  guard: false,
  limitMs: 600_000,
  around: async (cluster: KvCluster, body: (world: Awaited<ReturnType<typeof worldOf>>) => Promise<unknown>) =>
    void await body(await worldOf(cluster)),
});

/** Returns a network on which `change` replaces each frame that a client writes, given its position. */
function intercepted(network: Network, change: (frame: Uint8Array, position: number) => Uint8Array): Network {
  return {
    listen: (...all) => network.listen(...all),
    async connect(...all) {
      const socket = await network.connect(...all);
      const write = socket.write.bind(socket);
      let position = 0;
      socket.write = (frame) => write(change(frame, position++));
      return socket;
    },
  };
}

function withHello(network: Network, fields: Partial<Hello>): Network {
  return intercepted(network, (frame, position) => {
    if (position > 0) return frame;
    return encodeHello({ ...decodeHello(frame.subarray(frameHeaderBytes)).hello, ...fields });
  });
}

Deno.test("token proof: the frame is as its module describes it", () => {
  const secret = "0123456789abcdef".repeat(4);
  const hash = createHash("sha256").update(secret).digest();
  const mask = [0, 1].flatMap((
    n,
  ) => [...createHmac("sha256", hash).update(`[${n},"n","127.0.0.1:7001","balsa"]`).digest()]);
  const masked = new TextEncoder().encode(secret).map((byte, at) => byte ^ mask[at]);
  assertEquals(decodeCbor(encodeTokenProof(`ops.${secret}`, binding).subarray(frameHeaderBytes)), ["ops", masked]);
  assertEquals(decodeCbor(encodeTokenProof(secret, binding).subarray(frameHeaderBytes)), ["", masked]);
});

test("a client sends no secret, and what it sends is useless on another connection", async ({ network, token, atLeader, read }) => {
  const frames: Uint8Array[] = [];
  const recording = intercepted(network, (frame) => (frames.push(frame.slice()), frame));
  assertEquals(await read(atLeader, recording), "42");
  assert(!frames.some((frame) => String.fromCharCode(...frame).includes(token.slice(-16))));
  const replaying = intercepted(network, (frame, position) => position < 2 ? frames[position] : frame);
  assertStringIncludes(await read(atLeader, replaying), "forbidden");
});

test("a wrong token is forbidden, also through a relay, which has proved the node key", async ({ network, token, atLeader, atFollower, read }) => {
  for (const address of [atLeader, atFollower]) {
    for (const wrong of [`ops.${"0".repeat(64)}`, token.slice(0, -1), token.slice(4), "ops.", " "]) {
      assertStringIncludes(await read(address, reachingOnly(network, address), wrong), "forbidden");
    }
  }
});

test("a token works through a relay and a tunnel", async ({ cluster, network, clock, token, follower, atLeader, atFollower, read }) => {
  for (const [entry, target] of [[atFollower, atFollower], ["127.0.0.1:9", atFollower], ["127.0.0.1:9", atLeader]]) {
    const route = tunnelled(network, { [entry]: target });
    await new Clerk([entry], { network: route, clock, token, random: cluster.platform().random }).put("k", entry);
    assert(relayedBy(cluster.server(follower)) > 0);
    assertEquals(await read(entry, route), "42");
    await new MembersClient([entry], { network: route, clock, token }).lead(cluster.leader()!);
    const wrong = new MembersClient([entry], { network: route, clock, token: "ops.wrong" });
    await assertRejects(() => wrong.lead(follower), Error, "token");
  }
});

test("a process on a stopped node's port cannot pass the handshake on", async ({ cluster, network, other, atLeader, atFollower, atOther, read }) => {
  await cluster.stop(other);
  for (const target of [atLeader, atFollower]) {
    const route = tunnelled(network, { [atOther]: target });
    const refused = `dialled ${atOther}, which has the port of a node`;
    assertStringIncludes(await read(atOther, route), refused);
    assertStringIncludes(await read(atOther, withHello(route, { targetNodeId: leaderTarget })), refused);
    const asRelay = { address: "relayed for 127.0.0.1:9", nodeId: "n9#claimed", token: "." };
    assertStringIncludes(await read(atOther, withHello(route, asRelay)), refused);
    for (const dialled of [target, "127.0.0.1:9"]) {
      assertStringIncludes(await read(atOther, withHello(route, { dialled })), "forbidden");
    }
  }
});

test("a process on another loopback address cannot pass the handshake on", async ({ network, atLeader, read }) => {
  const entry = atLeader.replace("127.0.0.1", "[::1]");
  assertStringIncludes(await read(entry, tunnelled(network, { [entry]: atLeader })), "which has the port of a node");
});

test("a connection whose first frame is no proof is closed", async ({ cluster, network, clock, token, atLeader, atFollower }) => {
  for (const address of [atLeader, atFollower]) {
    for (const item of [[1, [3]], ["ops"], ["ops", new Uint8Array(5_000)]]) {
      const route = intercepted(network, (frame, position) => position === 1 ? frameOf(encodeCbor(item)) : frame);
      const client = await RpcClient.connect(route, address, { clock, token, timeoutMs: 1_000, asksForRelay: true });
      await cluster.until("the connection to close", () => !client.isOpen, 1_000);
    }
  }
});

test("a node still accepts a token that is sent", async ({ network, token, atLeader, atFollower, read }) => {
  for (const address of [atLeader, atFollower]) {
    assertEquals(await read(address, withHello(reachingOnly(network, address), { token }), ""), "42");
  }
});

simulatedTests({ topic: "token proof" })(
  "a cluster without tokens or a key relays a client that has one",
  async (cluster) => {
    await cluster.client("setup").put("k", "v");
    const address = cluster.address(cluster.ids.find((id) => id !== cluster.leader())!);
    const network = reachingOnly(cluster.platform("app").network, address);
    assertEquals(await cluster.client("app", { network, token: "old.1" }, [address]).get("k"), "v");
  },
);

slow.test("token proof: a client that may dial only by name proves its token for the IP address that it has reached", async () => {
  const dataDir = await Deno.makeTempDir();
  {
    await using server = await KvServer.start({ dataDir, listen: "127.0.0.1:0", onEvent() {} });
    await using tokens = new TokensClient([server.address]);
    const token = await tokens.add(ops);
    const byName: Network = { listen: realNetwork.listen, connect: (...all) => realNetwork.connect(...all) };
    const address = server.address.replace("127.0.0.1", "localhost");
    await using clerk = new Clerk([address], { network: byName, token });
    await clerk.put("k", "v");
    await using wrong = new Clerk([address], { network: byName, token: "ops.1" });
    assertEquals((await assertRejects(() => wrong.get("k"), ClerkError)).code, "forbidden");
  }
  await Deno.remove(dataDir, { recursive: true });
});
