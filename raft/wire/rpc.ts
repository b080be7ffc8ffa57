/**
 * Requests and replies: the frames of a connection of role "client", after the handshake and apart from pings.
 *
 * ```text
 * request = [correlationId, body, checksum]     client to server, an item of at most 1.5 MiB
 * reply   = [correlationId, body, checksum]     server to client, an item of at most 8 MiB
 *   correlationId  unsigned, at most 2^53 - 1: chosen by the client and repeated in the reply. It must not be used again
 *                  on the same connection. A request that repeats one of the last 256 is dropped as a copy made in transit.
 *   body           any item of the strict subset; for the key/value store see kv/protocol.ts
 *   checksum       the CRC-32 (zlib's) of all bytes of the item before it, including its initial byte (83)
 * ```
 *
 * A client ({@link RpcClient}) may send requests without waiting for replies, which arrive in any order. When the connection
 * ends, the outcome of requests without a reply is unknown.
 *
 * A client costs the server ({@link RpcServer}) memory for requests in progress and for replies that it does not read. The server
 * bounds both by not reading further requests. Beyond a few megabytes, replies wait as values, not as bytes: most values belong to
 * the state machine anyway, and their requests still count as in progress. If the client reads nothing for too long, the server
 * closes the connection: see `limits.ts`.
 *
 * @module
 */
import { NumberedSlots } from "../collections/numbered_slots.ts";
import { CborError, type CborValue } from "../encoding/cbor.ts";
import { CborReader } from "../encoding/cbor_reader.ts";
import { CborWriter } from "../encoding/cbor_writer.ts";
import { truncate } from "../encoding/truncate.ts";
import type { Clock, Timer } from "../ports/clock.ts";
import type { Network } from "../ports/network.ts";
import { type Connection, dial, diallerTerms } from "./connection.ts";
import { finishFrame, frameHeaderBytes, readChecksum, startFrame, writeChecksum } from "./frame.ts";
import { anonymousHello, type Caller, type HelloReply } from "./hello.ts";
import { type WireLimits, wireLimits } from "./limits.ts";
import type { AcceptedConnection } from "./listener.ts";

export type { Caller } from "./hello.ts";

/** Shared by all calls, which are synchronous. */
const sharedWriter = new CborWriter(64 * 1024);

/** Writes a body, one item. Saves building a {@link CborValue} first. */
export type BodyWriter = (writer: CborWriter) => void;

/** Encodes a request or a reply as a frame. Throws {@link CborError} if `body` cannot be encoded. */
export function encodeCall(correlationId: number, body: CborValue | BodyWriter): Uint8Array {
  startFrame(sharedWriter);
  sharedWriter.array(3);
  sharedWriter.integer(correlationId);
  if (typeof body === "function") body(sharedWriter);
  else sharedWriter.value(body);
  writeChecksum(sharedWriter, frameHeaderBytes);
  return finishFrame(sharedWriter);
}

/** A request or a reply. */
interface DecodedCall<Body> {
  /** Identifies the request, also in its reply. */
  readonly correlationId: number;
  /** The decoded body. */
  readonly body: Body;
}

/** The result of a {@link BodyReader}. */
export interface BodyReading<Body> {
  /** The decoded body. */
  readonly body: Body;
  /** The offset after the body. */
  readonly end: number;
}

/** Decodes the body at `offset` of an item. May keep the item's bytes only if `isOwn` is set. Throws {@link CborError}. */
export type BodyReader<Body> = (item: Uint8Array, offset: number, isOwn: boolean) => BodyReading<Body>;

/** Decodes any body. Copies byte strings unless `isOwn` is set. */
export function readAnyBody(item: Uint8Array, offset: number, isOwn: boolean): BodyReading<CborValue> {
  const reader = new CborReader(item, offset, { copyBytes: !isOwn });
  return { body: reader.value(), end: reader.offset };
}

/** Decodes a request or a reply, its body with the reader for its correlation id. Throws {@link CborError}. */
export function decodeCall<Body>(
  item: Uint8Array,
  isOwn: boolean,
  readerOf: (correlationId: number) => BodyReader<Body>,
): DecodedCall<Body> {
  const reader = new CborReader(item);
  reader.expectArray(3);
  const correlationId = reader.unsigned();
  const { body, end } = readerOf(correlationId)(item, reader.offset, isOwn);
  readChecksum(new CborReader(item, end), item);
  return { correlationId, body };
}

/** The outcome of a call. */
export type RpcOutcome<Body = CborValue> =
  /** The server answered. */
  | { readonly kind: "reply"; readonly body: Body }
  /** The connection ended before the reply. The request may or may not have been executed. */
  | { readonly kind: "lost"; readonly reason: string }
  /** The request was not sent, and so not executed. */
  | { readonly kind: "notSent"; readonly reason: string };

/** How to connect to a server. */
interface RpcClientOptions {
  /** For timeouts and pings. */
  readonly clock: Clock;
  /** The name of the intended cluster; any by default. */
  readonly clusterName?: string;
  /** Grants the client's permissions; see `Hello.token`. */
  readonly token?: string | undefined;
  /** The member id of a node that calls another one; "" by default. */
  readonly nodeId?: string | undefined;
  /** For connecting and handshake together, in milliseconds. */
  readonly timeoutMs: number;
  /** Cancels connecting. */
  readonly signal?: AbortSignal | undefined;
  /** Limits that differ from {@link wireLimits}. */
  readonly limits?: Partial<WireLimits>;
  /** Called once when the connection has ended, after the callbacks of all calls. */
  readonly onClosed?: (reason: string) => void;
}

/** Connecting to a server failed. No request was sent. */
export class RpcConnectError extends Error {
  override readonly name = "RpcConnectError";
  /** "refused" if the server answered and refused the connection; retrying soon does not help. */
  readonly kind: "unreachable" | "refused";

  /** Made by {@link RpcClient.connect}. */
  constructor(kind: "unreachable" | "refused", message: string) {
    super(message);
    this.kind = kind;
  }
}

/** A request without an outcome yet. `readBody` decodes the reply's body for the callback. */
interface PendingCall {
  readonly readBody: BodyReader<unknown>;
  readonly callback: (outcome: RpcOutcome<unknown>) => void;
}

/** The client side of a connection. Many calls can be in progress, each with a callback. */
export class RpcClient {
  /** The server's reply to the hello. */
  readonly server: HelloReply;
  readonly #connection: Connection;
  readonly #limits: WireLimits;
  readonly #calls = new NumberedSlots<PendingCall>();
  /** The reply to a cancelled call must be well-formed, too. */
  readonly #readerOf = (id: number): BodyReader<unknown> => this.#calls.get(id)?.readBody ?? readAnyBody;
  readonly #onClosed: ((reason: string) => void) | undefined;
  /** The id of the latest request; every key of #calls is at most this. */
  #lastId = 0;

  private constructor(
    connection: Connection,
    server: HelloReply,
    limits: WireLimits,
    onClosed: ((reason: string) => void) | undefined,
  ) {
    this.server = server;
    this.#connection = connection;
    this.#limits = limits;
    this.#onClosed = onClosed;
    connection.open(diallerTerms("client", limits), {
      frame: (item, isOwn) => this.#receive(item, isOwn),
      closed: (reason) => this.#closed(reason),
    });
    // An idle client must not keep a program alive.
    connection.unref();
  }

  /** Connects. Rejects with {@link RpcConnectError}, or with the signal's reason when it is aborted. */
  static async connect(network: Network, address: string, options: RpcClientOptions): Promise<RpcClient> {
    const { clock, clusterName = "", token, nodeId = "", timeoutMs, signal, onClosed } = options;
    const limits = { ...wireLimits, ...options.limits };
    const hello = { ...anonymousHello, clusterName, token, nodeId };
    const dialOptions = { hello, clock, limits, timeoutMs, signal };
    const outcome = await dial(network, address, dialOptions);
    if (outcome.kind !== "connected") throw new RpcConnectError(outcome.kind, outcome.reason);
    return new RpcClient(outcome.connection, outcome.reply, limits, onClosed);
  }

  /** Whether calls can be made. */
  get isOpen(): boolean {
    return this.#connection.isOpen;
  }

  /** See {@link Connection.receivedBytes}. */
  get receivedBytes(): number {
    return this.#connection.receivedBytes;
  }

  /** Number of calls sent that have no outcome yet. */
  get pendingCalls(): number {
    return this.#calls.size;
  }

  /**
   * Sends a request. `callback` is called once, never before this returns. The returned function cancels the callback; the
   * request may still be executed. `readBody` decodes the reply's body, by default to any CBOR value. The caller needs a timer:
   * the connection alone does not keep the process alive until the reply.
   */
  call(body: CborValue | BodyWriter, callback: (outcome: RpcOutcome) => void): () => void;
  call<Body>(
    body: CborValue | BodyWriter,
    callback: (outcome: RpcOutcome<Body>) => void,
    readBody: BodyReader<Body>,
  ): () => void;
  call(
    body: CborValue | BodyWriter,
    outcomeCallback: (outcome: never) => void,
    readBody: BodyReader<unknown> = readAnyBody,
  ): () => void {
    const callback = outcomeCallback as PendingCall["callback"];
    const id = ++this.#lastId;
    const problem = this.#send(id, body);
    if (problem === null) {
      this.#calls.add(id, { readBody, callback });
      return () => {
        this.#calls.take(id);
      };
    }
    // Not added to #calls: the end of the connection would report it as lost.
    let isCancelled = false;
    queueMicrotask(() => {
      if (!isCancelled) callback({ kind: "notSent", reason: problem });
    });
    return () => {
      isCancelled = true;
    };
  }

  /** Closes the connection. Calls without an outcome are lost. */
  close(reason = "closed by the client"): void {
    this.#connection.close(reason);
  }

  /** Sends a request. Returns null, or the reason why it cannot be sent. */
  #send(id: number, body: CborValue | BodyWriter): string | null {
    if (!this.#connection.isOpen) {
      return `the connection to ${this.server.nodeId} has ended: ${this.#connection.closeReason}`;
    }
    let frame: Uint8Array;
    try {
      frame = encodeCall(id, body);
    } catch (error) {
      if (error instanceof CborError) return error.message;
      throw error;
    }
    const itemBytes = frame.length - frameHeaderBytes;
    const { maxClientFrameBytes } = this.#limits;
    if (itemBytes > maxClientFrameBytes) return `a request of ${itemBytes} bytes: ${maxClientFrameBytes} is the limit`;
    this.#connection.send(frame);
    return null;
  }

  #receive(item: Uint8Array, isOwn: boolean): void {
    const { correlationId, body } = decodeCall(item, isOwn, this.#readerOf);
    if (correlationId > this.#lastId) {
      return this.#connection.close(`${this.server.nodeId} replied to request ${correlationId}, which was never sent`);
    }
    this.#calls.take(correlationId)?.callback({ kind: "reply", body });
  }

  #closed(reason: string): void {
    for (let id = this.#calls.first; id !== null; id = this.#calls.first) {
      this.#calls.take(id)?.callback({ kind: "lost", reason });
    }
    this.#onClosed?.(reason);
  }
}

/**
 * Handles a request and calls `respond` once, now or later. Further calls, or calls after the connection has ended, do
 * nothing. If the handler or the reply's writer throws, only this request fails; see {@link RpcServerOptions.onFailure}.
 *
 * Calling `hold` before `respond` tells that the request waits for an event. It then does not count among the requests in
 * progress, at whose limit the server stops reading.
 */
export type RpcHandler<Request = CborValue> = (
  request: Request,
  respond: (reply: CborValue | BodyWriter) => void,
  connection: RpcServerConnection,
  hold: () => void,
) => void;

/** A client's connection, for a handler. */
export interface RpcServerConnection {
  /** The client's address, for messages and logs. */
  readonly remoteAddress: string;
  /** Identity and token of the client. */
  readonly caller: Caller;
  /** Whether replies can still be sent. */
  readonly isOpen: boolean;
  /** Closes the connection. */
  close(reason: string): void;
}

/** A request whose handler has thrown, or whose reply cannot be sent. */
export interface RequestFailure<Request> {
  /** The request. */
  readonly request: Request;
  /** The reason. It is short, and can be encoded. */
  readonly message: string;
  /** The version that the client supports; see `core/version.ts`. */
  readonly clientVersion: number;
}

/** Options of an {@link RpcServer}. */
export interface RpcServerOptions<Request> {
  /** For detecting clients that do not read. */
  readonly clock: Clock;
  /** Returns the reply to a request that has failed. Without one the connection is closed. */
  readonly onFailure?: (failure: RequestFailure<Request>) => CborValue | undefined;
}

/** Maximum length of {@link RequestFailure.message}, in UTF-16 code units. */
const maxFailureLength = 1000;

/** Returns a reply that fails its request with `error`, as if the handler had thrown it. */
export function failWith(error: unknown): BodyWriter {
  return () => {
    throw error;
  };
}

function describeFailure(error: unknown): string {
  try {
    return truncate(String(error instanceof Error ? error.message : error), maxFailureLength);
  } catch {
    return "an exception that cannot be converted to a string";
  }
}

/** Passes the requests of all connections to one handler. */
export class RpcServer<Request = CborValue> {
  readonly #handler: RpcHandler<Request>;
  readonly #readRequest: BodyReader<Request>;
  readonly #options: RpcServerOptions<Request>;
  readonly #clients = new Set<ServedClient<Request>>();

  /** Serves the connections given to {@link accept}. `readRequest` decodes request bodies for the handler. */
  constructor(handler: RpcHandler<Request>, readRequest: BodyReader<Request>, options: RpcServerOptions<Request>) {
    this.#handler = handler;
    this.#readRequest = readRequest;
    this.#options = options;
  }

  /** Number of connected clients. */
  get connectionCount(): number {
    return this.#clients.size;
  }

  /** Takes over a connection that a client has opened. */
  accept(accepted: AcceptedConnection): void {
    const client = new ServedClient(accepted, this.#handler, this.#readRequest, this.#options);
    this.#clients.add(client);
    accepted.start({
      frame: (item, isOwn) => client.receive(item, isOwn),
      closed: () => {
        client.stop();
        this.#clients.delete(client);
      },
    }, () => client.isBusy);
  }

  /** Closes all connections. */
  close(reason = "the node stops"): void {
    for (const client of this.#clients) client.close(reason);
  }
}

/** A reply that waits as a value until the client has read earlier ones. */
interface WaitingReply<Request> {
  readonly correlationId: number;
  readonly request: Request;
  readonly requestBytes: number;
  readonly reply: CborValue | BodyWriter;
}

/** Number of correlation ids remembered for each connection. */
const rememberedIds = 256;

/** The correlation ids of a connection's latest requests. */
class RecentIds {
  /** A ring; the next id goes to #added modulo {@link rememberedIds}. */
  readonly #ids: number[] = [];
  #added = 0;
  /** At least each of #ids. Clients count upwards, so the ring is seldom searched. */
  #highest = -1;

  /** Adds an id. Returns false if it is known already. */
  add(id: number): boolean {
    if (id > this.#highest) this.#highest = id;
    else if (this.#ids.includes(id)) return false;
    this.#ids[this.#added++ % rememberedIds] = id;
    return true;
  }
}

class ServedClient<Request> implements RpcServerConnection {
  readonly caller: Caller;
  readonly #connection: Connection;
  readonly #limits: WireLimits;
  readonly #handler: RpcHandler<Request>;
  readonly #readerOf: () => BodyReader<Request>;
  readonly #clock: Clock;
  readonly #onFailure: RpcServerOptions<Request>["onFailure"];
  readonly #version: number;
  /** Requests whose reply has not been sent yet: >= #waiting.length. */
  #inflight = 0;
  /** Bytes of those requests. */
  #inflightBytes = 0;
  /** Requests that wait for an event; not among those in progress. */
  #held = 0;
  #waiting: WaitingReply<Request>[] = [];
  readonly #recentIds = new RecentIds();
  #isPaused = false;
  /** Set while replies wait. */
  #drainTimer: Timer | null = null;
  #queuedAtLastDrain = 0;
  #lastProgressMs = 0;

  constructor(
    accepted: AcceptedConnection,
    handler: RpcHandler<Request>,
    readRequest: BodyReader<Request>,
    { clock, onFailure }: RpcServerOptions<Request>,
  ) {
    this.caller = accepted.caller;
    this.#version = accepted.version;
    this.#onFailure = onFailure;
    this.#connection = accepted.connection;
    this.#limits = accepted.limits;
    this.#handler = handler;
    this.#readerOf = () => readRequest;
    this.#clock = clock;
  }

  get remoteAddress(): string {
    return this.#connection.remoteAddress;
  }

  get isOpen(): boolean {
    return this.#connection.isOpen;
  }

  /** Whether a request has no reply yet. */
  get isBusy(): boolean {
    return this.#inflight > 0 || this.#held > 0;
  }

  close(reason: string): void {
    this.#connection.close(reason);
  }

  /** Releases timer and replies after the connection has ended. */
  stop(): void {
    this.#drainTimer?.cancel();
    this.#drainTimer = null;
    this.#waiting = [];
  }

  receive(item: Uint8Array, isOwn: boolean): void {
    const { correlationId, body } = decodeCall(item, isOwn, this.#readerOf);
    // Do not answer a copy made in transit: refusing it would claim "not executed" while the first is in progress.
    if (!this.#recentIds.add(correlationId)) return;
    const requestBytes = item.length;
    this.#count(1, requestBytes);
    let isAnswered = false;
    let isHeld = false;
    const setHeld = (held: boolean): void => {
      if (isAnswered || isHeld === held) return;
      isHeld = held;
      this.#held += held ? 1 : -1;
      this.#count(held ? -1 : 1, held ? -requestBytes : requestBytes);
    };
    const respond = (reply: CborValue | BodyWriter): void => {
      if (isAnswered || !this.#connection.isOpen) return;
      setHeld(false);
      isAnswered = true;
      this.#respond({ correlationId, request: body, requestBytes, reply });
    };
    try {
      this.#handler(body, respond, this, () => setHeld(true));
    } catch (error) {
      if (isAnswered) this.#reportFailure(body, error);
      else respond(failWith(error));
    }
  }

  /** Adds to the requests in progress, or subtracts. */
  #count(requests: number, bytes: number): void {
    this.#inflight += requests;
    this.#inflightBytes += bytes;
    this.#updatePaused();
  }

  #respond(waiting: WaitingReply<Request>): void {
    if (this.#drainTimer === null && this.#connection.queuedBytes <= this.#limits.maxQueuedReplyBytes) {
      this.#send(waiting);
      return this.#updatePaused();
    }
    this.#waiting.push(waiting);
    if (this.#drainTimer !== null) return;
    this.#queuedAtLastDrain = this.#connection.queuedBytes;
    this.#lastProgressMs = this.#clock.monotonicMs();
    this.#scheduleDrain();
    this.#updatePaused();
  }

  #send({ correlationId, request, requestBytes, reply }: WaitingReply<Request>): void {
    this.#inflight--;
    this.#inflightBytes -= requestBytes;
    let frame: Uint8Array;
    try {
      frame = this.#encode(correlationId, reply);
    } catch (error) {
      const failure = this.#reportFailure(request, error);
      if (failure === undefined) return this.#connection.close(describeFailure(error));
      frame = encodeCall(correlationId, failure);
    }
    this.#connection.send(frame);
  }

  #encode(correlationId: number, reply: CborValue | BodyWriter): Uint8Array {
    const frame = encodeCall(correlationId, reply);
    const itemBytes = frame.length - frameHeaderBytes;
    const { maxReplyFrameBytes } = this.#limits;
    if (itemBytes <= maxReplyFrameBytes) return frame;
    throw new RangeError(`a reply of ${itemBytes} bytes: ${maxReplyFrameBytes} is the limit`);
  }

  #reportFailure(request: Request, error: unknown): CborValue | undefined {
    return this.#onFailure?.({ request, message: describeFailure(error), clientVersion: this.#version });
  }

  #scheduleDrain(): void {
    this.#drainTimer = this.#clock.after(this.#limits.drainPollMs, () => this.#drain());
  }

  /** Checks how far the client has read, and sends waiting replies while there is room. */
  #drain(): void {
    this.#drainTimer = null;
    if (!this.#connection.isOpen) return;
    const { maxQueuedReplyBytes, stalledClientTimeoutMs } = this.#limits;
    const nowMs = this.#clock.monotonicMs();
    if (this.#connection.queuedBytes < this.#queuedAtLastDrain) this.#lastProgressMs = nowMs;
    if (nowMs - this.#lastProgressMs >= stalledClientTimeoutMs) {
      return this.#connection.close(`it has read no reply for ${stalledClientTimeoutMs} ms`);
    }
    let sent = 0;
    for (; sent < this.#waiting.length && this.#connection.queuedBytes <= maxQueuedReplyBytes; sent++) {
      const waiting = this.#waiting[sent];
      if (waiting !== undefined) this.#send(waiting);
    }
    this.#waiting.splice(0, sent);
    this.#queuedAtLastDrain = this.#connection.queuedBytes;
    if (this.#waiting.length > 0) this.#scheduleDrain();
    this.#updatePaused();
  }

  /** Stops reading at a limit and resumes at three quarters of it, to avoid switching at every request. */
  #updatePaused(): void {
    const { maxInflightRequests, maxInflightBytes } = this.#limits;
    const share = this.#isPaused ? 0.75 : 1;
    const isPaused = this.#waiting.length > 0 || this.#inflight >= share * maxInflightRequests ||
      this.#inflightBytes >= share * maxInflightBytes;
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    this.#connection.setPaused(isPaused);
  }
}
