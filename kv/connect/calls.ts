/**
 * Validates and answers the reads and writes of KV Connect, the protocol of `Deno.openKv("http://…")`. Its messages are
 * defined in `kv/state/open_kv/messages.ts`. The cluster stores the data of `Deno.openKv` in a *table* that is separate
 * from its ordinary keys.
 *
 * | status | meaning | Deno's observed reaction |
 * |---|---|---|
 * | 200 | success, or a check failed | continues |
 * | 403 | the access token that `balsa connect` uses does not allow the call | throws the message |
 * | 409 | the outcome of a write is unknown | throws (a 5xx status would make it retry the write) |
 * | 422 | the request is invalid or was rejected | throws the message |
 * | 429 | too many watches on one connection | throws the message |
 * | 503 | definitely not executed | retries every 250 ms, indefinitely |
 *
 * @module
 */
import {
  type AtomicWrite,
  atomicWrite,
  atomicWriteOutput,
  encodings,
  keySuffixBytes,
  type KvEntry,
  maxChecks,
  maxQueryEntries,
  type Mutation,
  mutationTypes,
  type ReadRange,
  type ReadRangeOutput,
  readSuccess,
  type SnapshotRead,
  snapshotRead,
  snapshotReadOutput,
  type TableAnswer,
  type TableQuery,
  type Watch,
  watch,
  type WriteResult,
} from "../state/open_kv/messages.ts";
import { maxWatchedKeys } from "../state/open_kv/table.ts";
import { ShapeError } from "../../raft/common/encoding/fields.ts";
import { CallError } from "../../raft/rsm/service/client/contracts/call_error.ts";
import { defineThresholds } from "../../raft/common/hooks/thresholds.ts";

// The following limits match Deno's client, and the error messages match denokv, Deno's own KV Connect server. The
// gateway validates a write before it enters the Raft log. The table does not check these limits again.

const maxKeyBytes = 2048;
/** The end of a range may be one byte longer than the longest key, so that the range can include that key. */
const maxRangeKeyBytes = maxKeyBytes + 1;
const maxValueBytes = 64 * 1024;
const maxMutations = 1000;
const maxWriteBytes = 800 * 1024;
const maxRanges = 10;

const keyTooLong = "A key exceeds the key size limit.";

/** Returns why a write is invalid; null if it is valid. */
function writeProblem({ checks, mutations, enqueues }: AtomicWrite): string | null {
  if (enqueues.length > 0) return "Enqueue operations are not supported in KV Connect";
  if (checks.length > maxChecks) return "Too many checks included in atomic write.";
  if (mutations.length > maxMutations) return "Too many mutations / enqueues included in atomic write.";
  let bytes = 0;
  for (const { key } of checks) {
    if (key.length > maxRangeKeyBytes) return keyTooLong;
    bytes += key.length;
  }
  for (const mutation of mutations) {
    const problem = mutationProblem(mutation);
    if (problem !== null) return problem;
    const { key, value, sumMin, sumMax } = mutation;
    bytes += key.length + (value?.data.length ?? 0) + sumMin.length + sumMax.length;
  }
  return bytes > maxWriteBytes ? "The total size of the atomic write is too large." : null;
}

function mutationProblem({ key, value, type, expireAtMs }: Mutation): string | null {
  const suffix = type === mutationTypes.setVersionstampedKey ? keySuffixBytes : 0;
  if (key.length + suffix > maxKeyBytes) return keyTooLong;
  if (value !== null && value.data.length > maxValueBytes) return "A value exceeds the value size limit.";
  return expireAtMs < 0 || expireAtMs > Number.MAX_SAFE_INTEGER ? "Invalid mutation expire at." : null;
}

/** Returns why a read is invalid; null if it is valid. */
function readProblem({ ranges }: SnapshotRead): string | null {
  if (ranges.length > maxRanges) return "Too many read ranges requested in one read request.";
  if (ranges.some(({ limit }) => limit < 1)) return "The read range limit of the snapshot read request is invalid.";
  if (ranges.some(({ start, end }) => Math.max(start.length, end.length) > maxRangeKeyBytes)) return keyTooLong;
  if (ranges.reduce((sum, { limit }) => sum + limit, 0) <= maxQueryEntries) return null;
  return "The total number of entries requested across read ranges in the read request is too large.";
}

/** Returns why a watch is invalid; null if it is valid. */
function watchProblem({ keys }: Watch): string | null {
  if (keys.length > maxWatchedKeys) return "Too many keys watched in a single watch request.";
  return keys.some(({ key }) => key.length > maxKeyBytes) ? keyTooLong : null;
}

/** Access to the table. Both methods reject with a {@link CallError}. */
export interface ConnectStore {
  /** Executes a write exactly once. */
  write(write: AtomicWrite): Promise<WriteResult>;
  /** Reads the table. While the checks of `unless` hold, it may wait a few seconds for a change. */
  read(query: TableQuery, signal?: AbortSignal): Promise<TableAnswer>;
}

/** The answer to a call. */
export interface Reply {
  /** The HTTP status; see the table at the top of this file. */
  readonly status: number;
  /** A protobuf message for status 200, otherwise an error message for the user. */
  readonly body: Uint8Array | string;
}

const thresholds = defineThresholds("connectGateway", {
  /**
   * The batch size, in keys, for fetching values that did not fit into a read's first answer. One batch fits into an
   * answer even if all its values have the maximum size.
   */
  keysPerFetch: { normal: 32, tiny: 1 },
});

/** Answers an `atomic_write` or `snapshot_read` call. */
export async function answer(store: ConnectStore, call: string, body: Uint8Array): Promise<Reply> {
  try {
    if (call === "atomic_write") return await answerWrite(store, atomicWrite.decode(body));
    if (call === "snapshot_read") return await answerRead(store, snapshotRead.decode(body));
    return { status: 404, body: "Resource not found." };
  } catch (error) {
    return failure(error);
  }
}

/** Decodes the request for a watch; returns the error reply if it is invalid. */
export function readWatch(body: Uint8Array): Watch | Reply {
  try {
    const wanted = watch.decode(body);
    const problem = watchProblem(wanted);
    return problem === null ? wanted : rejected(problem);
  } catch (error) {
    return failure(error);
  }
}

async function answerWrite(store: ConnectStore, write: AtomicWrite): Promise<Reply> {
  const problem = writeProblem(write);
  if (problem !== null) return rejected(problem);
  const result = await store.write(write);
  return result.problem === "" ? { status: 200, body: atomicWriteOutput.encode(result) } : rejected(result.problem);
}

async function answerRead(store: ConnectStore, read: SnapshotRead): Promise<Reply> {
  const problem = readProblem(read);
  if (problem !== null) return rejected(problem);
  const ranges = (await readRanges(store, read.ranges)).map(({ values }) => ({ values: values.map(portable) }));
  return { status: 200, body: snapshotReadOutput.encode({ ranges, isStronglyConsistent: true, status: readSuccess }) };
}

/**
 * Returns a consistent snapshot of the ranges. If the values do not all fit into one answer, the cluster omits the
 * oldest ones and marks them with encoding 0. This function then fetches the omitted values in batches. If one of them
 * was overwritten in the meantime, the read restarts. Restarts are rare in practice, because frequently written values
 * are recent and so are not omitted.
 */
async function readRanges(store: ConnectStore, ranges: readonly ReadRange[]): Promise<readonly ReadRangeOutput[]> {
  const known = new Map<string, KvEntry>();
  const remember = (found: readonly ReadRangeOutput[]): void => {
    for (const entry of entriesOf(found)) if (entry.encoding !== 0) known.set(idOf(entry), entry);
  };
  for (;;) {
    const { ranges: found } = await store.read({ ranges, unless: [] });
    const omitted = entriesOf(found).filter(({ encoding }) => encoding === 0);
    if (omitted.length === 0) return found;
    remember(found);
    const unknown = omitted.filter((entry) => !known.has(idOf(entry)));
    for (let at = 0; at < unknown.length; at += thresholds.keysPerFetch) {
      const keys = unknown.slice(at, at + thresholds.keysPerFetch);
      remember((await store.read({ ranges: keys.map(({ key }) => rangeOf(key)), unless: [] })).ranges);
    }
    if (omitted.every((entry) => known.has(idOf(entry)))) {
      return found.map(({ values }) => ({ values: values.map((entry) => known.get(idOf(entry)) ?? entry) }));
    }
  }
}

/** Labels V8's format 16 as 15, which Node and Deno 2.7 can read. The formats differ only for values above 4 GiB. */
export function portable(entry: KvEntry): KvEntry {
  const { encoding, value } = entry;
  const isFormat16 = encoding === encodings.v8 && value[0] === 0xff && value[1] === 16;
  return isFormat16 ? { ...entry, value: value.with(1, 15) } : entry;
}

function entriesOf(ranges: readonly ReadRangeOutput[]): KvEntry[] {
  return ranges.flatMap(({ values }) => values);
}

function idOf({ key, version }: KvEntry): string {
  return `${version} ${key}`;
}

/** Returns the range that contains exactly one key. */
export function rangeOf(key: string): ReadRange {
  return { start: key, end: `${key}\0`, limit: 1, reverse: false };
}

function rejected(message: string): Reply {
  return { status: 422, body: message };
}

/** Returns the reply to a call that has thrown. */
export function failure(error: unknown): Reply {
  if (error instanceof ShapeError) return rejected(`Request protobuf is invalid: ${error.message}.`);
  if (!(error instanceof CallError)) return { status: 409, body: `A bug in Balsa: ${error}` };
  if (error.reason === "invalid") return rejected(error.message);
  if (error.reason === "forbidden") return { status: 403, body: error.message };
  return { status: error.outcome === "unknown" ? 409 : 503, body: error.message };
}
