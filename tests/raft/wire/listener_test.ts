/** Admission of connections: connection limits and hello checks, on a scripted network. */
import { assert, assertEquals } from "@std/assert";
import { currentVersion, minWireVersion } from "../../../raft/core/version.ts";
import { NodeMetrics } from "../../../raft/common/monitoring/metrics.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import type { Connection } from "../../../raft/wire/connection.ts";
import {
  anonymousHello,
  decodeHelloReply,
  encodeHello,
  type Hello,
  type HelloReply,
} from "../../../raft/wire/hello.ts";
import { WireListener, type WireListenerOptions } from "../../../raft/wire/listener.ts";
import { microtasks, ScriptedNetwork, type ScriptedSocket } from "./scripted_network.ts";

/** An arbitrary frame that is not a ping. */
const frame = encodeHello(anonymousHello);

const ignoreAll = { frame: () => {}, closed: () => {} };

const peer: Hello = { ...anonymousHello, clusterName: "c", role: "peer", nodeId: "n2#b", targetNodeId: "n1#a" };

/** A listener on a scripted network. */
interface ScriptedListener {
  readonly listener: WireListener;
  /** Connects from an address. */
  connectFrom(from: string): ScriptedSocket;
  /** Connects, sends a hello, and returns the reply. */
  greet(hello: Partial<Hello>, from?: string): { readonly socket: ScriptedSocket; readonly reply: HelloReply };
}

async function listenScripted(options: Partial<WireListenerOptions> = {}): Promise<ScriptedListener> {
  const network = new ScriptedNetwork();
  const listener = await WireListener.listen(network, "n1:1", {
    clusterName: "c",
    nodeId: "n1#a",
    clock: new ManualClock(),
    onPeer: (accepted) => accepted.start(ignoreAll),
    onClient: (accepted) => accepted.start(ignoreAll),
    ...options,
  });
  const greet: ScriptedListener["greet"] = (hello, from = "127.0.0.1:9") => {
    const socket = network.dial(from);
    socket.receive(encodeHello({ ...anonymousHello, ...hello }));
    const answer = decodeHelloReply(socket.written[0]?.subarray(4) ?? new Uint8Array(0));
    assert(answer.kind === "ok" && socket.written.length === 1);
    return { socket, reply: answer.hello };
  };
  return { listener, connectFrom: (from) => network.dial(from), greet };
}

/** The reason that the listener gives when it closes a connection to make room for a new one. */
const displaced = "it was idle, and a new connection needed its slot";

Deno.test("listener: at the limit, a new client replaces the longest-idle client that has no request in flight", async () => {
  const busy = new Set<Connection>();
  const metrics = new NodeMetrics();
  const { listener, greet } = await listenScripted({
    limits: { maxConnections: 3 },
    metrics,
    onClient: (accepted) => accepted.start(ignoreAll, () => busy.has(accepted.connection)),
    addresses: () => [],
  });
  const clients = [1, 2, 3].map(() => greet({}).socket);
  const [first, second, third] = clients;
  first?.receive(frame);
  assertEquals(greet({}).reply.errorCode, "");
  assertEquals(clients.map(({ closeReason }) => closeReason), [null, displaced, null]);
  assertEquals([second?.isFlushed, listener.connectionCount], [false, 3]);
  third?.receive(frame);
  first?.receive(frame);
  greet({});
  greet({});
  assertEquals([first?.closeReason, third?.closeReason], [null, displaced]);
  assertEquals(metrics.instruments.displacedClients.value, 3);
});

Deno.test("listener: if all clients have requests in flight, a new client is refused with a reason", async () => {
  const { greet } = await listenScripted({
    limits: { maxConnections: 2 },
    onClient: (accepted) => accepted.start(ignoreAll, () => true),
  });
  greet({});
  const last = greet({}).socket;
  const { reply, socket } = greet({});
  assertEquals(
    [reply.errorCode, reply.message],
    [
      "tooManyConnections",
      "the node has reached the limit of 2 client connections: all are in use; raise the node's --max-connections",
    ],
  );
  assertEquals([socket.closeReason, socket.isFlushed], [reply.message, true]);
  last.hangUp();
  await microtasks();
  assertEquals(greet({}).reply.errorCode, "");
});

Deno.test("listener: members and operators have reserved slots, and a connection that sends no hello can be displaced", async () => {
  const { connectFrom, greet } = await listenScripted({
    limits: { maxConnections: 2, reservedConnections: 1 },
    onMember: (accepted) => accepted.start(ignoreAll),
    onClient: (accepted) => accepted.start(ignoreAll, () => true),
  });
  const silent = ["127.0.0.1:1", "127.0.0.1:2"].map(connectFrom);
  const clients = [greet({}), greet({}), greet({})];
  assertEquals(clients.map(({ reply }) => reply.errorCode), ["", "", "tooManyConnections"]);
  assertEquals([greet(peer), greet({ role: "member" })].map(({ reply }) => reply.errorCode), ["", ""]);
  assertEquals(silent.map(({ closeReason }) => closeReason), [displaced, null]);
});

Deno.test("listener: a remote host that reaches the per-address limit displaces only its own connections", async () => {
  const { listener, connectFrom } = await listenScripted({ limits: { addressShare: 0.4, maxConnections: 5 } });
  const sockets = ["10.0.0.1:1", "10.0.0.1:2", "10.0.0.2:1", "127.0.0.1:1", "10.0.0.1:3"].map(connectFrom);
  assertEquals(sockets.map(({ closeReason }) => closeReason), [displaced, null, null, null, null]);
  const local = ["127.0.0.1:2", "127.0.0.1:3"].map(connectFrom);
  assertEquals([...sockets.slice(1), ...local].filter(({ closeReason }) => closeReason === null).length, 5);
  listener.close();
  await microtasks();
  assertEquals(listener.connectionCount, 0);
  assertEquals(connectFrom("10.0.0.9:1").closeReason, "the node is stopping");
});

Deno.test("listener: the per-address limit scales with the connection limit, and each refusal names the limit that was hit", async () => {
  const events: string[] = [];
  const { greet } = await listenScripted({
    limits: { maxConnections: 400, reservedConnections: 1 },
    isLimitLowered: true,
    onPeer: (accepted) => accepted.start(ignoreAll, () => true),
    onClient: (accepted) => accepted.start(ignoreAll, () => true),
    emit: (event, message) => void (event === "connectionsFull" && events.push(message)),
  });
  const refusalAfter = (count: number, hello: Partial<Hello>, from: string): string => {
    for (let at = 0; at < count; at++) assertEquals(greet(hello, from).reply.message, "");
    return greet(hello, from).reply.message;
  };
  const raise = "all are in use; raise the node's limit on open files (ulimit -n)";
  const limits = [
    `the limit of 300 client connections from one address (10.0.0.1): ${raise}`,
    `the limit of 400 client connections: ${raise}`,
    "the limit of 1 peer connections: all are in use",
  ];
  assertEquals(
    [refusalAfter(300, {}, "10.0.0.1:9"), refusalAfter(100, {}, "10.0.0.2:9"), refusalAfter(1, peer, "10.0.0.1:9")],
    limits.map((limit) => `the node has reached ${limit}`),
  );
  assertEquals(events, limits.map((limit) => `Reached ${limit}`));
});

Deno.test("listener: connections without a hello are limited to the free client slots plus a few spare slots", async () => {
  const { connectFrom, greet } = await listenScripted({ limits: { maxConnections: 10, extraConnections: 8 } });
  for (let count = 0; count < 9; count++) greet({});
  const silent = Array.from({ length: 10 }, () => connectFrom("127.0.0.1:9"));
  assertEquals(silent.filter(({ closeReason }) => closeReason === null).length, 3);
  assertEquals(greet(peer).reply.errorCode, "");
});

Deno.test("listener: a hello must match the node's cluster name and member id", async () => {
  const { greet } = await listenScripted();
  const refusals: readonly (readonly [hello: Partial<Hello>, errorCode: string, message: string])[] = [
    [{ ...peer, clusterName: "d" }, "wrongCluster", 'this is cluster "c", not "d"'],
    [{ clusterName: "d" }, "wrongCluster", 'this is cluster "c", not "d"'],
    [{ ...peer, targetNodeId: "n1" }, "wrongNode", "this is node n1#a, not n1"],
    [{ ...peer, targetNodeId: "n1#b" }, "wrongNode", "this is node n1#a, not n1#b"],
    [{ role: "member", targetNodeId: "n1#b" }, "wrongNode", "this is node n1#a, not n1#b"],
  ];
  for (const [hello, errorCode, message] of refusals) {
    const { socket, reply } = greet(hello);
    assertEquals(reply, {
      version: currentVersion,
      clusterName: "c",
      nodeId: "n1#a",
      errorCode,
      message,
      clusterId: "",
      addresses: [],
    });
    assertEquals([socket.closeReason, socket.isFlushed], [message, true]);
  }
  assertEquals([greet(peer), greet({})].map(({ reply }) => reply.errorCode), ["", ""]);
});

Deno.test("listener: an unauthorized hello is refused with a reason, and reaches no handler", async () => {
  const heard: string[] = [];
  const { greet } = await listenScripted({
    authorize: ({ run }) => run === 1 ? { errorCode: "runsTwice", message: "n2 runs twice" } : null,
    onPeer: (accepted, { run }) => {
      heard.push(`peer ${run}`);
      accepted.start(ignoreAll);
    },
    onMember: (accepted, { run }) => {
      heard.push(`member ${run}`);
      accepted.start(ignoreAll);
    },
    onClient: (accepted) => {
      heard.push("client");
      accepted.start(ignoreAll);
    },
  });
  const hellos = [peer, { ...peer, role: "member" }, {}] as const;
  for (const hello of hellos) {
    const { socket, reply } = greet({ ...hello, run: 1 });
    assertEquals([reply.errorCode, reply.message], ["runsTwice", "n2 runs twice"]);
    assertEquals([socket.closeReason, socket.isFlushed], ["n2 runs twice", true]);
  }
  assertEquals(
    greet({ ...peer, targetNodeId: "n1#b", run: 1 }).reply.errorCode,
    "runsTwice",
    "authorization precedes the check of the target",
  );
  assertEquals(greet({ ...peer, clusterName: "d", run: 1 }).reply.errorCode, "wrongCluster");
  assertEquals(heard, []);
  for (const hello of hellos) assertEquals(greet({ ...hello, run: 2 }).socket.closeReason, null);
  assertEquals(heard, ["peer 2", "member 2", "client"]);
});

Deno.test("listener: every reply has the current cluster id, and only clients receive the members' addresses", async () => {
  let clusterId = "";
  const { greet } = await listenScripted({
    clusterId: () => clusterId,
    addresses: () => clusterId === "" ? [] : ["a:1", "b:2"],
    authorize: ({ run }) => run === 1 ? { errorCode: "repairing", message: "wait" } : null,
    onMember: (accepted) => accepted.start(ignoreAll),
  });
  assertEquals([greet({}).reply.clusterId, greet({}).reply.addresses], ["", []]);
  clusterId = "7f";
  const replies = [{}, peer, { role: "member" }, { run: 1 }] as const;
  assertEquals(replies.map((hello) => greet(hello).reply).map(({ clusterId, addresses }) => [clusterId, addresses]), [
    ["7f", ["a:1", "b:2"]],
    ["7f", []],
    ["7f", []],
    ["7f", []],
  ]);
});

Deno.test("listener: a member connection is closed if the node has no handler for it", async () => {
  const { greet } = await listenScripted();
  assertEquals(greet({ role: "member" }).socket.closeReason, "this server serves no member connections");
});

Deno.test("listener: a client or peer that announces an older version is refused with the reason and the next step", async () => {
  const { listener, greet } = await listenScripted();
  const version = minWireVersion - 1;
  for (const hello of [{}, peer]) {
    const { errorCode, message } = greet({ ...hello, version }).reply;
    assertEquals(
      [errorCode, message],
      [
        "version",
        `it speaks version ${version} of Balsa's protocol, but this node requires ${minWireVersion} or later; ` +
        "stop all nodes and clients and upgrade them at once, or upgrade to release 0.17.0 first",
      ],
    );
  }
  listener.close();
});
