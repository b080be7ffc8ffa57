/**
 * Reads the parts of a request: its key, query parameters and body. Invalid input is rejected, never
 * silently altered or ignored.
 *
 * @module
 */
import { Problem } from "./replies.ts";
import { parseJson } from "../state/collections/index_keys.ts";
import { longIntegerProblem } from "../state/collections/json_numbers.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";
import { consistencies } from "../../raft/rsm/service/client/contracts/options.ts";

/** A request, from a fetch `Request` or from `node:http`. */
export interface Incoming {
  readonly method: string;
  /** The host and port that the client has asked for. */
  readonly host: string;
  /** The path and query, still percent-encoded. */
  readonly target: string;
  /** Returns a header, given its name in lower case. */
  header(name: string): string | null;
  /** Passes the body to `add`, chunk by chunk. Rejects if the body is cut off, or with the error that `add` throws. */
  readBody(add: (chunk: Uint8Array) => void): Promise<void>;
  /** Returns a signal that is aborted when the client disconnects. */
  signal(): AbortSignal;
}

/** A type of query parameter. */
export interface ParameterType<Parsed> {
  /** Describes valid input, for error messages. */
  readonly expected: string;
  /** The JSON Schema for the OpenAPI document. */
  readonly schema: object;
  /** Returns undefined for invalid input. */
  parse(text: string): Parsed | undefined;
  /** Whether the parameter may be given several times. `parse` then returns an array, and the arrays are joined. */
  readonly isList?: true;
}

const text: ParameterType<string> = { expected: "a string", schema: { type: "string" }, parse: (text) => text };

const strings: ParameterType<string[]> = {
  expected: "a string",
  schema: { type: "array", items: text.schema },
  parse: (text) => [text],
  isList: true,
};

const jsonArray: ParameterType<unknown[]> = {
  expected: 'a JSON array, such as ["red",7]',
  schema: text.schema,
  parse(text) {
    const parsed = parseJson(text);
    if (!Array.isArray(parsed)) return undefined;
    const reason = longIntegerProblem(text);
    if (reason !== null) throw invalid(reason);
    return parsed;
  },
};

/** An integer. Its range is checked by the Clerk. */
export const integer: ParameterType<number> = {
  expected: "a whole number",
  schema: { type: "integer", format: "int64" },
  parse: (text) => /^-?\d{1,15}$/.test(text) ? Number(text) : undefined,
};

const boolean: ParameterType<boolean> = {
  expected: "true or false",
  schema: { type: "boolean" },
  parse: (text) => /^(true|false)$/i.test(text) ? text.toLowerCase() === "true" : undefined,
};

const unitsMs: Readonly<Record<string, number>> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const durationPattern = /^(\d{1,12}(?:\.\d{1,3})?)(ms|s|m|h|d)$/;

/**
 * The unit is required, because a plain number is ambiguous: it means seconds in other stores, but milliseconds in
 * Balsa's shell.
 */
const duration: ParameterType<number> = {
  expected: "a duration with a unit, such as 500ms, 10s, 5m, 2h or 7d",
  schema: { type: "string", pattern: durationPattern.source, example: "10s" },
  parse(text) {
    const [, digits, unit = ""] = durationPattern.exec(text) ?? [];
    return digits === undefined ? undefined : Math.round(Number(digits) * (unitsMs[unit] ?? 1));
  },
};

const consistency: ParameterType<typeof consistencies[number]> = {
  expected: consistencies.join(" or "),
  schema: { type: "string", enum: consistencies },
  parse: (text) => consistencies.find((known) => known === text),
};

/** The type of every query parameter. Durations are parsed to milliseconds. */
export const parameterTypes = {
  key: text,
  keys: strings,
  prefix: text,
  separator: text,
  from: text,
  to: text,
  cursor: text,
  after: text,
  index: text,
  equals: jsonArray,
  limit: integer,
  lease: integer,
  token: integer,
  by: integer,
  reverse: boolean,
  values: boolean,
  ttl: duration,
  keepTtl: boolean,
  reportsExpiry: boolean,
  wait: duration,
  consistency,
} as const;

/** The parsed query parameters of a request. */
export type Query = {
  readonly [Name in keyof typeof parameterTypes]?: NonNullable<ReturnType<typeof parameterTypes[Name]["parse"]>>;
};

/** Returns the error for a malformed request. */
export function invalid(reason: string): Problem {
  return new Problem("invalid", `Cannot read the request: ${reason}`);
}

/**
 * Decodes percent-encoded UTF-8. Throws if the input is invalid. `URLSearchParams` would silently replace the invalid
 * bytes, and the request would then address a different key.
 */
export function decode(encoded: string): string {
  try {
    return encoded.includes("%") ? decodeURIComponent(encoded) : encoded;
  } catch {
    throw invalid(`${quote(encoded)} is not percent-encoded UTF-8; write a percent sign as %25`);
  }
}

/** Parses a query string in which only the parameters in `allowed` may occur. */
export function readQuery(search: string, allowed: readonly string[]): Query {
  const query: Record<string, unknown> = {};
  for (const pair of search.replaceAll("+", " ").split("&")) {
    if (pair === "") continue;
    const [name = "", given = ""] = pair.split(/=(.*)/s, 2).map(decode);
    if (!allowed.includes(name)) {
      const known = allowed.length === 0 ? "this route has none" : `this route has ${allowed.join(", ")}`;
      throw invalid(`the parameter ${quote(name)} is unknown; ${known}. In a key, write a question mark as %3F`);
    }
    const { parse, expected, isList } = parameterTypes[name as keyof Query];
    if (name in query && !isList) throw invalid(`the parameter ${name} is given twice`);
    const parsed = parse(given);
    if (parsed === undefined) throw invalid(`${name} is ${quote(given)}; give ${expected}`);
    if (name in query) (query[name] as unknown[]).push(...parsed as unknown[]);
    else query[name] = parsed;
  }
  return query;
}

/** A character of a quoted string, and a parameter after that string, in a structured field (RFC 8941). */
const quotedCharacter = /[ !#-[\]-~]|\\["\\]/.source;
const fieldParameter = `; *[a-z*][a-z0-9_.*-]*(?:=(?:"(?:${quotedCharacter})*"|[^\\s",;]+))?`;
const keyPattern = new RegExp(`^(?:"((?:${quotedCharacter})+)"(?:${fieldParameter})*|([!#-~]+))$`);

/**
 * Returns a request's `Idempotency-Key`, or null. The header is a quoted string, whose parameters are ignored
 * (draft-ietf-httpapi-idempotency-key-header). Most clients omit the quotes, so a word without them is the same key.
 */
export function idempotencyKeyOf(request: Incoming): string | null {
  const header = request.header("idempotency-key");
  if (header === null) return null;
  const [, quoted, bare] = keyPattern.exec(header) ?? [];
  const key = quoted?.replace(/\\(.)/g, "$1") ?? bare;
  if (key !== undefined) return key;
  throw invalid(`Idempotency-Key is ${quote(header)}; give one unique string in ASCII, such as a UUID`);
}

/** Splits an absolute URL by hand, because `new URL` would remove the path segments "." and ".." from a key. */
export function splitUrl(url: string): Pick<Incoming, "host" | "target"> {
  const [, host = "", rest = url] = /^\w+:\/\/([^/?#]*)([^#]*)/.exec(url) ?? [];
  return { host, target: rest.startsWith("/") ? rest : `/${rest}` };
}

/** Adapts a fetch `Request`. */
export function incomingOf(request: Request): Incoming {
  const { url, method, headers } = request;
  return {
    method,
    ...splitUrl(url),
    header: (name) => headers.get(name),
    signal: () => request.signal,
    async readBody(add) {
      for await (const chunk of request.body ?? []) add(chunk);
    },
  };
}
