/**
 * Carries one request of `node:http` or `node:http2` to the gateway's handler, and its response back.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { once } from "node:events";
import type { IncomingHttpHeaders } from "node:http";
import type { Readable, Writable } from "node:stream";
import type { ConnectGateway, ConnectRequest, RequestOrigin } from "./http.ts";
import type { Retirement } from "./retirement.ts";

/** A request and the way to answer it, in either version of HTTP. */
export interface Exchange {
  readonly method: string;
  /** A path, or an absolute URL from a client that expects a proxy. */
  readonly target: string;
  readonly headers: IncomingHttpHeaders;
  readonly origin: RequestOrigin;
  /** The request's body. */
  readonly input: Readable;
  /** The response's body. */
  readonly output: Writable;
  /** Sends the response's headers. */
  readonly respond: (status: number, contentType: string) => void;
  /** Only for HTTP/2, where calls share their connection with watches. */
  readonly retirement?: Retirement;
}

/** The reason for ending the work on a request. No one sees it, and an `Error` would cost a stack trace. */
const cancelled = "the client has cancelled its request";

/** Answers a request. Never rejects. */
export async function serve(handle: ConnectGateway, exchange: Exchange): Promise<void> {
  const { input, output, retirement } = exchange;
  let isClosed = false;
  output.once("close", () => isClosed = true);
  try {
    const responding = handle(requestOf(exchange), exchange.origin);
    retirement?.callStarted(responding);
    const { status, type, body } = await responding;
    // The handler does not read the body of a request that it refuses.
    input.resume();
    if (!(body instanceof ReadableStream)) {
      exchange.respond(status, type);
      output.end(body);
    } else if (isClosed) await body.cancel();
    else await sendFrames(body, type, exchange);
  } catch {
    // The client has gone, or has sent an invalid URL.
    output.destroy();
  }
}

function requestOf({ method, target, headers, input }: Exchange): ConnectRequest {
  return {
    method,
    url: target,
    headers: { get: (name) => headers[name]?.toString() ?? null },
    bytes: () => readBody(input),
  };
}

function readBody(input: Readable): Promise<Uint8Array<ArrayBuffer>> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    input.on("data", (chunk: Buffer) => chunks.push(chunk));
    // A cancelled stream may also emit "end" afterwards, and a part of a write can be a valid write.
    input.once("aborted", () => reject(cancelled));
    input.once("end", () => resolve(new Uint8Array(Buffer.concat(chunks))));
  });
}

/** Sends the frames of a watch with backpressure, until it ends or the client has gone. */
async function sendFrames(
  body: ReadableStream<Uint8Array>,
  type: string,
  { output, respond, retirement }: Exchange,
): Promise<void> {
  const closed = new AbortController();
  const { signal } = closed;
  output.once("close", () => closed.abort(cancelled));
  const write = async (frame: Uint8Array): Promise<void> => {
    await retirement?.beforeWatchFrame();
    if (!output.write(frame)) await once(output, "drain", { signal });
  };
  // If `start` throws because the stream has just been cancelled, the pipe cancels the watch.
  const start = (): Promise<void> => Promise.try(respond, 200, type);
  await body.pipeTo(new WritableStream({ start, write }), { signal });
  output.end();
}
