/**
 * The composition root: the only file that knows all concrete classes. It opens a node's data directory, its connections to the
 * other nodes, and its port, which other nodes and clients share.
 *
 * It uses the machine only through a {@link Platform}, so that a simulation runs the same code.
 *
 * @module
 */
import { currentVersion } from "../core/version.ts";
import type { CborValue } from "../encoding/cbor_value.ts";
import { ClusterClock } from "../members/clocks.ts";
import { mintMemberId } from "../members/bootstrap.ts";
import type { OperatorRefusal } from "../members/known_cluster.ts";
import { Members } from "../members/members.ts";
import { openStorage } from "../members/open_storage.ts";
import { type ClusterStatusSource, Monitor } from "./monitor.ts";
import type { Tell } from "../monitoring/events.ts";
import type { NodePorts } from "../node/options.ts";
import { defaultTiming, electionTimeoutMs } from "../node/timing.ts";
import { contactsOf, type NodeOptions, validateNodeOptions } from "./options.ts";
import type { Platform } from "./platform.ts";
import { type Clock, realClock, realRandom } from "../ports/clock.ts";
import { isDenoBefore, realNetwork } from "../ports/real_network.ts";
import { isUnspecified, type Network, parseAddress } from "../ports/network.ts";
import { RealFileSystem } from "../ports/real_file_system.ts";
import { networkWith } from "../ports/tls_network.ts";
import { latestConfiguration } from "../storage/directory.ts";
import type { FileStorage } from "../storage/file_storage.ts";
import type { Caller } from "../wire/hello.ts";
import { type WireLimits, wireLimits } from "../wire/limits.ts";
import { WireListener } from "../wire/listener.ts";
import type { BodyReader } from "../wire/rpc.ts";
import { type RequestFailure, type RpcHandler, RpcServer } from "../wire/rpc_server.ts";
import { TcpTransport } from "../wire/tcp_transport.ts";

export { checkNode, type NodeFindings, type NodeOptions, NodeOptionsError, validateNodeOptions } from "./options.ts";
export type { OperatorRefusal } from "../members/known_cluster.ts";
export type { Platform } from "./platform.ts";

/** This machine, whether the program runs on Deno, Node or Bun. */
export const realPlatform: Platform = {
  clock: realClock,
  random: realRandom,
  network: realNetwork,
  fileSystem: (directory) => new RealFileSystem(directory),
};

/** Earlier ones cannot lock a file, or end in a panic when they are asked for a meter of OpenTelemetry. */
export const oldestDeno = "2.7.5";

function refuseOldDeno(): void {
  if (!isDenoBefore(oldestDeno)) return;
  const found = `Balsa needs Deno ${oldestDeno} or later, and this is ${Deno.version.deno}`;
  throw new Error(`Cannot start a node: ${found}; run deno upgrade`);
}

/** The open parts of a node. Dispose of them after the node has stopped. */
export interface OpenedRaft extends NodePorts, AsyncDisposable {
  /** The data directory. */
  readonly storage: FileStorage;
  /** The connections to the other nodes. */
  readonly transport: TcpTransport;
  /** The node's view of its cluster's members. */
  readonly members: Members;
  /** The address on which the node listens, with the chosen port for port 0. */
  readonly address: string;
  /** Returns the number of connected clients. */
  readonly clientCount: () => number;
  /** How many they may be. */
  readonly maxConnections: number;
  /** What may become an outage, as of the last check: sentences for operators. */
  readonly concerns: () => readonly string[];
  /** The network on which the node dials others, with TLS if it has certificates. */
  readonly network: Network;
}

/** Handles requests of clients. */
export interface ClientService<Request> {
  /** Decodes the body of a request; see {@link BodyReader}. */
  readonly readRequest: BodyReader<Request>;
  /** Handles a request. */
  readonly onRequest: RpcHandler<Request>;
  /** Returns the reply to a request that has failed with an unexpected error. Without it the connection is closed. */
  readonly failureReply?: (failure: RequestFailure<Request>) => CborValue;
  /** Returns why a caller may not change the members; null if it may. Without this method all callers may. */
  readonly authorizeOperator?: (caller: Caller) => OperatorRefusal | null;
  /** Asks all members how they are, for `/status.json`; null while the node starts. */
  readonly clusterStatus?: ClusterStatusSource;
}

/**
 * Opens data directory and port. Rejects with a message for the operator when the options are wrong, the directory belongs to
 * another node, or the port is in use, and closes everything again.
 *
 * `service` handles requests of clients; without it clients are refused. It may be called as soon as the promise resolves.
 */
export async function openRaft<Request = never>(
  options: NodeOptions,
  service?: ClientService<Request>,
): Promise<OpenedRaft> {
  refuseOldDeno();
  validateNodeOptions(options);
  const { platform = realPlatform, http } = options;
  const monitor = new Monitor(options, platform.clock, service?.clusterStatus);
  try {
    if (http !== undefined) await monitor.serve(http);
    return await openWatched(options, service, platform, monitor);
  } catch (error) {
    await monitor[Symbol.asyncDispose]();
    throw error;
  }
}

async function openWatched<Request>(
  options: NodeOptions,
  service: ClientService<Request> | undefined,
  platform: Platform,
  monitor: Monitor,
): Promise<OpenedRaft> {
  const { id: name, dataDir, listen, peers = null, clusterName = "balsa" } = options;
  const { clock, random, walLimits = {}, version = currentVersion } = platform;
  const { tell, metrics } = monitor;
  const network = networkWith(options.tls, platform.network, (problem) => tell?.("certificateProblem", problem));
  const timeoutMs = electionTimeoutMs({ ...defaultTiming, ...options.timing });
  const fileSystem = platform.fileSystem(dataDir);
  const known = { contacts: contactsOf(options), network, clock, tell, metrics, electionTimeoutMs: timeoutMs };
  const storage = await openStorage({
    ...known,
    ...{ name, clusterName, listen, walLimits, fileSystem, mintId: () => mintMemberId(name, random) },
  });
  const { meta } = storage;
  const id = meta.meta.memberId;
  const limits = peerLimits(timeoutMs);
  let address = listen;
  const members = new Members({
    ...known,
    ...{ meta, version, peers, random },
    stored: latestConfiguration(storage.initial),
    askTimeoutMs: limits.peerConnectTimeoutMs,
    authorizeOperator: (caller) => service?.authorizeOperator?.(caller) ?? null,
    address: () => announcedAddress(peers?.[name], address),
  });
  const clusterClock = new ClusterClock(clock, () => members.clocks.majorityMs());
  const transport = new TcpTransport({
    ...{ id, network, clock, random, limits, tell },
    hello: (peerId) => members.hello("peer", peerId),
    addressesOf: (peerId, announced) => members.addressesOf(peerId, announced),
    onRefused: (_peerId, at, reply) => members.answeredAt(at, reply),
  });
  const rpcServer = service === undefined ? null : serverOf(service, clock, tell);
  const { maxConnections = wireLimits.maxConnections } = options;
  try {
    const listener = await WireListener.listen(network, listen, {
      ...{ version, clusterName, nodeId: id, clock, tell, metrics, limits: { maxConnections } },
      clusterId: () => members.clusterId,
      origin: () => meta.meta.origin ?? undefined,
      addresses: () => members.clientAddresses(),
      judge: (hello) => members.judge(hello),
      onPeer: (connection, hello) => transport.accept(connection, hello),
      onMember: (connection, hello) => members.answer(connection, hello),
      onClient: (connection) => {
        if (rpcServer !== null) rpcServer.accept(connection);
        else connection.connection.close("this node serves no clients");
      },
    });
    address = listener.address;
    members.start(transport);
    monitor.watch({ members, clusterClock, fileSystem, storage });
    return {
      ...{ id, version, storage, transport, clock: clusterClock, random, members, address, tell, metrics },
      timing: options.timing,
      limits: options.limits,
      clientCount: () => rpcServer?.connectionCount ?? 0,
      maxConnections,
      concerns: () => monitor.concerns,
      network,
      async [Symbol.asyncDispose]() {
        members.stop();
        listener.close();
        await monitor[Symbol.asyncDispose]();
        await transport[Symbol.asyncDispose]();
        await storage[Symbol.asyncDispose]();
      },
    };
  } catch (error) {
    await transport[Symbol.asyncDispose]();
    await storage[Symbol.asyncDispose]();
    throw error;
  }
}

function serverOf<Request>(service: ClientService<Request>, clock: Clock, emit: Tell | undefined): RpcServer<Request> {
  return new RpcServer(service.onRequest, service.readRequest, {
    clock,
    onFailure: (failure) => {
      emit?.("requestFailed", `Cannot answer a request: ${failure.message}. Only that request has failed`);
      return service.failureReply?.(failure);
    },
  });
}

/** A port whose requests are answered without a node. */
export interface ServedPort extends Disposable {
  /** The address on which it listens, with the chosen port for port 0. */
  readonly address: string;
}

/** Answers the requests of clients at an address, as a node of the named cluster would, but without one. */
export async function servePort<Request>(
  options: Pick<NodeOptions, "id" | "listen" | "tls" | "insecure" | "platform"> & {
    readonly clusterName: string;
    readonly clusterId: string;
  },
  { readRequest, onRequest }: Pick<ClientService<Request>, "readRequest" | "onRequest">,
): Promise<ServedPort> {
  const { id, listen, tls, clusterName, clusterId } = options;
  validateNodeOptions({ ...options, peers: { [id]: listen }, dataDir: "none" });
  const { clock, network } = options.platform ?? realPlatform;
  const requests = new RpcServer(onRequest, readRequest, { clock });
  const listener = await WireListener.listen(networkWith(tls, network), listen, {
    ...{ clusterName, nodeId: id, clock, clusterId: () => clusterId },
    onPeer: ({ connection }) => connection.close("this is no member"),
    onClient: (connection) => requests.accept(connection),
  });
  return { address: listener.address, [Symbol.dispose]: () => listener.close() };
}

/**
 * Returns the address that a node tells other members: its own one in `--peers`, or else the one on which it listens. Empty if that
 * means "all interfaces".
 */
function announcedAddress(own: string | undefined, listening: string): string {
  if (own !== undefined && parseAddress(own).port !== 0) return own;
  return isUnspecified(parseAddress(listening).hostname) ? "" : listening;
}

/**
 * Returns timeouts for connections between nodes, by the election timeout. To elect a leader soon after a partition, nodes must
 * reconnect within a few election timeouts. So they abandon and repeat connection attempts at that pace. TCP itself repeats a lost
 * SYN after 1 s, then 3 s, which is slower than an election.
 */
function peerLimits(
  timeoutMs: number,
): Pick<WireLimits, "peerConnectTimeoutMs" | "minReconnectMs" | "maxReconnectMs"> {
  const { peerConnectTimeoutMs, minReconnectMs, maxReconnectMs } = wireLimits;
  return {
    peerConnectTimeoutMs: Math.min(peerConnectTimeoutMs, 3 * timeoutMs),
    minReconnectMs: Math.min(minReconnectMs, timeoutMs),
    maxReconnectMs: Math.min(maxReconnectMs, timeoutMs),
  };
}
