/**
 * The HTTP endpoints of a node, for browsers, supervisors, load balancers and Prometheus:
 *
 * | path | answer |
 * |---|---|
 * | `/` | a page that shows the cluster |
 * | `/status.json` | how all members are, as the node knows or was told within the last second; 503 while it starts |
 * | `/livez` | 200 while the node runs; 503 when it has stopped, so that a supervisor restarts the process |
 * | `/readyz` | 200 for a member that knows a leader and has caught up; otherwise 503 and the reason |
 * | `/metrics` | the metrics, for Prometheus |
 *
 * @module
 */
import { createServer } from "node:http";
import { describeListenError, formatAddress, parseAddress } from "../ports/network.ts";
import { livePage } from "./live_page.ts";
import { type NodeMetrics, prometheusText, prometheusType } from "./metrics.ts";

/** Sources of the answers. */
export interface Watched {
  /** Returns why the node has stopped; null while it runs. */
  readonly whyNotAlive: () => string | null;
  /** Returns why the node is not ready; null when it is. */
  readonly whyNotReady: () => string | null;
  /** The node's metrics. */
  readonly metrics: NodeMetrics;
  /** Returns how all members are; null while the node cannot tell. */
  readonly clusterStatus: () => Promise<object> | null;
}

/** Answers one request. */
export async function answer({ method, url }: Asked, watched: Watched): Promise<Response> {
  if (method !== "GET" && method !== "HEAD") return text(405, "only GET is answered here");
  switch (new URL(url).pathname) {
    case "/":
      return new Response(livePage, { headers: { "content-type": "text/html; charset=utf-8" } });
    case "/status.json": {
      const status = await watched.clusterStatus();
      return status === null ? text(503, watched.whyNotReady() ?? "the node is starting") : Response.json(status);
    }
    case "/livez":
      return health(watched.whyNotAlive());
    case "/readyz":
      return health(watched.whyNotReady());
    case "/metrics":
      return new Response(prometheusText(watched.metrics.read()), { headers: { "content-type": prometheusType } });
    default:
      return text(404, "ask for /, /status.json, /livez, /readyz or /metrics");
  }
}

function health(problem: string | null): Response {
  return problem === null ? text(200, "ok") : text(503, problem);
}

function text(status: number, body: string): Response {
  return new Response(`${body}\n`, { status, headers: { "content-type": "text/plain; charset=utf-8" } });
}

/** An HTTP server that runs until it is disposed of. */
export interface HttpServer extends AsyncDisposable {
  /** Where it listens, `HOST:PORT`, with the port the system chose if 0 was asked for. */
  readonly address: string;
}

/** What a request asks for. */
type Asked = Pick<Request, "method" | "url">;

/**
 * Serves HTTP on `HOST:PORT`, by `node:http`, which Deno, Node and Bun have. Rejects with an error that says why when it cannot listen
 * there.
 */
export async function serveHttp(address: string, answer: (request: Asked) => Promise<Response>): Promise<HttpServer> {
  const { hostname: host, port } = parseAddress(address);
  const server = createServer(async ({ method = "", url = "" }, outgoing) => {
    const asked = { method, url: URL.parse(url, `http://${address}`)?.href ?? "" };
    // An answer that fails must not end the process.
    const response = await answer(asked).catch((error) => text(500, String(error)));
    outgoing.writeHead(response.status, Object.fromEntries(response.headers));
    outgoing.end(method === "HEAD" ? undefined : await response.text());
  });
  return await new Promise((resolve, reject) => {
    server.once("error", (error) => {
      reject(new Error(`Cannot serve HTTP on ${address}: ${describeListenError(error, host)}`, { cause: error }));
    });
    server.listen({ host, port }, () => {
      const bound = server.address();
      if (bound === null || typeof bound === "string") return reject(new Error(`Cannot serve HTTP on ${address}`));
      resolve({
        address: formatAddress({ hostname: bound.address, port: bound.port }),
        [Symbol.asyncDispose]: () =>
          new Promise((closed) => {
            server.close(() => closed());
            // Otherwise it waits for clients that keep their connection, and on Deno 2.9 for every HEAD.
            server.closeAllConnections();
          }),
      });
    });
  });
}
