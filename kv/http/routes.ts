/**
 * The routes under `/v1`. Each one calls the Clerk, the store's client. The OpenAPI document is derived from the table
 * {@link routes}.
 *
 * @module
 */
import type { Caller } from "./callers.ts";
import { json, noContent, Problem, problem, type Reply, safeHeaders, valueField, valueReply } from "./replies.ts";
import { expectedVersion, type Incoming, integer, invalid, type Query } from "./request.ts";
import { watchResponse } from "./watch.ts";
import { Clerk } from "../client/clerk.ts";
import { ClerkError } from "../client/errors.ts";
import { type CallOptions, defaultTtlMs, type TransactionWrite } from "../client/options.ts";
import { parseTransaction } from "../client/transaction_json.ts";
import type { Value } from "../values.ts";
import { quote } from "../../raft/encoding/truncate.ts";

/** A request that was matched to a route. */
export interface Call {
  readonly request: Incoming;
  readonly caller: Caller;
  readonly clerk: Caller["clerk"];
  /** The decoded path parameter: a key, the name of a lock, or the id of a lease. */
  readonly name: string;
  readonly query: Query;
  /** The body; empty if the route takes none. */
  readonly body: Value;
  /** The timeout of the Clerk's calls, in milliseconds. */
  readonly timeoutMs: number;
}

/** The description and the implementation of a route. */
export interface Route {
  /** The OpenAPI operation id. */
  readonly id: string;
  readonly method: "GET" | "PUT" | "POST" | "DELETE";
  /** The path. A final parameter in braces matches the rest of the path, including slashes. */
  readonly path: string;
  readonly summary: string;
  /** The query parameters and their descriptions. A description that ends in "!" marks a required parameter. */
  readonly query?: { readonly [Name in keyof Query]?: string };
  /** The request headers that the route obeys. */
  readonly headers?: readonly ("If-Match" | "If-None-Match" | "Last-Event-ID")[];
  readonly body?: "Value" | "Transaction";
  /** The schema of a successful response. A route without a schema responds with status 204. */
  readonly result?: string;
  /** Whether a call may take many milliseconds of CPU time. Only a few such calls run at once. */
  readonly isHeavy?: true;
  run(call: Call): Promise<Reply | Response>;
}

const etag = (version: number): string => `"${version}"`;
const noKey = (key: string): Reply => problem("noKey", `The key ${quote(key)} does not exist`);

async function getKey({ clerk, name, query: { consistency }, request }: Call): Promise<Reply> {
  const { value, version } = await clerk.getValue(name, consistency === undefined ? {} : { consistency });
  if (version === 0) return noKey(name);
  if (request.header("if-none-match") !== etag(version)) return valueReply(value, etag(version));
  return { status: 304, headers: { etag: etag(version), ...safeHeaders }, body: null };
}

async function putKey(call: Call): Promise<Reply> {
  const { clerk, name: key, body: value, query: { ttl: ttlMs, lease }, request } = call;
  if (lease !== undefined) plainClerk(call);
  if (lease !== undefined && ttlMs !== undefined) throw invalid("give either ttl or lease, not both");
  const expected = expectedVersion(request);
  if (expected === null) {
    await clerk.put(key, value, lease === undefined ? { ttlMs } : { lease });
    return noContent;
  }
  if (lease !== undefined) return await writeIf(call, expected, { kind: "putWithLease", key, value, lease });
  if (expected === "any") return await writeIf(call, expected, { kind: "put", key, value, ttlMs });
  const result = await clerk.putIfVersion(key, value, expected, { ttlMs });
  switch (result.kind) {
    case "ok":
      return { ...noContent, headers: { etag: etag(result.version) } };
    case "maybe":
      return problem("unknown", `Cannot tell whether ${quote(key)} was written; read the key to find out`);
    default:
      return mismatch(key, result.kind === "noKey" ? {} : { etag: etag(result.version) });
  }
}

function mismatch(key: string, headers: Record<string, string> = {}): Reply {
  return problem("versionMismatch", `Cannot write ${quote(key)}: the precondition failed; read the key again`, headers);
}

async function writeIf({ clerk }: Call, expected: number | "any", write: TransactionWrite): Promise<Reply> {
  const { key } = write;
  const isDone = expected === "any"
    ? !await clerk.transaction({ compare: [{ key, absent: true }], else: [write] })
    : await clerk.transaction({ compare: [{ key, version: expected }], then: [write] });
  return isDone ? noContent : mismatch(key);
}

async function deleteKey(call: Call): Promise<Reply> {
  const { clerk, name: key, request } = call;
  const expected = expectedVersion(request);
  if (expected !== null) return await writeIf(call, expected, { kind: "delete", key });
  return await clerk.delete(key) ? noContent : noKey(key);
}

async function listKeys({ clerk, query: { values = true, ...range } }: Call): Promise<Reply> {
  if (!values) return json(await clerk.keys(range));
  const { entries, cursor, index } = await clerk.range(range);
  const fields = entries.map(({ key, value, version }) => ({ key, ...valueField(value), version }));
  return json({ entries: fields, cursor, index });
}

async function deleteKeys({ clerk, query: { prefix = "" } }: Call): Promise<Reply> {
  if (prefix === "") throw invalid("the prefix is empty, which would delete all keys; give a prefix");
  // `deletePrefix` works in batches, so when it fails, earlier batches may already have deleted keys. Its failure must
  // therefore be reported as an unknown outcome. To give a definite error for an invalid prefix or access token,
  // validate both first, using a transaction without writes.
  await clerk.transaction({ compare: [{ key: prefix, absent: true }] });
  return await clerk.deletePrefix(prefix).then(
    (deleted) => json({ deleted }),
    (error) => problem("unknown", `Some keys may have been deleted; repeat the request. ${error.message}`),
  );
}

/**
 * Returns the Clerk for a call that uses a lease. Throws if the store is sharded: there, a lease id is valid only in
 * the client object that created the lease, so it cannot be offered over HTTP.
 */
function plainClerk({ clerk }: Call): Clerk {
  if (clerk instanceof Clerk) return clerk;
  throw new Problem("unsupported", "Cannot use a lease: a sharded store has none over HTTP; give the key a ttl");
}

function leaseId({ name }: Call): number {
  const id = integer.parse(name);
  if (id === undefined) throw invalid(`the lease is ${quote(name)}; give the id that POST /v1/leases has returned`);
  return id;
}

async function getLease(call: Call): Promise<Reply> {
  const state = await plainClerk(call).timeToLive(leaseId(call));
  return state === null ? problem("unknownLease", `Lease ${call.name} does not exist or has ended`) : json(state);
}

async function acquireLock(call: Call): Promise<Reply> {
  const { clerk, caller, name, query: { ttl: leaseMs = defaultTtlMs, wait = 0 } } = call;
  const options: CallOptions = wait === 0 ? {} : { signal: call.request.signal() };
  if (wait > 0) {
    caller.take("streams");
    try {
      const held = await clerk.lock(name, { leaseMs, timeoutMs: wait, ...options });
      // Stop the Clerk's background renewals. From here on, the HTTP client must renew the lock itself.
      held.stopRenewing();
      return json({ token: held.token, remainingMs: Math.floor(held.remainingMs) });
    } catch (error) {
      // A timeout can mean that the lock is held or that the cluster is unavailable. The attempt below shows which.
      if (!(error instanceof ClerkError && error.code === "timeout")) throw error;
    } finally {
      caller.release("streams");
    }
  }
  const sentAtMs = clerk.clock.monotonicMs();
  const result = await clerk.acquireLock(name, leaseMs, options);
  if (result.kind === "held") {
    return problem("lockHeld", `Cannot acquire lock ${quote(name)}: another client holds it; retry with ?wait=30s`);
  }
  const remainingMs = Math.max(0, Math.floor(sentAtMs + leaseMs - clerk.clock.monotonicMs()));
  return json({ token: result.token, remainingMs });
}

function heldReply(isHeld: boolean, { name, query }: Call): Reply {
  return isHeld ? noContent : problem("lockNotHeld", `Lock ${quote(name)} is not held under token ${query.token}`);
}

function watchKeys({ caller, request, query: { key, prefix, after }, timeoutMs }: Call): Promise<Response> {
  if (key !== undefined && prefix !== undefined) throw invalid("give either key or prefix, not both");
  const target = key === undefined ? { prefix: prefix ?? "" } : { key };
  // A browser reconnects with its original URL, so `after` may be outdated. `Last-Event-ID` takes precedence.
  return watchResponse(caller, target, request.header("last-event-id") || after, timeoutMs);
}

const consistency = "linearizable by default; stale may return an older state";
const selection = { prefix: "Only keys with this prefix", from: "Inclusive lower bound", to: "Exclusive upper bound" };
const token = "The fencing token!";

/** All routes. */
export const routes: readonly Route[] = [{
  id: "getKey",
  method: "GET",
  path: "/v1/kv/{key}",
  summary: "Read a value. The ETag is the key's version",
  query: { consistency },
  headers: ["If-None-Match"],
  result: "Value",
  run: getKey,
}, {
  id: "putKey",
  method: "PUT",
  path: "/v1/kv/{key}",
  summary: "Write a value",
  query: { ttl: "Delete the key after this time", lease: "Delete the key when this lease ends" },
  headers: ["If-Match", "If-None-Match"],
  body: "Value",
  run: putKey,
}, {
  id: "deleteKey",
  method: "DELETE",
  path: "/v1/kv/{key}",
  summary: "Delete a key",
  headers: ["If-Match"],
  run: deleteKey,
}, {
  id: "appendKey",
  method: "POST",
  path: "/v1/append/{key}",
  summary: "Append to a value. A missing key counts as empty",
  body: "Value",
  run: ({ clerk, name, body }) => clerk.append(name, body).then(() => noContent),
}, {
  id: "incrementKey",
  method: "POST",
  path: "/v1/increment/{key}",
  summary: "Add to an integer. A missing key counts as 0",
  query: { by: "The number to add; 1 by default" },
  result: "Sum",
  run: async ({ clerk, name, query }) => json({ value: await clerk.increment(name, query.by) }),
}, {
  id: "getTtl",
  method: "GET",
  path: "/v1/ttl/{key}",
  summary: "Read the time until a key expires; null if it is missing or does not expire",
  result: "Ttl",
  run: async ({ clerk, name }) => json({ remainingMs: await clerk.ttl(name) }),
}, {
  id: "listKeys",
  method: "GET",
  path: "/v1/keys",
  summary: "Read a page of keys, in order",
  query: {
    ...selection,
    limit: "Maximum number of keys: 1 to 10,000; 1,000 by default",
    cursor: "The cursor of the previous page",
    reverse: "Whether to list in descending order",
    values: "Whether to include the values; true by default",
    consistency,
  },
  result: "Page",
  isHeavy: true,
  run: listKeys,
}, {
  id: "deleteKeys",
  method: "DELETE",
  path: "/v1/keys",
  summary: "Delete all keys with a prefix, in batches of 1,000",
  query: { prefix: "The prefix, which must not be empty!" },
  result: "Deleted",
  run: deleteKeys,
}, {
  id: "countKeys",
  method: "GET",
  path: "/v1/count",
  summary: "Count keys",
  query: { ...selection, consistency },
  result: "Count",
  isHeavy: true,
  run: async ({ clerk, query }) => json({ count: await clerk.count(query) }),
}, {
  id: "runTransaction",
  method: "POST",
  path: "/v1/txn",
  summary: "Atomically run the writes in then if all comparisons hold, and those in else otherwise",
  body: "Transaction",
  result: "TransactionResult",
  async run({ clerk, body }) {
    if (typeof body !== "string") throw invalid("the body is binary; send JSON in UTF-8");
    return json({ succeeded: await clerk.transaction(parseTransaction(body)) });
  },
}, {
  id: "watchKeys",
  method: "GET",
  path: "/v1/watch",
  summary: "Stream changes as server-sent events: start or reset, then put and delete",
  query: {
    key: "The key to watch",
    prefix: "The prefix to watch, instead of one key",
    after: "Start after this event id, or after the index of a page",
  },
  headers: ["Last-Event-ID"],
  result: "Events",
  run: watchKeys,
}, {
  id: "grantLease",
  method: "POST",
  path: "/v1/leases",
  summary: "Grant a lease",
  query: { ttl: "How long the lease lasts without a renewal; 10s by default" },
  result: "GrantedLease",
  async run(call) {
    const { ttl: ttlMs = defaultTtlMs } = call.query;
    return json({ id: await plainClerk(call).grantLease(ttlMs), ttlMs });
  },
}, {
  id: "getLease",
  method: "GET",
  path: "/v1/leases/{id}",
  summary: "Read the state of a lease",
  result: "Lease",
  run: getLease,
}, {
  id: "renewLease",
  method: "PUT",
  path: "/v1/leases/{id}",
  summary: "Renew a lease",
  run: (call) => plainClerk(call).keepLeaseAlive(leaseId(call)).then(() => noContent),
}, {
  id: "revokeLease",
  method: "DELETE",
  path: "/v1/leases/{id}",
  summary: "Revoke a lease and delete its keys",
  result: "Deleted",
  run: async (call) => json({ deleted: await plainClerk(call).revokeLease(leaseId(call)) }),
}, {
  id: "acquireLock",
  method: "POST",
  path: "/v1/locks/{name}",
  summary: "Acquire a lock and get its fencing token",
  query: {
    ttl: "How long the lock is held without a renewal; 10s by default",
    wait: "How long to wait in the lock's queue; by default, the request does not wait",
  },
  result: "Lock",
  run: acquireLock,
}, {
  id: "getLock",
  method: "GET",
  path: "/v1/locks/{name}",
  summary: "Read the state of a lock. The token of a free lock is 0",
  result: "Lock",
  run: async ({ clerk, name }) => json(await clerk.lockState(name)),
}, {
  id: "renewLock",
  method: "PUT",
  path: "/v1/locks/{name}",
  summary: "Renew a lock",
  query: { token },
  run: async (call) => heldReply(await call.clerk.renewLock(call.name, call.query.token ?? 0), call),
}, {
  id: "releaseLock",
  method: "DELETE",
  path: "/v1/locks/{name}",
  summary: "Release a lock",
  query: { token },
  run: async (call) => heldReply(await call.clerk.releaseLock(call.name, call.query.token ?? 0), call),
}];
