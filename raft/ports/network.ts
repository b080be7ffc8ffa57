/**
 * The port to sockets: byte streams with callbacks, small enough to be simulated; and what its implementations share: addresses,
 * messages for errors, and the queue of bytes to write.
 *
 * It has callbacks instead of web streams because a promise and a chunk object per read would dominate the cost of a small
 * message.
 *
 * @module
 */

/** Callbacks of a {@link Socket}'s owner. Never called in the turn in which the owner gets the socket. */
export interface SocketHandler {
  /** Gets received bytes. The view is valid only during the call. */
  data(bytes: Uint8Array): void;
  /**
   * The connection was closed: by the other side, by an error or by {@link Socket.close}. Called exactly once. `isFinished` says
   * that the other side has closed it without an error, as the operating system does for a process that ends.
   */
  closed(reason: string, isFinished?: boolean): void;
}

/** One end of a byte stream. */
export interface Socket {
  /** The address of the other side, for messages. */
  readonly remoteAddress: string;
  /** Whether the certificate of the other side is a client's, which must not act as a node; absent without certificates. */
  readonly isOnlyClient?: boolean | undefined;
  /** Bytes accepted by {@link write} and not yet taken by the operating system. */
  readonly queuedBytes: number;
  /** Starts reading. Call it once, in the turn in which you get the socket. */
  start(handler: SocketHandler): void;
  /**
   * Queues bytes without copying them: the caller must not change them afterwards. All bytes of one turn of the event loop are
   * sent together. Does nothing after the connection was closed.
   */
  write(bytes: Uint8Array): void;
  /** Pauses or resumes reading, for backpressure. */
  setPaused(paused: boolean): void;
  /** Closes the connection. Queued bytes are sent first with `flush`, and dropped otherwise. */
  close(reason: string, options?: { readonly flush?: boolean }): void;
  /** Lets the process end while the connection is open; left out where there is no process to end. */
  unref?(): void;
}

/** An open port. */
export interface Listener {
  /** Where it listens, `HOST:PORT`, with the port the system chose if 0 was asked for. */
  readonly address: string;
  /** Stops listening; accepted connections stay. */
  close(): void;
}

/**
 * Gets the reason why a connection without a valid certificate is refused, to complete a sentence. Returns the bytes to send before
 * it is closed, if any; the other side may be unable to read them.
 */
export type Refuse = (remoteAddress: string, reason: string) => Uint8Array;

/** Nothing listens at an address, as its machine has answered. */
export class ConnectionRefusedError extends Error {
  override readonly name = "ConnectionRefusedError";
}

/** Makes and accepts connections. */
export interface Network {
  /**
   * Listens on `HOST:PORT`. Rejects with a message that says why when it cannot. A network that requires certificates accepts only
   * connections with a valid one, and calls `refuse` for the others.
   */
  listen(address: string, accept: (socket: Socket) => void, refuse?: Refuse): Promise<Listener>;
  /** Connects to `HOST:PORT`. Rejects when that fails, see {@link ConnectionRefusedError}, or when `signal` is aborted. */
  connect(address: string, options?: { readonly signal?: AbortSignal }): Promise<Socket>;
}

/** Where to listen or to connect. As text it is `HOST:PORT`, with an IPv6 host in brackets. */
export interface Address {
  /** A name or an IP address, without brackets. */
  readonly hostname: string;
  /** From 0 to 65,535; 0 lets the system choose, when listening. */
  readonly port: number;
}

/** A text that is not an address. */
export class AddressError extends Error {
  override readonly name = "AddressError";
}

/** Parses `HOST:PORT`. Throws {@link AddressError}. */
export function parseAddress(text: string): Address {
  const match = /^(?:\[([0-9A-Fa-f:.]+)\]|([^\s:[\]/]+)):(\d{1,5})$/.exec(text);
  const hostname = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (hostname === undefined || !(port <= 65_535)) {
    throw new AddressError(`Cannot use the address "${text}": write HOST:PORT, for example 127.0.0.1:7001`);
  }
  return { hostname, port };
}

/** Throws an {@link AddressError} if these are no addresses to dial: JavaScript lets a single text pass. */
export function expectAddresses(addresses: readonly string[]): void {
  if (Array.isArray(addresses) && addresses.length > 0) return;
  const given = JSON.stringify(addresses);
  throw new AddressError(`Cannot use ${given} as addresses: give an array of HOST:PORT, such as ["127.0.0.1:7001"]`);
}

/** Returns an address as text that {@link parseAddress} can read. */
export function formatAddress({ hostname, port }: Address): string {
  return hostname.includes(":") ? `[${hostname}]:${port}` : `${hostname}:${port}`;
}

/** Whether a host means all interfaces of a machine, which works for listening but not for connecting. */
export function isUnspecified(hostname: string): boolean {
  return hostname === "0.0.0.0" || hostname === "::";
}

/** Whether only processes of the same machine can reach this host. */
export function isLoopback(hostname: string): boolean {
  return hostname === "localhost" || hostname === "::1" || /^(::ffff:)?127(\.\d{1,3}){3}$/i.test(hostname);
}

/** Returns the operating system's code, which Deno, Node and Bun give alike. */
function codeOf(error: unknown): unknown {
  return error instanceof Error && "code" in error ? error.code : undefined;
}

/** Returns the error to throw when connecting to `address` has failed. */
export function connectError(address: string, error: unknown): Error {
  const Problem = codeOf(error) === "ECONNREFUSED" ? ConnectionRefusedError : Error;
  return new Problem(`Cannot connect to ${address}: ${describeSocketError(error)}`, { cause: error });
}

/** Returns why connecting failed, or why a connection ended. */
export function describeSocketError(error: unknown): string {
  if (codeOf(error) === "ECONNREFUSED") return "connection refused: nothing listens there";
  if (codeOf(error) === "ECONNRESET") return "connection reset by the other side";
  // Node's, when a name has several addresses; its own message is empty.
  if (error instanceof AggregateError) return [...new Set(error.errors.map(describeSocketError))].join("; ");
  return (error instanceof Error ? error.message || String(codeOf(error) ?? error.name) : "") || String(error);
}

/** Returns why listening on an address of `hostname` failed. */
export function describeListenError(error: unknown, hostname: string): string {
  switch (codeOf(error)) {
    case "EADDRINUSE":
      return "the port is in use; choose another, or stop the process that uses it";
    case "EADDRNOTAVAIL":
    // The code of Deno's `node:net` for the same error.
    case "EINVAL":
      return `this machine has no address ${hostname}`;
    case "EACCES":
      if (!isLoopback(hostname)) return `${describeSocketError(error)}; ports below 1024 need privileges`;
  }
  return describeSocketError(error);
}

/** Smallest and largest size of the buffer in which pieces are joined. */
const minBufferBytes = 4 * 1024;
const maxBufferBytes = 64 * 1024;

const emptyPiece = new Uint8Array(0);

/** Bytes that a socket has yet to write. Joins many small pieces into few large chunks. */
export class WriteQueue {
  /** Queued pieces; the first #head of them were taken already. */
  #pieces: Uint8Array[] = [];
  #head = 0;
  /** Bytes of all pieces, the chunk being written included: >= 0. */
  #bytes = 0;
  #writingBytes = 0;
  #gatherBuffer = emptyPiece;

  /** Bytes that the operating system has not taken. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Adds a piece, without copying it. */
  push(piece: Uint8Array): void {
    this.#pieces.push(piece);
    this.#bytes += piece.length;
  }

  /**
   * Removes the next pieces and returns them as one chunk, as many as fit into the buffer; null when the queue is empty. The chunk
   * returned before counts as written, and its buffer is reused.
   */
  next(): Uint8Array | null {
    this.#bytes -= this.#writingBytes;
    this.#writingBytes = 0;
    const pieces = this.#pieces;
    const first = pieces[this.#head];
    if (first === undefined) return null;
    let end = this.#head + 1;
    let length = first.length;
    for (
      let piece = pieces[end];
      piece !== undefined && length + piece.length <= maxBufferBytes;
      piece = pieces[++end]
    ) {
      length += piece.length;
    }
    const chunk = end === this.#head + 1 ? first : this.#gather(end, length);
    this.#forget(end);
    this.#writingBytes = length;
    return chunk;
  }

  /** Drops all bytes. */
  clear(): void {
    this.#pieces = [];
    this.#head = 0;
    this.#bytes = 0;
    this.#writingBytes = 0;
  }

  /** Copies the pieces before `end` into one buffer. */
  #gather(end: number, length: number): Uint8Array {
    if (this.#gatherBuffer.length < length) {
      this.#gatherBuffer = new Uint8Array(Math.min(Math.max(2 * length, minBufferBytes), maxBufferBytes));
    }
    let at = 0;
    for (let piece = this.#head; piece < end; piece++) {
      const bytes = this.#pieces[piece] ?? emptyPiece;
      this.#gatherBuffer.set(bytes, at);
      at += bytes.length;
    }
    return this.#gatherBuffer.subarray(0, length);
  }

  /** Removes the pieces before `end`. Shifts a long queue only now and then, as that takes time. */
  #forget(end: number): void {
    if (end === this.#pieces.length) {
      this.#pieces = [];
      this.#head = 0;
    } else if (end > 1024) {
      this.#pieces.splice(0, end);
      this.#head = 0;
    } else {
      this.#pieces.fill(emptyPiece, this.#head, end);
      this.#head = end;
    }
  }
}
