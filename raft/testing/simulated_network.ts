/**
 * A network that runs in memory and in virtual time. It simulates sockets, so the production transport and RPC code
 * runs on it, including handshakes, keepalives and reconnects.
 *
 * Machines and individual link directions can be blocked, partitioned and healed; see {@link BlockMode}. Individual
 * frames can be lost, delayed, reordered, duplicated, corrupted or truncated; see {@link FrameFaults}.
 *
 * @module
 */
import {
  formatAddress,
  type Listener,
  type Network,
  type NetworkConnectOptions,
  parseAddress,
  type Socket,
} from "../common/ports/network.ts";
import type { FrameFaults } from "./frame_faults.ts";
import type { Incarnation, KillReason } from "./incarnation.ts";
import {
  type BlockMode,
  defaultNetworkProfile,
  type FrameInterceptor,
  type MsRange,
  NetworkCore,
  type NetworkCounters,
  type NetworkMachine,
  type NetworkProfile,
} from "./network_links.ts";
import type { Scheduler } from "./scheduler.ts";
import type { SeededRandom } from "./seeded_random.ts";
import { ConnectAttempt, type ListeningPort, type PortDirectory } from "./simulated_socket.ts";
import type { Trace } from "./trace.ts";
import { checks } from "./checks.ts";

/** The first ephemeral port. Ephemeral ports are assigned to outgoing connections and to listeners on port 0. */
const firstEphemeralPort = 49_152;

/** The network between all simulated machines. */
export class SimulatedNetwork implements PortDirectory {
  readonly #core: NetworkCore;
  readonly #ports = new Map<string, ListeningPort>();
  readonly #owners = new Map<string, NetworkMachine>();
  #nextPort = firstEphemeralPort;

  /** Creates a fully connected network. */
  constructor(scheduler: Scheduler, trace: Trace, random: SeededRandom, profile: Partial<NetworkProfile> = {}) {
    checks.network.assert("new SimulatedNetwork()", profile);
    this.#core = new NetworkCore(scheduler, trace, random, { ...defaultNetworkProfile, ...profile });
  }

  /** Counters of traffic and faults. */
  get counters(): Readonly<NetworkCounters> {
    return this.#core.counters;
  }

  /** Returns the number of requests sent to a machine, including lost ones. */
  requestsTo(name: string): number {
    return this.#core.links.machine(name).requestsTo;
  }

  /** Returns the number of bytes that one machine has sent to another, including lost ones. */
  bytesSent(from: string, to: string): number {
    return this.#core.links.link(from, to).sentBytes;
  }

  /** Returns the network for a process on the machine `name`. When the process dies, its ports and connections close. */
  endpoint(name: string, incarnation: Incarnation): Network {
    const machine = this.#core.links.machine(name);
    machine.isDown = false;
    return new Endpoint(this.#core, this, machine, incarnation);
  }

  /** Sets the frame faults of all links. Pass null to disable them. */
  setFaults(faults: FrameFaults | null): void {
    this.#core.faults = faults;
  }

  /** Sets the latency of one direction of a link; null restores the default. */
  setLinkLatency(from: string, to: string, latency: MsRange | null): void {
    this.#core.links.link(from, to).latency = latency;
  }

  /** Sets the bandwidth of one direction of a link; null restores the default. */
  setLinkBandwidth(from: string, to: string, bytesPerSecond: number | null): void {
    this.#core.links.link(from, to).bytesPerSecond = bytesPerSecond;
  }

  /**
   * Makes each new connection take a further round trip, as a TLS handshake does. Nothing is encrypted.
   *
   * @internal
   */
  chargeForTls(): void {
    this.#core.chargesForTls = true;
  }

  /** Calls `interceptor` for every frame before the configured faults apply. Pass null to remove the interceptor. */
  intercept(interceptor: FrameInterceptor | null): void {
    this.#core.interceptor = interceptor;
  }

  /** Blocks one direction of a link. */
  block(from: string, to: string, mode: BlockMode = "drop"): void {
    this.#core.links.link(from, to).blocked = mode;
    this.#changed(`block ${from} -> ${to} ${mode}`);
  }

  /**
   * Reverses {@link block}. The link stays blocked if it crosses a partition or if one of its machines is disconnected.
   */
  unblock(from: string, to: string): void {
    this.#core.links.link(from, to).blocked = null;
    this.#changed(`unblock ${from} -> ${to}`);
  }

  /** Disconnects a machine from all others, in both directions. */
  disconnect(name: string, mode: BlockMode = "drop"): void {
    this.#core.links.machine(name).isolated = mode;
    this.#changed(`disconnect ${name} ${mode}`);
  }

  /** Reverses {@link disconnect}. */
  reconnect(name: string): void {
    this.#core.links.machine(name).isolated = null;
    this.#changed(`reconnect ${name}`);
  }

  /** Returns whether one direction of a link is blocked, for any reason. */
  isBlocked(from: string, to: string): boolean {
    return this.#core.links.link(from, to).block !== null;
  }

  /** Splits machines into groups that cannot reach each other. This replaces any previous partition. */
  partition(groups: readonly (readonly string[])[], mode: BlockMode = "drop"): void {
    this.#core.links.partition(groups, mode);
    this.#changed(`partition ${groups.map((group) => group.join(",")).join(" | ")} ${mode}`);
  }

  /** Unblocks all links and machines. Frame faults remain in effect. */
  heal(): void {
    this.#core.links.heal();
    this.#changed("heal");
  }

  /** Breaks all connections of a machine, like a restarting middlebox. */
  resetConnections(name: string): void {
    for (const socket of [...this.#core.openSockets]) {
      const link = socket.outgoing?.link;
      if (link?.from.name === name || link?.to.name === name) socket.break("connection reset");
    }
    this.#changed(`reset connections of ${name}`);
  }

  /** Returns the machine that is listening on an address, or last listened on it. */
  machineAt(address: string): NetworkMachine | undefined {
    return this.#owners.get(address);
  }

  /** Returns the port that is open at an address. */
  portAt(address: string): ListeningPort | undefined {
    return this.#ports.get(address);
  }

  /** Opens a port. Throws if the address is in use or invalid. */
  open(address: string, machine: NetworkMachine, incarnation: Incarnation, accept: (socket: Socket) => void): Listener {
    const { hostname, port } = parseAddress(address);
    const own = formatAddress({ hostname, port: port === 0 ? this.choosePort() : port });
    if (this.#ports.has(own)) throw new Error(`Cannot listen on ${own}: the port is in use; choose another`);
    const listening: ListeningPort = { address: own, incarnation, accept };
    this.#ports.set(own, listening);
    this.#owners.set(own, machine);
    return {
      address: own,
      close: () => {
        if (this.#ports.get(own) === listening) this.#ports.delete(own);
      },
    };
  }

  /** Returns an unused port. */
  choosePort(): number {
    return this.#nextPort++;
  }

  #changed(what: string): void {
    const { trace, scheduler } = this.#core;
    trace.mixText(what);
    trace.line(scheduler.nowMs, `network: ${what}`);
    for (const socket of [...this.#core.openSockets]) socket.outgoing?.linkChanged();
    for (const pipe of [...this.#core.holdingPipes]) pipe.linkChanged();
  }
}

/** The network for one process. */
class Endpoint implements Network {
  readonly isSimulated = true;
  readonly #core: NetworkCore;
  readonly #network: SimulatedNetwork;
  readonly #machine: NetworkMachine;
  readonly #incarnation: Incarnation;
  readonly #listeners = new Set<Listener>();
  /** A poll cannot be hastened here, which is the worst case. */
  readonly poller: Network["poller"] = {
    afterPoll: (callback) => this.#incarnation.deliverAfterPoll(callback),
    hasten: () => {},
  };
  readonly #attempts = new Set<ConnectAttempt>();

  constructor(core: NetworkCore, network: SimulatedNetwork, machine: NetworkMachine, incarnation: Incarnation) {
    this.#core = core;
    this.#network = network;
    this.#machine = machine;
    this.#incarnation = incarnation;
    incarnation.onKill((reason) => this.#die(reason));
  }

  listen(address: string, accept: (socket: Socket) => void): Promise<Listener> {
    return this.#incarnation.promise((resolve, reject) => {
      try {
        const port = this.#network.open(address, this.#machine, this.#incarnation, accept);
        const listener: Listener = {
          address: port.address,
          close: () => {
            port.close();
            this.#listeners.delete(listener);
          },
        };
        this.#listeners.add(listener);
        resolve(listener);
      } catch (error) {
        reject(error);
      }
    });
  }

  connect(address: string, options: NetworkConnectOptions = {}): Promise<Socket> {
    const { signal } = options;
    return this.#incarnation.promise((resolve, reject) => {
      parseAddress(address);
      if (signal?.aborted) return reject(signal.reason);
      const onAbort = (): void => attempt.abort(signal?.reason);
      const end = (): void => {
        signal?.removeEventListener("abort", onAbort);
        this.#attempts.delete(attempt);
      };
      const attempt = new ConnectAttempt(this.#core, this.#network, {
        from: this.#machine,
        incarnation: this.#incarnation,
        sourceAddress: `${this.#machine.name}:${this.#network.choosePort()}`,
        address,
        reached: () => options.onReached?.(),
        connected: (socket) => {
          end();
          resolve(socket);
        },
        failed: (error) => {
          end();
          reject(error);
        },
      });
      this.#attempts.add(attempt);
      signal?.addEventListener("abort", onAbort, { once: true });
    });
  }

  #die(reason: KillReason): void {
    const notifyRemote = reason === "process";
    this.#machine.isDown = reason === "power";
    for (const listener of [...this.#listeners]) listener.close();
    for (const attempt of [...this.#attempts]) attempt.abandon(notifyRemote);
    for (const socket of [...this.#core.sockets(this.#incarnation)]) socket.abandon(notifyRemote);
  }
}
