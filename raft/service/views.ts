/**
 * Point-in-time views of a node's state. A view covers either the whole state (for backups) or the part that a query
 * selects. A client opens a view, and then requests one chunk after another. If the view covers the whole state, its
 * chunks form a snapshot (`raft/node/state_machine.ts`) of the state at the time of the first request. The chunks of a
 * partial view come from `ServedMachine.excerpt`.
 *
 * Opening a view is cheap, because its bytes are encoded on demand. But an open view keeps old values in memory after
 * they have been overwritten or deleted. So a node holds only a few views, and releases idle ones. Each chunk is sent
 * only once, so a client that misses one must start over.
 *
 * @module
 */
import { excerptsSince } from "../core/version.ts";
import type { CborValue } from "../encoding/cbor_value.ts";
import { CborWriter } from "../encoding/cbor_writer.ts";
import type { SnapshotView } from "../node/snapshots.ts";
import type { Clock, Random, Timer } from "../ports/clock.ts";
import type { Network } from "../ports/network.ts";
import { defineThresholds } from "../ports/thresholds.ts";
import { viewRequest } from "./protocol.ts";
import { doneToCbor, type Refusal, type Reply, replyReader } from "./replies.ts";
import { askStatus, type ServiceStatus } from "./status.ts";
import type { BodyReader, BodyWriter } from "../wire/rpc.ts";
import { slowLookupMs } from "../ports/resolver.ts";
import { RpcClient, type RpcOutcome } from "../wire/rpc_client.ts";

const thresholds = defineThresholds("views", {
  /** The approximate size of a chunk. Encoding it takes some milliseconds, during which the node does nothing else. */
  chunkBytes: { normal: 256 * 1024, tiny: 16 },
  /** Maximum number of views that a node holds at a time. */
  maxViews: { normal: 4, tiny: 1 },
});

/** Idle timeout of a view, in milliseconds. A view is released if no chunk is requested for this long. */
const holdMs = 30_000;

/** A chunk of a view. */
export interface ViewChunk {
  /** The view's id. */
  readonly view: number;
  /** Whether this is the final chunk. */
  readonly isLast: boolean;
  /** The next bytes. */
  readonly bytes: Uint8Array;
}

interface ViewsOptions<Query> {
  readonly clock: Clock;
  /** Generates view ids, so that no client accidentally uses another client's view. */
  readonly random: Random;
  /**
   * Takes a view of the current state, or of the part that a query selects. Returns null if this kind of query cannot
   * select a part of the state.
   */
  readonly take: (query: Query | undefined) => TakenView | null;
}

/** A newly opened view. Its bytes are the `header`, followed by the chunks of the `source`. */
export type TakenView = Pick<SnapshotView, "header" | "source">;

interface HeldView {
  readonly source: SnapshotView["source"];
  readonly chunks: AsyncIterator<Uint8Array>;
  /** Whether the view covers the whole state. */
  readonly isWhole: boolean;
  timer: Timer | null;
}

/** The views that a node holds. */
export class Views<Query> {
  readonly #options: ViewsOptions<Query>;
  /** Idle views: a view is removed from this map while one of its chunks is being encoded. */
  readonly #held = new Map<number, HeldView>();
  #count = 0;
  #isClosed = false;

  constructor(options: ViewsOptions<Query>) {
    this.#options = options;
  }

  /** Takes a view of the current state, or of the part that a query selects. Returns its first chunk, or a refusal. */
  async first(query: Query | undefined): Promise<ViewChunk | Refusal> {
    const { maxViews } = thresholds;
    if (this.#count >= maxViews) {
      return unavailable(`this server already holds ${maxViews} snapshots or partial copies for other clients`);
    }
    const { take, random } = this.#options;
    const taken = take(query);
    if (taken === null) return { kind: "badRequest", message: "this query does not select a part of the state" };
    const { header, source } = taken;
    this.#count++;
    const view = 1 + Math.floor(random.next() * 2 ** 47);
    const chunks = source.chunks()[Symbol.asyncIterator]();
    return await this.#nextChunk(view, { source, chunks, isWhole: query === undefined, timer: null }, header);
  }

  /** Returns the next chunk of a view, or a refusal. */
  async next(view: number, query: Query | undefined): Promise<ViewChunk | Refusal> {
    const held = this.#held.get(view);
    if (held === undefined || held.isWhole !== (query === undefined)) {
      return unavailable(
        `this server no longer holds this ${query === undefined ? "snapshot" : "partial copy"}; start over`,
      );
    }
    this.#held.delete(view);
    held.timer?.cancel();
    return await this.#nextChunk(view, held);
  }

  /** Releases all views. */
  close(): void {
    this.#isClosed = true;
    for (const [view, held] of this.#held) this.#release(view, held);
  }

  async #nextChunk(view: number, held: HeldView, begin?: Uint8Array): Promise<ViewChunk | Refusal> {
    const bytes = new CborWriter(2 * thresholds.chunkBytes);
    if (begin !== undefined) bytes.raw(begin);
    let isLast = false;
    try {
      while (bytes.length < thresholds.chunkBytes && !isLast) {
        const { done = false, value } = await held.chunks.next();
        isLast = done;
        if (!done) bytes.raw(value);
      }
    } catch (error) {
      this.#release(view, held);
      return unavailable(`cannot encode the state: ${error instanceof Error ? error.message : String(error)}`);
    }
    if (isLast || this.#isClosed) this.#release(view, held);
    else {
      this.#held.set(view, held);
      held.timer = this.#options.clock.after(holdMs, () => this.#release(view, held));
    }
    return { view, isLast, bytes: bytes.view() };
  }

  #release(view: number, held: HeldView): void {
    held.timer?.cancel();
    held.source.release();
    this.#held.delete(view);
    this.#count--;
  }
}

function unavailable(message: string): Refusal {
  return { kind: "unavailable", message };
}

/** Returns a writer that encodes a reply containing the chunk. */
export function chunkReply({ view, isLast, bytes }: ViewChunk): BodyWriter {
  return (writer) => writer.value(doneToCbor([view, isLast, bytes]));
}

/** Reads a {@link chunkReply}. */
const readChunk: BodyReader<Reply<ViewChunk>> = replyReader((reader) => {
  reader.expectArray(3);
  return { view: reader.unsigned(), isLast: reader.boolean(), bytes: reader.bytes() };
});

// The client side, which fetches a view from one node. The client prefers a follower, to spare the leader. The leader
// then only has to confirm that the follower is up to date.

/** The options of {@link fetchView}. */
interface FetchOptions {
  readonly network: Network;
  readonly clock: Clock;
  /** The cluster's name; any name is accepted if omitted. */
  readonly clusterName?: string;
  /** An access token. A view of the whole state requires the `admin` right. See `ServiceClientOptions.token`. */
  readonly token?: string | undefined;
  /**
   * Returns the body of a request for the next chunk of a view. The id 0 opens a new view. Defaults to
   * {@link viewRequest}.
   */
  readonly request?: (view: number) => CborValue;
  /** How long to wait for each answer, in milliseconds; default 15,000. */
  readonly timeoutMs?: number;
  /** Aborts the fetch. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Returns the request for the next chunk of a partial view (see `excerptRequest`). The id 0 opens a new view. If a
   * node does not support partial views, the client asks it for the whole state.
   */
  readonly excerpt?: (view: number) => BodyWriter;
}

/** Thrown if no node provides a view, or if the node stops sending the view. */
export class FetchError extends Error {
  override readonly name = "FetchError";
  /** Whether the access token lacks the required right. */
  readonly isForbidden: boolean;

  /** `message` describes what failed. */
  constructor(message: string, isForbidden = false) {
    super(message);
    this.isForbidden = isForbidden;
  }
}

/** A view that is being fetched. */
interface FetchedView {
  /** The node that holds the view. */
  readonly node: ServiceStatus;
  /** Whether the view covers the whole state. */
  readonly isWhole: boolean;
  /**
   * The bytes of the view. They can be read only once. Reading throws a {@link FetchError} if the node stops sending.
   */
  readonly chunks: AsyncIterable<Uint8Array>;
}

/** How long to wait for a node's status, and for its name to resolve, in milliseconds. */
const statusTiming = { timeoutMs: 2_000, lookupTimeoutMs: slowLookupMs };

/**
 * Asks a node for a view of the state. The view is a point-in-time copy that includes everything acknowledged before the
 * call. `addresses` are nodes of the cluster. Rejects with a {@link FetchError} that lists each node's answer.
 */
export async function fetchView(addresses: readonly string[], options: FetchOptions): Promise<FetchedView> {
  const failures: string[] = [];
  const { excerpt, request: whole = viewRequest } = options;
  const supportsExcerpts = ({ version }: ServiceStatus): number =>
    excerpt !== undefined && version >= excerptsSince ? 1 : 0;
  const nodes = await findRunningNodes(addresses, options, failures);
  for (const [address, node] of nodes.toSorted(([, a], [, b]) => supportsExcerpts(b) - supportsExcerpts(a))) {
    try {
      const client = await connect(address, options);
      const request = excerpt !== undefined && supportsExcerpts(node) === 1 ? excerpt : whole;
      const first = await ask(client, request(0), options).catch((error) => {
        client.close();
        throw error;
      });
      return { node, isWhole: request === whole, chunks: chunksOf(client, first, request, options) };
    } catch (error) {
      options.signal?.throwIfAborted();
      // Every other node would refuse the token, too.
      if (error instanceof FetchError && error.isForbidden) throw error;
      failures.push(`${address}: ${messageOf(error)}`);
    }
  }
  throw new FetchError(`no node provides a copy of the state (${failures.join("; ")})`);
}

/**
 * Returns the running nodes, followers first. If none of the nodes at `addresses` is a follower, their peers are asked
 * as well.
 */
async function findRunningNodes(
  addresses: readonly string[],
  options: FetchOptions,
  failures: string[],
): Promise<[address: string, status: ServiceStatus][]> {
  const found = new Map<string, ServiceStatus>();
  const probe = async (address: string): Promise<void> => {
    const { clusterName = "", signal = new AbortController().signal } = options;
    const status = await askStatus(address, { ...options, clusterName, signal, ...statusTiming })
      .catch((error) => void failures.push(`${address}: ${messageOf(error)}`));
    options.signal?.throwIfAborted();
    if (status?.state === "running") found.set(address, status);
    else if (status !== undefined) failures.push(`${address}: ${status.waiting || `it is ${status.state}`}`);
  };
  const followers = (): [string, ServiceStatus][] => [...found].filter(([, { role }]) => role === "follower");
  await Promise.all(addresses.map(probe));
  if (followers().length === 0) {
    const names = new Set([...found.values()].map(({ id }) => id));
    const others = [...found.values()].flatMap(({ peers }) => peers).filter(({ id }) => !names.has(id));
    await Promise.all([...new Set(others.map(({ address }) => address))].map(probe));
  }
  return [...followers(), ...[...found].filter(([, { role }]) => role !== "follower")];
}

async function* chunksOf(
  client: RpcClient,
  first: ViewChunk,
  request: (view: number) => CborValue | BodyWriter,
  options: FetchOptions,
): AsyncGenerator<Uint8Array> {
  try {
    let chunk = first;
    let receivedMs = options.clock.monotonicMs();
    yield chunk.bytes;
    while (!chunk.isLast) {
      const pausedMs = options.clock.monotonicMs() - receivedMs;
      chunk = await ask(client, request(chunk.view), options).catch((error) => {
        throw error instanceof FetchError && pausedMs >= holdMs ? pauseError(pausedMs) : error;
      });
      receivedMs = options.clock.monotonicMs();
      yield chunk.bytes;
    }
  } finally {
    client.close();
  }
}

function pauseError(pausedMs: number): FetchError {
  return new FetchError(
    `the reader paused for ${Math.round(pausedMs / 1000)} s, and a server holds unread data for only ` +
      `${holdMs / 1000} s; start over, and write the data to a file if its consumer is slow`,
  );
}

function connect(
  address: string,
  { network, clock, clusterName = "", token, signal }: FetchOptions,
): Promise<RpcClient> {
  return RpcClient.connect(network, address, { clock, clusterName, token, ...statusTiming, signal });
}

async function ask(
  client: RpcClient,
  request: CborValue | BodyWriter,
  { clock, timeoutMs = 15_000, signal }: FetchOptions,
): Promise<ViewChunk> {
  const abort = (): void => client.close("the fetch was aborted");
  const timer = clock.after(timeoutMs, () => client.close(`no answer within ${timeoutMs} ms`));
  signal?.addEventListener("abort", abort, { once: true });
  try {
    const outcome = await new Promise<RpcOutcome<Reply<ViewChunk>>>((resolve) => {
      client.call(request, resolve, readChunk);
    });
    signal?.throwIfAborted();
    const server = client.server.nodeId;
    if (outcome.kind !== "reply") throw new FetchError(`${server} stopped sending: ${outcome.reason}`);
    const { body } = outcome;
    if (body.kind === "done") return body.done;
    throw new FetchError("message" in body ? body.message : `it answered ${body.kind}`, body.kind === "forbidden");
  } finally {
    timer.cancel();
    signal?.removeEventListener("abort", abort);
  }
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
