/**
 * The request handler of the HTTP API. It is an ordinary client of the cluster.
 *
 * Access:
 * 1. **The cluster authorizes every call, with the request's own token.** Each token has its own Clerk, and the handler
 *    caches neither rights nor data. With TLS, the handler may connect with a node's certificate. The cluster gives
 *    full access to such a connection unless the connection presents a token. An HTTP request without a token must not
 *    get that access, so the handler presents {@link noToken}, which grants no rights.
 * 2. **A foreign web page can neither read nor write.** Browsers send `Origin` whenever a request can write, or a
 *    script can read the response. That origin must be the API's own, or be listed in `origins`. In addition, `Host`
 *    must be loopback or be listed in `hosts`. The `Host` check stops DNS rebinding, in which an attacker points their
 *    own host name at the API's address, so that their page passes the origin check. GET never writes.
 * 3. **A stored value never runs in a browser.** It is served as plain text, bytes or JSON, with sniffing turned off.
 * 4. **Every resource that a client can use is limited**; see `callers.ts`. Beyond a limit, a request is refused at
 *    once.
 *
 * Outcomes:
 * 5. **A request takes effect at most once.** The Clerk's session deduplicates its retries, and the handler never
 *    repeats a write that may have been executed. A request with an incomplete body is not executed. A request that a
 *    client or proxy resends is a new request, unless it has an `Idempotency-Key`.
 * 6. **2xx means done. 500 and 504 mean unknown. Any other status means that the write was not executed and never will
 *    be.** Without a response, the outcome is unknown.
 *
 * @module
 */
import { Body, hasBody } from "./body.ts";
import { browserResponse } from "./browser.ts";
import type { Call } from "./call.ts";
import { type Caller, Callers } from "./callers.ts";
import { probeReply, ServerHealth } from "./health.ts";
import { openApiDocument } from "./openapi.ts";
import { failure, invalidToken, json, noContent, Problem, problem, type Reply, tokenMissing } from "./replies.ts";
import { decode, idempotencyKeyOf, type Incoming, incomingOf, invalid, type Query, readQuery } from "./request.ts";
import { type Route, routes } from "./routes.ts";
import { checkOf, clerkKinds } from "../client/checks.ts";
import { Clerk } from "../client/clerk.ts";
import { ClerkError, needsNewerCluster } from "../client/errors.ts";
import { type ClerkOptions, defaultTimeoutMs } from "../client/options.ts";
import { maxValueBytes } from "../limits.ts";
import { ShardClerk } from "../shards/client/clerk.ts";
import { warnAbout } from "../../raft/common/arguments.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";
import { isLoopback } from "../../raft/common/ports/network.ts";

/**
 * Options of an {@link HttpApi}; all have defaults. The inherited Clerk options configure the API's connections to the
 * cluster.
 */
export interface HttpApiOptions extends
  Pick<
    ClerkOptions,
    "clusterName" | "timeoutMs" | "attemptTimeoutMs" | "idempotency" | "tls" | "network" | "clock" | "random"
  > {
  /** Whether the addresses are those of a sharded store's controller; false by default. */
  readonly sharded?: boolean | undefined;
  /** The host names under which the API is served in addition to loopback, without ports. "*" allows any name. */
  readonly hosts?: readonly string[] | undefined;
  /** The origins whose web pages may use the API (CORS), such as "https://app.example.com"; none by default. */
  readonly origins?: readonly string[] | undefined;
  /**
   * Whether to refuse all calls while the cluster has no access tokens; false by default. A cluster without tokens lets
   * anybody read and write, so set this option if other machines can reach the API.
   */
  readonly requireTokens?: boolean | undefined;
  /** Maximum number of access tokens in use at once. Each has its own connections to the cluster. 64 by default. */
  readonly maxClerks?: number | undefined;
  /**
   * The addresses of the node that serves the API, whose health and status it reports. By default, all addresses.
   *
   * @internal
   */
  readonly ownAddresses?: readonly string[] | undefined;
}

const { clusterName, timeoutMs, attemptTimeoutMs, idempotency, tls, network, clock, random } = clerkKinds;
const optionsCheck = checkOf<HttpApiOptions>({
  ...{ clusterName, timeoutMs, attemptTimeoutMs, idempotency, tls, network, clock, random },
  sharded: "boolean",
  hosts: "strings",
  origins: "strings",
  requireTokens: "boolean",
  maxClerks: "number",
  ownAddresses: "unchecked",
}, { rejected: { token: "each request brings its own token in the Authorization header" } });

/**
 * A placeholder token for requests without one. A token has the form `NAME.SECRET`. "(none)" is not a valid name, so no
 * cluster can have issued this token.
 */
const noToken = "(none).";

/** The maximum size of each kind of body, in bytes. A transaction needs space for JSON escapes. */
const maxBodyBytes = { Value: maxValueBytes, Transaction: 2 * maxValueBytes } as const;

/**
 * The maximum number of CPU-heavy calls (listing or counting keys) that run at once. More could keep a node's event
 * loop so busy that it misses its heartbeats.
 */
const maxHeavyCalls = 4;

/** How long `requireTokens` caches the finding that the cluster has access tokens, in milliseconds. */
const tokensKnownMs = 1_000;

const noQuery: Query = {};
const noKey: Call["once"] = {};

const probePaths = ["/livez", "/readyz"];

/** The routes, keyed by path and then by HTTP method. A path omits its parameter: "/v1/kv/" for "/v1/kv/{key}". */
const routesByPath = new Map<string, Map<string, Route>>();
for (const route of routes) {
  const path = route.path.replace(/\{\w+\}$/, "");
  routesByPath.set(path, (routesByPath.get(path) ?? new Map()).set(route.method, route));
}

/** Throws unless `hosts` and `origins` are written as browsers send them. Otherwise they would silently never match. */
export function checkSites({ hosts = [], origins = [] }: Pick<HttpApiOptions, "hosts" | "origins">): void {
  const origin = origins.find((origin) => URL.parse(origin)?.origin !== origin);
  const host = hosts.find((host) => host !== "*" && URL.parse(`http://${host}`)?.hostname !== host);
  if (origin === undefined && host === undefined) return;
  const reason = origin === undefined
    ? `the host ${quote(host)}: write a name in lower case without a port, such as kv.example.com`
    : `the origin ${quote(origin)}: write a scheme and a host without a path, such as https://app.example.com`;
  throw new ClerkError("invalid", `Cannot allow ${reason}`);
}

/**
 * Serves a key/value store over HTTP; `docs/http.md` describes the routes.
 *
 * @example Mounting the API in `Deno.serve`
 * ```ts
 * import { KvServer } from "@balsa/balsa";
 * import { HttpApi } from "@balsa/balsa/http";
 *
 * const dataDir = await Deno.makeTempDir();
 * const address = "127.0.0.1:0";
 * await using server = await KvServer.start({ id: "n1", listen: address, peers: { n1: address }, dataDir });
 * await using api = new HttpApi([server.address]);
 * await using http = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, api.fetch);
 *
 * const url = `http://127.0.0.1:${http.addr.port}/v1/kv/color`;
 * await fetch(url, { method: "PUT", body: "blue" });
 * console.log(await (await fetch(url)).text()); // blue
 * ```
 */
export class HttpApi implements AsyncDisposable {
  readonly #options: HttpApiOptions;
  readonly #callers: Callers;
  readonly #health: ServerHealth;
  /** When the cluster was last seen to have tokens, in monotonic milliseconds. */
  #tokensSeenMs = -Infinity;
  #tokensCheck: Promise<void> | null = null;
  #heavyCalls = 0;
  readonly #heavyQueue: (() => void)[] = [];

  /** `addresses` lists servers of the cluster, as `HOST:PORT`. Connects lazily, on the first request. */
  constructor(addresses: readonly string[], options: HttpApiOptions = {}) {
    optionsCheck.assert("new HttpApi()", options);
    checkSites(options);
    const { sharded, hosts: _hosts, origins: _origins, requireTokens: _required, maxClerks = 64, ...others } = options;
    const { ownAddresses = addresses, ...rest } = others;
    this.#options = options;
    // Use `noToken` only with TLS. Without TLS, the Clerk has no node certificate, so it gets no extra rights that
    // `noToken` would have to remove. Using `noToken` would also make calls fail, because a Clerk refuses to send a
    // token to another machine unencrypted.
    const anonymous = options.tls === undefined ? undefined : noToken;
    const connect = (token: string): Clerk | ShardClerk =>
      new (sharded ? ShardClerk : Clerk)(addresses, { ...rest, token: token || anonymous });
    this.#callers = new Callers(connect, maxClerks);
    // Create one Clerk now, so that invalid addresses or certificates fail here and not at the first request.
    const { clock } = this.#callers.get("").clerk;
    this.#health = new ServerHealth([...ownAddresses], clock, () => this.#callers.get(""));
  }

  /** Answers a request. It never rejects, and needs no `this`, so it can be passed to `Deno.serve` or a router. */
  readonly fetch = async (request: Request): Promise<Response> => {
    const reply = await this.answer(incomingOf(request));
    if (reply instanceof Response) return reply;
    const { status, headers, body } = reply;
    return new Response(request.method === "HEAD" ? null : body as BodyInit | null, { status, headers });
  };

  /**
   * Like {@link fetch}, without the cost of a `Request` and a `Response`.
   *
   * @internal
   */
  async answer(request: Incoming): Promise<Reply | Response> {
    const origin = request.header("origin");
    const isListed = origin !== null && this.#options.origins?.includes(origin) === true;
    let reply: Reply | Response;
    try {
      // A load balancer's probes have any host, and reveal no data.
      if (!probePaths.includes(request.target)) this.#checkSite(request, isListed ? null : origin);
      reply = isListed && request.method === "OPTIONS" ? preflight : await this.#route(request);
    } catch (error) {
      reply = failure(error, request.header("authorization") !== null);
    }
    return isListed ? withCors(reply, origin) : reply;
  }

  /** Ends all watches and closes all connections. Writes in flight fail with "unknown". */
  close(): Promise<void> {
    return this.#callers.close();
  }

  /** Same as {@link close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #checkSite(request: Incoming, origin: string | null): void {
    const { host } = request;
    const name = host.replace(/:\d+$/, "").toLowerCase();
    const { hosts = [] } = this.#options;
    // A request without a host does not come from a browser.
    if (!isLoopback(name) && name !== "[::1]" && name !== "" && !hosts.includes("*") && !hosts.includes(name)) {
      const advice = "use 127.0.0.1, or allow the name with --api-hosts or the option hosts";
      throw new Problem("forbidden", `Cannot serve the host ${quote(host)}: ${advice}`);
    }
    // Behind a proxy that rewrites Host, only Sec-Fetch-Site shows that the page is the API's own. Browsers send it
    // only to HTTPS and loopback origins, so a page of a rebound name has none.
    if (origin !== null && URL.parse(origin)?.host !== host && request.header("sec-fetch-site") !== "same-origin") {
      const advice = "allow it with --api-origins or the option origins, or make the proxy pass the Host header on";
      throw new Problem("forbidden", `Cannot serve a page of the origin ${quote(origin)}: ${advice}`);
    }
  }

  #route(request: Incoming): Promise<Reply | Response> | Reply | Response {
    const { target } = request;
    const queryAt = target.indexOf("?");
    const path = queryAt === -1 ? target : target.slice(0, queryAt);
    const nameAt = path.indexOf("/", "/v1/".length) + 1 || path.length;
    const methods = routesByPath.get(path.slice(0, nameAt));
    const route = methods?.get(request.method === "HEAD" ? "GET" : request.method);
    if (route === undefined) return this.#withoutRoute(request.method, path, methods);
    let name = decode(path.slice(nameAt));
    let query = noQuery;
    const hasName = route.path.endsWith("}");
    if (queryAt !== -1) {
      // HTTP clients remove the segments "." and ".." from a path. A key that contains them can be passed as `?key=`
      // instead.
      const allowed = [...Object.keys(route.query ?? {}), ...hasName && name === "" ? ["key"] : []];
      query = readQuery(target.slice(queryAt + 1), allowed);
      if (hasName) name ||= query.key ?? "";
    }
    if (hasName && name === "") throw invalid(`the path ends too early; write ${route.path}, or list /v1/keys`);
    for (const name in route.query) {
      if (route.query[name as keyof Query]?.endsWith("!") && !(name in query)) {
        throw invalid(`the parameter ${name} is missing`);
      }
    }
    if (route.method !== "GET") checkPreconditions(request, route);
    return this.#call(request, route, name, query);
  }

  async #withoutRoute(method: string, path: string, methods?: Map<string, Route>): Promise<Reply | Response> {
    const isPage = path === "/" || path === "/openapi.json" || probePaths.includes(path);
    // HAProxy probes with OPTIONS unless it is given a method.
    if (probePaths.includes(path) && /^(GET|HEAD|OPTIONS)$/.test(method)) {
      return probeReply(path === "/livez" ? null : await this.#health.whyNotReady());
    }
    if (isPage && (method === "GET" || method === "HEAD")) {
      return path === "/" ? browserResponse() : json(openApiDocument());
    }
    if (!isPage && methods === undefined) {
      return problem("noRoute", `Cannot find ${quote(path)}: keys are under /v1/kv/; /openapi.json lists all routes`);
    }
    const allow = [...methods?.keys() ?? ["GET"], "OPTIONS"].join(", ").replace("GET", "GET, HEAD");
    if (method === "OPTIONS") return { ...noContent, headers: { allow } };
    return problem("wrongMethod", `Cannot ${method} ${quote(path)}: use ${allow}; with curl, add -X METHOD`, { allow });
  }

  async #call(request: Incoming, route: Route, name: string, query: Query): Promise<Reply | Response> {
    const token = tokenOf(request);
    const idempotencyKey = route.method === "GET" ? null : idempotencyKeyOf(request);
    let isReplayed = false;
    const once = idempotencyKey === null ? noKey : { idempotencyKey, onReplay: () => void (isReplayed = true) };
    if (this.#options.requireTokens) {
      if (token === "") return tokenMissing;
      await this.#requireTokens();
    }
    const readsBody = route.body !== undefined || (route.method !== "GET" && hasBody(request));
    const budget = readsBody ? this.#callers.uploadBudget(token) : this.#callers.get(token);
    const upload = readsBody ? new Body(budget, route.body === undefined ? 0 : maxBodyBytes[route.body]) : null;
    let requester = budget;
    requester.take("requests");
    try {
      const body = upload === null ? "" : await upload.read(request);
      const caller = this.#callers.get(token);
      if (caller !== budget) {
        caller.take("requests");
        requester = caller;
        budget.release("requests");
      }
      const { timeoutMs = defaultTimeoutMs } = this.#options;
      const call = { request, caller, clerk: caller.clerk, name, query, body, timeoutMs, health: this.#health, once };
      const reply = await (route.isHeavy ? this.#runHeavy(route, call) : run(route, call));
      caller.isProven = true;
      if (!(reply instanceof Response)) return isReplayed ? withHeader(reply, "idempotent-replayed") : reply;
      if (request.method !== "HEAD") return reply;
      await reply.body?.cancel();
      return new Response(null, reply);
    } catch (error) {
      if (isReplayed) return withHeader(failure(error, token !== ""), "idempotent-replayed");
      throw error;
    } finally {
      upload?.release();
      requester.release("requests");
    }
  }

  async #runHeavy(route: Route, call: Call): Promise<Reply | Response> {
    const { clock } = call.clerk;
    const deadlineMs = clock.monotonicMs() + call.timeoutMs;
    if (this.#heavyCalls < maxHeavyCalls) this.#heavyCalls++;
    else await new Promise<void>((resolve) => this.#heavyQueue.push(resolve));
    try {
      if (clock.monotonicMs() < deadlineMs) return await route.run(call);
      return problem("timeout", `Cannot read the range: earlier ranges took more than ${call.timeoutMs} ms`);
    } finally {
      const next = this.#heavyQueue.shift();
      if (next === undefined) this.#heavyCalls--;
      else next();
    }
  }

  /**
   * Throws if the cluster has no access tokens. The check sends a read without a token. A cluster that has tokens
   * refuses that read. Concurrent requests share one check.
   */
  #requireTokens(): Promise<void> {
    const caller = this.#callers.get("");
    if (caller.clerk.clock.monotonicMs() < this.#tokensSeenMs + tokensKnownMs) return Promise.resolve();
    return this.#tokensCheck ??= this.#checkTokens(caller).finally(() => this.#tokensCheck = null);
  }

  async #checkTokens(caller: Caller): Promise<void> {
    const { clerk } = caller;
    const hadTokens = this.#tokensSeenMs > -Infinity;
    caller.take("requests");
    try {
      await clerk.getValue("any", hadTokens ? { timeoutMs: tokensKnownMs } : {});
    } catch (error) {
      // "forbidden" shows that the cluster has tokens. If the read times out, rely on an earlier check that found
      // tokens. The read goes to only one shard, and an outage of that shard must not block the requests for all other
      // shards.
      const code = error instanceof ClerkError ? error.code : null;
      if (code !== "forbidden" && !((code === "timeout" || code === "overloaded") && hadTokens)) throw error;
      [caller.isProven, this.#tokensSeenMs] = [true, clerk.clock.monotonicMs()];
      return;
    } finally {
      caller.release("requests");
    }
    this.#tokensSeenMs = -Infinity;
    const reason = "the cluster has no access tokens, so anybody could write; create one with balsa token add";
    throw new Problem("forbidden", `Cannot serve the request: ${reason}`);
  }
}

/** Throws if a write has a precondition that the route would ignore. */
function checkPreconditions(request: Incoming, route: Route): void {
  for (const header of ["If-Match", "If-None-Match"] as const) {
    if (route.headers?.includes(header) || request.header(header.toLowerCase()) === null) continue;
    throw invalid(`this route does not support ${header}; use a transaction`);
  }
}

/** Returns the request's token, or "" if it has none. */
function tokenOf(request: Incoming): string {
  const header = request.header("authorization");
  if (header === null) return "";
  const [, token] = /^Bearer +([\w-]{1,64}\.[\w-]{1,128})$/i.exec(header) ?? [];
  if (token !== undefined) return token;
  throw new Problem(
    "unauthorized",
    "Cannot read the Authorization header: write Bearer and a token from balsa token add",
    invalidToken,
  );
}

/**
 * Runs a route. Below cluster version 8, it runs again without its idempotency key, which the cluster has refused:
 * release 0.2.0 ignored the header, and its clients must keep working during an upgrade. The refusal is not cached,
 * because another node may honour the same key a moment later.
 */
function run(route: Route, call: Call): Promise<Reply | Response> {
  if (call.once === noKey) return route.run(call);
  return route.run(call).catch(async (error) => {
    if (!needsNewerCluster(error)) throw error;
    warnAbout("Idempotency-Key", `the HTTP API ignores Idempotency-Key below cluster version 8. ${error.message}`);
    const hasToken = call.request.header("authorization") !== null;
    const reply = await route.run({ ...call, once: noKey }).catch((error) => failure(error, hasToken));
    return reply instanceof Response ? reply : withHeader(reply, "idempotency-key-ignored");
  });
}

function withHeader(reply: Reply, name: "idempotent-replayed" | "idempotency-key-ignored"): Reply {
  return { ...reply, headers: { ...reply.headers, [name]: "true" } };
}

const preflight: Reply = {
  ...noContent,
  headers: {
    "access-control-allow-methods": "GET, PUT, POST, DELETE",
    "access-control-allow-headers":
      "authorization, cache-control, content-type, idempotency-key, if-match, if-none-match, last-event-id, pragma",
    "access-control-max-age": "600",
  },
};

function withCors(reply: Reply | Response, origin: string): Reply | Response {
  const cors = {
    "access-control-allow-origin": origin,
    "access-control-expose-headers": "etag, idempotency-key-ignored, idempotent-replayed, retry-after",
    vary: "origin",
  };
  if (!(reply instanceof Response)) return { ...reply, headers: { ...reply.headers, ...cors } };
  for (const [name, value] of Object.entries(cors)) reply.headers.set(name, value);
  return reply;
}
