/**
 * Listens on one port for both peers and clients. This module implements the accepting side of the handshake, and
 * enforces the connection limits.
 *
 * Each role has its own connection slots, so that clients cannot crowd out members and operators. When all slots are
 * taken, a new connection replaces the connection that has been idle the longest. As a result, connections that a
 * program forgot to close do not lock out other clients.
 *
 * @module
 */
import type { NodeId } from "../core/types.ts";
import { currentVersion, firstVersion } from "../core/version.ts";
import type { Tell } from "../monitoring/events.ts";
import type { NodeMetrics } from "../monitoring/metrics.ts";
import type { Clock } from "../ports/clock.ts";
import { isLoopback, type Listener, type Network, parseAddress, type Socket } from "../ports/network.ts";
import { Connection, type ConnectionHandler, type ConnectionTerms } from "./connection.ts";
import {
  type Caller,
  type ConnectionRole,
  decodeHello,
  encodeHelloReply,
  type Hello,
  type HelloErrorCode,
  type HelloReply,
} from "./hello.ts";
import type { ClusterOrigin } from "../encoding/origin_codec.ts";
import { type WireLimits, wireLimits } from "./limits.ts";

/** Options of a {@link WireListener}. */
export interface WireListenerOptions {
  /** The name of this node's cluster. */
  readonly clusterName: string;
  /** This node's member id. */
  readonly nodeId: NodeId;
  /** The version that the node supports; {@link currentVersion} by default. */
  readonly version?: number;
  /** The clock for timeouts. */
  readonly clock: Clock;
  /** Limits that differ from {@link wireLimits}. */
  readonly limits?: Partial<WireLimits>;
  /** Returns the id of this node's cluster, or "" (the default) if it has not joined one. */
  readonly clusterId?: () => string;
  /** Returns the predecessors of this node's cluster, or undefined (the default) if there are none. */
  readonly origin?: () => ClusterOrigin | undefined;
  /** Returns the addresses of the cluster's members, which are sent to clients. By default, no addresses are sent. */
  readonly addresses?: () => readonly string[];
  /**
   * Authorizes a hello. It is called after the cluster name check and before the target member check. Returns null to
   * accept the hello.
   */
  readonly authorize?: (hello: Hello) => HelloRefusal | null;
  /** Takes over a connection on which a member will send Raft messages. */
  readonly onPeer: (connection: AcceptedConnection, hello: Hello) => void;
  /** Takes over a connection for membership requests. If this option is omitted, such connections are closed. */
  readonly onMember?: (connection: AcceptedConnection, hello: Hello) => void;
  /** Takes over a client's connection. */
  readonly onClient: (connection: AcceptedConnection) => void;
  /** Emits an event when a connection is refused or a handshake fails. */
  readonly tell?: Tell | undefined;
  /** Metrics of the node. */
  readonly metrics?: NodeMetrics;
}

/** Why a hello is refused. */
export interface HelloRefusal {
  /** The machine-readable error code. */
  readonly errorCode: HelloErrorCode;
  /** The error message. */
  readonly message: string;
}

/** An open port that does the handshake for each new connection. */
export class WireListener {
  readonly #options: WireListenerOptions;
  readonly #limits: WireLimits;
  readonly #slots: ConnectionSlots;
  #listener: Listener | null = null;
  #isOpen = true;

  private constructor(options: WireListenerOptions) {
    this.#options = options;
    const limits = { ...wireLimits, ...options.limits };
    this.#limits = limits;
    this.#slots = new ConnectionSlots(limits, (role) => this.#reportDisplaced(role));
    options.metrics?.onRead(({ connections, maxConnections }) => {
      for (const role of ["peer", "member", "client"] as const) connections.set(this.#slots.count(role), { role });
      maxConnections.set(limits.maxConnections);
    });
  }

  /** Listens on `HOST:PORT`. Rejects when the port cannot be opened. */
  static async listen(network: Network, address: string, options: WireListenerOptions): Promise<WireListener> {
    const listener = new WireListener(options);
    listener.#listener = await network.listen(
      address,
      (socket) => listener.#accept(socket),
      (remoteAddress, reason) => {
        listener.#reportRefusal(remoteAddress, reason);
        return listener.#encodeReply({ errorCode: "certificate", message: reason, addresses: [] });
      },
    );
    return listener;
  }

  /** The listening address. If port 0 was requested, it contains the port that was actually assigned. */
  get address(): string {
    return this.#listener?.address ?? "";
  }

  /** Number of open connections, including those in the handshake. */
  get connectionCount(): number {
    return [...this.#slots.connections()].length;
  }

  /** Stops listening and closes all accepted connections. */
  close(): void {
    this.#isOpen = false;
    this.#listener?.close();
    for (const connection of this.#slots.connections()) connection.close("the node is stopping");
  }

  #accept(socket: Socket): void {
    let hasSentHello = false;
    const connection: Connection = new Connection(socket, this.#options.clock, this.#limits, {
      frame: (item) => {
        if (hasSentHello) return connection.close("it did not wait for the reply to its hello");
        hasSentHello = true;
        this.#receiveHello(slot, item);
      },
      closed: (reason) => {
        this.#slots.free(slot);
        this.#reportRefusal(connection.remoteAddress, reason);
      },
    });
    const slot = this.#slots.take(connection, hostOf(socket.remoteAddress));
    if (!this.#isOpen) connection.close("the node is stopping");
  }

  #reportDisplaced(role: SlotRole): void {
    const { metrics, tell } = this.#options;
    if (role === "client") metrics?.instruments.displacedClients.add();
    tell?.(
      "connectionsFull",
      `All slots for connections ${role === "new" ? "without a handshake" : `with the role ${role}`} are taken: ` +
        "a new connection replaces the one that has been idle the longest; " +
        "raise --max-connections to allow more clients",
    );
  }

  #receiveHello(slot: Slot, item: Uint8Array): void {
    const { connection } = slot;
    const outcome = decodeHello(item);
    switch (outcome.kind) {
      case "foreign":
        // The sender would not understand a reply.
        return connection.close("it does not speak the Balsa protocol");
      case "version":
        return this.#refuse(connection, {
          errorCode: "version",
          message:
            `it speaks version ${outcome.version} of Balsa's protocol, but this node requires ${firstVersion} or later`,
        });
      case "malformed":
        return this.#refuse(connection, { errorCode: "malformed", message: `malformed hello: ${outcome.problem}` });
      case "ok":
        if (connection.isOnlyClient === true && outcome.hello.nodeId !== "") {
          return this.#refuse(connection, {
            errorCode: "certificate",
            message: "a node's certificate must name its hosts; this certificate names none, so it is a client's",
          });
        }
        return this.#admit(slot, outcome.hello);
    }
  }

  #admit(slot: Slot, hello: Hello): void {
    const { connection } = slot;
    const refusal = this.#checkHello(hello) ?? (this.#slots.move(slot, hello.role) ? null : tooManyConnections);
    if (refusal !== null) return this.#refuse(connection, refusal);
    const { onPeer, onMember, onClient, addresses } = this.#options;
    const isClient = hello.role === "client";
    this.#reply(connection, { errorCode: "", message: "", addresses: isClient ? addresses?.() ?? [] : [] });
    const limits = this.#limits;
    const { keepaliveMs, idleTimeoutMs, frameTimeoutMs, minBytesPerMs, maxClientFrameBytes } = limits;
    const terms = hello.role === "peer"
      ? {
        maxFrameBytes: limits.maxPeerFrameBytes,
        keepaliveMs: limits.peerKeepaliveMs,
        idleTimeoutMs: Infinity,
        frameTimeoutMs: limits.peerFrameTimeoutMs,
        minBytesPerMs: Infinity,
      }
      : { maxFrameBytes: maxClientFrameBytes, keepaliveMs, idleTimeoutMs, frameTimeoutMs, minBytesPerMs };
    const accepted = new AcceptedConnection(this.#slots, slot, limits, terms, hello);
    switch (hello.role) {
      case "peer":
        return onPeer(accepted, hello);
      case "member":
        return onMember === undefined
          ? connection.close("this node does not serve membership requests")
          : onMember(accepted, hello);
      case "client":
        return onClient(accepted);
    }
  }

  #checkHello(hello: Hello): HelloRefusal | null {
    const { clusterName, nodeId, authorize } = this.#options;
    if (hello.clusterName !== "" && hello.clusterName !== clusterName) {
      return { errorCode: "wrongCluster", message: `this is cluster "${clusterName}", not "${hello.clusterName}"` };
    }
    const refusal = authorize?.(hello) ?? null;
    if (refusal !== null || hello.targetNodeId === "" || hello.targetNodeId === nodeId) return refusal;
    return { errorCode: "wrongNode", message: `this is node ${nodeId}, not ${hello.targetNodeId}` };
  }

  #refuse(connection: Connection, refusal: HelloRefusal): void {
    this.#reply(connection, { ...refusal, addresses: [] });
    connection.close(refusal.message, { flush: true });
  }

  #reply(connection: Connection, answer: Pick<HelloReply, "errorCode" | "message" | "addresses">): void {
    connection.send(this.#encodeReply(answer));
  }

  #encodeReply(answer: Pick<HelloReply, "errorCode" | "message" | "addresses">): Uint8Array {
    const { version = currentVersion, clusterName, nodeId, clusterId, origin } = this.#options;
    return encodeHelloReply({
      version,
      clusterName,
      nodeId,
      clusterId: clusterId?.() ?? "",
      origin: origin?.(),
      ...answer,
    });
  }

  /**
   * Reports a refused connection. The message omits the port, so that repeated attempts from one host produce the same
   * message, which is reported only once a minute.
   */
  #reportRefusal(remoteAddress: string, problem: string): void {
    this.#options.tell?.("connectionRefused", `Refused a connection from ${hostOf(remoteAddress)}: ${problem}`);
  }
}

const tooManyConnections: HelloRefusal = {
  errorCode: "tooManyConnections",
  message: "too many connections, and all of them are in use",
};

function hostOf(remoteAddress: string): string {
  try {
    return parseAddress(remoteAddress).hostname;
  } catch {
    // Host names of a simulated network need not be valid.
    return remoteAddress;
  }
}

/** A connection after its handshake. Its new owner must call {@link start} in the same turn of the event loop. */
export class AcceptedConnection {
  /** The underlying connection. The owner uses it to send frames and to close the connection. */
  readonly connection: Connection;
  /** The node or client that connected. */
  readonly caller: Caller;
  /** The version that the other side supports. */
  readonly version: number;
  /** Limits that this side enforces. */
  readonly limits: WireLimits;
  readonly #terms: ConnectionTerms;
  readonly #slots: ConnectionSlots;
  readonly #slot: Slot;

  /** Used by {@link WireListener}. */
  constructor(slots: ConnectionSlots, slot: Slot, limits: WireLimits, terms: ConnectionTerms, hello: Hello) {
    this.connection = slot.connection;
    const { isOnlyClient } = slot.connection;
    const isNode = isOnlyClient === undefined ? hello.nodeId !== "" : !isOnlyClient;
    this.caller = { token: hello.token ?? "", isNode };
    this.version = hello.version;
    this.limits = limits;
    this.#terms = terms;
    this.#slots = slots;
    this.#slot = slot;
  }

  /**
   * Starts receiving. While `isBusy` returns true, this connection is not closed to free its slot. See
   * {@link ConnectionSlots}.
   */
  start(handler: ConnectionHandler, isBusy: () => boolean = () => false): void {
    this.#slot.isBusy = isBusy;
    this.connection.open(this.#terms, {
      frame: (item, isOwn) => {
        this.#slots.used(this.#slot);
        handler.frame(item, isOwn);
      },
      closed: (reason, isFinished) => {
        this.#slots.free(this.#slot);
        handler.closed(reason, isFinished);
      },
    });
  }
}

/** The role of a connection, or "new" until its hello has arrived. */
type SlotRole = ConnectionRole | "new";

/** The slot of one connection. */
interface Slot {
  /** The connection. */
  readonly connection: Connection;
  /** The remote host. */
  readonly host: string;
  /**
   * The value of the listener's frame counter when this connection last received a frame. The connection with the
   * lowest value has been idle the longest.
   */
  usedAt: number;
  /** Whether a request is being processed. Such a connection is not idle. */
  isBusy: () => boolean;
}

/** The connections that a node has accepted. */
export class ConnectionSlots {
  readonly #limits: WireLimits;
  readonly #onDisplaced: (role: SlotRole) => void;
  readonly #slots: Readonly<Record<SlotRole, Set<Slot>>> = {
    new: new Set(),
    peer: new Set(),
    member: new Set(),
    client: new Set(),
  };
  #frames = 0;

  /** Calls `onDisplaced` when a new connection has replaced an idle one. */
  constructor(limits: WireLimits, onDisplaced: (role: SlotRole) => void) {
    this.#limits = limits;
    this.#onDisplaced = onDisplaced;
  }

  /** Returns the number of open connections of a role. */
  count(role: SlotRole): number {
    return this.#slots[role].size;
  }

  /** Iterates over all connections. */
  *connections(): Generator<Connection> {
    for (const slots of Object.values(this.#slots)) for (const { connection } of slots) yield connection;
  }

  /** Adds a connection whose hello has not arrived yet. */
  take(connection: Connection, host: string): Slot {
    const slot = { connection, host, usedAt: ++this.#frames, isBusy: () => false };
    this.#enter(slot, "new");
    return slot;
  }

  /** Moves a connection to the slots for the role that its hello declares. Returns false if no slot is available. */
  move(slot: Slot, role: ConnectionRole): boolean {
    this.#slots.new.delete(slot);
    return this.#enter(slot, role);
  }

  /** Records that a frame has arrived. */
  used(slot: Slot): void {
    slot.usedAt = ++this.#frames;
  }

  /** Removes a connection that has closed. */
  free(slot: Slot): void {
    for (const slots of Object.values(this.#slots)) slots.delete(slot);
  }

  #enter(slot: Slot, role: SlotRole): boolean {
    const slots = this.#slots[role];
    const { maxConnections, connectionsPerAddress, reservedConnections } = this.#limits;
    const limit = role === "client" || role === "new" ? maxConnections : reservedConnections;
    const fromHost = isLoopback(slot.host) ? [] : [...slots].filter(({ host }) => host === slot.host);
    const candidates = fromHost.length >= connectionsPerAddress ? fromHost : slots.size >= limit ? [...slots] : null;
    if (candidates !== null && !this.#displace(candidates, role)) return false;
    slots.add(slot);
    return true;
  }

  /** Closes the connection that has been idle the longest. Returns false if none is idle. */
  #displace(candidates: readonly Slot[], role: SlotRole): boolean {
    let idlest: Slot | null = null;
    for (const candidate of candidates) {
      if (candidate.usedAt < (idlest?.usedAt ?? Infinity) && !candidate.isBusy()) idlest = candidate;
    }
    if (idlest === null) return false;
    this.free(idlest);
    idlest.connection.close("it was idle, and a new connection needed its slot");
    this.#onDisplaced(role);
    return true;
  }
}
