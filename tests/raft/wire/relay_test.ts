/** The relaying node: whom it relays, what it passes on, and what that costs it. */
import { assert, assertEquals, assertLess, assertMatch, assertRejects } from "@std/assert";
import { MembersClient } from "../../../mod.ts";
import type { Network, Socket } from "../../../raft/common/ports/network.ts";
import { NodeClient } from "../../../raft/members/shared/protocol.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { anonymousHello, decodeHelloReply, encodeHelloReply } from "../../../raft/wire/hello.ts";
import { wireLimits } from "../../../raft/wire/limits.ts";
import { callerOf, encodeRelayedReply, leaderTarget, relayedHello, relayedTo } from "../../../raft/wire/relay_hello.ts";
import { RpcClient } from "../../../raft/wire/rpc_client.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { cut, reachingOnly, relayedBy, tunnelled } from "../../support/relays.ts";
import { simulate, simulatedTests } from "../../support/simulate.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { slow } from "../../support/slow.ts";

const defaults = {
  limitMs: 600_000,
  async around(cluster: KvCluster, body: (world: ReturnType<typeof worldOf>) => Promise<unknown>) {
    await using setup = cluster.client("setup");
    await setup.put("ready", "");
    await setup.close();
    await body(worldOf(cluster));
  },
};
const test = simulatedTests(defaults);

function worldOf(cluster: KvCluster) {
  const leader = cluster.leader()!;
  const [follower, other] = cluster.ids.filter((id) => id !== leader);
  const address = cluster.address(follower);
  const { network, clock } = cluster.platform();
  const connect = (at = address, asksForRelay = true) =>
    RpcClient.connect(network, at, { clock, timeoutMs: 5_000, asksForRelay });
  const clerk = (base = network) => cluster.client("client", { network: reachingOnly(base, address) }, [address]);
  return { cluster, simulation: cluster.simulation, leader, follower, other, address, network, clock, connect, clerk };
}

test("relay: a follower connects a client to its leader, and a node without one serves the client itself", async ({ cluster, simulation, leader, follower, other, connect }) => {
  const reached = async (name: string) => {
    const { server } = await connect(cluster.address(name));
    return [server.nodeId.split("#")[0], relayedTo(server)];
  };
  assertEquals(await reached(follower), [leader, cluster.address(leader)]);
  assertEquals(await reached(leader), [leader, null]);
  // The follower has not noticed yet, and its dial fails.
  cut(simulation, follower, [leader, other], "drop");
  assertEquals(await reached(follower), [follower, null]);
  assertEquals(await reached(follower), [follower, null]);
  await cluster.until("the relay to end", () => relayedBy(cluster.server(follower)) === 0, 5_000);
});

test("relay: a connection ends when another node leads, or when the relaying node is removed", async ({ cluster, leader, follower, other, connect }) => {
  const members = new MembersClient(cluster.addresses, cluster.platform());
  const first = await connect();
  await members.lead(other);
  await cluster.until(`the relay to ${leader} to end`, () => !first.isOpen, 500);
  const second = await connect();
  assertEquals(relayedTo(second.server), cluster.address(other));
  await members.remove(follower);
  await cluster.until("the removed node's relay to end", () => !second.isOpen, 5_000);
});

test("relay: the status of an upgrade tells a member that is out of reach from one that is down", async ({ cluster, simulation, leader, other, address, network, clock }) => {
  // The tunnel to the follower begins at the other member's address.
  const entry = cluster.address(other);
  const members = new MembersClient([entry], { network: tunnelled(network, { [entry]: address }), clock });
  const reported = async () => (await members.upgradeStatus()).members.find(({ name }) => name === other);
  assertEquals(await reported(), { name: other, address: entry, version: null, isOutOfReach: true });
  cut(simulation, other, [leader], "drop");
  await simulation.sleep(2_000);
  assertEquals(await reported(), { name: other, address: entry, version: null });
});

slow(test)("relay: an idle connection stays open", { timing: { tickMs: 1_000 } }, async ({ simulation, connect }) => {
  const client = await connect();
  await simulation.sleep(3 * wireLimits.keepaliveMs);
  assert(client.isOpen);
});

test("relay: of the requests about members, only an operator's pass", async ({ cluster, leader, address, network, clock }) => {
  const dial = async (at: string, hello: object) => {
    const options = { network, clock, timeoutMs: 1_000 };
    return await NodeClient.dial(at, { ...options, hello: { ...anonymousHello, role: "member", ...hello } });
  };
  for (const request of [{ kind: "report" }, { kind: "entries", term: 1, first: 1, last: 1 }] as const) {
    const relayed = await dial(address, { targetNodeId: leaderTarget }) as NodeClient;
    assertEquals((await relayed.about()).leader, relayed.hello.nodeId);
    await assertRejects(() => relayed.request(request), Error, "closed");
    // The leader does not rely on that.
    const marked = await dial(cluster.address(leader), { address: "relayed for 10.0.0.7:1" }) as NodeClient;
    assertEquals((await marked.request(request)).kind, "refused");
  }
});

slow(test)(
  "relay: a connection takes two slots, and is closed as idle only if it is not in use",
  { maxConnections: 4 },
  async ({ cluster, simulation, follower, address, connect }) => {
    const relayed = [await connect(), await connect()];
    assertEquals(relayedBy(cluster.server(follower)), 2);
    await assertRejects(() => connect(address, false), Error, "all are in use");
    await simulation.sleep(30_000);
    relayed[0].call([3], () => {});
    await simulation.sleep(10_000);
    const direct = await connect(address, false);
    await cluster.until("the idle connection to close", () => !relayed[1].isOpen);
    // One slot is free. The second is that of the idle direct client.
    const third = await connect();
    await cluster.until("the direct connection to close", () => !direct.isOpen);
    assertEquals([relayed[0].isOpen, relayedTo(third.server) !== null], [true, true]);
  },
);

test(
  "relay: without a second slot, the node serves the client itself",
  { maxConnections: 3 },
  async ({ cluster, follower, connect }) => {
    await connect();
    assertEquals(relayedTo((await connect()).server), null);
    assertEquals(relayedBy(cluster.server(follower)), 1);
  },
);

slow(test)(
  "relay: a call's error says that the relay is at its connection limit",
  { maxConnections: 1 },
  async ({ address, clerk }) => {
    const put = () => clerk().put("k", "v", { timeoutMs: 5_000 });
    await assertRejects(put, Error, `${address} cannot relay: it is at its connection limit`);
  },
);

slow.test("relay: a call's error says that its token needs TLS between the nodes", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const peers: Record<string, string> = { n1: "10.0.0.1:7001", n2: "10.0.0.2:7001" };
    const cluster = new KvCluster(simulation, { peers, insecure: true, size: 2 });
    await Promise.all(cluster.ids.map((id) => cluster.start(id, { listen: peers[id] })));
    const { network, clock } = cluster.platform();
    await new MembersClient([peers.n1], { network, clock }).lead("n1");
    const entry = "127.0.0.1:7001";
    const options = { network: tunnelled(network, { [entry]: peers.n2 }), clock, token: "app.1", timeoutMs: 3_000 };
    const cause = `${entry} cannot relay: Cannot use a token at ${peers.n1} without TLS`;
    await assertRejects(() => cluster.client("client", options, [entry]).put("k", "v"), Error, cause);
    await assertRejects(() => new MembersClient([entry], options).list(), Error, cause);
  }, { timeoutMs: 60_000 });
});

slow(test)(
  "relay: replies that a client does not read wait at the leader",
  async ({ cluster, simulation, follower, network, clerk }) => {
    let socket: Socket | undefined;
    const connect: Network["connect"] = async (...all) => socket = await network.connect(...all);
    const client = clerk({ listen: network.listen, connect });
    const value = "v".repeat(100_000);
    await client.put("k", value);
    const before = simulation.network.bytesSent(follower, "client");
    socket?.setPaused(true);
    const reads = [];
    for (let n = 0; n < 100; n++) {
      reads.push(client.get("k"));
      await simulation.sleep(5);
    }
    await simulation.sleep(500);
    assertLess(simulation.network.bytesSent(follower, "client") - before, 2_000_000);
    socket?.setPaused(false);
    assertEquals(new Set(await Promise.all(reads)), new Set([value]));
    assertEquals(relayedBy(cluster.server(follower)), 1);
  },
);

slow(test)("relay: a value that exceeds the relay's buffers passes in both directions", async ({ clerk }) => {
  const client = clerk();
  const value = "v".repeat(1_000_000);
  await client.put("k", value);
  assert(await client.get("k") === value);
});

Deno.test("relay: the audit log names the client and the relaying node", () => {
  const lines: string[] = [];
  const onEvent = ({ event, message }: { event: string; message: string }) => event === "audit" && lines.push(message);
  return simulate({ ...defaults, onEvent }, async ({ follower, clerk }) => {
    await clerk().deletePrefix("users/");
    assertMatch(lines.join(), new RegExp(`^no token from client\\S* \\(relayed by ${follower}\\S*\\) at index`));
  });
});

Deno.test("relay: the leader takes a client for a node only if it is one", () => {
  const callerAtLeader = (isOnlyClient: boolean | undefined, hello: object) => {
    const client = { isOnlyClient, remoteAddress: "10.0.0.7:1" };
    const relay = { isOnlyClient: isOnlyClient === undefined ? undefined : false, remoteAddress: "10.0.0.2:1" };
    const { isNode, token } = callerOf(relayedHello({ ...anonymousHello, ...hello }, client, "n1#1"), relay);
    return [isNode, token];
  };
  assertEquals(callerAtLeader(true, {}), [false, ""]);
  assertEquals(callerAtLeader(true, { token: "" }), [false, ""]);
  assertEquals(callerAtLeader(true, { token: "app.1" }), [false, "app.1"]);
  assertEquals(callerAtLeader(false, {}), [true, ""]);
  assertEquals(callerAtLeader(undefined, {}), [false, ""]);
  assertEquals(callerAtLeader(undefined, { nodeId: "n2#1" }), [true, ""]);
  assertEquals(callerAtLeader(undefined, { nodeId: "n2#1", role: "member" }), [false, ""]);
});

Deno.test("relay: a client cannot choose its address in the audit log", () => {
  const addressOf = (isOnlyClient: boolean, claim: string) =>
    callerOf({ ...anonymousHello, address: `relayed for ${claim}` }, { isOnlyClient, remoteAddress: "real:1" }).address;
  assertEquals(addressOf(true, "other:1"), "real:1");
  assertEquals(addressOf(false, "other:1"), "other:1");
  assertEquals(addressOf(false, "other:1\naudit: forged"), "an unknown address");
});

Deno.test("relay: a reply that is full of members still fits into its frame", () => {
  const addresses = Array.from({ length: 8 }, (_, at) => `${at}`.repeat(500));
  const reply = {
    version: currentVersion,
    clusterName: "b",
    nodeId: "n1",
    errorCode: "",
    message: "",
    clusterId: "c",
    addresses,
  };
  assertLess(encodeHelloReply(reply).length, wireLimits.maxHelloFrameBytes);
  const frame = encodeRelayedReply(reply, addresses[0]);
  assertLess(frame.length, wireLimits.maxHelloFrameBytes);
  const decoded = decodeHelloReply(frame.subarray(4));
  assertEquals(decoded.kind === "ok" && relayedTo(decoded.hello), addresses[0]);
});
