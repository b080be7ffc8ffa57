/**
 * A {@link Network} that adds mutual TLS to another network. Both sides need a certificate signed by one of the
 * cluster's CAs. It uses `node:tls`, because `Deno.listenTls` cannot request client certificates.
 *
 * Any machine that can reach the port can connect. So no work is done for a new connection until it starts a TLS
 * handshake, and both the number and the duration of handshakes are limited.
 *
 * @module
 */
import { constants, X509Certificate } from "node:crypto";
import { Duplex } from "node:stream";
import { clearTimeout, setImmediate, setTimeout } from "node:timers";
import { checkServerIdentity, connect, type DetailedPeerCertificate, Server, type TLSSocket } from "node:tls";
import { isDenoBefore } from "./real_network.ts";
import {
  isUnspecified,
  type Listener,
  type ListenLimits,
  type Network,
  type NetworkConnectOptions,
  parseAddress,
  plainBytes,
  type Refuse,
  type Resolution,
  type Socket,
  type SocketHandler,
} from "../ports/network.ts";
import { Admissions } from "./tls_admissions.ts";
import {
  type Authority,
  nameIn,
  problemOf,
  type TlsContents,
  TlsFiles,
  TlsFilesError,
  type TlsOptions,
} from "./tls_files.ts";
import { isError } from "../errors.ts";
import { messageOf } from "../ports/file_system.ts";

/** Timeout for a connection to begin its handshake, and again to complete it, in milliseconds. */
const handshakeTimeoutMs = 5_000;
/**
 * Maximum number of connections that have sent nothing yet. When the limit is exceeded, the oldest such connection is
 * closed, since real clients send immediately.
 */
const maxSilent = 1_024;
/**
 * Maximum number of connections that are in the handshake, waiting for it, or being refused. Further connections are
 * closed, and their clients retry later. After a leader's crash, all its clients arrive at once.
 */
const maxHandshakes = 4_096;
/** Maximum number of TLS servers that a listener keeps for later handshakes. */
const maxIdleServers = 64;

/**
 * The number of handshake steps that a listener takes in one turn of the event loop. Turns must be short, because Deno
 * serves only 128 sockets in each.
 */
const stepsPerTurn = 3;

/** The first byte of a TLS handshake. Without TLS, a client's first frame begins with the byte 0. */
const handshakeByte = 0x16;

/** Not a member of the class, because the package's type declarations would then need `@types/node`. */
const filesInUse = new WeakMap<Network, TlsFiles>();

let lastShared: { readonly paths: string; readonly admissions: Admissions } | undefined;

/** The clients of a process usually have the same files. A thousand that polled them separately would keep it busy. */
function sharedAdmissions({ cert, key, ca }: TlsOptions, files: TlsFiles): Admissions {
  const paths = JSON.stringify([cert, key, ca]);
  if (lastShared?.paths !== paths) lastShared = { paths, admissions: new Admissions(files) };
  return lastShared.admissions;
}

/** Adds TLS to another network. */
export class TlsNetwork implements Network {
  readonly #network: Network;
  readonly #files: TlsFiles;
  readonly #admissions: Admissions;

  /**
   * Reads the files, and throws a `TlsFilesError` if they are unusable. `onProblem` is called if the files later change
   * and become unusable.
   */
  constructor(network: Network, tls: TlsOptions, onProblem?: (problem: string) => void) {
    if (isDenoBefore("2.8") || globalThis.Deno?.version.deno === "2.8.3") {
      // In these versions, `node:tls` either never completes a handshake on a stream or loses bytes.
      const found = `the TLS support in Deno ${Deno.version.deno} does not work with Balsa`;
      throw new TlsFilesError(`Cannot use certificates: ${found}; run deno upgrade to get version 2.9 or later`);
    }
    this.#network = network;
    this.#files = new TlsFiles(tls, onProblem);
    this.#admissions = onProblem === undefined ? sharedAdmissions(tls, this.#files) : new Admissions(this.#files);
    filesInUse.set(this, this.#files);
  }

  /** See {@link Network.listen}. */
  async listen(
    address: string,
    accept: (socket: Socket) => void,
    refuse?: Refuse,
    limits?: ListenLimits,
  ): Promise<Listener> {
    const admit = (socket: TlsSocket, authority: Authority): void => {
      this.#admissions.add(socket, authority);
      accept(socket);
    };
    const handshakes = new Handshakes(this.#files, admit, refuse ?? (() => new Uint8Array()), limits);
    const listener = await this.#network.listen(address, (socket) => handshakes.receive(socket), undefined, limits);
    return {
      address: listener.address,
      close() {
        listener.close();
        handshakes.close();
      },
    };
  }

  /** See {@link Network.resolve}. */
  async resolve(address: string, options?: Pick<NetworkConnectOptions, "signal">): Promise<Resolution> {
    return await this.#network.resolve?.(address, options) ?? { ips: [], problem: "" };
  }

  /** See {@link Network.connect}. The certificate must name the host in `address`, whichever IP address is used. */
  async connect(address: string, options: NetworkConnectOptions = {}): Promise<Socket> {
    const { hostname: host } = parseAddress(address);
    const { signal } = options;
    await turnToDial(signal);
    const { secureContext, authorities } = this.#files.contents;
    const socket = await this.#network.connect(address, options);
    options.onReached?.();
    const below = new EncryptedStream(socket);
    socket.start({
      data: (bytes) => below.receive(bytes),
      closed: (reason, isFinished) => below.socketClosed(reason, isFinished),
    });
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    // Do not let the library reject the certificate. `verifyPeer` and `problemOfHost` check it after the handshake, and
    // report the reason for a failure.
    const trust = { rejectUnauthorized: false, checkServerIdentity: () => undefined };
    const tls = connect({ socket: below, host, secureContext, ...trust }, resolve);
    tls.on("error", reject);
    const onAbort = (): void => reject(signal?.reason);
    signal?.addEventListener("abort", onAbort, { once: true });
    try {
      if (signal?.aborted) onAbort();
      await promise;
      const peer = verifyPeer(tls, authorities);
      if (typeof peer === "string") throw new Error(`its certificate ${peer}`);
      const problem = problemOfHost(peer.certificate, host);
      if (problem !== null) throw new Error(`its certificate ${problem}`);
      const secured = new TlsSocket(tls, below, false);
      this.#admissions.add(secured, peer.authority);
      return secured;
    } catch (error) {
      tls.destroy();
      socket.close("the handshake has failed");
      signal?.throwIfAborted();
      throw new Error(`Cannot connect to ${address}: ${describeTlsError(error)}`, { cause: error });
    } finally {
      signal?.removeEventListener("abort", onAbort);
    }
  }
}

/** The number of connections that a process may start in one turn of the event loop. */
const dialsPerTurn = 4;
/** The callbacks of the connections that wait for their turn, oldest first. */
const waitingDials = new Set<() => void>();
let isTurnScheduled = false;

/**
 * Resolves when a connection may be started, or rejects with the signal's reason. Each turn also advances the
 * handshakes in progress, so the process starts no more than it can finish. If a thousand of its clients started at
 * once, their handshakes would all be slow, time out, and start again.
 */
function turnToDial(signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const end = (): void => {
      waitingDials.delete(end);
      signal?.removeEventListener("abort", end);
      if (signal?.aborted) reject(signal.reason);
      else resolve();
    };
    signal?.addEventListener("abort", end);
    waitingDials.add(end);
    if (!isTurnScheduled) setImmediate(startDials);
    isTurnScheduled = true;
  });
}

function startDials(): void {
  let left = dialsPerTurn;
  for (const start of waitingDials) {
    start();
    if (--left === 0) break;
  }
  isTurnScheduled = waitingDials.size > 0;
  if (isTurnScheduled) afterIo(startDials);
}

/**
 * Continues a long series of steps once sockets have had their turn. `setImmediate` would not do: while such callbacks
 * follow each other, Deno 2.9 polls its sockets only about every sixty turns, so heartbeats would wait for seconds.
 */
function afterIo(callback: () => void): void {
  setTimeout(callback);
}

/** Returns the TLS files that a network uses; null if it has no TLS. */
export function tlsFilesOf(network: Network): TlsFiles | null {
  return filesInUse.get(network) ?? null;
}

/** Returns `network`, with TLS if `tls` is given. Throws a `TlsFilesError`. */
export function networkWith(tls: TlsOptions | undefined, network: Network): Network {
  return tls === undefined ? network : new TlsNetwork(network, tls);
}

/** Receives a connection whose peer's certificate was signed by `authority`. */
type Admit = (socket: TlsSocket, authority: Authority) => void;

/** A late error of one of these sockets must not fail the next handshake of its server. */
const securedSockets = new WeakSet<TLSSocket>();

function newServer({ cert, key, ca }: TlsContents): Server {
  return new Server({
    cert,
    key,
    ca,
    requestCert: true,
    // A connection without a valid certificate also completes the handshake, to receive the reason for the refusal.
    rejectUnauthorized: false,
    handshakeTimeout: handshakeTimeoutMs,
    // A resumed session may lack the intermediate certificates, which `verifyPeer` needs.
    secureOptions: constants.SSL_OP_NO_TICKET,
  });
}

/** Manages accepted connections until their handshake is complete. */
class Handshakes {
  readonly #files: TlsFiles;
  readonly #accept: Admit;
  readonly #refuse: Refuse;
  readonly #limits: ListenLimits | undefined;
  /** Connections that have sent nothing yet, oldest first. */
  readonly #silent = new Set<Socket>();
  readonly #handshaking = new Set<Socket>();
  /** Queued handshake steps, in the order in which they will run. A step processes one chunk of received bytes. */
  readonly #steps: (() => void)[] = [];
  /**
   * Servers whose last handshake has succeeded, kept because a new one parses the key again. A server does one
   * handshake at a time, because its events do not identify the connection.
   */
  readonly #idleServers = new WeakMap<TlsContents, Server[]>();

  constructor(files: TlsFiles, accept: Admit, refuse: Refuse, limits: ListenLimits | undefined) {
    this.#limits = limits;
    this.#files = files;
    this.#accept = accept;
    this.#refuse = refuse;
  }

  close(): void {
    for (const socket of [...this.#silent, ...this.#handshaking]) socket.close("the port is closed");
  }

  receive(socket: Socket): void {
    const startTimer = () => setTimeout(() => socket.close("the handshake took too long"), handshakeTimeoutMs);
    let timer = startTimer();
    const untrack = (): void => {
      clearTimeout(timer);
      this.#silent.delete(socket);
      this.#handshaking.delete(socket);
    };
    let below: EncryptedStream | null = null;
    socket.start({
      data: (bytes) => {
        const isFirst = this.#silent.delete(socket);
        if (isFirst && !this.#admits(socket, bytes)) return;
        if (!this.#handshaking.has(socket)) return below?.receive(bytes);
        const copy = bytes.slice();
        socket.setPaused(true);
        this.#scheduleStep(isFirst, () => {
          if (!this.#handshaking.has(socket)) return;
          socket.setPaused(false);
          if (below === null) {
            // The time in the queue does not count, or a handshake could be dropped after its costly first step.
            clearTimeout(timer);
            timer = startTimer();
            below = this.#startHandshake(socket, untrack);
          }
          below.receive(copy);
        });
      },
      closed: (reason, isFinished) => {
        untrack();
        below?.socketClosed(reason, isFinished);
      },
    });
    this.#silent.add(socket);
    const [oldest] = this.#silent;
    if (this.#silent.size > Math.min(maxSilent, this.#limits?.maxPending ?? Infinity)) {
      oldest?.close("it sent nothing, and newer connections are waiting");
    }
  }

  /** Decides from a connection's first bytes whether it may start a handshake. Closes the connection if not. */
  #admits(socket: Socket, first: Uint8Array): boolean {
    const limit = Math.min(maxHandshakes, this.#limits?.maxPending ?? Infinity);
    if (this.#handshaking.size >= limit) {
      this.#limits?.onLimit(`The limit of ${limit} concurrent TLS handshakes is reached; further clients must retry`);
      socket.close("too many connections in the handshake");
      return false;
    }
    this.#handshaking.add(socket);
    if (first[0] === handshakeByte) return true;
    this.#reject(socket, "the client does not use TLS; it needs --tls-cert, --tls-key and --tls-ca", first);
    return false;
  }

  /**
   * Runs a few handshake steps per turn of the event loop. A step takes a millisecond, and a thousand clients that
   * reconnect simultaneously must not delay heartbeats. Handshakes in progress have priority over new ones, so that
   * under overload some of them finish before their timeout.
   */
  #scheduleStep(isFirst: boolean, step: () => void): void {
    if (this.#steps.length === 0) setImmediate(() => this.#takeSteps());
    if (isFirst) this.#steps.push(step);
    else this.#steps.unshift(step);
  }

  #takeSteps(): void {
    const steps = this.#steps.splice(0, stepsPerTurn);
    if (this.#steps.length > 0) afterIo(() => this.#takeSteps());
    for (const step of steps) step();
  }

  #startHandshake(socket: Socket, untrack: () => void): EncryptedStream {
    const below = new EncryptedStream(socket);
    const { contents } = this.#files;
    const idle = this.#idleServers.get(contents) ?? [];
    this.#idleServers.set(contents, idle);
    const server = idle.pop() ?? newServer(contents);
    server.once("secureConnection", (tls) => {
      const peer = verifyPeer(tls, contents.authorities);
      const secured = new TlsSocket(tls, below, typeof peer === "string" || !namesHosts(peer.certificate));
      if (typeof peer === "string") {
        secured.start({ data() {}, closed() {} });
        return this.#reject(secured, `the client's certificate ${peer}`);
      }
      untrack();
      securedSockets.add(tls);
      if (idle.length < maxIdleServers) idle.push(server.removeAllListeners("tlsClientError"));
      this.#accept(secured, peer.authority);
    });
    server.on("tlsClientError", (error, tls) => {
      if (securedSockets.has(tls)) return;
      this.#refuse(socket.remoteAddress, describeTlsError(error));
      socket.close("the handshake has failed", { flush: true });
    });
    server.emit("connection", below);
    return below;
  }

  #reject(socket: Socket, reason: string, first?: Uint8Array): void {
    socket.write(this.#refuse(socket.remoteAddress, reason, first));
    socket.close(reason, { flush: true });
  }
}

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
export class TlsSocket implements Socket {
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

  write(bytes: Uint8Array): void {
    if (this.#closeReason !== "" || bytes.length === 0) return;
    this.#tls.write(bytes);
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

/**
 * The reason reported when a certificate passes the checks in `verifyPeer`, but the TLS library has rejected it. Only
 * the library checks key usage and the issuers' constraints, and Deno does not report which check failed. The library
 * checks only in the first handshake of a session, not when the session is resumed.
 */
const rejectedByLibrary = "was rejected by the TLS library; check its extendedKeyUsage (serverAuth and clientAuth " +
  "for a node, clientAuth for a client) and the constraints of its issuers";

/** Maximum number of intermediate certificates between the peer's certificate and the CA's. */
const maxIntermediates = 8;

/**
 * Returns the peer's certificate and its CA if that CA is trusted. Otherwise returns why the certificate is invalid, as a
 * sentence fragment.
 *
 * `node:tls` verifies the certificate too, but its checks have two gaps in Deno 2.9. First, if a certificate in the
 * chain has X.509 version 1, the library accepts a server by name alone, without checking signatures. Second, the
 * library accepts a client that it has refused before, if the client resumes its TLS session. So signatures and dates
 * are checked again here, and version 1 is refused.
 */
export function verifyPeer(
  socket: TLSSocket,
  authorities: readonly Authority[],
): { readonly certificate: X509Certificate; readonly authority: Authority } | string {
  try {
    const raw = socket.getPeerCertificate()?.raw;
    if (raw === undefined) return "is missing";
    const peer = new X509Certificate(raw);
    // The chain is costly to build, and is needed only if there are intermediate certificates.
    let presented: DetailedPeerCertificate | undefined;
    let certificate = peer;
    for (let links = 0; links <= maxIntermediates; links++) {
      const problem = problemOf(certificate);
      if (problem !== null) return problem;
      const authority = authorities.find((one) => isSignedBy(certificate, one));
      if (authority !== undefined) return socket.authorized ? { certificate: peer, authority } : rejectedByLibrary;
      presented = (presented ?? socket.getPeerCertificate(true)).issuerCertificate;
      if (presented?.raw === undefined) break;
      const issuer = new X509Certificate(presented.raw);
      if (!issuer.ca || !certificate.checkIssued(issuer) || !certificate.verify(issuer.publicKey)) break;
      certificate = issuer;
    }
    return `was signed by ${nameIn(certificate.issuer)}, which is not a trusted authority here`;
  } catch (error) {
    // A malformed peer certificate must not crash this process.
    return `cannot be checked: ${messageOf(error)}`;
  }
}

function isSignedBy(certificate: X509Certificate, { certificate: issuer, publicKey, signed }: Authority): boolean {
  const { fingerprint256 } = certificate;
  if (signed.has(fingerprint256)) return true;
  if (!certificate.checkIssued(issuer) || !certificate.verify(publicKey)) return false;
  signed.add(fingerprint256);
  return true;
}

/** Returns why a certificate is not valid for a host, as a sentence fragment; null if it is valid. */
export function problemOfHost(certificate: X509Certificate, hostname: string): string | null {
  // Connecting to the unspecified address (0.0.0.0 or ::) reaches this machine. This machine's certificate is not
  // expected to name that address, so skip the check of the host name.
  if (isUnspecified(hostname)) return null;
  if (namesHosts(certificate) && checkServerIdentity(hostname, certificate.toLegacyObject()) === undefined) return null;
  const names = (certificate.subjectAltName ?? "").replaceAll(/(DNS|IP Address):/g, "");
  return `is for ${names === "" ? "no host" : names}, not for ${hostname}; create a certificate that names ${hostname}`;
}

/** Whether a certificate names hosts. Node certificates name hosts, and client certificates do not. */
export function namesHosts({ subjectAltName }: X509Certificate): boolean {
  return /(^|, )(DNS|IP Address):/.test(subjectAltName ?? "");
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
