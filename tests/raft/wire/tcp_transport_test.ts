/** Messages between nodes over live sockets. */
import { assert, assertEquals } from "@std/assert";
import { currentVersion } from "../../../raft/core/version.ts";
import type { PeerMessage } from "../../../raft/core/message.ts";
import { type Clock, realClock, realRandom } from "../../../raft/common/ports/clock.ts";
import { DenoNetwork } from "../../../raft/common/platform/real_network.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { anonymousHello, encodeHello, type Hello, type HelloReply } from "../../../raft/wire/hello.ts";
import { type WireLimits, wireLimits } from "../../../raft/wire/limits.ts";
import { WireListener } from "../../../raft/wire/listener.ts";
import { encodeMessageFrame } from "../../../raft/wire/message_codec.ts";
import { TcpTransport } from "../../../raft/wire/tcp_transport.ts";
import { readToEnd } from "./echo_server.ts";
import { encodeFrame } from "./encode_frame.ts";
import { until } from "../../support/until.ts";
import { freeAddress } from "../../support/free_ports.ts";

/** Options of a {@link TalkingNode}. */
interface TalkingNodeOptions {
  /** The node's clock. The default is the real clock. */
  readonly clock?: Clock;
  /** Limits that differ from the defaults. */
  readonly limits?: Partial<WireLimits>;
  /** Distinguishes processes with the same member id. The default is 0. */
  readonly run?: number;
}

/**
 * A member that consists only of a transport. It dials a peer's configured address first, and then the address that the
 * peer announced in its hello (its handshake frame).
 */
class TalkingNode implements AsyncDisposable {
  readonly transport: TcpTransport;
  readonly received: PeerMessage[] = [];
  readonly problems: string[] = [];
  /** The refusals received, each with the dialled member and address. */
  readonly refusals: (readonly [peerId: string, address: string, reply: HelloReply])[] = [];
  /** The members that the transport has reported dead. */
  readonly gone: string[] = [];
  /** The configured addresses of other members. */
  readonly addresses = new Map<string, string>();
  readonly id: string;
  readonly #clock: Clock;
  #listener: WireListener | null = null;

  constructor(id: string, { clock = realClock, limits = {}, run = 0 }: TalkingNodeOptions = {}) {
    this.id = id;
    this.#clock = clock;
    this.transport = new TcpTransport({
      id,
      hello: (targetNodeId) => helloOf({ nodeId: id, targetNodeId, run, address: this.address }),
      addressesOf: (peerId, announced) =>
        [...new Set([this.addresses.get(peerId) ?? "", announced])].filter((address) => address !== ""),
      network: new DenoNetwork(),
      clock,
      random: realRandom,
      limits,
      emit: (_event, message) => this.problems.push(message),
      onRefused: (...refusal) => this.refusals.push(refusal),
    });
    this.transport.start((message) => this.received.push(message), (peer) => this.gone.push(peer));
  }

  /** The listening address, or "" until {@link listen} is called. */
  get address(): string {
    return this.#listener?.address ?? "";
  }

  /** Opens the port. */
  async listen(address = freeAddress()): Promise<string> {
    this.#listener = await WireListener.listen(new DenoNetwork(), address, {
      clusterName: "balsa",
      nodeId: this.id,
      clock: this.#clock,
      onPeer: (connection, hello) => this.transport.accept(connection, hello),
      onClient: ({ connection }) => connection.close("no clients here"),
    });
    return this.#listener.address;
  }

  /** Closes the port and the inbound connections. Outbound connections stay open. */
  stopListening(): void {
    this.#listener?.close();
  }

  /** Sends a message with the given term. */
  say(to: string, term: number): void {
    this.transport.send({ type: "TimeoutNow", from: this.id, to, term });
  }

  /** The terms of the messages that have arrived. */
  get terms(): number[] {
    return this.received.map(({ term }) => term);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#listener?.close();
    await this.transport[Symbol.asyncDispose]();
    await until(() => (this.#listener?.connectionCount ?? 0) === 0);
  }
}

/** The hello of a member of the cluster "balsa". */
function helloOf(hello: Partial<Hello>): Hello {
  return { ...anonymousHello, clusterName: "balsa", role: "peer", ...hello };
}

/** Starts two nodes that know each other's addresses. */
async function pair(): Promise<{ a: TalkingNode; b: TalkingNode; addressOfB: string }> {
  const a = new TalkingNode("a");
  const b = new TalkingNode("b");
  const addressOfB = await b.listen();
  b.addresses.set("a", await a.listen());
  a.addresses.set("b", addressOfB);
  return { a, b, addressOfB };
}

Deno.test("tcp transport: messages arrive unchanged and in order, in both directions", async () => {
  const { a, b } = await pair();
  await using _a = a;
  await using _b = b;
  for (let term = 1; term <= 1_000; term++) {
    a.say("b", term);
    b.say("a", term);
  }
  await until(() => a.received.length === 1_000 && b.received.length === 1_000);
  assertEquals(b.terms, Array.from({ length: 1_000 }, (_, at) => at + 1));
  const data = new Uint8Array(900_000).fill(7);
  const large: PeerMessage = {
    type: "AppendEntries",
    from: "a",
    to: "b",
    term: 1_000,
    prevLog: { index: 0, term: 0 },
    entries: [1, 2, 3].map((index) => ({ kind: "command", index, term: 9, clusterTimeMs: 5, data })),
    leaderCommit: 0,
    readRound: 1,
    usesLease: false,
  };
  b.received.length = 0;
  a.transport.send(large);
  a.say("b", 1_000);
  await until(() => b.received.length === 2);
  assertEquals(b.received.find(({ type }) => type === "AppendEntries"), large);
});

Deno.test("tcp transport: entries received in one chunk are not overwritten by the next chunk", async () => {
  const { a, b } = await pair();
  await using _a = a;
  await using _b = b;
  for (let index = 1; index <= 200; index++) {
    a.transport.send({
      type: "AppendEntries",
      from: "a",
      to: "b",
      term: 1,
      prevLog: { index: index - 1, term: 1 },
      entries: [{ kind: "command", index, term: 1, clusterTimeMs: 0, data: new Uint8Array(3_000).fill(index) }],
      leaderCommit: 0,
      readRound: 0,
      usesLease: false,
    });
    if (index % 7 === 0) await until(() => b.received.length >= index - 3);
  }
  await until(() => b.received.length === 200);
  for (const message of b.received) {
    assert(message.type === "AppendEntries" && message.entries[0]?.kind === "command");
    const { index, data } = message.entries[0];
    assert(data.every((byte) => byte === index), `entry ${index} is damaged`);
  }
});

Deno.test("tcp transport: a message to a member without a known address is dropped", async () => {
  const { a, b } = await pair();
  await using _a = a;
  await using _b = b;
  a.say("c", 1);
  assertEquals(a.transport.reachedAt("c"), null);
  a.say("b", 2);
  await until(() => b.received.length === 1);
  assertEquals([b.terms, a.problems], [[2], []]);
});

Deno.test("tcp transport: reconnects to a peer that restarts on the same port", async () => {
  const { a, b, addressOfB } = await pair();
  await using _a = a;
  a.say("b", 1);
  await until(() => b.received.length === 1);
  assertEquals(a.transport.reachedAt("b"), addressOfB);
  await b[Symbol.asyncDispose]();
  await until(() => a.transport.reachedAt("b") === null);

  await using again = new TalkingNode("b");
  await again.listen(addressOfB);
  let term = 1;
  await until(() => {
    a.say("b", ++term);
    return again.received.length > 0;
  });
  assertEquals(a.transport.reachedAt("b"), addressOfB);
});

/** Opens a raw connection to a node, and completes the handshake as peer "a". */
async function connectAsA(address: string): Promise<Deno.TcpConn> {
  const raw = await Deno.connect({ hostname: "127.0.0.1", port: Number(address.split(":")[1]) });
  await raw.write(encodeHello(helloOf({ nodeId: "a", targetNodeId: "b" })));
  const reply = new Uint8Array(200);
  assert((await raw.read(reply) ?? 0) > 0);
  return raw;
}

Deno.test("tcp transport: a wrong sender, wrong receiver or invalid frame closes only the offending connection", async () => {
  const { a, b, addressOfB } = await pair();
  await using _a = a;
  await using _b = b;
  const invalidFrames = [
    encodeMessageFrame({ type: "TimeoutNow", from: "c", to: "b", term: 7 }),
    encodeMessageFrame({ type: "TimeoutNow", from: "a", to: "c", term: 7 }),
    encodeFrame(Uint8Array.of(0xf6)),
    Uint8Array.fromHex("00000000"),
  ];
  for (const frame of invalidFrames) {
    const raw = await connectAsA(addressOfB);
    await raw.write(frame);
    assertEquals(await readToEnd(raw), new Uint8Array(0));
    raw.close();
  }
  assertEquals(b.terms, []);
  a.say("b", 8);
  await until(() => b.received.length === 1);
  assertEquals(b.terms, [8]);
});

Deno.test("tcp transport: a newer connection from a peer replaces the older one", async () => {
  const { a, b, addressOfB } = await pair();
  await using _a = a;
  await using _b = b;
  const older = await connectAsA(addressOfB);
  const newer = await connectAsA(addressOfB);
  assertEquals(await readToEnd(older), new Uint8Array(0));
  await newer.write(encodeMessageFrame({ type: "TimeoutNow", from: "a", to: "b", term: 5 }));
  await until(() => b.received.length === 1);
  assertEquals(b.problems, [], "closing the older connection is not reported");
  for (const raw of [older, newer]) raw.close();
});

Deno.test("tcp transport: replies to an unknown member go to the address in its hello", async () => {
  await using a = new TalkingNode("a");
  await using b = new TalkingNode("b");
  const addressOfB = await b.listen();
  b.addresses.set("a", await a.listen());
  a.say("b", 1);
  assertEquals(a.transport.connected("b"), undefined);
  b.say("a", 2);
  await until(() => a.received.length === 1);
  assertEquals(a.transport.connected("b")?.hello, helloOf({ nodeId: "b", targetNodeId: "a", address: addressOfB }));
  a.say("b", 3);
  await until(() => b.received.length === 1);
  assertEquals([b.terms, a.transport.reachedAt("b")], [[3], addressOfB]);
});

Deno.test("tcp transport: when a member announces a new address, replies go to that address", async () => {
  await using a = new TalkingNode("a");
  await using b = new TalkingNode("b");
  a.addresses.set("b", freeAddress());
  a.say("b", 1);
  await until(() => a.problems.length === 1);
  b.addresses.set("a", await a.listen());
  const addressOfB = await b.listen();
  b.say("a", 2);
  await until(() => a.received.length === 1);
  await until(() => {
    a.say("b", 3);
    return b.received.length > 0;
  });
  assertEquals(a.transport.reachedAt("b"), addressOfB);
});

Deno.test("tcp transport: refresh() drops only the links whose address has changed", async () => {
  const { a, b, addressOfB } = await pair();
  await using _a = a;
  await using _b = b;
  a.say("b", 1);
  await until(() => b.received.length === 1);
  a.transport.refresh(["a", "b"]);
  assertEquals(a.transport.reachedAt("b"), addressOfB);
  await using moved = new TalkingNode("b");
  a.addresses.set("b", await moved.listen());
  assertEquals(a.transport.reachedAt("b"), addressOfB);
  a.transport.refresh(["a", "b"]);
  assertEquals(a.transport.reachedAt("b"), null);
  await until(() => b.problems.length === 1);
  assert(b.problems[0]?.startsWith("Lost the connection from a"));
  a.say("b", 2);
  await until(() => moved.received.length === 1);
  assertEquals([b.terms, moved.terms], [[1], [2]]);
});

Deno.test("tcp transport: refresh() drops the link to a former member once that member has disconnected", async () => {
  const { a, b, addressOfB } = await pair();
  await using _a = a;
  await using _b = b;
  a.say("b", 1);
  b.say("a", 2);
  await until(() => a.received.length === 1 && b.received.length === 1);
  a.transport.refresh(["a"]);
  assertEquals(a.transport.reachedAt("b"), addressOfB, "the former member must be able to learn that it was removed");
  b.addresses.set("a", freeAddress());
  b.transport.refresh(["a"]);
  await until(() => a.transport.connected("b") === undefined);
  a.transport.refresh(["a"]);
  assertEquals(a.transport.reachedAt("b"), null);
});

Deno.test("tcp transport: records when a member was last heard from", async () => {
  const clock = new ManualClock();
  const startMs = clock.monotonicMs();
  await using a = new TalkingNode("a", { clock });
  await using b = new TalkingNode("b");
  b.addresses.set("a", await a.listen());
  clock.advanceNow(100);
  b.say("a", 1);
  await until(() => a.received.length === 1);
  clock.advanceNow(100);
  assertEquals(a.transport.connected("b")?.heardMs, startMs + 100);
  b.say("a", 2);
  await until(() => a.received.length === 2);
  assertEquals(a.transport.connected("b")?.heardMs, startMs + 200);
});

Deno.test("tcp transport: reports when a different node answers at a member's address", async () => {
  await using a = new TalkingNode("a");
  await using foreignNode = new TalkingNode("b#new");
  const address = await foreignNode.listen();
  a.addresses.set("b#old", address);
  a.say("b#old", 1);
  await until(() => a.refusals.length === 1);
  assertEquals(a.refusals, [["b#old", address, {
    version: currentVersion,
    clusterName: "balsa",
    nodeId: "b#new",
    errorCode: "wrongNode",
    message: "this is node b#new, not b#old",
    clusterId: "",
    addresses: [],
  }]]);
  assertEquals([foreignNode.terms, a.transport.reachedAt("b#old")], [[], null]);
});

Deno.test("tcp transport: a peer that connects is dialled immediately, however long the backoff", async () => {
  const pauseMs = 3_600_000;
  await using a = new TalkingNode("a", { limits: { minReconnectMs: pauseMs, maxReconnectMs: pauseMs } });
  await using b = new TalkingNode("b");
  b.addresses.set("a", await a.listen());
  const addressOfB = freeAddress();
  a.addresses.set("b", addressOfB);
  a.say("b", 1);
  await until(() => a.problems.length > 0);
  await b.listen(addressOfB);
  b.say("a", 2);
  await until(() => a.received.length === 1);
  await until(() => a.transport.reachedAt("b") === addressOfB);
  a.say("b", 3);
  await until(() => b.received.length === 1);
  assertEquals(b.terms, [3]);
});

Deno.test("tcp transport: a disposed transport neither sends nor receives", async () => {
  const { a, b } = await pair();
  await using _b = b;
  a.say("b", 1);
  await until(() => b.received.length === 1);
  await a[Symbol.asyncDispose]();
  a.say("b", 2);
  b.say("a", 3);
  await until(() => b.problems.length > 0);
  assertEquals(b.terms, [1]);
  assertEquals(a.terms, []);
});

/** Runs node `a` on a manual clock, to test when `a` assumes that a process of member `b` is dead. */
class DeathObserver implements AsyncDisposable {
  readonly #clock = new ManualClock();
  readonly a = new TalkingNode("a", { clock: this.#clock });

  /**
   * Starts a process of member `b`, exchanges messages with it, and advances the clock until the connections count as
   * long-lived. When a long-lived connection ends, `a` redials at once, and so finds out whether the port is closed.
   */
  async meet(run: number, address?: string): Promise<TalkingNode> {
    const b = new TalkingNode("b", { run });
    if (this.a.address === "") await this.a.listen();
    b.addresses.set("a", this.a.address);
    const own = await b.listen(address);
    if (!this.a.addresses.has("b")) this.a.addresses.set("b", own);
    const count = this.a.received.length;
    b.say("a", 1);
    await until(() => this.a.received.length > count);
    await until(() => {
      this.a.say("b", 1);
      return b.received.length > 0;
    });
    this.#clock.advanceNow(wireLimits.maxReconnectMs + 100);
    return b;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.a[Symbol.asyncDispose]();
  }
}

Deno.test("tcp transport: a process is assumed dead only after it has closed its connection cleanly and its port is closed", async () => {
  await using observer = new DeathObserver();
  const { a } = observer;
  const b = await observer.meet(1);
  b.stopListening();
  await until(() => a.problems.some((problem) => problem.includes("connection refused")));
  assertEquals(a.gone, [], "the connection that the process opened is still open");
  await b.transport[Symbol.asyncDispose]();
  await until(() => a.gone.length > 0);
  assertEquals(a.gone, ["b"]);

  await using other = new DeathObserver();
  const c = await other.meet(1);
  await c.transport[Symbol.asyncDispose]();
  await until(() => other.a.problems.some((problem) => problem.startsWith("Lost the connection from b")));
  other.a.say("b", 2);
  assertEquals(other.a.gone, [], "the port of the process is still open");
  c.stopListening();
});

Deno.test("tcp transport: a process is assumed dead at most once, but a new process of the same member can be assumed dead again", async () => {
  await using observer = new DeathObserver();
  const { a } = observer;
  const address = freeAddress();
  const goneCounts: number[] = [];
  for (const run of [1, 1, 2]) {
    const b = await observer.meet(run, address);
    const before = a.problems.length;
    await b[Symbol.asyncDispose]();
    await until(() => {
      const problems = a.problems.slice(before).join("\n");
      return problems.includes("connection refused") && problems.includes("Lost the connection from b");
    });
    goneCounts.push(a.gone.length);
  }
  assertEquals(goneCounts, [1, 1, 2]);
});

Deno.test("tcp transport: a closed port is evidence that a process is dead only at the address that the process announced", async () => {
  await using observer = new DeathObserver();
  const { a } = observer;
  const address = freeAddress();
  // Dial a different address from the announced one, to imitate a proxy that exits along with the process.
  a.addresses.set("b", address.replace("127.0.0.1", "localhost"));
  const b = await observer.meet(1, address);
  await b[Symbol.asyncDispose]();
  await until(() => a.problems.some((problem) => problem.includes("connection refused")));
  assertEquals(a.gone, []);
});
