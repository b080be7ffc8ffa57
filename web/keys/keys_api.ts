/// <reference lib="dom" />
/**
 * The key browser's client for the HTTP API. Requests go to the server that served the page.
 *
 * @module
 */
import { isInternal } from "../../kv/state/collections/internal_keys.ts";
import { bearerToken, hasTokenForm, notAToken, trimToken } from "../../raft/common/encoding/token_text.ts";

/** Number of keys in a page of the list, and of records in a page of a table. */
const pageKeys = 50;
/** Maximum number of collections listed. */
const listedCollections = 20;
/** Maximum size of a collection's name, and how many names fit into a URL. */
const maxNameBytes = 512;
const namesInUrl = 10;
/** Request timeout. It is longer than the API's own timeout, so that the user gets the API's more informative error. */
const timeoutMs = 60_000;
/** How long a healthy server may take to answer a read. */
const slowMs = 3_000;
/** The API's base URL. It includes the page's path, because a program may mount the API under a path prefix. */
const base = `${location.origin}${location.pathname.replace(/\/$/, "")}/`;
/**
 * The name under which the access token is kept in session storage. Only this origin can read it, and only in this tab.
 * The token is never part of a URL.
 */
const tokenItem = "balsa-token";

/** A key with its version, which is 0 if the key was deleted. */
export interface Change {
  readonly key: string;
  readonly version: number;
}

/** One page of the key list, and the cursor of the next page. */
export interface KeyPage {
  readonly entries: readonly Change[];
  /** The prefixes under which there are more keys. Each ends with a slash. */
  readonly folders?: readonly string[];
  readonly cursor: string | null;
}

/** The first collections whose records can have a prefix. */
export interface CollectionNames {
  readonly names: readonly string[];
  readonly hasMore: boolean;
}

/** One page of a collection's records. */
export interface RecordPage {
  /** A key that predates the collection may be binary, and then has no `value`. */
  readonly entries: readonly (Change & { readonly value?: string })[];
  readonly cursor: string | null;
  /** The number of all records in the collection. */
  readonly total: number;
  readonly indexes: readonly { readonly name: string; readonly fields: readonly string[] }[];
}

/** The state of a key. */
export interface Stored {
  readonly version: number;
  readonly value: string | Uint8Array;
  /** When the key expires, by the browser's clock. */
  readonly expiry?: Date | undefined;
}

/** The state of a key that does not exist. */
export const missing: Stored = { version: 0, value: "" };

/** A failed request. Its message is a clause that gives the reason in the user's terms. */
export class ApiError extends Error {
  /** The status of the response; 0 if there was none. */
  readonly status: number;
  /** Whether the access token is missing, is unknown, or lacks permission for the request. */
  readonly isDenied: boolean;
  /** Whether repeating the request would not help. */
  readonly isPermanent: boolean;
  /** Whether a write may have been executed. */
  readonly isUnknown: boolean;

  constructor(status: number, reason: string, isUnknown = false) {
    super(reason);
    this.status = status;
    this.isDenied = status === 401 || status === 403;
    this.isPermanent = status >= 400 && status < 500 && status !== 429;
    this.isUnknown = isUnknown;
  }

  /** The prefix to which the access token is limited, if that is the reason. The API names it only in the message. */
  get allowedPrefix(): string | null {
    const [, quoted = "null"] = /is only for keys that begin with (".*")$/.exec(this.message) ?? [];
    return JSON.parse(quoted);
  }
}

/** Returns the reason of a failure, as a clause. */
export function reasonOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

const noAnswer = `${location.host} does not answer`;
/** The start of an error's detail. It names the API's own call, which the user has not made. */
const attemptPattern = /^Cannot (?:[^":]|"(?:[^"\\]|\\.)*")*: (?:operation \d+: )?/;

/** Returns why the server does not serve reads or writes, or null if it knows no reason. */
async function whyUnavailable(): Promise<string | null> {
  try {
    const response = await fetch(`${base}readyz`, { signal: AbortSignal.timeout(slowMs) });
    // A proxy's error is not plain text.
    const isProbe = response.headers.get("content-type")?.startsWith("text/plain");
    return response.status === 503 && isProbe ? (await response.text()).trim() : null;
  } catch {
    return noAnswer;
  }
}

async function errorOf(response: Response): Promise<ApiError> {
  const { status } = response;
  // A proxy's error is not JSON.
  const { code, outcome, detail = `the request failed with status ${status}` } = await response.json()
    .catch(() => ({}));
  let reason: string = detail.replace(attemptPattern, "");
  if (code === "valueTooLarge") reason = reason.replace(/^it /, "the value ");
  // Without the attempt, the pronoun would refer to nothing.
  if (/^its? /.test(reason)) reason = detail.replace(/^C/, "c");
  if (code === "noCollection") reason = "there is no such collection";
  if (status === 401 && tokenOf() === "") reason = "this store needs an access token; enter one above";
  if (code === "reserved") reason = "the store maintains this key for a collection; change the records instead";
  if (code === "timeout" || code === "unknown") reason = await whyUnavailable() ?? "the cluster did not answer in time";
  return new ApiError(status, reason, status >= 500 && outcome !== "notDone");
}

function tokenOf(): string {
  return sessionStorage.getItem(tokenItem) ?? "";
}

/** Sets the access token that later requests send. With "", they send no token. It may be copied from a header. */
export function setToken(text: string): void {
  sessionStorage.setItem(tokenItem, bearerToken(text.trim()) || trimToken(text));
}

/** Says which token is in use, by its name. The rest of it is secret. */
export function tokenLabel(): string {
  const token = tokenOf();
  if (token === "") return "No token";
  return hasTokenForm(token) ? `Token: ${token.split(".")[0]}` : "Invalid token";
}

interface Init extends RequestInit {
  readonly headers?: Record<string, string>;
  readonly signal: AbortSignal;
}

/** Sends a request. Throws on an error response, unless its status is `expected`. */
async function send(
  path: string,
  query: Record<string, string> | string[][],
  init: Init,
  ...expected: number[]
): Promise<Response> {
  const token = tokenOf();
  if (token !== "" && !hasTokenForm(token)) throw new ApiError(401, notAToken);
  const headers = { ...init.headers, ...(token !== "" && { authorization: `Bearer ${token}` }) };
  const signal = path === "watch" ? init.signal : AbortSignal.any([init.signal, AbortSignal.timeout(timeoutMs)]);
  const response = await fetch(`${base}v1/${path}?${new URLSearchParams(query)}`, { ...init, headers, signal })
    .catch(() => Promise.reject(new ApiError(0, noAnswer, true)));
  if (response.ok || expected.includes(response.status)) return response;
  throw await errorOf(response);
}

function versionOf(response: Response): number {
  return Number(/\d+/.exec(response.headers.get("etag") ?? "")?.[0] ?? 0);
}

/** Returns a page of the keys and folders under a prefix. */
export async function listKeys(prefix: string, cursor: string | null, signal: AbortSignal): Promise<KeyPage> {
  const query = { prefix, limit: String(pageKeys), values: "false", separator: "/" };
  return await (await send("keys", cursor === null ? query : { ...query, cursor }, { signal })).json();
}

/** Returns those of the names that collections have, or null if the token may not find out. */
export async function collectionsAmong(names: readonly string[], signal: AbortSignal): Promise<string[] | null> {
  const possible = [...new Set(names)].filter((name) => /^[^@]+$/.test(name) && new Blob([name]).size <= maxNameBytes);
  const found: string[] = [];
  while (possible.length > 0) {
    const batch = possible.splice(0, namesInUrl);
    const response = await send("values", batch.map((name) => ["keys", `${name}@meta/catalog`]), { signal }, 403);
    if (!response.ok) return null;
    const { entries } = await response.json();
    found.push(...batch.filter((_, at) => isInternal(entries[at].key, entries[at].value ?? "")));
  }
  return found;
}

/** Returns those of the folders that hold a collection's indexes or its catalog. Others only look like them. */
export async function internalFolders(folders: readonly string[], signal: AbortSignal): Promise<string[]> {
  const ownerOf = (folder: string): string => /^([^@]+)@(?:i|meta)\/$/.exec(folder)?.[1] ?? "";
  const names = await collectionsAmong(folders.map(ownerOf), signal) ?? [];
  return folders.filter((folder) => names.includes(ownerOf(folder)));
}

/** A cluster that is too old for collections has none. */
export async function listCollections(prefix: string, signal: AbortSignal): Promise<CollectionNames> {
  const response = await send("collections", { prefix, limit: String(listedCollections) }, { signal }, 400, 501);
  return response.ok ? await response.json() : { names: [], hasMore: false };
}

/** Returns a page of the records that the parameters in `query` select. */
export async function listRecords(
  name: string,
  query: Record<string, string>,
  signal: AbortSignal,
): Promise<RecordPage> {
  return await (await send("records/", { key: name, limit: String(pageKeys), ...query }, { signal })).json();
}

/**
 * Returns a key's state. The value is not downloaded if `known` has it. The key is sent in the query string, not in the
 * URL's path, where the browser would resolve any `..` in the key.
 */
export async function readKey(key: string, signal: AbortSignal, known = missing): Promise<Stored> {
  // The TTL is read first. Otherwise a key that expires between the two requests would seem to exist without one.
  const { remainingMs } = await (await send("ttl/", { key }, { signal })).json();
  const expiry = remainingMs === null ? undefined : new Date(Date.now() + remainingMs);
  const headers = known.version === 0 ? {} : { "if-none-match": `"${known.version}"` };
  const response = await send("kv/", { key }, { headers, signal }, 304, 404);
  if (response.status === 404) return missing;
  const value = response.ok ? await valueOf(response) : known.value;
  signal.throwIfAborted();
  // Each read yields a slightly different time, which must not make the displayed one flicker.
  const isSame = Math.abs(Number(expiry) - Number(known.expiry)) < 1_000;
  return { version: versionOf(response), value, expiry: isSame ? known.expiry : expiry };
}

async function valueOf(response: Response): Promise<string | Uint8Array> {
  const bytes = new Uint8Array(await response.arrayBuffer());
  if (!response.headers.get("content-type")?.startsWith("text/")) return bytes;
  // `response.text()` would drop a byte order mark.
  return new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
}

/**
 * Checks that the cluster answers a read, which takes a majority. Reports null if it does, and otherwise the reason. A
 * slow read is reported while it is still in flight. A watch cannot show this: it is as silent as an idle store's.
 */
export async function probe(
  prefix: string,
  signal: AbortSignal,
  report: (reason: string | null) => void,
): Promise<void> {
  let isSettled = false;
  const timer = setTimeout(async () => {
    const reason = await whyUnavailable() ?? "the cluster is slow to answer";
    if (!isSettled && !signal.aborted) report(reason);
  }, slowMs);
  // A refusal is an answer, too.
  const reason = await send("ttl/", { key: prefix || "any" }, { signal })
    .then(() => null, (error: ApiError) => error.isPermanent ? null : error.message);
  isSettled = true;
  clearTimeout(timer);
  if (!signal.aborted) report(reason);
}

/** The last write, while its outcome is unknown. If the user repeats it, it keeps its idempotency key. */
let unanswered: { readonly request: string; readonly idempotencyKey: string } | null = null;

/**
 * Writes a key, or deletes it if `body` is null, provided that it has this version; 0 means that it must not exist.
 * Returns the new version, which is 0 after a deletion, or null if the version did not match. The browser or a proxy
 * may resend the request. Without an idempotency key, the copy would report a conflict with the original.
 */
export async function writeKey(
  key: string,
  body: string | null,
  version: number,
  signal: AbortSignal,
): Promise<number | null> {
  const request = JSON.stringify([key, body, version]);
  // `crypto.randomUUID` exists only under HTTPS and on loopback.
  const idempotencyKey = unanswered?.request === request
    ? unanswered.idempotencyKey
    : crypto.getRandomValues(new Uint32Array(4)).join("-");
  unanswered = { request, idempotencyKey };
  const condition = version === 0 ? { "if-none-match": "*" } : { "if-match": `"${version}"` };
  const query = body !== null && version > 0 ? { key, keepTtl: "true" } : { key };
  const method = body === null ? "DELETE" : "PUT";
  const attempt = (more = {}): Promise<Response> =>
    send("kv/", query, { method, body, headers: { ...condition, ...more }, signal }, 412);
  const response = await attempt({ "idempotency-key": `"${idempotencyKey}"` })
    // A full store may have no space for the idempotency key, and must still allow deletes.
    .catch((error: ApiError) => error.status === 507 ? attempt() : Promise.reject(error));
  unanswered = null;
  return response.ok ? versionOf(response) : null;
}

/**
 * Reports the changes under a prefix until the stream ends. Calls `onStart` when the watch starts and whenever the
 * server resets it; in both cases, the caller may have missed changes. This function uses `fetch`, because an
 * `EventSource` cannot send an access token.
 */
export async function watch(
  prefix: string,
  signal: AbortSignal,
  onChange: (change: Change) => void,
  onStart: () => void,
): Promise<void> {
  const { body } = await send("watch", { prefix }, { signal });
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  let name = "";
  for (let chunk = await reader?.read(); chunk?.done === false && !signal.aborted; chunk = await reader?.read()) {
    const lines = chunk.value.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    for (const line of lines) {
      if (line.startsWith("event: ")) name = line.slice("event: ".length);
      if (!line.startsWith("data: ")) continue;
      const { key, version = 0 } = JSON.parse(line.slice("data: ".length));
      if (name === "put" || name === "delete") onChange({ key, version });
      else onStart();
    }
  }
}
