/**
 * The machines of the simulated network, the directed links between them, and the network's shared state.
 *
 * @module
 */
import type { ConnectionRole } from "../wire/hello.ts";
import type { FrameFaults, FrameKind, FrameVerdict, HeldFrame } from "./frame_faults.ts";
import type { Incarnation } from "./incarnation.ts";
import type { Scheduler } from "./scheduler.ts";
import type { SeededRandom } from "./seeded_random.ts";
import type { Trace } from "./trace.ts";

/**
 * The effect of a blocked link.
 *
 * - `drop` silently loses everything, like a lossy middlebox or a disabled link in MIT 6.5840.
 * - `hold` delivers everything in order once the link is unblocked, like TCP retransmission.
 * - `reset` breaks existing connections and refuses new connections, like a firewall.
 * - `finish` closes connections gracefully and refuses new connections, like a proxy that exits. If the link from A to
 *   B is blocked, only connections that A opens to B are affected. If both directions are blocked, each side sees the
 *   same as if the other process had died.
 */
export type BlockMode = "drop" | "hold" | "reset" | "finish";

/** A range of durations in milliseconds. `minMs` must not exceed `maxMs`. */
export interface MsRange {
  /** The minimum. */
  readonly minMs: number;
  /** The maximum. */
  readonly maxMs: number;
}

/** Counters of traffic and faults. */
export class NetworkCounters {
  /** Requests sent, including lost ones (MIT 6.5840 counts these as RPCs). */
  requests = 0;
  /** Replies sent, including lost ones. */
  replies = 0;
  /** Bytes sent. */
  bytes = 0;
  /** Connections established. */
  connections = 0;
  /** Connection attempts refused. */
  refused = 0;
  /** Frames lost to faults. */
  dropped = 0;
  /** Frames delayed by faults. */
  delayed = 0;
  /** Frames delivered twice. */
  duplicated = 0;
  /** Frames with a bit flipped. */
  corrupted = 0;
  /** Connections broken in the middle of a frame. */
  cut = 0;
  /** Frames lost or held by blocked links. */
  blocked = 0;
  /** Sockets that ended abnormally, without a call to `close`. The two ends of a connection count separately. */
  reset = 0;
}

/** A machine on the network. */
export class NetworkMachine {
  /** The machine's name, which is usually the name of the node that runs on it. */
  readonly name: string;
  /** Set while all links from and to other machines are blocked. */
  isolated: BlockMode | null = null;
  /** Set while the machine has no power. Such a machine sends nothing, not even a TCP reset. */
  isDown = false;
  /** Number of requests sent to this machine, including requests that were lost. */
  requestsTo = 0;

  /** Created by {@link NetworkLinks}. */
  constructor(name: string) {
    this.name = name;
  }
}

/** One direction of the link between two machines. */
export class NetworkLink {
  /** The sending machine. */
  readonly from: NetworkMachine;
  /** The receiving machine. */
  readonly to: NetworkMachine;
  /** Set by `SimulatedNetwork.block`. */
  blocked: BlockMode | null = null;
  /** Set by {@link NetworkLinks.partition}. */
  partitioned: BlockMode | null = null;
  /** Overrides the network's latency. */
  latency: MsRange | null = null;
  /** Overrides the network's bandwidth. */
  bytesPerSecond: number | null = null;
  /**
   * The virtual time, in milliseconds, at which the link will have sent all queued bytes. All connections on this link
   * share its bandwidth.
   */
  busyUntilMs = 0;
  /** Bytes sent, including lost ones. */
  sentBytes = 0;

  /** Created by {@link NetworkLinks}. */
  constructor(from: NetworkMachine, to: NetworkMachine) {
    this.from = from;
    this.to = to;
  }

  /** How the link is blocked now, or null. A machine always reaches itself. */
  get block(): BlockMode | null {
    if (this.from === this.to) return null;
    return this.partitioned ?? this.blocked ?? this.from.isolated ?? this.to.isolated;
  }

  /**
   * Returns how the link is blocked for one connection. `isOpener` is true if the connection was opened by the link's
   * sending machine. The mode `finish` blocks a connection only if `isOpener` is true.
   */
  blockOf(isOpener: boolean): BlockMode | null {
    const { block } = this;
    return block === "finish" && !isOpener ? null : block;
  }
}

/** All machines and links, created on first use. */
class NetworkLinks {
  readonly #machines = new Map<string, NetworkMachine>();
  readonly #links = new Map<string, NetworkLink>();

  /** Returns the machine with that name. */
  machine(name: string): NetworkMachine {
    let machine = this.#machines.get(name);
    if (machine === undefined) {
      machine = new NetworkMachine(name);
      this.#machines.set(name, machine);
    }
    return machine;
  }

  /** Returns the link in one direction. */
  link(from: string, to: string): NetworkLink {
    const key = `${from}\n${to}`;
    let link = this.#links.get(key);
    if (link === undefined) {
      link = new NetworkLink(this.machine(from), this.machine(to));
      this.#links.set(key, link);
    }
    return link;
  }

  /**
   * Splits machines into groups that cannot reach each other. This replaces any previous partition. A machine that is
   * in no group, such as a client, can still reach every machine.
   */
  partition(groups: readonly (readonly string[])[], mode: BlockMode): void {
    for (const link of this.#links.values()) link.partitioned = null;
    groups.forEach((group, index) => {
      for (const other of groups.slice(index + 1).flat()) {
        for (const member of group) {
          this.link(member, other).partitioned = mode;
          this.link(other, member).partitioned = mode;
        }
      }
    });
  }

  /** Unblocks all links and machines. */
  heal(): void {
    for (const link of this.#links.values()) {
      link.blocked = null;
      link.partitioned = null;
    }
    for (const machine of this.#machines.values()) machine.isolated = null;
  }
}

/** How a simulated network behaves when there are no faults. */
export interface NetworkProfile {
  /**
   * One-way latency between machines, drawn uniformly from the range. Connections within one machine have a tenth of
   * this latency.
   */
  readonly latency: MsRange;
  /**
   * Bandwidth from one machine to another, in each direction; Infinity for no limit. Excess traffic is queued, as in a
   * router with a large buffer.
   */
  readonly bytesPerSecond: number;
  /**
   * Whether connections carry length-prefixed frames. If true, a frame is sent once it is complete. Otherwise bytes are
   * sent as they are written, and {@link FrameFaults} do not apply.
   */
  readonly framing: boolean;
  /**
   * Combined size of the kernel's send and receive buffers for a connection, in bytes. Unread bytes beyond this size
   * count toward the sender's `Socket.queuedBytes`.
   */
  readonly socketBufferBytes: number;
  /** Probability in [0, 1] that a read returns only 1 to 64 of the available bytes. */
  readonly fragmentProbability: number;
  /** Delay before an unanswered connection attempt is retried, in milliseconds. It doubles with each retry. */
  readonly connectRetryMs: number;
  /** Timeout of an unanswered connection attempt, in milliseconds. */
  readonly connectTimeoutMs: number;
}

/** A fast local network. */
export const defaultNetworkProfile: NetworkProfile = {
  latency: { minMs: 0.1, maxMs: 0.6 },
  bytesPerSecond: Infinity,
  framing: true,
  socketBufferBytes: 256 * 1024,
  fragmentProbability: 0.001,
  connectRetryMs: 1_000,
  connectTimeoutMs: 127_000,
};

/** A frame that is about to be sent, as an interceptor sees it. */
export interface FrameInfo {
  /** The sending machine. */
  readonly from: string;
  /** The receiving machine. */
  readonly to: string;
  /** The role that the connection announced in its handshake; null if its first frame was not a handshake ("hello"). */
  readonly role: ConnectionRole | null;
  /** Whether the frame is a request or a reply. */
  readonly kind: FrameKind;
  /** The frame, including its length prefix. Do not modify it. */
  readonly bytes: Uint8Array;
}

/** Decides what happens to a frame. If it returns null, the configured faults apply. */
export type FrameInterceptor = (frame: FrameInfo) => FrameVerdict | HeldFrame | null;

/** One direction of a connection. */
export interface OpenPipe {
  /** The link that the pipe uses. */
  readonly link: NetworkLink;
  /** Called when the link was blocked or unblocked. */
  linkChanged(): void;
}

/** One end of a connection. */
export interface OpenSocket {
  /** The pipe that this socket writes to. */
  readonly outgoing: OpenPipe | null;
  /** Breaks the connection. */
  break(reason: string): void;
  /** Closes the connection because the process has died. `notifyRemote` controls whether the other end finds out. */
  abandon(notifyRemote: boolean): void;
}

/** Maximum number of bytes that one read returns. */
const readBufferBytes = 64 * 1024;

/** The state of a simulated network. */
export class NetworkCore {
  /** Virtual time. */
  readonly scheduler: Scheduler;
  /** The trace of the run. */
  readonly trace: Trace;
  /** The network's random stream. */
  readonly random: SeededRandom;
  /** How the network behaves when there are no faults. */
  readonly profile: NetworkProfile;
  /** Machines and their links. */
  readonly links = new NetworkLinks();
  /** Counters of traffic and faults. */
  readonly counters: NetworkCounters = new NetworkCounters();
  /**
   * The receive buffer that all sockets share. A socket passes it to its handler, and overwrites it as soon as the
   * handler returns.
   */
  readonly readBuffer = new Uint8Array(readBufferBytes);
  /** All open sockets, in the order of their creation. */
  readonly openSockets = new Set<OpenSocket>();
  /** Pipes whose data is being held by a blocked link. The sender of such a pipe may already be dead. */
  readonly holdingPipes = new Set<OpenPipe>();
  /** The frame faults of all links. */
  faults: FrameFaults | null = null;
  /** Called for every frame before faults apply. */
  interceptor: FrameInterceptor | null = null;
  /** Whether connecting takes a further round trip, as a TLS handshake does. */
  chargesForTls = false;
  /** The number of the next connection. */
  nextConnectionNumber = 1;
  readonly #socketsByIncarnation = new WeakMap<Incarnation, Set<OpenSocket>>();

  constructor(scheduler: Scheduler, trace: Trace, random: SeededRandom, profile: NetworkProfile) {
    this.scheduler = scheduler;
    this.trace = trace;
    this.random = random;
    this.profile = profile;
  }

  /** Returns the open sockets of a process. */
  sockets(incarnation: Incarnation): Set<OpenSocket> {
    let sockets = this.#socketsByIncarnation.get(incarnation);
    if (sockets === undefined) {
      sockets = new Set();
      this.#socketsByIncarnation.set(incarnation, sockets);
    }
    return sockets;
  }

  /**
   * Reserves the link for `bytes` bytes. Returns the queueing delay plus the transmission delay in milliseconds, or 0
   * if the bandwidth is unlimited.
   */
  departureMs(link: NetworkLink, bytes: number): number {
    const bytesPerSecond = link.bytesPerSecond ?? this.profile.bytesPerSecond;
    if (bytesPerSecond === Infinity || link.from === link.to) return 0;
    const { nowMs } = this.scheduler;
    link.busyUntilMs = Math.max(link.busyUntilMs, nowMs) + 1_000 * bytes / bytesPerSecond;
    return link.busyUntilMs - nowMs;
  }

  /** Returns a random one-way latency for a link. */
  latencyMs(link: NetworkLink): number {
    const { minMs, maxMs } = link.latency ?? this.profile.latency;
    const drawnMs = minMs === maxMs ? minMs : this.random.between(minMs, maxMs);
    return link.from === link.to ? drawnMs / 10 : drawnMs;
  }
}
