/**
 * A connection pool that opens one connection to each server and shares it among all callers.
 *
 * @module
 */
import type { CborValue } from "../../raft/encoding/cbor.ts";
import type { Clock, Timer } from "../../raft/ports/clock.ts";
import type { Network } from "../../raft/ports/network.ts";
import { isSameOrSuccessor } from "../../raft/service/client/cluster_scope.ts";
import { RpcClient } from "../../raft/wire/rpc_client.ts";

interface ConnectionsOptions {
  readonly network: Network;
  readonly clock: Clock;
  /** Timeout for connecting, in milliseconds. It includes the handshake if `reconnectMs` is set. */
  readonly connectTimeoutMs: number;
  /** See `DialTiming.reconnectMs`. */
  readonly reconnectMs?: number;
  /** The access token for all servers; none by default. */
  readonly token?: string | undefined;
  /** The member id of the node that opens the connections; clients omit it. */
  readonly nodeId?: string;
}

/** A shared connection. */
export interface SharedConnection {
  /** The server's address. */
  readonly address: string;
  /** Sends requests. Closing it fails the calls of all callers. */
  readonly client: RpcClient;
  /** When the last message arrived, in monotonic milliseconds. */
  lastHeardMs: number;
  /** Called when the connection has closed, after the outcomes of all calls have been delivered. */
  readonly onClosed: Set<(reason: string) => void>;
}

/** A server of a group. */
interface Destination {
  /** `HOST:PORT`. */
  readonly address: string;
  /** The group's cluster name; the server must belong to it. */
  readonly clusterName: string;
  /**
   * The id of the group's cluster. The server must belong to that cluster, or to a successor that was created from it
   * by a restore or a recovery. The check is skipped if the id is empty or omitted.
   */
  readonly clusterId?: string | undefined;
}

/**
 * A request, or a function that builds it for the highest cluster version that the server supports; see
 * `raft/core/version.ts`.
 */
export type RequestFor = CborValue | ((version: number) => CborValue);

/** If whole replies of this many bytes arrive within a timeout, the link is busy, and the next reply may be queued. */
const largeReplyBytes = 4096;

/** Opens connections, and shares them. */
export class Connections {
  readonly #options: ConnectionsOptions;
  readonly #closing = new AbortController();
  /** The connections, keyed by cluster name and address. This includes connections that are still being opened. */
  readonly #connections = new Map<string, Promise<SharedConnection>>();

  /** Creates the pool. Connections are opened on first use. */
  constructor(options: ConnectionsOptions) {
    this.#options = options;
  }

  /**
   * Returns the connection to a server, opening it if necessary. Rejects if that fails or the server belongs to another
   * cluster.
   */
  async open(destination: Destination): Promise<SharedConnection> {
    const connection = await this.#shared(destination);
    const { address, clusterId: expected = "" } = destination;
    if (isSameOrSuccessor(connection.client.server, expected)) return connection;
    const { clusterId } = connection.client.server;
    // A connection learns the cluster id only in the handshake. A server without a cluster may join one later, so close
    // this connection to get a new handshake next time.
    if (clusterId === "") connection.client.close("the server is in no cluster yet");
    const found = clusterId === "" ? "is in no cluster yet" : "belongs to another group with the same number";
    throw new Error(`${address} ${found}`);
  }

  #shared(destination: Destination): Promise<SharedConnection> {
    const name = `${destination.clusterName} ${destination.address}`;
    let opening = this.#connections.get(name);
    if (opening === undefined) {
      opening = this.#dial(name, destination);
      this.#connections.set(name, opening);
      const own = opening;
      opening.catch(() => {
        if (this.#connections.get(name) === own) this.#connections.delete(name);
      });
    }
    return opening;
  }

  /**
   * Sends a request, which may depend on the server's version. Returns null if there is no reply in time. The timeout
   * starts again while a large reply is arriving, which may be this one or one ahead of it.
   */
  async ask(destination: Destination, request: RequestFor, timeoutMs: number): Promise<CborValue | null> {
    const { clock } = this.#options;
    let connection: SharedConnection;
    try {
      connection = await this.open(destination);
    } catch {
      return null;
    }
    const { client } = connection;
    const body = typeof request === "function" ? request(client.server.version) : request;
    return await new Promise((resolve) => {
      const startTimer = (): Timer => {
        const [startMs, startBytes] = [clock.monotonicMs(), client.receivedBytes];
        return clock.after(timeoutMs, () => {
          const isSilent = connection.lastHeardMs < startMs;
          // Small replies to other requests are no sign of progress.
          if (client.receivedBytes - startBytes >= (isSilent ? 1 : largeReplyBytes)) return void (timer = startTimer());
          cancel();
          resolve(null);
          // If nothing at all has arrived, the connection is probably dead.
          if (isSilent) client.close(`no answer for ${timeoutMs} ms`);
        });
      };
      let timer = startTimer();
      const cancel = client.call(body, (outcome) => {
        timer.cancel();
        connection.lastHeardMs = clock.monotonicMs();
        resolve(outcome.kind === "reply" ? outcome.body : null);
      });
    });
  }

  /** Closes all connections. */
  async close(): Promise<void> {
    this.#closing.abort(new Error("closed"));
    const all = [...this.#connections.values()];
    const closed = await Promise.allSettled(all);
    for (const outcome of closed) {
      if (outcome.status === "fulfilled") outcome.value.client.close("closed");
    }
  }

  async #dial(name: string, { address, clusterName }: Destination): Promise<SharedConnection> {
    const { network, clock, connectTimeoutMs, reconnectMs, token, nodeId } = this.#options;
    this.#closing.signal.throwIfAborted();
    const onClosed = new Set<(reason: string) => void>();
    const client = await RpcClient.connect(network, address, {
      clock,
      clusterName,
      token,
      nodeId,
      // A chunk of a shard may take any time, as long as its bytes keep arriving.
      ...nodeId !== undefined && { limits: { frameTimeoutMs: Infinity } },
      timeoutMs: connectTimeoutMs,
      // A single attempt must give up on a dead host soon, but TLS and the hello take two more round trips.
      ...reconnectMs === undefined && { handshakeTimeoutMs: 1.5 * connectTimeoutMs },
      reconnectMs,
      signal: this.#closing.signal,
      onClosed: (reason) => {
        this.#connections.delete(name);
        for (const callback of [...onClosed]) callback(reason);
      },
    });
    return { address, client, lastHeardMs: clock.monotonicMs(), onClosed };
  }
}
