/**
 * The demo's cluster. All nodes run in one process, but use real files and sockets. Each link between two nodes goes
 * through a proxy, which can simulate a partition.
 *
 * @module
 */
import { Clerk, consoleLog, KvServer, type KvStatus } from "../../mod.ts";
import { choosePorts } from "../process/local_cluster.ts";

/**
 * A TCP proxy that can cut the link from one node to another. As in a network partition, neither end gets an error. The
 * proxy holds the bytes back until the link is restored.
 */
export class LinkProxy implements Disposable {
  readonly #listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  readonly #connections = new Set<Deno.Conn>();
  /** Resolves when the link is not cut. */
  #open: Promise<void> = Promise.resolve();
  #reopen: (() => void) | null = null;

  /** Starts a proxy on a free port, which forwards to `targetPort`. */
  constructor(targetPort: number) {
    void this.#accept(targetPort);
  }

  /** The address to dial. */
  get address(): string {
    return `127.0.0.1:${this.#listener.addr.port}`;
  }

  /** Cuts the link in both directions. Does nothing if the link is already cut. */
  cut(): void {
    if (this.#reopen !== null) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#open = promise;
    this.#reopen = resolve;
  }

  /** Restores the link. */
  restore(): void {
    this.#reopen?.();
    this.#reopen = null;
  }

  /** Closes the port and every connection. */
  [Symbol.dispose](): void {
    this.#listener.close();
    for (const connection of this.#connections) close(connection);
    this.restore();
  }

  async #accept(targetPort: number): Promise<void> {
    try {
      for await (const near of this.#listener) void this.#serve(near, targetPort);
    } catch {
      // The listener was closed.
    }
  }

  async #serve(near: Deno.TcpConn, port: number): Promise<void> {
    this.#connections.add(near);
    let far: Deno.TcpConn | null = null;
    try {
      await this.#open;
      far = await Deno.connect({ hostname: "127.0.0.1", port });
      this.#connections.add(far);
      // Disable Nagle's algorithm, so that small messages are not delayed.
      near.setNoDelay(true);
      far.setNoDelay(true);
      await Promise.race([this.#pump(near, far), this.#pump(far, near)]);
    } catch {
      // The connection was refused or reset. Both ends will see their connections close.
    } finally {
      for (const connection of far === null ? [near] : [near, far]) {
        this.#connections.delete(connection);
        close(connection);
      }
    }
  }

  async #pump(from: Deno.Conn, to: Deno.Conn): Promise<void> {
    const buffer = new Uint8Array(64 * 1024);
    for (let count = await from.read(buffer); count !== null; count = await from.read(buffer)) {
      await this.#open;
      for (let sent = 0; sent < count;) sent += await to.write(buffer.subarray(sent, count));
    }
  }
}

function close(connection: Deno.Conn): void {
  try {
    connection.close();
  } catch {
    // Already closed.
  }
}

/** A node, running or stopped. */
interface DemoNode {
  readonly id: string;
  readonly port: number;
  readonly peers: Readonly<Record<string, string>>;
  server: KvServer | null;
}

/** Five nodes and the twenty links between them, one from each node to each other node. */
export class DemoCluster implements AsyncDisposable {
  /** Names of the nodes. */
  readonly ids: readonly string[];
  readonly #directory: string;
  readonly #nodes: ReadonlyMap<string, DemoNode>;
  /** The link from one node to another, keyed by `from>to`. */
  readonly #links: ReadonlyMap<string, LinkProxy>;

  private constructor(directory: string, nodes: ReadonlyMap<string, DemoNode>, links: ReadonlyMap<string, LinkProxy>) {
    this.#directory = directory;
    this.#nodes = nodes;
    this.#links = links;
    this.ids = [...nodes.keys()];
  }

  /** Starts `nodeCount` nodes on loopback, with data in a temporary directory. */
  static async start(nodeCount: number): Promise<DemoCluster> {
    const directory = await Deno.makeTempDir({ prefix: "balsa-demo-" });
    const ids = Array.from({ length: nodeCount }, (_, index) => `n${index + 1}`);
    const ports = choosePorts(0, nodeCount);
    const portOf = (id: string): number => ports[ids.indexOf(id)] ?? 0;
    const links = new Map<string, LinkProxy>();
    const nodes = new Map<string, DemoNode>();
    for (const id of ids) {
      const peers: Record<string, string> = { [id]: `127.0.0.1:${portOf(id)}` };
      for (const other of ids.filter((other) => other !== id)) {
        const link = new LinkProxy(portOf(other));
        links.set(`${id}>${other}`, link);
        peers[other] = link.address;
      }
      nodes.set(id, { id, port: portOf(id), peers, server: null });
    }
    const cluster = new DemoCluster(directory, nodes, links);
    try {
      await Promise.all(ids.map((id) => cluster.startNode(id)));
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
    return cluster;
  }

  /** Starts a node on its data directory. */
  async startNode(id: string): Promise<void> {
    const node = this.#node(id);
    node.server = await KvServer.start({
      id,
      listen: `127.0.0.1:${node.port}`,
      peers: node.peers,
      dataDir: `${this.#directory}/${id}`,
      clusterName: "demo",
      // Log only errors. The demo causes failures on purpose and explains them itself, so warnings would be noise.
      onEvent: consoleLog({ level: "error" }),
    });
  }

  /** Stops a node and keeps its data directory. */
  async stopNode(id: string): Promise<void> {
    const node = this.#node(id);
    const server = node.server;
    node.server = null;
    await server?.[Symbol.asyncDispose]();
  }

  /** Returns a Clerk (Balsa's client) that connects to the nodes `ids`, or to all nodes by default. */
  clerk(ids: readonly string[] = this.ids): Clerk {
    // Each follower reaches the leader through a proxy, and redirects clients to that proxy too. If the proxy's link is
    // cut, the client's attempt hangs until `attemptTimeoutMs` has passed. The timeout can be short, because on
    // loopback a reachable server responds well within it.
    return new Clerk(ids.map((id) => `127.0.0.1:${this.#node(id).port}`), {
      attemptTimeoutMs: 400,
      timeoutMs: Infinity,
    });
  }

  /** Returns the status of each running node. */
  statuses(ids: readonly string[] = this.ids): KvStatus[] {
    return ids.flatMap((id) => this.#node(id).server?.status() ?? []);
  }

  /** Returns the leader that a majority follows, or null. */
  leader(ids: readonly string[] = this.ids): KvStatus | null {
    const statuses = this.statuses(ids);
    return statuses.find((status) => {
      const followers = statuses.filter((other) => other.leader === status.id && other.term === status.term);
      return status.role === "leader" && followers.length > this.ids.length / 2;
    }) ?? null;
  }

  /** Cuts every link between `island` and the other nodes. */
  isolate(island: readonly string[]): void {
    for (const [name, link] of this.#links) {
      const [from = "", to = ""] = name.split(">");
      if (island.includes(from) !== island.includes(to)) link.cut();
    }
  }

  /** Restores every link. */
  heal(): void {
    for (const link of this.#links.values()) link.restore();
  }

  /** Stops the nodes, closes the links and deletes the data. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.heal();
    await Promise.all(this.ids.map((id) => this.stopNode(id)));
    for (const link of this.#links.values()) link[Symbol.dispose]();
    await Deno.remove(this.#directory, { recursive: true });
  }

  #node(id: string): DemoNode {
    const node = this.#nodes.get(id);
    if (node === undefined) throw new RangeError(`The demo has no node ${id}; it has ${this.ids.join(", ")}`);
    return node;
  }
}

/**
 * Waits until `condition` holds, and returns the elapsed milliseconds. Returns null if it does not hold within
 * `limitMs`.
 */
export async function timeUntil(condition: () => boolean, limitMs: number): Promise<number | null> {
  const start = performance.now();
  while (!condition()) {
    if (performance.now() - start > limitMs) return null;
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  return performance.now() - start;
}
