/**
 * Monitors one node: reports its events, serves its metrics and health over HTTP, and checks disk and clocks once a minute.
 *
 * @module
 */
import { createServer } from "node:http";
import process from "node:process";
import { getHeapStatistics } from "node:v8";
import { nameOf } from "../core/types.ts";
import type { ClusterClock } from "../members/clocks.ts";
import type { Members } from "../members/members.ts";
import { EventLog, type EventName, type NodeEvent, type Tell, textLine, writeLine } from "../monitoring/events.ts";
import { livePage } from "../monitoring/live_page.ts";
import {
  exportMetrics,
  type Gauge,
  type NodeInstruments,
  NodeMetrics,
  prometheusText,
  prometheusType,
} from "../monitoring/metrics.ts";
import type { ManagedNode } from "../node/options.ts";
import type { NodeOptions } from "./options.ts";
import type { Clock, Timer } from "../ports/clock.ts";
import type { DiskRoom, FileSystem } from "../ports/file_system.ts";
import { describeListenError, formatAddress, parseAddress } from "../ports/network.ts";
import { type CertificateEnd, certificateEndOf, type TlsOptions } from "../ports/tls_files.ts";
import type { Storage } from "../storage/storage.ts";

/** Parts of a node that are monitored once its directory is open. */
interface WatchedParts {
  /** The members of the cluster, and the node itself. */
  readonly members: Members;
  /** The clock by which the node stamps entries. */
  readonly clusterClock: ClusterClock;
  /** The data directory. */
  readonly fileSystem: FileSystem;
  /** The storage in it. */
  readonly storage: Storage;
}

/** Time between two checks, in milliseconds. Figures about durable writes cover the same time. */
const checkMs = 60_000;

/** Asks all members how they are, and returns what becomes JSON; null while the node cannot tell. */
export type ClusterStatusSource = (signal: AbortSignal) => Promise<object> | null;

/** The members are asked again after this time, in milliseconds, however many pages are open. */
const statusLifetimeMs = 1_000;

/** Monitors one node, from before its directory is open. */
export class Monitor implements AsyncDisposable {
  /** The node's metrics. */
  readonly metrics: NodeMetrics = new NodeMetrics();
  /** Reports events to `onEvent`, or else to the console. Undefined in a simulation without `onEvent`. */
  readonly tell: Tell | undefined;
  readonly #events: EventLog | null;
  readonly #clock: Clock;
  readonly #watched: Watched;
  #http: HttpServer | null = null;
  readonly #exported: Disposable;
  readonly #ending = new AbortController();
  #parts: WatchedParts | null = null;
  #room: DiskRoom | null = null;
  readonly #tls: TlsOptions | undefined;
  #certificate: CertificateEnd | null = null;
  #concerns: readonly string[] = [];
  #timer: Timer | null = null;

  /** Does not answer over HTTP yet: see {@link serve}. */
  constructor(
    { id, clusterName = "balsa", platform, tls, onEvent = platform === undefined ? warnOnConsole : undefined }:
      NodeOptions,
    clock: Clock,
    clusterStatus: ClusterStatusSource = () => null,
  ) {
    this.#clock = clock;
    this.#tls = tls;
    this.#events = onEvent === undefined ? null : new EventLog({ node: id, clock, onEvent });
    this.tell = this.#events?.tell;
    const node = () => this.#parts?.members.node ?? null;
    this.#watched = {
      whyNotAlive: () => whyNotAlive(node()),
      whyNotReady: () => whyNotReady(node()),
      metrics: this.metrics,
      clusterStatus: cachedFor(statusLifetimeMs, clock, () => clusterStatus(this.#ending.signal)),
    };
    this.metrics.onRead((instruments) => {
      instruments.info.set(1, { node: id, cluster: clusterName, cluster_id: this.#parts?.members.clusterId ?? "" });
      measureProcess(instruments);
      if (this.#parts !== null) this.#measure(this.#parts, instruments);
    });
    this.#exported = exportMetrics(this.metrics, id);
  }

  /** Answers over HTTP. Call it before the directory is opened, as that can take long. Rejects if it cannot listen. */
  async serve(address: string): Promise<void> {
    this.#http = await serveHttp(address, (request) => answer(request, this.#watched));
    this.tell?.(
      "httpListening",
      `shows the cluster on http://${this.#http.address}; answers /livez, /readyz and /metrics`,
    );
  }

  /** What may become an outage, as of the last check: sentences for operators. */
  get concerns(): readonly string[] {
    return this.#concerns;
  }

  /** Starts to monitor the node once its directory is open. */
  watch(parts: WatchedParts): void {
    this.#parts = parts;
    void this.#check(parts);
  }

  /** Stops monitoring. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#parts = null;
    this.#ending.abort();
    this.#timer?.cancel();
    this.#exported[Symbol.dispose]();
    await this.#http?.[Symbol.asyncDispose]();
  }

  #measure({ members }: WatchedParts, to: NodeInstruments): void {
    const offsetMs = members.clocks.offsetMs();
    if (offsetMs !== null) to.clockOffset.set(offsetMs / 1000);
    to.diskFree.set(this.#room?.freeBytes);
    to.diskSize.set(this.#room?.totalBytes);
    if (this.#certificate !== null) to.certificateEnd.set(this.#certificate.endMs / 1000);
    if (members.node === null) return;
    measureNode(members.node, to);
    // Followers connect to other members only when they have to send something.
    if (members.node.status().role !== "leader") return;
    for (const { id, connected } of members.peers()) to.memberConnected.set(connected, { member: id });
  }

  #storeSizes({ members }: WatchedParts): HealthSample["store"] {
    // Before the node has heard from a leader, the quota may be an old one.
    if (members.node?.hasCaughtUp !== true) return null;
    const { storeQuota, storeFit } = this.metrics.instruments;
    const [quotaBytes, fitBytes] = valuesOf(storeQuota, storeFit);
    return quotaBytes === undefined || fitBytes === undefined ? null : { quotaBytes, fitBytes };
  }

  #backup(): HealthSample["backup"] {
    // A node that starts has had no time for one.
    if (this.#timer === null) return null;
    const { backupTime, backupInterval } = this.metrics.instruments;
    const [time, interval] = valuesOf(backupTime, backupInterval);
    return time === undefined || interval === undefined ? null : { newestMs: time * 1000, everyMs: interval * 1000 };
  }

  async #check(parts: WatchedParts): Promise<void> {
    const { members, clusterClock, fileSystem, storage } = parts;
    // If this fails, the next write reports the error.
    this.#room = await fileSystem.room?.().catch(() => null) ?? null;
    if (this.#parts !== parts) return;
    this.#certificate = this.#tls === undefined ? null : certificateEndOf(this.#tls);
    this.metrics.read();
    const vitals = {
      slowestWriteMs: storage.status().sync.maxMs,
      isDirectoryDeleted: fileSystem.isDeleted?.() ?? false,
      room: this.#room,
      clockOffsetMs: members.clocks.offsetMs(),
      clusterTimeAheadMs: clusterClock.aheadMs(),
      certificate: this.#certificate,
      wallMs: this.#clock.wallMs(),
      store: this.#storeSizes(parts),
      backup: this.#backup(),
    };
    const concerns = warningsOf(vitals);
    this.#concerns = concerns.map(([, message]) => message);
    for (const [event, message] of concerns) this.tell?.(event, message);
    this.#events?.flush();
    this.#timer = this.#clock.after(checkMs, () => void this.#check(parts));
  }
}

/**
 * Writes what a program must know whose node has no `onEvent`. Connections are left out: they end whenever a node is restarted, and
 * who is refused gets the reason.
 */
function warnOnConsole(event: NodeEvent): void {
  const isRoutine = event.level === "info"
    ? event.event !== "waiting"
    : /^(?:peerLost|connectionRefused)$/.test(event.event);
  if (!isRoutine) writeLine("warn", textLine(event));
}

function measureProcess({ cpuSeconds, residentBytes, heapBytes, heapLimit }: NodeInstruments): void {
  const { user, system } = process.cpuUsage();
  cpuSeconds.value = (user + system) / 1e6;
  residentBytes.set(process.memoryUsage().rss);
  const { used_heap_size, heap_size_limit } = getHeapStatistics();
  heapBytes.set(used_heap_size);
  heapLimit.set(heap_size_limit);
}

/** Returns why the process should be restarted; null if its node runs or is about to. */
export function whyNotAlive(node: ManagedNode | null): string | null {
  const state = node?.status().state ?? "running";
  return state === "running" ? null : `the node has ${state}; its log says why`;
}

/** Returns why a node is not ready to serve clients; null if it is a member with room on its disk, knows a leader and has caught up. */
export function whyNotReady(node: ManagedNode | null): string | null {
  if (node === null) return "the node is opening its data directory";
  const { leader, waiting, commitIndex, lastApplied, isDiskFull } = node.status();
  const problem = whyNotAlive(node) ?? (waiting === "" ? null : waiting);
  if (problem !== null) return problem;
  if (leader === null) return "the node knows no leader: a majority of the members must run and reach each other";
  if (isDiskFull) return "the disk is full: the node takes no writes until there is room";
  return node.hasCaughtUp ? null : `the node is catching up: it has applied ${lastApplied} of ${commitIndex} entries`;
}

/** Sets the gauges from a node's status. */
function measureNode(node: ManagedNode, to: NodeInstruments): void {
  const status = node.status();
  const { configuration: { voters, learners }, storage, last, commitIndex, lastApplied } = status;
  to.ready.set(whyNotReady(node) === null);
  to.hasLeader.set(status.leader !== null);
  to.isLeader.set(status.role === "leader");
  to.term.set(status.currentTerm);
  to.members.set(voters.length, { kind: "voter" });
  to.members.set(learners.length, { kind: "learner" });
  to.commitIndex.set(commitIndex);
  to.commitLag.set(last.index - commitIndex);
  to.applyLag.set(commitIndex - lastApplied);
  to.logBytes.set(storage.logBytes);
  to.snapshotBytes.set(storage.snapshotBytes);
  to.diskFull.set(status.isDiskFull);
  for (const { id, matchIndex } of status.progress) to.memberLag.set(last.index - matchIndex, { member: nameOf(id) });
}

/** Measurements that are checked once a minute. */
export interface HealthSample {
  /** The longest durable write of the last minute, in milliseconds, including one in flight. */
  readonly slowestWriteMs: number;
  /** Whether the data directory was deleted. */
  readonly isDirectoryDeleted: boolean;
  /** Size and free space of the disk; null if they are unknown. */
  readonly room: { readonly freeBytes: number; readonly totalBytes: number } | null;
  /** How far the node's clock is ahead of a majority's, in milliseconds; null if unknown. */
  readonly clockOffsetMs: number | null;
  /** How far cluster time is ahead of the clocks, in milliseconds. */
  readonly clusterTimeAheadMs: number;
  /** When the node's certificate expires; null without one. */
  readonly certificate: CertificateEnd | null;
  /** The time of the node's clock, in milliseconds since the Unix epoch. */
  readonly wallMs: number;
  /** How large the store may become, and what fits into this node's memory, in bytes; null without a store. */
  readonly store: { readonly quotaBytes: number; readonly fitBytes: number } | null;
  /** When the newest scheduled backup was made, 0 for none, and the time between two, in milliseconds; null if none are scheduled. */
  readonly backup: { readonly newestMs: number; readonly everyMs: number } | null;
}

/** Duration of a slow write, in milliseconds. Heartbeats do not wait for the disk, but all callers do. */
const slowWriteMs = 500;
/** Share of the disk that should be free: a snapshot takes as much as the state, before the old one is deleted. */
const freeShare = 0.1;
/** Largest normal difference in milliseconds; synchronized clocks differ by a few. */
const tolerableOffsetMs = 1_000;
/** Machines of one kind report heaps that differ by little. */
const memoryTolerance = 1.05;

/** Returns warnings about problems that may become an outage, each as an event with its message. */
export function warningsOf(vitals: HealthSample): readonly (readonly [EventName, string])[] {
  const { slowestWriteMs, isDirectoryDeleted, room, clockOffsetMs: offsetMs, clusterTimeAheadMs } = vitals;
  const { certificate, wallMs, store, backup } = vitals;
  const concerns: [EventName, string][] = [];
  if (isDirectoryDeleted) {
    concerns.push([
      "directoryDeleted",
      "The data directory was deleted. What this node writes is lost when it stops. If the other members still have their " +
      "directories, restart it: it gets the state from them. If not, save the state first, with balsa snapshot save",
    ]);
  }
  if (slowestWriteMs >= slowWriteMs) {
    concerns.push([
      "diskSlow",
      `A write to the log took ${seconds(slowestWriteMs)}, and callers waited for it; ` +
      "give the data directory a faster disk, or one that others use less",
    ]);
  }
  if (room !== null && room.freeBytes < freeShare * room.totalBytes) {
    const share = (100 * room.freeBytes / room.totalBytes).toFixed(1);
    concerns.push([
      "diskNearlyFull",
      `${Math.floor(room.freeBytes / 2 ** 20)} MiB are left on the disk of the data directory, ${share} %; free some`,
    ]);
  }
  if (offsetMs !== null && Math.abs(offsetMs) > tolerableOffsetMs) {
    concerns.push([
      "clockWrong",
      `This machine's clock is ${seconds(Math.abs(offsetMs))} ${
        offsetMs > 0 ? "ahead of" : "behind"
      } those of a majority ` +
      "of the members; synchronize it, for instance with chrony. Until then the time of the others counts",
    ]);
  }
  if (clusterTimeAheadMs > tolerableOffsetMs) {
    concerns.push([
      "clusterTimeAhead",
      `Cluster time is ${seconds(clusterTimeAheadMs)} ahead of the clocks, because of a wrong clock. ` +
      "Leases and locks last a tenth longer until the clocks have caught up",
    ]);
  }
  if (certificate !== null && wallMs >= certificate.warnMs) {
    const end = minuteOf(certificate.endMs);
    const has = wallMs >= certificate.endMs;
    concerns.push([
      "certificateExpires",
      `The certificate ${has ? "expired" : "expires"} on ${end}: ${
        has ? "no" : "after that no"
      } node and no client can ` +
      "connect to this node. Replace its files, or those of its authority; the node reads them without a restart",
    ]);
  }
  if (store !== null && store.quotaBytes > memoryTolerance * store.fitBytes) {
    const [quota, fit] = [store.quotaBytes, store.fitBytes].map((bytes) => `${Math.floor(bytes / 2 ** 20)} MiB`);
    concerns.push([
      "memorySmall",
      `The store may grow to ${quota}, which fits into the leader's memory, and ${fit} fit into this node's: it would end before ` +
      "the store is full. Give all members the same heap, --v8-flags=--max-old-space-size=MEBIBYTES",
    ]);
  }
  if (backup !== null && wallMs - backup.newestMs > 2 * backup.everyMs) {
    const age = backup.newestMs === 0 ? "There is no backup" : `The newest backup is from ${minuteOf(backup.newestMs)}`;
    concerns.push([
      "backupOld",
      `${age}, though this node should save one every ${hours(backup.everyMs)}; its log says why it cannot`,
    ]);
  }
  return concerns;
}

/** Returns the values of gauges as they were last read; undefined for one without a value. */
function valuesOf(...gauges: readonly Gauge[]): readonly (number | undefined)[] {
  return gauges.map(({ samples }) => samples[0]?.value);
}

function minuteOf(timeMs: number): string {
  return new Date(timeMs).toISOString().replace(/:\d\d\.\d+Z$/, " UTC").replace("T", " ");
}

function hours(ms: number): string {
  return ms < 3_600_000 ? seconds(ms) : `${Number((ms / 3_600_000).toFixed(1))} hours`;
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}

// Answers HTTP requests of people, supervisors, load balancers and Prometheus:
//
// | path | answer |
// |---|---|
// | `/` | a page that shows the cluster |
// | `/status.json` | how all members are, as the node knows or was told within the last second; 503 while it starts |
// | `/livez` | 200 while the node runs; 503 when it has stopped, so that a supervisor restarts the process |
// | `/readyz` | 200 for a member that knows a leader and has caught up; otherwise 503 and the reason |
// | `/metrics` | the metrics, for Prometheus |

/** Sources of the answers. */
export interface Watched {
  /** Returns why the node has stopped; null while it runs. */
  readonly whyNotAlive: () => string | null;
  /** Returns why the node is not ready; null when it is. */
  readonly whyNotReady: () => string | null;
  /** The node's metrics. */
  readonly metrics: NodeMetrics;
  /** Returns how all members are; null while the node cannot tell. */
  readonly clusterStatus: () => Promise<object> | null;
}

/** Answers one request. */
export async function answer({ method, url }: Asked, watched: Watched): Promise<Response> {
  if (method !== "GET" && method !== "HEAD") return text(405, "only GET is answered here");
  switch (new URL(url).pathname) {
    case "/":
      return new Response(livePage, { headers: { "content-type": "text/html; charset=utf-8" } });
    case "/status.json": {
      const status = await watched.clusterStatus();
      return status === null ? text(503, watched.whyNotReady() ?? "the node is starting") : Response.json(status);
    }
    case "/livez":
      return health(watched.whyNotAlive());
    case "/readyz":
      return health(watched.whyNotReady());
    case "/metrics":
      return new Response(prometheusText(watched.metrics.read()), { headers: { "content-type": prometheusType } });
    default:
      return text(404, "ask for /, /status.json, /livez, /readyz or /metrics");
  }
}

function health(problem: string | null): Response {
  return problem === null ? text(200, "ok") : text(503, problem);
}

function text(status: number, body: string): Response {
  return new Response(`${body}\n`, { status, headers: { "content-type": "text/plain; charset=utf-8" } });
}

/** An HTTP server that runs until it is disposed of. */
interface HttpServer extends AsyncDisposable {
  /** Where it listens, `HOST:PORT`, with the port the system chose if 0 was asked for. */
  readonly address: string;
}

/** What a request asks for. */
type Asked = Pick<Request, "method" | "url">;

/**
 * Serves HTTP on `HOST:PORT`, by `node:http`, which Deno, Node and Bun have. Rejects with an error that says why when it cannot listen
 * there.
 */
export async function serveHttp(address: string, answer: (request: Asked) => Promise<Response>): Promise<HttpServer> {
  const { hostname: host, port } = parseAddress(address);
  const server = createServer(async ({ method = "", url = "" }, outgoing) => {
    const asked = { method, url: URL.parse(url, `http://${address}`)?.href ?? "" };
    // An answer that fails must not end the process.
    const response = await answer(asked).catch((error) => text(500, String(error)));
    outgoing.writeHead(response.status, Object.fromEntries(response.headers));
    outgoing.end(method === "HEAD" ? undefined : await response.text());
  });
  return await new Promise((resolve, reject) => {
    server.once("error", (error) => {
      reject(new Error(`Cannot serve HTTP on ${address}: ${describeListenError(error, host)}`, { cause: error }));
    });
    server.listen({ host, port }, () => {
      const bound = server.address();
      if (bound === null || typeof bound === "string") return reject(new Error(`Cannot serve HTTP on ${address}`));
      resolve({
        address: formatAddress({ hostname: bound.address, port: bound.port }),
        [Symbol.asyncDispose]: () =>
          new Promise((closed) => {
            server.close(() => closed());
            // Otherwise it waits for clients that keep their connection, and on Deno 2.9 for every HEAD.
            server.closeAllConnections();
          }),
      });
    });
  });
}

/**
 * For answers that many may ask for, and that cost something: returns a function that calls `read`, and returns the same promise
 * until `lifetimeMs` after it has settled. A null is not kept.
 */
export function cachedFor<Value>(
  lifetimeMs: number,
  clock: Clock,
  read: () => Promise<Value> | null,
): () => Promise<Value> | null {
  let latest: Promise<Value> | null = null;
  let endMs = 0;
  return () => {
    if (latest !== null && clock.monotonicMs() < endMs) return latest;
    latest = read();
    endMs = Infinity;
    const settled = (): void => void (endMs = clock.monotonicMs() + lifetimeMs);
    latest?.then(settled, settled);
    return latest;
  };
}
