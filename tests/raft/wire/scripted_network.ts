/**
 * A network whose other side is scripted by the test.
 *
 * @module
 */
import {
  ConnectionRefusedError,
  type Listener,
  type Network,
  type Socket,
  type SocketHandler,
} from "../../../raft/common/ports/network.ts";

/** A socket that records its writes, and receives bytes from the test. */
export class ScriptedSocket implements Socket {
  readonly remoteAddress: string;
  /** What {@link Socket.queuedBytes} reports. */
  queuedBytes = 0;
  /** The bytes of every write, in order. */
  readonly written: Uint8Array[] = [];
  /** The value last passed to {@link setPaused}. */
  isPaused = false;
  /** Why the socket was closed, or null while it is open. */
  closeReason: string | null = null;
  /** Whether the socket was closed with `flush`. */
  isFlushed = false;
  #handler: SocketHandler | null = null;

  /** Creates a socket that is connected to `remoteAddress`. */
  constructor(remoteAddress = "10.0.0.1:9") {
    this.remoteAddress = remoteAddress;
  }

  /** See {@link Socket.start}. */
  start(handler: SocketHandler): void {
    this.#handler = handler;
    const { closeReason } = this;
    if (closeReason !== null) queueMicrotask(() => handler.closed(closeReason));
  }

  /** See {@link Socket.write}. */
  write(bytes: Uint8Array): void {
    if (this.closeReason === null) this.written.push(bytes);
  }

  /** See {@link Socket.setPaused}. */
  setPaused(paused: boolean): void {
    this.isPaused = paused;
  }

  /** See {@link Socket.close}. */
  close(reason: string, options: { readonly flush?: boolean } = {}): void {
    if (this.closeReason !== null) return;
    this.closeReason = reason;
    this.isFlushed = options.flush ?? false;
    const handler = this.#handler;
    queueMicrotask(() => handler?.closed(reason));
  }

  /**
   * Delivers bytes from the other side. The delivered buffer is overwritten afterwards, as a reused read buffer would
   * be.
   */
  receive(bytes: Uint8Array): void {
    const view = bytes.slice();
    this.#handler?.data(view);
    view.fill(0xee);
  }

  /** Simulates the other side closing the connection. */
  hangUp(): void {
    this.close("closed by the other side");
  }
}

/** A dial whose outcome the test decides. */
export interface ScriptedDial {
  /** The dialled address. */
  readonly address: string;
  /** Whether the dialling side has aborted the dial. */
  readonly isAborted: boolean;
  /** Makes the dial succeed. */
  succeed(): ScriptedSocket;
  /** Makes the dial fail. */
  fail(reason: string): void;
  /** Makes the dial fail with "connection refused". */
  refuse(): void;
}

/** A network on which the test creates the incoming connections and decides the outcome of each outgoing dial. */
export class ScriptedNetwork implements Network {
  /** One entry for each call of {@link connect}, in order. */
  readonly dials: ScriptedDial[] = [];
  #accept: (socket: Socket) => void = () => {};

  /** See {@link Network.listen}. There is one listener for all addresses. */
  listen(address: string, accept: (socket: Socket) => void): Promise<Listener> {
    this.#accept = accept;
    return Promise.resolve({ address, close: () => {} });
  }

  /** Connects to the listener. */
  dial(from?: string): ScriptedSocket {
    const socket = new ScriptedSocket(from);
    this.#accept(socket);
    return socket;
  }

  /** See {@link Network.connect}. */
  connect(address: string, options: { readonly signal?: AbortSignal } = {}): Promise<Socket> {
    const { promise, resolve, reject } = Promise.withResolvers<Socket>();
    const { signal } = options;
    signal?.addEventListener("abort", () => reject(signal.reason), { once: true });
    this.dials.push({
      address,
      get isAborted() {
        return signal?.aborted ?? false;
      },
      succeed() {
        const socket = new ScriptedSocket();
        resolve(socket);
        return socket;
      },
      fail: (reason) => reject(new Error(reason)),
      refuse: () => reject(new ConnectionRefusedError("nothing listens there")),
    });
    return promise;
  }
}

/** Runs pending microtasks. */
export async function microtasks(): Promise<void> {
  for (let hop = 0; hop < 50; hop++) await Promise.resolve();
}
