/**
 * A connection that carries frames. It splits the stream into frames, enforces the timeouts, and sends and expects
 * pings. The {@link ConnectionHandler} interprets the frames.
 *
 * The connecting side of the handshake is in `dial.ts`, and the accepting side is in `listener.ts`.
 *
 * Timeouts are measured by counting the ticks ("checks") of one coarse timer that all connections share. This is
 * cheaper than reading the clock for every received chunk. Also, the timer does not tick while the process is
 * suspended, so a process that resumes after a minute does not conclude that all its peers are dead.
 *
 * @module
 */
import { CborError } from "../common/encoding/cbor.ts";
import { type Clock, SharedTimer, type Timer } from "../common/ports/clock.ts";
import type { Socket } from "../common/ports/network.ts";
import { asReleasing } from "../common/ports/releasing_socket.ts";
import { copyOfFrame, FrameAssembler, frameHeaderBytes, type FrameProblem, isPing, pingFrame } from "./frame.ts";
import { isReusable, lendCopy, maxReusedBytes } from "./frame_buffers.ts";
import type { WireLimits } from "./limits.ts";

/** The owner of a {@link Connection}. */
export interface ConnectionHandler {
  /**
   * Called for each frame other than a ping. `item` is the frame without its length prefix. If `isOwn` is set, the
   * handler may keep the bytes. Otherwise they are valid only during the call. Throwing a {@link CborError} closes the
   * connection.
   */
  readonly frame: (item: Uint8Array, isOwn: boolean) => void;
  /** Set it if `frame` copies whatever it keeps, so that a long frame needs no buffer of its own. */
  readonly keepsNoFrame?: boolean;
  /** Called before each call of `frame`. */
  used?(): void;
  /**
   * Called exactly once, when the connection has closed. `isFinished` is true if the other side closed it cleanly; see
   * `SocketHandler.closed`.
   */
  closed(reason: string, isFinished?: boolean): void;
  /**
   * Called if a frame's length prefix exceeds the size limit, just before the connection is closed. `header` is the
   * four-byte prefix, from which the handler can recognize another protocol, such as HTTP.
   */
  oversized?(header: Uint8Array): void;
}

/** The owner of a connection whose stream is not split into frames. */
export interface UnframedHandler extends Pick<ConnectionHandler, "closed"> {
  /** Called with received bytes, which are valid only during the call. */
  data(bytes: Uint8Array): void;
}

/** Limits and timeouts after the handshake. */
export interface ConnectionTerms {
  /** Maximum size of an incoming frame, in bytes. */
  readonly maxFrameBytes: number;
  /**
   * Keepalive interval, in milliseconds. A ping is sent if nothing has been sent for this long. The connection is
   * closed if nothing has been received for twice this long.
   */
  readonly keepaliveMs: number;
  /**
   * Idle timeout, in milliseconds. The connection is closed if only pings arrive for this long. Infinity disables the
   * timeout.
   */
  readonly idleTimeoutMs: number;
  /** Timeout for receiving one frame, in milliseconds. The connection is closed when this timeout expires. */
  readonly frameTimeoutMs: number;
  /**
   * Minimum transfer rate, in bytes per millisecond. Each `minBytesPerMs` bytes of a frame that arrive extend its
   * timeout by 1 ms, so a frame that arrives at this rate never times out. With Infinity, the timeout is not extended.
   */
  readonly minBytesPerMs: number;
}

/** Number of timeout checks per keepalive interval. Timeouts are therefore accurate to a quarter of the interval. */
const checksPerKeepalive = 4;

/**
 * One end of a connection. The handler passed to the constructor performs the handshake. Afterwards, {@link open}
 * replaces that handler.
 */
export class Connection {
  readonly #socket: Socket;
  readonly #clock: Clock;
  readonly #assembler: FrameAssembler;
  #handler: ConnectionHandler;
  /** Set by {@link openUnframed}. */
  #unframed: UnframedHandler | null = null;
  #isOpen = true;
  /** Set once {@link ConnectionHandler.closed} was called. */
  #hasNotifiedClosed = false;
  #closeReason = "";
  #isPaused = false;
  #hasProvenKey = false;
  #receivedBytes = 0;
  #timer: Timer;
  /**
   * `#silentChecks` counts the checks since bytes were last received. `#unsentChecks` counts the checks since bytes
   * were last sent. `#idleChecks` counts the checks since a frame other than a ping last arrived.
   */
  #silentChecks = 0;
  #unsentChecks = 0;
  #idleChecks = 0;
  /** Number of consecutive checks that found the same frame still incomplete. `#slowFrame` is that frame's number. */
  #slowChecks = 0;
  #slowFrame = -1;

  /** Takes over a socket. Call this in the event loop turn in which the socket was accepted or connected. */
  constructor(socket: Socket, clock: Clock, limits: WireLimits, handler: ConnectionHandler) {
    this.#socket = socket;
    this.#clock = clock;
    this.#handler = handler;
    this.#assembler = new FrameAssembler(limits.maxHelloFrameBytes);
    this.#timer = clock.after(limits.handshakeTimeoutMs, () => {
      this.close(`no handshake within ${limits.handshakeTimeoutMs} ms`);
    });
    socket.start({ data: this.#data, closed: (...end) => this.#closed(...end) });
  }

  /** The address of the other side, for messages and logs. */
  get remoteAddress(): string {
    return this.#socket.remoteAddress;
  }

  /** Whether the other side has a client-only certificate; undefined without TLS. See {@link Socket.isOnlyClient}. */
  get isOnlyClient(): boolean | undefined {
    return this.#socket.isOnlyClient;
  }

  /** Whether the other side has proved the node key; see `node_proof.ts`. */
  get hasProvenKey(): boolean {
    return this.#hasProvenKey;
  }

  /** Called by the handshake when the other side has proved the node key. */
  markKeyProven(): void {
    this.#hasProvenKey = true;
  }

  /** Whether frames can still be sent. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Why the connection closed; empty while it is open. */
  get closeReason(): string {
    return this.#closeReason;
  }

  /**
   * Number of bytes received so far, without pings. A growing count shows that a frame is arriving, however long it
   * is.
   */
  get receivedBytes(): number {
    return this.#receivedBytes;
  }

  /** Number of bytes that were passed to {@link send} but that the operating system has not accepted yet. */
  get queuedBytes(): number {
    return this.#socket.queuedBytes;
  }

  /** Completes the handshake. From now on `terms` apply and frames go to `handler`. */
  open(terms: ConnectionTerms, handler: ConnectionHandler): void {
    this.#handler = handler;
    // If the connection closed before this call, only the handshake's handler was notified. Notify the new one too.
    if (this.#hasNotifiedClosed) queueMicrotask(() => handler.closed(this.#closeReason));
    if (!this.#isOpen) return;
    this.#assembler.maxFrameBytes = terms.maxFrameBytes;
    this.#assembler.lendsItems = handler.keepsNoFrame ?? false;
    this.#timer.cancel();
    const checkMs = terms.keepaliveMs / checksPerKeepalive;
    // The timer is unreferenced: only the sockets should keep the process alive.
    this.#timer = SharedTimer.of(this.#clock, checkMs, "unref").add(() => this.#check(terms, checkMs));
  }

  /**
   * Like {@link open}, for a relay: bytes go to `handler` as they arrive, pings too. The connection sends no pings of its
   * own, which could land inside a frame.
   *
   * @internal
   */
  openUnframed(terms: ConnectionTerms, handler: UnframedHandler): void {
    this.#unframed = handler;
    this.open({ ...terms, idleTimeoutMs: Infinity }, { frame() {}, closed: handler.closed });
  }

  /**
   * Lets the process exit while the connection is open. A caller that waits for a frame must keep the process alive
   * with its own timer.
   */
  unref(): void {
    this.#socket.unref?.();
  }

  /**
   * Sends a frame, which must include its header. Consecutive calls in one turn may each send a chunk of it. The caller
   * must not change the bytes afterwards. Does nothing if the connection is closed.
   */
  send(frame: Uint8Array): void {
    if (!this.#isOpen) return;
    this.#unsentChecks = 0;
    this.#socket.write(frame);
  }

  /**
   * Like {@link send}, for a frame that is valid only during the call.
   *
   * @internal
   */
  sendCopy(frame: Uint8Array): void {
    // A reusable buffer may be half empty, so a slow reader must not collect many.
    const mayLend = this.#isOpen && isReusable(frame.length) && this.queuedBytes < maxReusedBytes;
    const socket = mayLend ? asReleasing(this.#socket) : null;
    if (socket === null) return this.send(copyOfFrame(frame));
    const { copy, release } = lendCopy(frame);
    this.#unsentChecks = 0;
    socket.write(copy, release);
  }

  /** Stops or resumes reading. While paused, the receive timeouts do not run. */
  setPaused(paused: boolean): void {
    if (paused === this.#isPaused) return;
    this.#isPaused = paused;
    this.#silentChecks = 0;
    this.#slowChecks = 0;
    this.#socket.setPaused(paused);
  }

  /**
   * Closes the connection. If `flush` is set, queued bytes are sent first. The handler's `closed` method is called
   * later.
   */
  close(reason: string, options: { readonly flush?: boolean } = {}): void {
    if (!this.#isOpen) return;
    this.#stop(reason);
    this.#socket.close(reason, options);
  }

  #stop(reason: string): void {
    if (this.#isOpen) this.#closeReason = reason;
    this.#isOpen = false;
    this.#timer.cancel();
    this.#assembler.stop();
  }

  #closed(reason: string, isFinished?: boolean): void {
    this.#stop(reason);
    this.#hasNotifiedClosed = true;
    this.#handler.closed(reason, isFinished);
  }

  readonly #data = (bytes: Uint8Array): void => {
    this.#silentChecks = 0;
    this.#receivedBytes += bytes.length;
    if (this.#unframed !== null) return this.#unframed.data(bytes);
    const assembler = this.#assembler;
    assembler.feed(bytes);
    for (let item = assembler.next(); item !== null; item = assembler.next()) {
      if (isPing(item)) {
        this.#receivedBytes -= pingFrame.length;
        continue;
      }
      this.#idleChecks = 0;
      this.#handler.used?.();
      try {
        this.#handler.frame(item, assembler.isOwn);
      } catch (error) {
        if (!(error instanceof CborError)) throw error;
        this.close(`it sent an invalid frame: ${error.message}`);
      }
    }
    if (assembler.problem !== null && this.#isOpen) this.#refuse(assembler.problem);
  };

  #refuse({ description, lengthBytes }: FrameProblem): void {
    const header = Uint8Array.of(24, 16, 8, 0).map((shift) => lengthBytes >>> shift);
    if (lengthBytes > 0) this.#handler.oversized?.(header);
    this.close(`it sent ${description}`);
  }

  #check(terms: ConnectionTerms, checkMs: number): void {
    if (!this.#isPaused) this.#checkReceiving(terms, checkMs);
    if (this.#unframed !== null) return;
    if (++this.#unsentChecks >= checksPerKeepalive && this.#socket.queuedBytes < frameHeaderBytes) this.send(pingFrame);
  }

  #checkReceiving(terms: ConnectionTerms, checkMs: number): void {
    const silentMs = this.#silentChecks++ * checkMs;
    if (silentMs >= 2 * terms.keepaliveMs) return this.close(`nothing received for ${silentMs} ms`);
    const idleMs = this.#idleChecks++ * checkMs;
    if (idleMs >= terms.idleTimeoutMs) return this.close(`idle for ${idleMs} ms`);
    const isSlow = this.#assembler.isInFrame && this.#assembler.frames === this.#slowFrame;
    this.#slowFrame = this.#assembler.isInFrame ? this.#assembler.frames : -1;
    this.#slowChecks = isSlow ? this.#slowChecks + 1 : 0;
    const limitMs = terms.frameTimeoutMs + this.#assembler.partBytes / terms.minBytesPerMs;
    if (this.#slowChecks * checkMs >= limitMs) this.close(`a frame took more than ${Math.floor(limitMs)} ms`);
  }
}

/** Returns the limits and timeouts for the dialling side. That side never closes an idle connection. */
export function diallerTerms(role: "peer" | "client", limits: WireLimits): ConnectionTerms {
  return role === "peer"
    ? {
      maxFrameBytes: limits.maxHelloFrameBytes,
      keepaliveMs: limits.peerKeepaliveMs,
      idleTimeoutMs: Infinity,
      frameTimeoutMs: limits.peerFrameTimeoutMs,
      minBytesPerMs: Infinity,
    }
    : {
      maxFrameBytes: limits.maxReplyFrameBytes,
      keepaliveMs: limits.keepaliveMs,
      idleTimeoutMs: Infinity,
      frameTimeoutMs: limits.frameTimeoutMs,
      minBytesPerMs: limits.minBytesPerMs,
    };
}
