/**
 * The routes that read and write keys.
 *
 * @module
 */
import { asStream, type Call, plainClerk } from "./call.ts";
import { etagOf, matches, preconditionsOf, testsOfWrite, type VersionTest } from "./preconditions.ts";
import { json, noContent, problem, type Reply, safeHeaders, valueField, valueReply } from "./replies.ts";
import { invalid } from "./request.ts";
import type { TransactionWrite } from "../client/options.ts";
import type { ReadResult } from "../state/store.ts";
import { quote } from "../../raft/encoding/truncate.ts";

const noKey = (key: string): Reply => problem("noKey", `The key ${quote(key)} does not exist`);

function mismatch(verb: "read" | "write", key: string, version = 0): Reply {
  const headers = version === 0 ? {} : { etag: etagOf(version) };
  return problem(
    "versionMismatch",
    `Cannot ${verb} ${quote(key)}: the precondition failed; read the key again`,
    headers,
  );
}

/** Reads a key. With `wait`, it first waits until the key differs from what the client has. */
export async function getKey(call: Call): Promise<Reply> {
  const { clerk, name, query: { consistency, wait = 0 }, request } = call;
  const { match, noneMatch } = preconditionsOf(request);
  const options = consistency === undefined ? {} : { consistency };
  let read = await clerk.getValue(name, options);
  // A client without an ETag has seen a missing key, or nothing.
  const isKnown = ({ version }: ReadResult): boolean =>
    noneMatch === null ? version === 0 : matches(noneMatch, version);
  // A wait can also run out because the cluster is down, so only another read shows that nothing has changed.
  if (wait > 0 && isKnown(read)) read = await nextState(call, wait, isKnown) ?? await clerk.getValue(name, options);
  const { value, version } = read;
  // Preconditions do not apply to a request that would fail without them (RFC 9110, section 13.2.1).
  if (version === 0) return noKey(name);
  if (match !== null && !matches(match, version)) return mismatch("read", name, version);
  if (!matches(noneMatch, version)) return valueReply(value, etagOf(version));
  return { status: 304, headers: { etag: etagOf(version), ...safeHeaders }, body: null };
}

/** Returns the first state of the key that is not known; null after `waitMs`, or when the client disconnects. */
function nextState(call: Call, waitMs: number, isKnown: (state: ReadResult) => boolean): Promise<ReadResult | null> {
  return asStream(call, async () => {
    const late = new AbortController();
    const timer = call.clerk.clock.after(waitMs, () => late.abort());
    const signal = AbortSignal.any([late.signal, call.request.signal()]);
    try {
      for await (const state of call.clerk.follow(call.name, { signal })) if (!isKnown(state)) return state;
    } catch (error) {
      if (!signal.aborted) throw error;
    } finally {
      timer.cancel();
    }
    return null;
  });
}

/** Writes a key, if the request's preconditions hold. */
export async function putKey(call: Call): Promise<Reply> {
  const { clerk, name: key, body: value, query: { ttl: ttlMs, lease }, request } = call;
  if (lease !== undefined) plainClerk(call);
  if (lease !== undefined && ttlMs !== undefined) throw invalid("give either ttl or lease, not both");
  const tests = testsOfWrite(request);
  if (tests === null) {
    await clerk.put(key, value, lease === undefined ? { ttlMs } : { lease });
    return noContent;
  }
  if (lease !== undefined) return await writeIf(call, tests, { kind: "putWithLease", key, value, lease });
  const [test] = tests;
  if (tests.length !== 1 || !test?.isEqual) return await writeIf(call, tests, { kind: "put", key, value, ttlMs });
  const result = await clerk.putIfVersion(key, value, test.version, { ttlMs });
  switch (result.kind) {
    case "ok":
      return { ...noContent, headers: { etag: etagOf(result.version) } };
    case "maybe":
      return problem("unknown", `Cannot tell whether ${quote(key)} was written; read the key to find out`);
    default:
      return mismatch("write", key, result.kind === "noKey" ? 0 : result.version);
  }
}

async function writeIf(
  { clerk, name: key }: Call,
  tests: readonly VersionTest[],
  write: TransactionWrite,
): Promise<Reply> {
  // No version can match, but a token that may not write the key must still be refused.
  if (tests.length === 0) await clerk.transaction({ compare: [{ key, absent: true }] });
  for (const { version, isEqual } of tests) {
    const hasHeld = await clerk.transaction({ compare: [{ key, version }], [isEqual ? "then" : "else"]: [write] });
    if (hasHeld === isEqual) return noContent;
  }
  return mismatch("write", key);
}

/** Deletes a key, if the request's preconditions hold. */
export async function deleteKey(call: Call): Promise<Reply> {
  const { clerk, name: key, request } = call;
  const tests = testsOfWrite(request);
  if (tests !== null) return await writeIf(call, tests, { kind: "delete", key });
  return await clerk.delete(key) ? noContent : noKey(key);
}

/** Reads a page of keys. */
export async function listKeys({ clerk, query: { values = true, ...range } }: Call): Promise<Reply> {
  if (!values) return json(await clerk.keys(range));
  const { entries, cursor, index } = await clerk.range(range);
  const fields = entries.map(({ key, value, version }) => ({ key, ...valueField(value), version }));
  return json({ entries: fields, cursor, index });
}

/** Deletes the keys with a prefix. */
export async function deleteKeys({ clerk, query: { prefix = "" } }: Call): Promise<Reply> {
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
