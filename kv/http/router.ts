/**
 * Finds a request's route, and reads its parameters.
 *
 * @module
 */
import type { Call } from "./call.ts";
import { decode, type Incoming, invalid, type Query, readQuery } from "./request.ts";
import { type Route, routes } from "./routes.ts";

/** A request's route and parameters. */
export interface Match extends Pick<Call, "name" | "query"> {
  readonly route: Route;
}

/** A request that has no route. */
interface NoMatch {
  readonly route: null;
  readonly path: string;
  /** The routes that the path has for other HTTP methods. */
  readonly methods: Map<string, Route> | undefined;
}

const noQuery: Query = {};

/** The routes, keyed by path and then by HTTP method. A path omits its parameter: "/v1/kv/" for "/v1/kv/{key}". */
const routesByPath = new Map<string, Map<string, Route>>();
for (const route of routes) {
  const path = route.path.replace(/\{\w+\}$/, "");
  routesByPath.set(path, (routesByPath.get(path) ?? new Map()).set(route.method, route));
}

/** Finds the route of a request. Throws if the request's parameters or preconditions do not suit that route. */
export function matchRoute(request: Incoming): Match | NoMatch {
  const { target } = request;
  const queryAt = target.indexOf("?");
  const path = queryAt === -1 ? target : target.slice(0, queryAt);
  const slashAt = path.indexOf("/", "/v1/".length);
  const nameAt = slashAt === -1 ? path.length : slashAt + 1;
  const methods = routesByPath.get(path.slice(0, nameAt));
  const route = methods?.get(request.method === "HEAD" ? "GET" : request.method);
  if (route === undefined) return { route: null, path, methods };

  let name = decode(path.slice(nameAt));
  let query = noQuery;
  // HTTP clients remove the segments "." and ".." from a path. A key that contains them can be passed as `?key=`
  // instead.
  const needsKey = route.path.endsWith("}") && name === "";
  if (queryAt !== -1) {
    const allowed = Object.keys(route.query ?? {});
    if (needsKey) allowed.push("key");
    query = readQuery(target.slice(queryAt + 1), allowed);
  }
  if (needsKey) {
    name = query.key ?? "";
    if (name === "") throw invalid(`the path ends too early; write ${route.path}, or list /v1/keys`);
  }
  checkRequiredParameters(query, route);
  if (route.method !== "GET") checkPreconditions(request, route);
  return { route, name, query };
}

function checkRequiredParameters(query: Query, route: Route): void {
  for (const name in route.query) {
    const isRequired = route.query[name as keyof Query]?.endsWith("!");
    if (isRequired && !(name in query)) throw invalid(`the parameter ${name} is missing`);
  }
}

/** Throws if a write has a precondition that the route would ignore. */
function checkPreconditions(request: Incoming, route: Route): void {
  for (const header of ["If-Match", "If-None-Match"] as const) {
    if (route.headers?.includes(header) || request.header(header.toLowerCase()) === null) continue;
    throw invalid(`this route does not support ${header}; use a transaction`);
  }
}
