/**
 * Connections on the simulated network: connection attempts, and the sockets at both ends. As in TCP, an unanswered
 * attempt is retried after 1 s, 2 s, 4 s and so on.
 *
 * @module
 */
import { Backoff, type Timer } from "../common/ports/clock.ts";
import { ConnectionRefusedError, type Socket, type SocketHandler } from "../common/ports/network.ts";
import { markReleasing, type ReleasingSocket } from "../common/ports/releasing_socket.ts";
import type { Incarnation } from "./incarnation.ts";
import type { NetworkCore, NetworkLink, NetworkMachine, OpenSocket } from "./network_links.ts";
import { type ConnectionState, Pipe, type PipeEnd, type Unit } from "./pipe.ts";

/** An open port. */
export interface ListeningPort {
  /** `HOST:PORT`. */
  readonly address: string;
  /** The process that listens. */
  readonly incarnation: Incarnation;
  /** Passes a new connection to the process. */
  readonly accept: (socket: Socket) => void;
}

/** Looks up machines and ports by address. */
export interface PortDirectory {
  /** Returns the machine that is listening on an address, or last listened on it. */
  machineAt(address: string): NetworkMachine | undefined;
  /** Returns the port that is open at an address. */
  portAt(address: string): ListeningPort | undefined;
}

/** The endpoints and callbacks of a connection attempt. */
interface ConnectRequest {
  /** The machine that connects. */
  readonly from: NetworkMachine;
  /** The process that connects. */
  readonly incarnation: Incarnation;
  /** The source address, `HOST:PORT`. */
  readonly sourceAddress: string;
  /** The target, `HOST:PORT`. */
  readonly address: string;
  /** Called between the TCP and the TLS handshake, if the network charges for TLS. */
  readonly reached: () => void;
  /** Called on success, unless the process has died. */
  readonly connected: (socket: Socket) => void;
  /** Called on failure, unless the process has died. */
  readonly failed: (error: unknown) => void;
}

/** One connection attempt, from the first packet to the connected socket. */
export class ConnectAttempt {
  readonly #core: NetworkCore;
  readonly #ports: PortDirectory;
  readonly #request: ConnectRequest;
  readonly #startedMs: number;
  readonly #pauses: Backoff;
  #timer: Timer | null = null;
  #isOver = false;
  /** The local end, once the other side has accepted. */
  #socket: SimulatedSocket | null = null;

  /** Starts the attempt. */
  constructor(core: NetworkCore, ports: PortDirectory, request: ConnectRequest) {
    this.#core = core;
    this.#ports = ports;
    this.#request = request;
    this.#startedMs = core.scheduler.nowMs;
    this.#pauses = new Backoff(core.profile.connectRetryMs);
    this.#dial();
  }

  /** Cancels the attempt, which then fails with `error`. Does nothing if the attempt has already completed. */
  abort(error: unknown): void {
    if (this.#isOver) return;
    this.#end();
    this.#socket?.abandon(true);
    this.#request.failed(error);
  }

  /** Stops the attempt without a result, because the process has died. */
  abandon(notifyRemote: boolean): void {
    if (this.#isOver) return;
    this.#end();
    this.#socket?.abandon(notifyRemote);
  }

  #end(): void {
    this.#isOver = true;
    this.#timer?.cancel();
  }

  #after(delayMs: number, callback: () => void): void {
    this.#timer = this.#core.scheduler.after(delayMs, callback);
  }

  #dial(): void {
    const target = this.#ports.machineAt(this.#request.address);
    if (target === undefined) return this.#after(1, () => this.#refuse("connection refused: nothing listens there"));
    const link = this.#core.links.link(this.#request.from.name, target.name);
    if (link.block === "reset" || link.block === "finish") {
      return this.#after(this.#core.latencyMs(link), () => this.#refuse("the link is cut"));
    }
    if (link.block !== null) return this.#retry();
    this.#after(this.#core.latencyMs(link), () => this.#reach(target));
  }

  #reach(target: NetworkMachine): void {
    const forward = this.#core.links.link(this.#request.from.name, target.name);
    const back = this.#core.links.link(target.name, this.#request.from.name);
    if (forward.block !== null || target.isDown) return this.#retry();
    const returnMs = this.#core.latencyMs(back);
    const port = this.#ports.portAt(this.#request.address);
    if (port === undefined || !port.incarnation.isAlive) {
      return this.#after(returnMs, () => this.#refuse("connection refused: nothing listens there"));
    }
    const core = this.#core;
    const request = this.#request;
    const own = new SimulatedSocket(core, request.incarnation, request.address);
    const theirs = new SimulatedSocket(core, port.incarnation, request.sourceAddress);
    this.#socket = own;
    const tlsMs = core.chargesForTls ? core.latencyMs(forward) + core.latencyMs(back) : 0;
    const connectedAfterMs = returnMs + tlsMs;
    connectSockets(core, own, theirs, forward, back, core.scheduler.nowMs + connectedAfterMs);
    port.incarnation.deliverAfterPoll(() => {
      // The port may have been closed while its process was paused.
      if (this.#ports.portAt(request.address) === port) port.accept(theirs);
      else theirs.abandon(true);
    });
    if (core.chargesForTls) core.scheduler.after(returnMs, () => this.#reportReached(back));
    this.#after(connectedAfterMs, () => this.#arrive(own, back));
  }

  #reportReached(back: NetworkLink): void {
    if (this.#isOver || back.blockOf(false) !== null) return;
    this.#request.incarnation.deliver(this.#request.reached);
  }

  #arrive(own: SimulatedSocket, back: NetworkLink): void {
    if (back.blockOf(false) !== null && !own.isOver) {
      const pauseMs = this.#nextPauseMs();
      if (pauseMs === null) return this.#timeOut();
      return this.#after(pauseMs, () => this.#arrive(own, back));
    }
    this.#end();
    if (own.isOver) this.#request.failed(new Error(`Cannot connect to ${this.#request.address}: connection reset`));
    else this.#request.connected(own);
  }

  #retry(): void {
    const pauseMs = this.#nextPauseMs();
    if (pauseMs === null) this.#timeOut();
    else this.#after(pauseMs, () => this.#dial());
  }

  #nextPauseMs(): number | null {
    const leftMs = this.#startedMs + this.#core.profile.connectTimeoutMs - this.#core.scheduler.nowMs;
    if (leftMs <= 0) return null;
    return Math.min(this.#pauses.next(), leftMs);
  }

  #timeOut(): void {
    this.abort(new Error(`Cannot connect to ${this.#request.address}: no answer`));
  }

  #refuse(reason: string): void {
    this.#core.counters.refused++;
    this.abort(new ConnectionRefusedError(`Cannot connect to ${this.#request.address}: ${reason}`));
  }
}

/** One end of a simulated connection. */
class SimulatedSocket implements ReleasingSocket, PipeEnd, OpenSocket {
  readonly remoteAddress: string;
  /** The process that owns the socket. */
  readonly incarnation: Incarnation;
  readonly #core: NetworkCore;
  readonly #incoming: Uint8Array[] = [];
  #handler: SocketHandler | null = null;
  #outgoing: Pipe | null = null;
  #incomingPipe: Pipe | null = null;
  #isPaused = false;
  #isOver = false;
  #remoteEnd: string | null = null;

  /** Creates an unconnected socket. {@link connectSockets} joins two sockets into a connection. */
  constructor(core: NetworkCore, incarnation: Incarnation, remoteAddress: string) {
    this.#core = core;
    this.incarnation = incarnation;
    this.remoteAddress = remoteAddress;
    core.sockets(incarnation).add(this);
    markReleasing(this);
  }

  /**
   * Number of written bytes that the simulated kernel has not accepted yet. Bytes written in the current event loop
   * turn always count as queued. From the next turn on, the kernel accepts them, but it buffers at most
   * `socketBufferBytes` of unread data.
   */
  get queuedBytes(): number {
    const pipe = this.#outgoing;
    if (pipe === null || this.#isOver) return 0;
    return Math.max(pipe.bytesOfThisTurn, pipe.unreadBytes - this.#core.profile.socketBufferBytes);
  }

  /** Whether this side of the connection is closed. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** The pipe that this socket writes to. */
  get outgoing(): Pipe | null {
    return this.#outgoing;
  }

  /** Connects the socket to its pipes. */
  attach(outgoing: Pipe, incoming: Pipe): void {
    this.#outgoing = outgoing;
    this.#incomingPipe = incoming;
    this.#core.openSockets.add(this);
  }

  start(handler: SocketHandler): void {
    if (this.#handler !== null) throw new Error(`Cannot start the socket to ${this.remoteAddress}: already started`);
    this.#handler = handler;
  }

  write(bytes: Uint8Array, release?: () => void): void {
    if (this.#isOver || !this.incarnation.isAlive || bytes.length === 0) return;
    // The pipe keeps what it is given, and may deliver it twice.
    this.#outgoing?.write(release === undefined ? bytes : new Uint8Array(bytes));
    release?.();
  }

  setPaused(paused: boolean): void {
    const resumed = this.#isPaused && !paused;
    this.#isPaused = paused;
    if (resumed) this.#core.scheduler.after(0, () => this.incarnation.deliver(() => this.#drain()));
  }

  close(reason: string, options: { readonly flush?: boolean } = {}): void {
    if (this.#isOver || !this.incarnation.isAlive) return;
    this.#outgoing?.end(options.flush === true);
    this.#finishSoon(reason);
  }

  /** Closes the connection because the process has died. `notifyRemote` is false after a power failure. */
  abandon(notifyRemote: boolean): void {
    if (this.#isOver) return;
    this.#finish();
    if (notifyRemote) this.#outgoing?.end(false);
  }

  /** Breaks the connection. Unread bytes are lost. */
  break(reason: string, isFinished = false): void {
    if (this.#isOver) return;
    this.#core.counters.reset++;
    this.#finishSoon(reason, isFinished);
  }

  /** Receives bytes or the end of the stream. Called only while the process is running. */
  receive(units: readonly Unit[]): void {
    if (this.#isOver) return;
    for (const unit of units) {
      if (unit !== null) this.#incoming.push(unit);
      else this.#remoteEnd = `closed by ${this.remoteAddress}`;
    }
    this.#drain();
  }

  #drain(): void {
    while (!this.#isPaused && !this.#isOver && this.#incoming.length > 0) {
      if (this.#handler === null) {
        throw new Error(`Cannot deliver data from ${this.remoteAddress}: the socket is not started`);
      }
      const length = this.#fillReadBuffer();
      const view = this.#core.readBuffer.subarray(0, length);
      this.#incomingPipe?.hasBeenRead(length);
      this.#handler.data(view);
      // The data is valid only during the call. Overwrite it, so that tests detect a handler that keeps a reference.
      view.fill(0xdb);
    }
    if (this.#remoteEnd !== null && this.#incoming.length === 0) this.#finishNow(this.#remoteEnd);
  }

  /** Simulates one read: moves received bytes into the read buffer, and returns their number. */
  #fillReadBuffer(): number {
    const buffer = this.#core.readBuffer;
    const { fragmentProbability } = this.#core.profile;
    const random = this.#core.random;
    const limit = random.chance(fragmentProbability) ? 1 + random.integer(64) : buffer.length;
    let length = 0;
    while (length < limit) {
      const unit = this.#incoming[0];
      if (unit === undefined) break;
      const capacity = limit - length;
      if (unit.length <= capacity) {
        buffer.set(unit, length);
        length += unit.length;
        this.#incoming.shift();
      } else {
        buffer.set(unit.subarray(0, capacity), length);
        length += capacity;
        this.#incoming[0] = unit.subarray(capacity);
      }
    }
    return length;
  }

  /** Closes the connection, and calls the handler's `closed` in a later event loop turn. */
  #finishSoon(reason: string, isFinished = false): void {
    this.#finish();
    this.#core.scheduler.after(0, () => this.incarnation.deliver(() => this.#handler?.closed(reason, isFinished)));
  }

  #finishNow(reason: string): void {
    if (this.#isOver) return;
    this.#finish();
    this.#handler?.closed(reason, true);
  }

  #finish(): void {
    this.#isOver = true;
    this.#incoming.length = 0;
    this.#core.sockets(this.incarnation).delete(this);
    this.#core.openSockets.delete(this);
  }
}

/** Connects two new sockets. The initiator receives nothing before `notBeforeMs`. */
function connectSockets(
  core: NetworkCore,
  initiator: SimulatedSocket,
  acceptor: SimulatedSocket,
  forward: NetworkLink,
  back: NetworkLink,
  notBeforeMs: number,
): void {
  const state: ConnectionState = { number: core.nextConnectionNumber++, role: null };
  const outbound = new Pipe(core, state, forward, initiator, acceptor, true, core.scheduler.nowMs);
  const reverse = new Pipe(core, state, back, acceptor, initiator, false, notBeforeMs);
  initiator.attach(outbound, reverse);
  acceptor.attach(reverse, outbound);
  core.counters.connections++;
  core.trace.mix(state.number);
  core.trace.line(core.scheduler.nowMs, `${forward.from.name} -> ${forward.to.name} #${state.number}: connected`);
}
