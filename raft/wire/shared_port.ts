/**
 * One port for the nodes of several clusters in one process. The first frame of a connection, the *hello*, names the
 * cluster, and the port hands the connection to that cluster's node.
 *
 * A connection that names no cluster is accepted only if the port serves a single cluster. If a connection names an
 * unknown cluster or speaks another protocol, the port hands it to an arbitrary node. That node then refuses the
 * connection with the appropriate message.
 *
 * @module
 */
import type { Clock } from "../common/ports/clock.ts";
import type { Listener, Network, Socket, SocketHandler } from "../common/ports/network.ts";
import { releasePort } from "../common/platform/real_network.ts";
import { frameHeaderBytes } from "./frame.ts";
import { decodeHello } from "./hello.ts";
import { wireLimits } from "./limits.ts";

/** Options of a {@link SharedPort}. */
export interface SharedPortOptions {
  /** The network to listen and dial on. */
  readonly network: Network;
  /** The clock for the handshake timeout. A connection is closed if its hello does not arrive in time. */
  readonly clock: Clock;
}

/**
 * A port shared by several nodes of this process, each in a different cluster. Open the port before starting the nodes.
 * When starting a node, set its `platform.network` to the result of {@link networkOf}, and its `listen` option to
 * {@link address}. Close the port after stopping the nodes.
 *
 * @deprecated Give each node its own port.
 *
 * @example Two single-node clusters that share a port
 * ```ts
 * import { Clerk, KvServer, realPlatform } from "@balsa/balsa";
 * import { SharedPort } from "@balsa/balsa/raft";
 *
 * const port = await SharedPort.open("127.0.0.1:0", realPlatform);
 * const start = async (clusterName: string) =>
 *   await KvServer.start({
 *     clusterName,
 *     listen: port.address,
 *     dataDir: await Deno.makeTempDir(),
 *     platform: { ...realPlatform, network: port.networkOf(clusterName) },
 *   });
 * {
 *   await using _red = await start("red");
 *   await using _blue = await start("blue");
 *   await using red = new Clerk([port.address], { clusterName: "red" });
 *   await using blue = new Clerk([port.address], { clusterName: "blue" });
 *   await red.put("color", "red");
 *   console.log(JSON.stringify(await blue.get("color"))); // ""
 * }
 * await port.close();
 * ```
 */
export class SharedPort {
  readonly #options: SharedPortOptions;
  readonly #accepts = new Map<string, (socket: Socket) => void>();
  /** Connections whose first frame is not complete yet. */
  readonly #waiting = new Set<WaitingSocket>();
  #listener: Listener | null = null;

  private constructor(options: SharedPortOptions) {
    this.#options = options;
  }

  /** Listens on `HOST:PORT`. Rejects when the port cannot be opened. */
  static async open(address: string, options: SharedPortOptions): Promise<SharedPort> {
    const port = new SharedPort(options);
    port.#listener = await options.network.listen(address, (socket) => port.#accept(socket));
    return port;
  }

  /** The listening address. If port 0 was requested, it contains the port that was actually assigned. */
  get address(): string {
    return this.#listener?.address ?? "";
  }

  /**
   * Returns the network for the node of one cluster. A node that listens on this network receives the connections that
   * name its cluster.
   */
  networkOf(clusterName: string): Network {
    const { network } = this.#options;
    return {
      poller: network.poller,
      connect: (address, options) => network.connect(address, options),
      ...network.resolve && { resolve: network.resolve.bind(network) },
      listen: (address, accept) => {
        if (address !== this.address) {
          const reason = `the shared port is ${this.address}`;
          return Promise.reject(new Error(`Cannot listen on ${address} for cluster ${clusterName}: ${reason}`));
        }
        if (this.#accepts.has(clusterName)) {
          return Promise.reject(
            new Error(
              `Cannot listen on ${address} for cluster ${clusterName}: another node of this cluster is already listening`,
            ),
          );
        }
        this.#accepts.set(clusterName, accept);
        return Promise.resolve({ address, close: () => this.#accepts.delete(clusterName) });
      },
    };
  }

  /**
   * Stops listening. Connections that already belong to a node stay open. Await the call to wait until the port is
   * free; its type is `void` only because earlier releases declared that.
   */
  close(): void;
  async close(): Promise<void> {
    for (const waiting of [...this.#waiting]) waiting.close("the port is closed");
    if (this.#listener !== null) await releasePort(this.#listener);
  }

  #accept(socket: Socket): void {
    const waiting = new WaitingSocket(socket, (item) => this.#acceptOf(item), () => this.#waiting.delete(waiting));
    this.#waiting.add(waiting);
    const excess = this.#waiting.size > wireLimits.maxConnections;
    if (excess) return waiting.close("too many connections");
    const timer = this.#options.clock.after(wireLimits.handshakeTimeoutMs, () => waiting.close("it sent no hello"));
    waiting.onDecided = () => timer.cancel();
  }

  /**
   * Returns the `accept` function of the node that should receive this first frame, or null if no node can be chosen.
   */
  #acceptOf(item: Uint8Array): ((socket: Socket) => void) | null {
    const outcome = decodeHello(item);
    const clusterName = outcome.kind === "ok" ? outcome.hello.clusterName : null;
    const [first] = this.#accepts.values();
    if (clusterName === "" && this.#accepts.size > 1) return null;
    return (clusterName === null ? undefined : this.#accepts.get(clusterName)) ?? first ?? null;
  }
}

/** Buffers the incoming bytes of a connection until the target node is known, then forwards them to that node. */
class WaitingSocket implements Socket {
  /** Called once, when the node is known or the connection has closed. */
  onDecided: () => void = () => {};
  readonly #socket: Socket;
  readonly #acceptOf: (item: Uint8Array) => ((socket: Socket) => void) | null;
  readonly #onDecided: () => void;
  /** The bytes that arrived before the node called {@link start}. */
  #early = new Uint8Array(0);
  #owner: SocketHandler | null = null;
  #isDecided = false;

  constructor(
    socket: Socket,
    acceptOf: (item: Uint8Array) => ((socket: Socket) => void) | null,
    onDecided: () => void,
  ) {
    this.#socket = socket;
    this.#acceptOf = acceptOf;
    this.#onDecided = onDecided;
    socket.start({
      data: (bytes) => this.#owner === null ? this.#gather(bytes) : this.#owner.data(bytes),
      closed: (reason, isFinished) => {
        this.#decided();
        this.#owner?.closed(reason, isFinished);
      },
    });
  }

  get remoteAddress(): string {
    return this.#socket.remoteAddress;
  }

  get isOnlyClient(): boolean | undefined {
    return this.#socket.isOnlyClient;
  }

  get queuedBytes(): number {
    return this.#socket.queuedBytes;
  }

  start(handler: SocketHandler): void {
    this.#owner = handler;
    const early = this.#early;
    this.#early = new Uint8Array(0);
    // A microtask delivers the buffered bytes after the node has finished accepting the socket, but before more bytes
    // can arrive.
    queueMicrotask(() => handler.data(early));
  }

  write(bytes: Uint8Array): void {
    this.#socket.write(bytes);
  }

  setPaused(paused: boolean): void {
    this.#socket.setPaused(paused);
  }

  close(reason: string, options?: { readonly flush?: boolean }): void {
    this.#socket.close(reason, options);
  }

  #gather(bytes: Uint8Array): void {
    const early = new Uint8Array(this.#early.length + bytes.length);
    early.set(this.#early);
    early.set(bytes, this.#early.length);
    this.#early = early;
    if (this.#isDecided || early.length < frameHeaderBytes) return;
    const length = new DataView(early.buffer).getUint32(0);
    // Wait for the rest of the first frame, unless its length exceeds the limit for a hello. Such a length means that
    // the sender speaks another protocol.
    if (length <= wireLimits.maxHelloFrameBytes && early.length < frameHeaderBytes + length) return;
    this.#decided();
    const accept = this.#acceptOf(early.subarray(frameHeaderBytes, frameHeaderBytes + length));
    if (accept === null) return this.close("several clusters share this port: name one");
    accept(this);
  }

  #decided(): void {
    if (this.#isDecided) return;
    this.#isDecided = true;
    this.#onDecided();
    this.onDecided();
  }
}
