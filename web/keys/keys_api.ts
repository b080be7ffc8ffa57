/// <reference lib="dom" />
/**
 * The key browser's client for the HTTP API. Requests go to the server that served the page.
 *
 * @module
 */

/** Number of keys in a page of the list. */
const pageKeys = 50;
/** Request timeout. It is longer than the API's own timeout, so that the user gets the API's more informative error. */
const timeoutMs = 60_000;
/** The API's base URL. It includes the page's path, because a program may mount the API under a path prefix. */
const base = `${location.origin}${location.pathname.replace(/\/$/, "")}/v1/`;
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

/** The state of a key. */
export interface Stored {
  readonly version: number;
  readonly value: string | Uint8Array;
  /** When the key expires, by the browser's clock. */
  readonly expiry?: Date | undefined;
}

/** An error response. */
export class ApiError extends Error {
  /** Whether the access token is missing, is unknown, or lacks permission for the request. */
  readonly isDenied: boolean;
  /** Whether repeating the request would not help. */
  readonly isPermanent: boolean;
  readonly status: number;

  constructor(status: number, detail: string) {
    super(status === 401 && tokenOf() === "" ? "This store needs an access token. Enter one above." : detail);
    this.status = status;
    this.isDenied = status === 401 || status === 403;
    this.isPermanent = status < 500 && status !== 429;
  }
}

function tokenOf(): string {
  return sessionStorage.getItem(tokenItem) ?? "";
}

/** Sets the access token that later requests send. With "", they send no token. */
export function setToken(token: string): void {
  sessionStorage.setItem(tokenItem, token);
}

interface Init extends RequestInit {
  readonly headers?: Record<string, string>;
  readonly signal: AbortSignal;
}

/** Sends a request. Throws on an error response, unless its status is `expected`. */
async function send(path: string, query: Record<string, string>, init: Init, expected = 0): Promise<Response> {
  const token = tokenOf();
  if (/[^ -~]/.test(token)) throw new ApiError(401, "The token has invalid characters. Enter it again.");
  const headers = { ...init.headers, ...(token !== "" && { authorization: `Bearer ${token}` }) };
  const signal = path === "watch" ? init.signal : AbortSignal.any([init.signal, AbortSignal.timeout(timeoutMs)]);
  const response = await fetch(`${base}${path}?${new URLSearchParams(query)}`, { ...init, headers, signal })
    .catch((cause) => {
      const outcome = init.method === undefined ? "" : " The write may have happened; repeating it is safe.";
      throw new Error(`${location.host} does not answer.${outcome}`, { cause });
    });
  if (response.ok || response.status === expected) return response;
  // A proxy's error is not JSON.
  const { detail = `The request failed with status ${response.status}.` } = await response.json().catch(() => ({}));
  throw new ApiError(response.status, detail);
}

function versionOf(response: Response): number {
  return Number(/\d+/.exec(response.headers.get("etag") ?? "")?.[0]);
}

/** Sends a request, and a simpler one if that is refused with this status. */
function orSimpler(request: Promise<Response>, status: number, simpler: () => Promise<Response>): Promise<Response> {
  return request.catch((error) =>
    error instanceof ApiError && error.status === status ? simpler() : Promise.reject(error)
  );
}

/** Returns a page of the keys and folders under a prefix. */
export async function listKeys(prefix: string, cursor: string | null, signal: AbortSignal): Promise<KeyPage> {
  const query = { prefix, limit: String(pageKeys), values: "false", ...(cursor !== null && { cursor }) };
  const list = (more = {}): Promise<Response> => send("keys", { ...query, ...more }, { signal });
  // Folders need cluster version 8.
  return await (await orSimpler(list({ separator: "/" }), 400, list)).json();
}

/**
 * Returns a key's state, or null if it is missing. The key is sent in the query string, not in the URL's path, where
 * the browser would resolve any `..` in the key.
 */
export async function readKey(key: string, signal: AbortSignal): Promise<Stored | null> {
  const response = await send("kv/", { key }, { signal }, 404);
  if (!response.ok) return null;
  const bytes = new Uint8Array(await response.arrayBuffer());
  const isText = response.headers.get("content-type")?.startsWith("text/");
  // Ignore a failure to read the TTL. A cluster that has not finished its upgrade refuses this request, and the value
  // is still worth showing.
  const { remainingMs = null } = await send("ttl/", { key }, { signal }).then((ttl) => ttl.json(), () => ({}));
  signal.throwIfAborted();
  return {
    version: versionOf(response),
    // `response.text()` would drop a byte order mark.
    value: isText ? new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes) : bytes,
    expiry: remainingMs === null ? undefined : new Date(Date.now() + remainingMs),
  };
}

/** The last write, while its outcome is unknown. If the user repeats it, it keeps its idempotency key. */
let unanswered: { readonly request: string; readonly idempotencyKey: string } | null = null;

/**
 * Writes a key, or deletes it if `body` is null, provided that it has this version. The browser or a proxy may resend
 * the request. Without an idempotency key, the copy would report a conflict with the original.
 */
async function write(key: string, body: string | null, version: number, signal: AbortSignal): Promise<Response> {
  const request = JSON.stringify([key, body, version]);
  // `crypto.randomUUID` exists only under HTTPS and on loopback.
  const idempotencyKey = unanswered?.request === request
    ? unanswered.idempotencyKey
    : crypto.getRandomValues(new Uint32Array(4)).join("-");
  unanswered = { request, idempotencyKey };
  const condition = version === 0 ? { "if-none-match": "*" } : { "if-match": `"${version}"` };
  const replacesValue = body !== null && version > 0;
  const attempt = (more = {}): Promise<Response> => {
    const init = { method: body === null ? "DELETE" : "PUT", body, headers: { ...condition, ...more }, signal };
    const sendWith = (query = {}): Promise<Response> => send("kv/", { key, ...query }, init, 412);
    // Keeping the TTL or lease needs cluster version 8.
    return replacesValue ? orSimpler(sendWith({ keepTtl: "true" }), 400, sendWith) : sendWith();
  };
  // A full store may have no space for the idempotency key, and must still allow deletes.
  const response = await orSimpler(attempt({ "idempotency-key": `"${idempotencyKey}"` }), 507, attempt);
  unanswered = null;
  return response;
}

/**
 * Writes a key if its current version is `version`; 0 means that the key must not exist. Returns the new version, or
 * null if the version did not match.
 */
export async function writeKey(
  key: string,
  body: string,
  version: number,
  signal: AbortSignal,
): Promise<number | null> {
  const response = await write(key, body, version, signal);
  return response.ok ? versionOf(response) : null;
}

/** Deletes a key if its current version is `version`. Returns whether the key was deleted. */
export async function deleteKey(key: string, version: number, signal: AbortSignal): Promise<boolean> {
  return (await write(key, null, version, signal)).ok;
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
