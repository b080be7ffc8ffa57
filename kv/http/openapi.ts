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

const valueFields = {
  value: string,
  bytes: { ...string, description: "A binary value in hexadecimal, instead of value" },
};
const stepKind = { ...string, enum: ["put", "append", "increment", "delete", "expire", "get", "range"] };
const cursor = { ...string, nullable: true, description: "The cursor for the next page; null on the last page" };

const schemas = {
  Entry: object({ key: string, version: { ...integer, description: "0 if the key is missing" } }, valueFields),
  Entries: object({ entries: listOf("Entry") }),
  Page: object(
    {
      entries: listOf("Entry"),
      cursor,
      index: { ...integer, description: "The position from which a watch continues this page" },
    },
    { folders: { type: "array", items: string, description: "Only with a separator" } },
  ),
  Collections: object({ names: { type: "array", items: string }, hasMore: boolean }),
  Index: object({ name: string, fields: { type: "array", items: string }, unique: boolean }),
  Records: object({
    entries: listOf("Entry"),
    cursor,
    total: { ...integer, description: "The number of all records in the collection" },
    indexes: { ...listOf("Index"), description: "The indexes that are ready" },
  }),
  Count: object({ count: integer }),
  Deleted: object({ deleted: integer }),
  Sum: object({ value: integer }),
  Ttl: object({ remainingMs: { ...integer, nullable: true } }),
  Comparison: object(
    {},
    { key: string, ...valueFields, version: integer, absent: boolean, lock: string, token: integer },
  ),
  Step: object(
    { kind: stepKind },
    {
      key: { ...string, description: "Required, except for range" },
      ...valueFields,
      ttlMs: {
        ...integer,
        nullable: true,
        description: "For put, increment and expire. Null removes the TTL",
      },
      lease: integer,
      keepTtl: boolean,
      by: integer,
      prefix: string,
      from: string,
      to: string,
      cursor: { ...string, nullable: true },
      limit: integer,
      reverse: boolean,
      keysOnly: boolean,
    },
  ),
  Transaction: object({}, { compare: listOf("Comparison"), then: listOf("Step"), else: listOf("Step") }),
  TransactionResult: object({
    succeeded: boolean,
    results: { ...listOf("StepResult"), description: "One for each executed step" },
  }),
  StepResult: object(
    { kind: stepKind },
    {
      ...valueFields,
      value: { oneOf: [string, integer], description: "The value that get has read, or the sum of increment" },
      version: integer,
      existed: boolean,
      entries: listOf("Entry"),
      cursor,
    },
  ),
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
  "Idempotency-Key": "A unique string of up to 256 characters. A repeat of the request gets the first response",
  "Last-Event-ID": "Resume after this event",
};

const nameText = "Percent-encoded. For a name with the segment . or .., leave it empty and use the parameter key";
const keyText = "The name, if the path leaves it empty";

function contentOf(schema: string): object {
  if (schema === "Events") return { "text/event-stream": { schema: string } };
  if (schema !== "Value") return { "application/json": { schema: ref(schema) } };
  return { "text/plain": { schema: string }, "application/octet-stream": { schema: { ...string, format: "binary" } } };
}

function operationOf(route: Route): object {
  const { id, method, path, summary, query = {}, body, result, hasEtag } = route;
  const headers = [...route.headers ?? [], ...method === "GET" ? [] : ["Idempotency-Key" as const]];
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
  const done = {
    description: "Done",
    headers: {
      ...(hasEtag && { ETag: { description: "The key's version", schema: string } }),
      ...(method !== "GET" && {
        "Idempotent-Replayed": { description: "Set in the response to a repeat", schema: boolean },
      }),
    },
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
  readyz: "Check whether the node works right now",
};

/** Returns the document that is served as `/openapi.json`. */
export function openApiDocument(): object {
  const paths: Record<string, Record<string, object>> = {};
  for (const route of routes) {
    paths[route.path] = { ...paths[route.path], [route.method.toLowerCase()]: operationOf(route) };
  }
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
