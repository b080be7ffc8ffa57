/**
 * The limits on a node's connections.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { pipeline } from "node:stream";
import { realPlatform } from "../../../../mod.ts";
import { isLoopback, parseAddress } from "../../../../raft/common/ports/network.ts";
import { diallerTerms } from "../../../../raft/wire/connection.ts";
import { dial } from "../../../../raft/wire/dial.ts";
import { anonymousHello, type ConnectionRole } from "../../../../raft/wire/hello.ts";
import { wireLimits } from "../../../../raft/wire/limits.ts";
import { until } from "../../../support/until.ts";
import { HttpConnection } from "../http_connection.ts";
import { clerkOf, statusOf, type Target } from "../target.ts";
import { stores, times, type Trial } from "../trial.ts";

async function metricOf({ leader }: Target, series: string): Promise<number> {
  const lines = (await (await fetch(`http://${leader.http}/metrics`)).text()).split("\n");
  return Number(lines.find((line) => line.startsWith(`${series} `))?.slice(series.length));
}

function connectionsOf(target: Target, role: string): Promise<number> {
  return metricOf(target, `balsa_connections{role="${role}"}`);
}

/** Fills the slots of a role with connections that only shake hands: 256 real nodes do not fit on one machine. */
async function fillReservedSlots(target: Target, role: "peer" | "member"): Promise<string> {
  await fillSlots(target, role, 256 - await connectionsOf(target, role), target.leader.listen);
  assertEquals(await connectionsOf(target, role), 256);
  return "256 idle connections; one more replaces one";
}

/** Opens `count` connections to the leader through `address`, and checks that only a further one replaces any. */
async function fillSlots(target: Target, role: ConnectionRole, count: number, address: string): Promise<void> {
  const { network, clock } = realPlatform;
  const { clusterName, clusterId, memberId } = await statusOf(target.leader);
  let closed = 0;
  const open = async (at: number): Promise<void> => {
    const peer = { clusterName, clusterId, nodeId: `extra${at}`, targetNodeId: memberId };
    const hello = { ...anonymousHello, role, ...role === "peer" && peer };
    const outcome = await dial(network, address, { hello, clock, limits: wireLimits, timeoutMs: 5_000 });
    if (outcome.kind !== "connected") throw new Error(outcome.reason);
    outcome.connection.open(diallerTerms(role === "peer" ? "peer" : "client", wireLimits), {
      frame() {},
      closed: () => closed++,
    });
  };
  await times(count, 16, open);
  const connections = await connectionsOf(target, role);
  // The metric also counts the clients on loopback, which come and go.
  if (role === "client") assert(connections >= count);
  else assertEquals(connections, 256);
  assertEquals(closed, 0);
  await open(count);
  await until("an idle connection to be closed", () => closed === 1, { timeoutMs: 5_000 });
}

/**
 * Returns a loopback address whose connections arrive at `address` from another address of this machine. No packet
 * leaves the machine.
 */
async function relayTo(address: string): Promise<string> {
  const source = Deno.networkInterfaces().find((each) => each.family === "IPv4" && !isLoopback(each.address));
  assert(source !== undefined, "this trial needs an IPv4 address besides loopback");
  const { hostname: host, port } = parseAddress(address);
  const relay = createServer((near) => {
    const far = connect({ host, port, localAddress: source.address });
    pipeline(near, far, near, () => {});
  });
  await once(relay.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${(relay.address() as AddressInfo).port}`;
}

export const connectionTrials: readonly Trial[] = [{
  name: "connections/clients",
  row: "Clients",
  layers: stores,
  ownCluster: {},
  async run(target) {
    const open = async (at: number) => {
      const clerk = clerkOf(target);
      await clerk.put(`client/${at}`, "v");
      return clerk;
    };
    const clerks = await times(4_096 - await connectionsOf(target, "client"), 32, open);
    // All at once would stall this process, whose Clerks would then suspect the leader and dial every node.
    await times(3 * clerks.length, 256, async (at) => await clerks[at % clerks.length]?.put(`client/${at}`, "v"));
    await times(8, 1, open);
    assertEquals(await connectionsOf(target, "client"), 4_096);
    assert(await metricOf(target, "balsa_connections_displaced_total") > 0);
    return "4,096 clients write, 256 at a time; further ones replace idle ones";
  },
}, {
  name: "connections/one-address",
  row: "Clients from one address, except loopback",
  layers: stores,
  async run(target) {
    await fillSlots(target, "client", 3_072, await relayTo(target.leader.listen));
    return "3,072 idle connections from one address; one more replaces one";
  },
}, {
  name: "connections/members",
  row: "Members",
  layers: stores,
  run: (target) => fillReservedSlots(target, "peer"),
}, {
  name: "connections/commands",
  row: "The `balsa member` and `balsa leader` commands",
  layers: stores,
  run: (target) => fillReservedSlots(target, "member"),
}, {
  name: "connections/monitoring",
  row: "The `--http` port",
  layers: stores,
  async run({ leader }) {
    const connections = await times(512, 16, async () => {
      const connection = await HttpConnection.open(leader.http);
      assertEquals(await connection.request("GET /livez"), 200);
      return connection;
    });
    using extra = await HttpConnection.open(leader.http);
    assertEquals(await extra.request("GET /livez"), "closed");
    await Promise.all(connections.map(async (connection) => {
      for (let round = 0; round < 3; round++) assertEquals(await connection.request("GET /metrics"), 200);
    }));
    return "512 connections get /metrics at once, three times";
  },
}];
