/**
 * The port of the gateway. It serves HTTP/2 without TLS for Deno, and HTTP/1.1 for Node's client.
 *
 * It uses `node:http2`, because `Deno.serve` drops a connection after 20 streams that are cancelled just as they start,
 * as watches can be. `retirement.ts` says why a connection must not break.
 *
 * @module
 */
import type { Buffer } from "node:buffer";
import { once } from "node:events";
import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from "node:http";
import type { ServerHttp2Session, ServerHttp2Stream } from "node:http2";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import { setImmediate } from "node:timers";
import { serve } from "./exchange.ts";
import type { ConnectGateway, RequestOrigin } from "./http.ts";
import { Retirement } from "./retirement.ts";
import { describeListenError } from "../../raft/common/ports/network.ts";

/** The streams that one connection may have open. `watches.ts` and `retirement.ts` rely on this number. */
const maxConcurrentStreams = 200;

/** The flow-control window. It holds the largest write, which would otherwise wait for a round trip every 64 KiB. */
const windowBytes = 1024 * 1024;

/** In megabytes. With the default of 10, a few large replies would make the connection refuse other calls. */
const maxSessionMemory = 1024;

/** HTTP/2 begins with the pseudo-request "PRI". No method of HTTP/1.1 that the gateway accepts begins like this. */
const http2Preface = "PR";

/** A listening gateway. */
export class ConnectServer {
  readonly #listener: Server = createServer({ noDelay: true });
  readonly #sockets = new Set<Socket>();
  /** The sockets that may be closed at once: they have sent nothing, or are between two requests of HTTP/1.1. */
  readonly #idle = new Set<Socket>();
  readonly #sessions = new Set<ServerHttp2Session>();
  readonly #handle: ConnectGateway;

  private constructor(handle: ConnectGateway) {
    this.#handle = handle;
  }

  /** Starts listening. Rejects with the reason if that fails. */
  static async listen({ host, port }: { host: string; port: number }, handle: ConnectGateway): Promise<ConnectServer> {
    const server = new ConnectServer(handle);
    await server.#acceptConnections();
    await once(server.#listener.listen({ host, port }), "listening").catch((cause) => {
      throw new Error(describeListenError(cause, host), { cause });
    });
    // A later error only means that one connection could not be accepted.
    server.#listener.on("error", () => {});
    return server;
  }

  /** The port on which the server listens. */
  get port(): number {
    return (this.#listener.address() as AddressInfo).port;
  }

  /** Accepts no more calls. Resolves once all calls and watches have ended, and their replies are sent. */
  async close(): Promise<void> {
    this.#listener.close();
    for (const session of this.#sessions) session.close();
    for (const socket of this.#idle) socket.destroySoon();
    await Promise.all([...this.#sockets].map((socket) => new Promise((resolve) => socket.once("close", resolve))));
  }

  /** Breaks the connections that {@link close} still waits for. */
  destroy(): void {
    for (const session of this.#sessions) session.destroy();
    for (const socket of this.#sockets) socket.destroy();
  }

  async #acceptConnections(): Promise<void> {
    // Loaded only now, because every command of a node imports this file.
    const http1 = (await import("node:http")).createServer({ keepAliveTimeout: 0 });
    const http2 = (await import("node:http2")).createServer({
      maxSessionMemory,
      settings: { maxConcurrentStreams, initialWindowSize: windowBytes },
    });
    http1.on("request", (request, response) => this.#serveHttp1(request, response));
    http2.on("session", (session) => this.#serveHttp2(session));
    this.#listener.on("connection", (socket) => {
      this.#sockets.add(socket);
      this.#idle.add(socket);
      socket.on("error", () => {}).once("close", () => {
        this.#sockets.delete(socket);
        this.#idle.delete(socket);
      });
      socket.once("readable", () => {
        const start: Buffer | null = socket.read();
        if (start === null) return void socket.destroy();
        socket.unshift(start);
        const isHttp2 = start.toString("latin1", 0, http2Preface.length) === http2Preface;
        if (!isHttp2) return void http1.emit("connection", socket);
        this.#idle.delete(socket);
        batchWritesOf(socket);
        http2.emit("connection", socket);
      });
    });
  }

  #serveHttp2(session: ServerHttp2Session): void {
    deferEndOf(session);
    session.setLocalWindowSize(windowBytes);
    this.#sessions.add(session);
    session.once("close", () => this.#sessions.delete(session));
    const retirement = new Retirement(() => session.close());
    const origin = originOf(session.socket);
    session.on("stream", (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
      stream.on("error", () => {}).once("aborted", () => retirement.streamCancelled());
      void serve(this.#handle, {
        method: String(headers[":method"]),
        target: String(headers[":path"]),
        headers,
        origin,
        input: stream,
        output: stream,
        respond: (status, type) => stream.respond({ ":status": status, "content-type": type }),
        retirement,
      });
    });
  }

  #serveHttp1(request: IncomingMessage, response: ServerResponse): void {
    const { socket, method = "", url = "/", headers } = request;
    this.#idle.delete(socket);
    response.once("finish", () => {
      if (this.#listener.listening) this.#idle.add(socket);
      else socket.destroySoon();
    });
    void serve(this.#handle, {
      method,
      target: url,
      headers,
      origin: originOf(socket),
      input: request,
      output: response,
      respond: (status, type) => response.writeHead(status, { "content-type": type }),
    });
  }
}

function originOf({ remoteAddress, remotePort }: Socket): RequestOrigin {
  return { remoteAddr: { hostname: remoteAddress, port: remotePort } };
}

/** Deno writes each frame by itself, and a reply has several. This sends those of one turn of the event loop together. */
function batchWritesOf(socket: Socket): void {
  const { write } = socket;
  socket.write = (...values: unknown[]): boolean => {
    if (socket.writableCorked === 0) {
      socket.cork();
      setImmediate(() => socket.uncork());
    }
    return Reflect.apply(write, socket, values);
  };
}

/**
 * When a client says GOAWAY, as `kv.close()` does, Deno closes and destroys the session from a callback of nghttp2, which
 * then goes on using it and aborts the process. So both wait until nghttp2 has returned.
 */
function deferEndOf(session: ServerHttp2Session): void {
  const { close, destroy } = session;
  session.close = (...values) => void setImmediate(() => close.apply(session, values));
  session.destroy = (...values) => void setImmediate(() => destroy.apply(session, values));
}
