/**
 * A *link* is a TCP proxy from one machine to one server. It drops, delays and duplicates whole frames, and can be cut.
 * A cut link keeps its connections open, but drops all their traffic.
 *
 * @module
 */
import type { DenoNetwork } from "../../../raft/common/platform/real_network.ts";
import type { Listener, Socket } from "../../../raft/common/ports/network.ts";
import {
  type FrameFaults,
  FrameSplitter,
  kindOfFrame,
  randomVerdict,
  roleOfHello,
} from "../../../raft/testing/frame_faults.ts";
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import type { ConnectionRole } from "../../../raft/wire/hello.ts";

/** The state that all links share. */
export interface RealNetwork {
  readonly network: DenoNetwork;
  /** Decides which frames the faults affect. */
  readonly random: SeededRandom;
  /** The current faults. */
  faults: FrameFaults;
  /** The number of requests sent, including lost requests. */
  rpcs: number;
  /** Bytes sent. */
  bytes: number;
}

export class RealLink {
  readonly #shared: RealNetwork;
  readonly #target: string;
  readonly #connections = new Set<ProxiedConnection>();
  readonly #listener: Listener;
  #isCut = false;

  /** Starts listening immediately, and forwards connections to `target`. */
  constructor(shared: RealNetwork, target: string) {
    this.#shared = shared;
    this.#target = target;
    // Let the OS assign the port. Probing for a free one would race with other processes.
    this.#listener = shared.network.listenNow("127.0.0.1:0", (near) => this.#accept(near));
  }

  /** The listening address. */
  get address(): string {
    return this.#listener.address;
  }

  /** Whether all traffic is dropped. */
  get isCut(): boolean {
    return this.#isCut;
  }

  /**
   * Cuts or restores the link. Restoring the link closes any connection whose handshake was dropped while the link was
   * cut.
   */
  set isCut(isCut: boolean) {
    this.#isCut = isCut;
    if (isCut) return;
    for (const connection of this.#connections) {
      if (connection.isBroken) connection.close("the link was cut");
    }
  }

  /** Closes everything. */
  close(): void {
    this.#listener.close();
    for (const connection of this.#connections) connection.close("the link is closed");
  }

  #accept(near: Socket): void {
    const connection = new ProxiedConnection(this.#shared, near, () => this.#isCut, () => {
      this.#connections.delete(connection);
    });
    this.#connections.add(connection);
    connection.connect(this.#target);
  }
}

/** One connection through the proxy. Its *near* side is the dialing machine, and its *far* side is the server. */
class ProxiedConnection {
  /** Whether part of the handshake was dropped, which makes the connection unusable. */
  isBroken = false;
  readonly #shared: RealNetwork;
  readonly #near: Socket;
  readonly #isCut: () => boolean;
  readonly #onClosed: () => void;
  #far: Socket | null = null;
  #role: ConnectionRole | null = null;
  /**
   * The sides that have sent their handshake frame. `true` stands for the near (dialing) side, and `false` for the far
   * side.
   */
  readonly #greeted = new Set<boolean>();
  #isOpen = true;
  /** Frames that arrived before the far side was connected. */
  #waiting: Uint8Array[] = [];

  constructor(shared: RealNetwork, near: Socket, isCut: () => boolean, onClosed: () => void) {
    this.#shared = shared;
    this.#near = near;
    this.#isCut = isCut;
    this.#onClosed = onClosed;
    const splitter = new FrameSplitter(true);
    near.start({
      data: (bytes) => splitter.push(bytes.slice(), (unit) => this.#pass(unit, true)),
      closed: (reason) => this.close(reason),
    });
  }

  /** Connects to the far side. */
  connect(target: string): void {
    this.#shared.network.connect(target).then((far) => {
      if (!this.#isOpen) return far.close("the other side has closed");
      this.#far = far;
      const splitter = new FrameSplitter(true);
      far.start({
        data: (bytes) => splitter.push(bytes.slice(), (unit) => this.#pass(unit, false)),
        closed: (reason) => this.close(reason),
      });
      for (const frame of this.#waiting.splice(0)) far.write(frame);
    }, () => this.close("the target does not answer"));
  }

  /** Closes both sides. */
  close(reason: string): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#near.close(reason);
    this.#far?.close(reason);
    this.#onClosed();
  }

  #pass(frame: Uint8Array, isFromNear: boolean): void {
    if (!this.#isOpen) return;
    const isGreeting = !this.#greeted.has(isFromNear);
    this.#greeted.add(isFromNear);
    const kind = isGreeting ? "other" : kindOfFrame(frame, this.#role, isFromNear);
    if (isGreeting && isFromNear) this.#role = roleOfHello(frame);
    this.#shared.bytes += frame.length;
    if (kind === "request") this.#shared.rpcs++;
    if (this.#isCut()) {
      if (isGreeting) this.isBroken = true;
      return;
    }
    const verdict = randomVerdict(this.#shared.faults, kind, this.#shared.random);
    if (verdict.kind === "drop") return;
    if (verdict.kind === "cut") return this.close("cut within a frame");
    const copies = verdict.duplicate ? 2 : 1;
    for (let copy = 0; copy < copies; copy++) {
      if (verdict.extraDelayMs <= 0) this.#forward(frame, isFromNear);
      else setTimeout(() => this.#forward(frame, isFromNear), verdict.extraDelayMs);
    }
  }

  #forward(frame: Uint8Array, isFromNear: boolean): void {
    if (!this.#isOpen) return;
    // Copy the frame: a socket takes ownership of its buffer, and a frame may be sent twice.
    if (!isFromNear) this.#near.write(frame.slice());
    else if (this.#far === null) this.#waiting.push(frame.slice());
    else this.#far.write(frame.slice());
  }
}
