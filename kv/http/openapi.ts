/**
 * The OpenAPI document, built from the table of routes. It uses OpenAPI 3.0, which most generators support.
 *
 * @module
 */
import { statuses } from "./replies.ts";
import { integer as integerType, parameterTypes, type Query } from "./request.ts";
import { type Route, routes } from "./routes.ts";

const string = { type: "string" };
const integer = integerType.schema;
const boolean = { type: "boolean" };
const ref = (name: string): object => ({ $ref: `#/components/schemas/${name}` });
const listOf = (name: string): object => ({ type: "array", items: ref(name) });

function object(required: Record<string, object>, optional: Record<string, object> = {}): object {
  const names = Object.keys(required);
  return { type: "object", ...(names.length > 0 && { required: names }), properties: { ...required, ...optional } };
}

const schemas = {
  Entry: object({ key: string, version: integer }, {
    value: string,
    bytes: { ...string, description: "A binary value in hexadecimal, instead of value" },
  }),
  Page: object({
    entries: listOf("Entry"),
    cursor: { ...string, nullable: true, description: "The cursor for the next page; null on the last page" },
    index: { ...integer, description: "The position from which a watch continues this page" },
  }),
  Count: object({ count: integer }),
  Deleted: object({ deleted: integer }),
  Sum: object({ value: integer }),
  Ttl: object({ remainingMs: { ...integer, nullable: true } }),
  Comparison: object({}, {
    key: string,
    value: string,
    version: integer,
    absent: boolean,
    lock: string,
    token: integer,
  }),
  Write: object({ kind: { ...string, enum: ["put", "append", "increment", "delete"] }, key: string }, {
    value: string,
    ttlMs: integer,
    lease: integer,
    by: integer,
  }),
  Transaction: object({}, { compare: listOf("Comparison"), then: listOf("Write"), else: listOf("Write") }),
  TransactionResult: object({ succeeded: boolean, results: listOf("StepResult") }),
  StepResult: object({ kind: string }, { version: integer, existed: boolean }),
  GrantedLease: object({ id: integer, ttlMs: integer }),
  Lease: object({ id: integer, ttlMs: integer, remainingMs: integer, keys: integer }),
  Lock: object({ token: integer, remainingMs: integer }),
  Leader: object({ value: string, token: integer }),
  Status: object({
    id: string,
    clusterName: string,
    clusterVersion: integer,
    role: string,
    term: integer,
    leader: { ...string, nullable: true },
    commitIndex: integer,
    lastApplied: integer,
    members: { type: "array", items: string },
  }),
  Problem: object({
    status: { type: "integer" },
    code: { ...string, description: `One of ${Object.keys(statuses).join(", ")}` },
    outcome: { ...string, enum: ["notDone", "unknown"], description: "Whether a write may have been executed" },
    detail: string,
  }),
};

const headerDescriptions = {
  "If-Match": "Proceed only if the key has one of these ETags; * for any existing key",
  "If-None-Match": "Proceed only if the key has none of these ETags; * for a missing key. Otherwise a read gives 304",
  "Last-Event-ID": "Resume after this event",
};

const nameText = "Percent-encoded. For a name with the segment . or .., leave it empty and use the parameter key";
const keyText = "The name, if the path leaves it empty";

function contentOf(schema: string): object {
  if (schema === "Events") return { "text/event-stream": { schema: string } };
  if (schema !== "Value") return { "application/json": { schema: ref(schema) } };
  return { "text/plain": { schema: string }, "application/octet-stream": { schema: { ...string, format: "binary" } } };
}

function operationOf({ id, method, path, summary, query = {}, headers = [], body, result }: Route): object {
  const [, name] = /\{(\w+)\}$/.exec(path) ?? [];
  const named = name === "id" ? { schema: integer } : { schema: string, description: nameText };
  const parameters = [
    ...(name === undefined ? [] : [{ name, in: "path", required: true, ...named }]),
    ...Object.entries(name === undefined || name === "id" ? query : { ...query, key: keyText }).map(([name, text]) => ({
      name,
      in: "query",
      required: text.endsWith("!"),
      description: text.replace(/!$/, ""),
      schema: parameterTypes[name as keyof Query].schema,
    })),
    ...headers.map((name) => ({ name, in: "header", description: headerDescriptions[name], schema: string })),
  ];
  const hasEtag = headers.includes("If-None-Match");
  const done = {
    description: "Done",
    ...(hasEtag && { headers: { ETag: { description: "The key's version, if it is known", schema: string } } }),
  };
  return {
    operationId: id,
    summary,
    parameters,
    ...(body && { requestBody: { required: true, content: contentOf(body) } }),
    responses: {
      ...(result === undefined ? { 204: done } : { 200: { ...done, content: contentOf(result) } }),
      ...(hasEtag && method === "GET" && { 304: { description: "The key still has this ETag" } }),
      default: { description: "An error", content: { "application/problem+json": { schema: ref("Problem") } } },
    },
  };
}

const probes = {
  livez: "Check whether the API answers",
  readyz: "Check whether the node knows a leader and has disk space",
};

/** Returns the document that is served as `/openapi.json`. */
export function openApiDocument(): object {
  const paths: Record<string, Record<string, object>> = {};
  for (const route of routes) (paths[route.path] ??= {})[route.method.toLowerCase()] = operationOf(route);
  for (const [name, summary] of Object.entries(probes)) {
    const content = { "text/plain": { schema: string } };
    const failed = name === "readyz" && { 503: { description: "The reason why not", content } };
    const responses = { 200: { description: "Yes", content }, ...failed };
    paths[`/${name}`] = { get: { operationId: name, summary, security: [], parameters: [], responses } };
  }
  return {
    openapi: "3.0.3",
    info: {
      title: "Balsa",
      version: "1",
      description: "A linearizable key/value store with leases, locks and watches.",
    },
    servers: [{ url: "/" }],
    security: [{ token: [] }, {}],
    paths,
    components: { schemas, securitySchemes: { token: { type: "http", scheme: "bearer" } } },
  };
}
