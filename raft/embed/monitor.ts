/**
 * Monitors one node: reports its events, serves its metrics and health over HTTP, and checks disk and clocks once a minute.
 *
 * @module
 */
import process from "node:process";
import { getHeapStatistics } from "node:v8";
import { nameOf } from "../core/types.ts";
import type { ClusterClock } from "../members/clocks.ts";
import type { Members } from "../members/members.ts";
import { cachedFor } from "../monitoring/cached.ts";
import { EventLog, type NodeEvent, type Tell, textLine, writeLine } from "../monitoring/events.ts";
import { answer, type HttpServer, serveHttp, type Watched } from "../monitoring/http.ts";
import { exportMetrics, type Gauge, type NodeInstruments, NodeMetrics } from "../monitoring/metrics.ts";
import type { ManagedNode } from "../node/members_port.ts";
import type { Clock, Timer } from "../ports/clock.ts";
import type { DiskRoom, FileSystem } from "../ports/file_system.ts";
import { type CertificateEnd, certificateEndOf, type TlsOptions } from "../ports/tls_files.ts";
import type { Storage } from "../storage/storage.ts";
import { type HealthSample, warningsOf, whyNotAlive, whyNotReady } from "./health.ts";
import type { NodeOptions } from "./options.ts";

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

/** Returns the values of gauges as they were last read; undefined for one without a value. */
function valuesOf(...gauges: readonly Gauge[]): readonly (number | undefined)[] {
  return gauges.map(({ samples }) => samples[0]?.value);
}
