/**
 * A {@link Socket} that is encrypted by `node:tls`, on top of another one.
 *
 * @module
 */
import { Duplex } from "node:stream";
import type { TLSSocket } from "node:tls";
import { isError } from "../errors/errors.ts";
import { plainBytes, type Socket, type SocketHandler } from "../ports/network.ts";
import { markReleasing, type ReleasingSocket } from "../ports/releasing_socket.ts";

/**
 * A stream that the TLS library reads from and writes to, on top of a socket.
 *
 * The library could use the operating system's connection directly, but in Deno 2.9 it never pauses reading from such a
 * connection. If the receiver then paused for backpressure, all incoming bytes would pile up in memory, and the
 * receiver would miss the end of the stream.
 */
export class EncryptedStream extends Duplex {
  /** The socket. Its handler must call {@link receive} and {@link socketClosed}. */
  readonly socket: Socket;
  /** Why the socket was closed; empty while it is open. */
  closeReason = "";
  /** Whether the other side has closed the connection without an error. */
  isFinished = false;

  /** The caller must start `socket` in the same turn of the event loop. */
  constructor(socket: Socket) {
    super();
    this.socket = socket;
  }

  /** Passes received bytes to the TLS library. They are copied, because the array is valid only during the call. */
  receive(bytes: Uint8Array): void {
    if (!this.destroyed && this.closeReason === "") this.push(bytes.slice());
  }

  /** Ends the stream after the socket was closed. */
  socketClosed(reason: string, isFinished = false): void {
    this.isFinished = isFinished;
    this.closeReason = reason || "closed";
    if (!this.destroyed) this.push(null);
  }

  /** Does nothing: {@link receive} pushes bytes as they come. */
  override _read(): void {}

  /** Sends encrypted bytes. */
  override _write(bytes: Uint8Array, _encoding: string, done: () => void): void {
    this.socket.write(bytes);
    done();
  }
}

/** A TLS connection after its handshake. */
export class TlsSocket implements ReleasingSocket {
  readonly remoteAddress: string;
  readonly isOnlyClient: boolean;
  /** Called once, when the connection has closed. */
  onEnded: (() => void) | null = null;
  readonly #tls: TLSSocket;
  readonly #below: EncryptedStream;
  #handler: SocketHandler | null = null;
  /** Why the socket was closed, or will be closed once all bytes are written. Empty while the socket is open. */
  #closeReason = "";
  #isCloseReported = false;
  #isPaused = false;
  /** Bytes that were decrypted while reading was paused. */
  #held: Uint8Array[] = [];
  /**
   * Whether the other side has closed the connection. The close is reported after the bytes in `#held` are delivered.
   */
  #hasEnded = false;
  #isCorked = false;

  /** Must be called in the same turn of the event loop in which the handshake finishes. */
  constructor(tls: TLSSocket, below: EncryptedStream, isOnlyClient: boolean) {
    this.#tls = tls;
    markReleasing(this);
    this.#below = below;
    this.remoteAddress = below.socket.remoteAddress;
    this.isOnlyClient = isOnlyClient;
    tls.on("error", (error) => this.#end(describeTlsError(error)));
    tls.on("close", () => this.#end(below.closeReason));
  }

  get queuedBytes(): number {
    return this.#tls.writableLength + this.#below.socket.queuedBytes;
  }

  start(handler: SocketHandler): void {
    this.#handler = handler;
    this.#tls.on("data", (chunk: Uint8Array) => {
      const bytes = plainBytes(chunk);
      if (this.#isPaused || this.#held.length > 0) this.#held.push(bytes);
      else this.#deliver(bytes);
    });
    this.#tls.on("end", () => {
      this.#hasEnded = true;
      this.#deliverHeld();
    });
  }

  write(bytes: Uint8Array, release?: () => void): void {
    if (this.#closeReason !== "" || bytes.length === 0) return;
    this.#tls.write(bytes, (error) => {
      if (!error) release?.();
    });
    if (this.#isCorked) return;
    this.#isCorked = true;
    this.#tls.cork();
    queueMicrotask(() => {
      this.#isCorked = false;
      this.#tls.uncork();
    });
  }

  setPaused(paused: boolean): void {
    this.#isPaused = paused;
    this.#below.socket.setPaused(paused);
    if (!paused) queueMicrotask(() => this.#deliverHeld());
  }

  close(reason: string, { flush = false }: { readonly flush?: boolean } = {}): void {
    if (flush && this.#closeReason !== "") return;
    if (!flush) return this.#end(reason);
    this.#closeReason = reason;
    this.#tls.end(() => this.#below.socket.close(reason, { flush }));
  }

  unref(): void {
    this.#below.socket.unref?.();
  }

  #deliver(bytes: Uint8Array): void {
    if (this.#closeReason === "") this.#handler?.data(bytes);
  }

  #deliverHeld(): void {
    while (!this.#isPaused && this.#held.length > 0) this.#deliver(this.#held.shift() ?? new Uint8Array());
    if (this.#hasEnded && this.#held.length === 0) this.#end(this.#below.closeReason);
  }

  #end(reason: string): void {
    if (this.#isCloseReported) return;
    this.#isCloseReported = true;
    this.onEnded?.();
    // Runtimes differ in whether they first report the end of the TLS stream or the end of the underlying connection.
    const { isFinished } = this.#below.closeReason === "" ? { isFinished: this.#hasEnded } : this.#below;
    const isClosedByPeer = isFinished && this.#closeReason === "";
    this.#closeReason ||= reason || "closed by the other side";
    this.#tls.destroy();
    this.#below.socket.close(this.#closeReason);
    queueMicrotask(() => this.#handler?.closed(this.#closeReason, isClosedByPeer));
  }
}

/** Returns why a TLS connection failed, as a sentence fragment. */
export function describeTlsError(error: unknown): string {
  if (!isError(error)) return String(error);
  const code = "code" in error ? String(error.code) : "";
  if (code === "ERR_SSL_WRONG_VERSION_NUMBER") return "the other side does not use TLS; give it a certificate, too";
  if (code === "ECONNRESET") return "the other side closed the connection in the TLS handshake; does it use TLS?";
  if (/_ALERT_/.test(code)) return `the other side does not accept the certificate: ${error.message}`;
  return error.message;
}
