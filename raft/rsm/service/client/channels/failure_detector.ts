/**
 * Detects a failed server. When a host crashes, the connections to it stay open, but no replies arrive. The client first
 * asks another server who the leader is, and disconnects if there is a new one, or if no reply arrives in time.
 *
 * That question costs a connection. If a thousand clients asked it after a short stall, they would cause the next one.
 * So the clients of a busy server ask later, each at another time ({@link FailoverJitter}).
 *
 * @module
 */
import { nameOf } from "../../../../core/types.ts";
import type { CborValue } from "../../../../common/encoding/cbor_value.ts";
import { slowestBytesPerMs } from "../../../../node/contracts/timing.ts";
import type { BodyWriter } from "../../../../wire/rpc.ts";
import { askStatus } from "../../../../server/status.ts";
import type { LinkState } from "./link_state.ts";
import type { RelayChoice } from "./relay_choice.ts";
import { emptyRead } from "./server_probe.ts";
import type { WaitReport } from "./wait_report.ts";
import { askTimeoutMs } from "../servers/connector.ts";
import type { ClientSettings } from "../contracts/options.ts";
import type { ServerList } from "../servers/server_choice.ts";
import { timeoutScanMs } from "../calls/timeout_scanner.ts";

/**
 * The client disconnects from a completely silent server after `AdaptiveTimeout.disconnectMs`. If a server keeps
 * sending but leaves one request unanswered, the client waits this many times as long before it disconnects.
 */
const silencesPerAnswer = 5;

/** What the detector needs of a `Channel`. */
interface WatchedChannel {
  readonly current: LinkState | null;
  readonly links: readonly LinkState[];
  readonly waiting: WaitReport;
  readonly search: { suggest(address: string): void };
  readonly group: {
    leader: string | null;
    readonly relays: RelayChoice;
    readonly channels: ReadonlyMap<string, WatchedChannel>;
    readonly wrap: (request: BodyWriter) => CborValue | BodyWriter;
  };
  replace(nodeId: string, leader: { readonly id: string; readonly address: string }): void;
}

/** Watches the connections of one channel. */
export class FailureDetector {
  readonly timeout: AdaptiveTimeout;
  readonly jitter: FailoverJitter;
  readonly #channel: WatchedChannel;
  readonly #settings: ClientSettings;
  readonly #servers: ServerList;
  readonly #closing = new AbortController();
  /** The pending request that asks another server for the leader. */
  #asking: Promise<void> | null = null;
  /** When {@link check} last ran, in monotonic milliseconds. */
  #checkedMs = 0;
  /** When it last ran after a gap, in monotonic milliseconds. */
  #resumedMs = 0;

  /** `random` is a random number from 0 to 1. */
  constructor(channel: WatchedChannel, settings: ClientSettings, servers: ServerList, random: number) {
    this.jitter = new FailoverJitter(random);
    this.timeout = new AdaptiveTimeout(settings.attemptTimeoutMs);
    this.#channel = channel;
    this.#settings = settings;
    this.#servers = servers;
  }

  /**
   * Closes the connections to servers that have not answered for too long. The calls in flight on those connections are
   * treated as if their replies were lost: they may have been executed.
   */
  check(nowMs: number): void {
    // If this process is too busy to check on time, replies may be waiting unread.
    if (nowMs - this.#checkedMs >= 2 * timeoutScanMs) this.#resumedMs = nowMs;
    const isOnTime = nowMs - this.#resumedMs >= timeoutScanMs / 2;
    this.#checkedMs = nowMs;
    for (const link of this.#channel.links) {
      const { oldest } = link.inFlight;
      if (oldest === null) continue;
      const dueMs = oldest.kind === "wait" ? earliestDueMs(link.inFlight) : oldest.dueMs;
      const lateMs = nowMs - dueMs;
      const { progressBytes } = link.client;
      if (progressBytes > link.progressBytes) Object.assign(link, { progressBytes, lastBytesMs: nowMs });
      const silentMs = Math.min(lateMs, nowMs - Math.max(link.lastProgressMs, link.lastBytesMs));
      // Any server can answer a long-poll query, but only a leader's failure is known to the others.
      const isLeader = oldest.kind !== "wait" || link.address === this.#channel.group.leader;
      if (isLeader && isOnTime) this.#suspectServer(link, silentMs, nowMs);
      const limitMs = this.timeout.disconnectMs(nowMs, link.inFlightBytes);
      if (silentMs < limitMs && lateMs < silencesPerAnswer * limitMs) continue;
      this.#channel.waiting.set("noReply", link.address, `no answer for ${Math.round(lateMs)} ms`);
      this.timeout.recordDisconnect();
      // A stuck server still accepts connections, and each further poll there would be lost for its whole wait time.
      if (oldest.kind === "wait") this.#servers.failed(link.address, lateMs);
      if (link === this.#channel.current && silentMs >= limitMs) this.#suspectPath(link, silentMs);
      link.isConfirmed = false;
      link.client.close(`no answer for ${Math.round(limitMs)} ms`);
    }
  }

  /** Records an answer of the current server. `tookMs` is 0 if it was not expected at once. */
  answered(address: string, tookMs: number, nowMs: number): void {
    this.timeout.answered(tookMs, nowMs);
    if (tookMs > 0) this.jitter.answered(address, tookMs);
  }

  /** Aborts the request to another server. */
  async close(): Promise<void> {
    this.#closing.abort(new Error("the client was closed"));
    await this.#asking;
  }

  /** If the silent leader has served another server meanwhile, the fault may be in the path. The next dial tells. */
  #suspectPath(link: LinkState, silentMs: number): void {
    const hint = this.#channel.group.relays.fellSilent(link, silentMs);
    if (hint === null) return;
    if (link.relayedTo !== null) this.#servers.failed(link.address, silentMs);
    this.#channel.search.suggest(hint);
  }

  /**
   * Handles a server that has been silent for `silentMs`. Asks another server who the leader is. If the leader has
   * changed, connects to the new leader.
   */
  #suspectServer(link: LinkState, silentMs: number, nowMs: number): void {
    const { server } = link.client;
    if (link !== this.#channel.current) return;
    if (silentMs < Math.max(this.timeout.suspicionMs(nowMs), minSuspicionMs + this.jitter.delayMs)) return;
    // A server that has just completed a handshake is alive, and probably holds the request until an election is over.
    if (!link.isConfirmed && nowMs - link.openedMs < this.#settings.attemptTimeoutMs / 2) return;
    this.#asking ??= this.#askAnother(link, nameOf(server.nodeId), silentMs).finally(() => {
      this.#asking = null;
    });
  }

  async #askAnother(link: LinkState, silent: string, silentMs: number): Promise<void> {
    const address = this.#servers.nextOther(link.address);
    if (address === null) return;
    const { signal } = this.#closing;
    const { lastProgressMs } = link;
    const options = {
      ...this.#settings,
      signal,
      // The ids are compared below.
      cluster: null,
      timeoutMs: askTimeoutMs,
      barrier: this.#channel.group.wrap(emptyRead),
    };
    const status = await askStatus(address, options).catch(() => null);
    // If the silent server has answered in the meantime, keep the connection: newer requests may be in flight on it.
    if (link !== this.#channel.current || link.lastProgressMs !== lastProgressMs) return;
    const { clusterId } = link.client.server;
    const isStillLeader = status?.leader === silent;
    const isFromOtherMember = status?.clusterId === clusterId && status.id !== silent;
    if (isStillLeader && isFromOtherMember) {
      this.#channel.group.relays.named({ name: silent, address: link.relayedTo ?? link.address }, address);
    }
    // A node that has not joined yet has no cluster id.
    const isUsable = status !== null && ["", clusterId].includes(status.clusterId);
    if (!isUsable || isStillLeader) return this.timeout.recordFalseAlarm(silentMs, this.#settings.clock.monotonicMs());
    const leader = [{ id: status.id, address }, ...status.peers].find(({ id }) => id === status.leader);
    if (leader === undefined) return;
    this.#channel.group.leader = null;
    for (const channel of this.#channel.group.channels.values()) channel.replace(link.client.server.nodeId, leader);
  }
}

/** Returns when the first answer is due. Long polls wait for different times, so it need not be that of the oldest. */
function earliestDueMs(polls: LinkState["inFlight"]): number {
  let dueMs = Infinity;
  for (const poll of polls) {
    // The remaining ones were sent later still. They can be thousands, and the client of every shard checks them.
    if (poll.sentAtMs >= dueMs) break;
    dueMs = Math.min(dueMs, poll.dueMs);
  }
  return dueMs;
}

/** The minimum silence before another server is asked for the leader, in milliseconds. */
const minSuspicionMs = 200;

/** Decay time, in milliseconds. The weight of a slow answer falls linearly to zero over this time. */
const decayMs = 20_000;

/** Maximum number of times that the timeout doubles. It doubles whenever a connection is closed without an answer. */
const maxDoublings = 2;

/** Tracks the longest recent duration. The recorded value shrinks linearly to zero over `decayMs`. */
class DecayingMaximum {
  #durationMs = 0;
  #atMs = 0;

  record(durationMs: number, nowMs: number): void {
    // Ignore fast answers, which are the common case.
    if (durationMs < minSuspicionMs / 2 || durationMs < this.at(nowMs)) return;
    this.#durationMs = durationMs;
    this.#atMs = nowMs;
  }

  at(nowMs: number): number {
    return this.#durationMs * Math.max(0, 1 - (nowMs - this.#atMs) / decayMs);
  }
}

/**
 * How long a client waits for a silent server, which may be dead or only busy. The timeouts grow with recent latency.
 * With fixed timeouts, an overloaded cluster would never recover: its slow answers would cause reconnects and retries,
 * which would slow it down further.
 */
export class AdaptiveTimeout {
  readonly #attemptTimeoutMs: number;
  /** Latencies of answers. */
  readonly #answers = new DecayingMaximum();
  /** Durations of false alarms: the leader was silent, but another server reported that it was still the leader. */
  readonly #silences = new DecayingMaximum();
  /** The number of connections closed since the last answer. */
  #disconnects = 0;

  /** `attemptTimeoutMs` is the minimum silence after which a connection is closed, in milliseconds. */
  constructor(attemptTimeoutMs: number) {
    this.#attemptTimeoutMs = attemptTimeoutMs;
  }

  /** Returns how many milliseconds a server may be silent before the client asks another server who the leader is. */
  suspicionMs(nowMs: number): number {
    return Math.max(minSuspicionMs, 2 * this.#answers.at(nowMs), 2 * this.#silences.at(nowMs));
  }

  /**
   * Returns how many milliseconds a server may be silent before the client closes the connection. `bytes` is the size
   * of the requests in flight.
   */
  disconnectMs(nowMs: number, bytes = 0): number {
    const baseMs = Math.max(this.#attemptTimeoutMs, 2 * this.#answers.at(nowMs));
    return baseMs * 2 ** Math.min(this.#disconnects, maxDoublings) + bytes / slowestBytesPerMs;
  }

  /** Records an answer that took `tookMs`. */
  answered(tookMs: number, nowMs: number): void {
    this.#disconnects = 0;
    this.#answers.record(tookMs, nowMs);
  }

  /** Records that a server was still the leader after being silent for `silentMs`. */
  recordFalseAlarm(silentMs: number, nowMs: number): void {
    this.#silences.record(silentMs, nowMs);
  }

  /** Records that a connection was closed because its server was silent. */
  recordDisconnect(): void {
    this.#disconnects++;
  }
}

/** Fewer clients cause no stall by asking for the leader, which costs about 3 ms each. */
const minClients = 32;
/** An answer counts with at most this many milliseconds of queueing, so that one stall does not look like load. */
const maxQueueingMs = 100;
/** Latencies vary by this many milliseconds without any load. */
const noiseMs = 10;
/** The weight of the latest answer in the moving average, as for TCP's round-trip time. */
const latestWeight = 1 / 8;
/** The range of the delay, in queueing times. A request may queue both before and after a stall. */
const minFactor = 3;
const maxFactor = 8;

/**
 * How much longer than a lone client this one waits before it suspects its server.
 *
 * It estimates from the client's own latencies whether the server has many busy clients. Requests queue at such a
 * server, so they take longer than the fastest one did. A long route or a slow disk delays all requests alike. An uneven
 * disk, or the client's own requests, cause queueing too. The server's number of clients rules that out, once a refresh
 * of the members has reported it.
 */
export class FailoverJitter {
  /** The number of clients that the server last reported. */
  clients = Infinity;
  readonly #factor: number;
  /** The server that `#fastestMs` was measured with. The next one may be farther away. */
  #address = "";
  #fastestMs = Infinity;
  #queueingMs = 0;

  /** `random`, from 0 to 1, is the client's place in the range. */
  constructor(random: number) {
    this.#factor = minFactor + random * (maxFactor - minFactor);
  }

  /** From 0 to 800 milliseconds. */
  get delayMs(): number {
    return this.clients < minClients || this.#queueingMs < noiseMs ? 0 : this.#factor * this.#queueingMs;
  }

  /** Records an answer from `address` that took `tookMs`. */
  answered(address: string, tookMs: number): void {
    this.#fastestMs = address === this.#address ? Math.min(this.#fastestMs, tookMs) : tookMs;
    this.#address = address;
    const queuedMs = Math.min(tookMs - this.#fastestMs, maxQueueingMs);
    this.#queueingMs += latestWeight * (queuedMs - this.#queueingMs);
  }
}
