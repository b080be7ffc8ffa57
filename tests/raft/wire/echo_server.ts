/**
 * A server that echoes every request, for tests on real sockets.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import type { CborValue } from "../../../raft/common/encoding/cbor.ts";
import { type Clock, realClock } from "../../../raft/common/ports/clock.ts";
import { DenoNetwork } from "../../../raft/common/platform/real_network.ts";
import { anonymousHello } from "../../../raft/wire/hello.ts";
import type { WireLimits } from "../../../raft/wire/limits.ts";
import { WireListener } from "../../../raft/wire/listener.ts";
import { readAnyBody } from "../../../raft/wire/rpc.ts";
import { RpcClient, type RpcOutcome } from "../../../raft/wire/rpc_client.ts";
import { type RpcHandler, RpcServer } from "../../../raft/wire/rpc_server.ts";
import { TcpTransport } from "../../../raft/wire/tcp_transport.ts";
import { until } from "../../support/until.ts";

/** Options of an {@link EchoServer}. */
export interface EchoServerOptions {
  /** The clock of the server and its client. The default is the real clock. */
  readonly clock?: Clock;
  /** Limits that differ from the defaults. */
  readonly limits?: Partial<WireLimits>;
  /** The request handler. The default handler echoes the request. */
  readonly handler?: RpcHandler;
}

/**
 * A server that acts as member `n1` of the cluster "balsa", together with a well-behaved client that is connected to
 * it.
 */
export class EchoServer implements AsyncDisposable {
  /** The server's listener. */
  readonly listener: WireListener;
  /** The well-behaved client. */
  readonly client: RpcClient;
  /** The reasons why the server refused connections. */
  readonly problems: string[];
  readonly #transport: TcpTransport;

  private constructor(listener: WireListener, client: RpcClient, problems: string[], transport: TcpTransport) {
    this.listener = listener;
    this.client = client;
    this.problems = problems;
    this.#transport = transport;
  }

  /** Starts a server on an unused loopback port. */
  static async start(options: EchoServerOptions = {}): Promise<EchoServer> {
    const { clock = realClock, limits = {}, handler = (request, respond) => respond(request) } = options;
    const network = new DenoNetwork();
    const problems: string[] = [];
    const server = new RpcServer(handler, readAnyBody, { clock });
    const transport = new TcpTransport({
      id: "n1",
      network,
      clock,
      limits,
      random: { next: () => 0.5 },
      hello: () => anonymousHello,
      // This transport only accepts connections and never dials.
      addressesOf: () => [],
    });
    transport.start(() => {});
    const listener = await WireListener.listen(network, "127.0.0.1:0", {
      clusterName: "balsa",
      nodeId: "n1",
      clock,
      limits,
      onPeer: (connection, hello) => transport.accept(connection, hello),
      onClient: (connection) => server.accept(connection),
      emit: (_event, message) => problems.push(message),
    });
    const client = await RpcClient.connect(network, listener.address, { clock, timeoutMs: 5_000 });
    return new EchoServer(listener, client, problems, transport);
  }

  /** Opens a raw TCP connection to the server. */
  async connectRaw(): Promise<Deno.TcpConn> {
    return await Deno.connect({ hostname: "127.0.0.1", port: Number(this.listener.address.split(":")[1]) });
  }

  /** Asserts that the server still answers the well-behaved client. */
  async expectHonestService(): Promise<void> {
    const body: CborValue = ["are you there", performance.now()];
    assertEquals(await callOnce(this.client, body), { kind: "reply", body });
  }

  /** Closes everything and waits until all connections are closed. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.client.close();
    this.listener.close();
    await this.#transport[Symbol.asyncDispose]();
    await until(() => this.listener.connectionCount === 0);
  }
}

/** Sends a request, and resolves to its outcome. */
export function callOnce(client: RpcClient, body: CborValue): Promise<RpcOutcome> {
  return new Promise((resolve) => client.call(body, resolve));
}

/** Reads everything that arrives until the other side closes or resets the connection. */
export async function readToEnd(raw: Deno.TcpConn): Promise<Uint8Array> {
  const parts: number[] = [];
  const buffer = new Uint8Array(64 * 1024);
  try {
    for (;;) {
      const count = await raw.read(buffer);
      if (count === null) break;
      parts.push(...buffer.subarray(0, count));
    }
  } catch (error) {
    if (!(error instanceof Deno.errors.ConnectionReset)) throw error;
  }
  return Uint8Array.from(parts);
}
