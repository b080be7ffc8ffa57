/**
 * A client's connection to the leader: decides which server to connect to, and when.
 *
 * The client does not know which server is the leader. {@link LeaderLink}, called *the link* here, follows the most
 * recent leader hint. A hint is the leader's address as reported by another server. If there is no hint, it tries the
 * servers in turn. One pass over the servers is a *round*. After each round without success the link backs off
 * exponentially, to avoid flooding a struggling cluster. A connection to a server that is not the leader is *drained*
 * instead of being closed at once: it stays open until the requests sent on it have been answered.
 *
 * When the leader's host crashes, the connections to it stay open, but no replies arrive. So when a server is silent,
 * the link asks another server who the leader is.
 *
 * Each server reports the member list in the handshake. Connections are long-lived, so the link also refreshes that
 * list periodically.
 *
 * @module
 */
import { nameOf } from "../../core/types.ts";
import { Backoff, type Timer } from "../../ports/clock.ts";
import { messageOf } from "../../ports/file_system.ts";
import type { Network } from "../../ports/network.ts";
import { networkWith } from "../../ports/tls_network.ts";
import type { Batch } from "./calls.ts";
import { LinkedList } from "../../collections/linked_list.ts";
import {
  type ClientSettings,
  type ClientWaiting,
  type Connect,
  noticeMs,
  notifyWaiting,
  type ServerConnection,
  type WaitingReason,
} from "./options.ts";
import { findRival } from "./cluster_survey.ts";
import { WrongAddresses } from "./wrong_addresses.ts";
import { statusRequest } from "../protocol.ts";
import { AdaptiveTimeout, type KnownMembers, ServerList } from "./server_choice.ts";
import { askStatus, readStatus } from "../status.ts";
import { GrowingTimeout } from "../../wire/dial.ts";
import { RpcClient } from "../../wire/rpc_client.ts";

/** The minimum and maximum backoff after a round, in milliseconds. */
const minPauseMs = 10;
const maxPauseMs = 500;

/**
 * The client disconnects from a completely silent server after `AdaptiveTimeout.disconnectMs`. If a server keeps
 * sending but leaves one request unanswered, the client waits this many times as long before it disconnects.
 */
const silencesPerAnswer = 5;

/** Interval, in milliseconds, at which the client refreshes the member list from a responsive server. */
const refreshMs = 5_000;

/**
 * Timeout, in milliseconds, for asking another server who the leader is. It applies separately to connecting and to
 * waiting for the reply, and is long enough for an election to finish.
 */
const askTimeoutMs = 600;

/** The longest dial timeout, as a multiple of `attemptTimeoutMs`. */
const maxDialTimeoutFactor = 4;

/** A connection and its unanswered requests. */
export interface Link {
  /** The server's address. */
  readonly address: string;
  /** The connection. */
  readonly client: ServerConnection;
  /** Unanswered requests, in the order of sending. */
  readonly inFlight: LinkedList<Batch>;
  /** The number of calls in the unanswered requests, and their total size in bytes. */
  inFlightCalls: number;
  inFlightBytes: number;
  /** Whether this server has sent a reply that it could only send while in contact with a leader. */
  isConfirmed: boolean;
  /**
   * The time of the server's last *progress*, in monotonic milliseconds. Progress is any reply that proves that the
   * server is in contact with a leader. The initial value is the time at which the connection was opened.
   */
  lastProgressMs: number;
  /**
   * Tracks a reply that is still arriving: when the client last noticed new bytes, and how many bytes the connection
   * has received in total.
   */
  lastBytesMs: number;
  receivedBytes: number;
}

/** The client that owns a {@link LeaderLink}. */
interface LinkOwner {
  /** Whether a connection is needed. If not, the link does not dial. */
  readonly isWanted: () => boolean;
  /** Called when a connection is ready. */
  readonly onOpen: (link: Link) => void;
  /** Called if no node can answer at any of the client's addresses. */
  readonly onWrongAddresses: (reasons: string) => void;
  /** What the client knows about its cluster. */
  readonly members: KnownMembers;
}

/** A client's connection to the leader, opened and replaced as needed. */
export class LeaderLink {
  readonly #settings: ClientSettings;
  readonly #network: Network;
  readonly #owner: LinkOwner;
  readonly #servers: ServerList;
  readonly #wrong: WrongAddresses;
  /** Former connections that still have unanswered requests. */
  readonly #draining = new Set<Link>();
  #current: Link | null = null;
  /** Aborted by {@link close}. */
  readonly #closing = new AbortController();
  #dialling: Promise<void> | null = null;
  /** The pending request that asks another server for the leader. */
  #asking: Promise<void> | null = null;
  /** How long the client waits for a silent server. */
  readonly #timeout: AdaptiveTimeout;
  /** The dial timeout, and the number of dials that have timed out since a server last answered. */
  readonly #dialTimeout: GrowingTimeout;
  #dialTimeouts = 0;
  /**
   * How often each address was dialled since the last progress. A host name may resolve to several IP addresses. This
   * count selects the IP address to try first, so that successive dials rotate through them.
   */
  readonly #dials = new Map<string, number>();
  #pause: Timer | null = null;
  readonly #pauses: Backoff;
  /** The leader hint: the server to try next, if any. */
  #hint: string | null = null;
  /** The number of servers tried since the last progress. */
  #tries = 0;
  /** When the member list was last requested, in monotonic milliseconds. */
  #refreshedMs = 0;
  #waitReason: Pick<ClientWaiting, "reason" | "server" | "detail">;
  /**
   * An earlier value of `#waitReason`, kept because it explains the wait better than the failures of later attempts do.
   * Two reasons are kept in this way. One is that a server is waiting to join a cluster. The other is that the leader
   * is unreachable, for example because only a follower's port is forwarded to the client.
   */
  #lastingReason: Pick<ClientWaiting, "reason" | "server" | "detail"> | null = null;
  /** When `onWaiting` was last called, in monotonic milliseconds. */
  #notifiedMs = 0;

  /** `addresses` lists at least one server. */
  constructor(addresses: readonly string[], settings: ClientSettings, owner: LinkOwner) {
    const { random, attemptTimeoutMs } = settings;
    this.#settings = settings;
    this.#network = networkWith(settings.tls, settings.network);
    this.#owner = owner;
    this.#waitReason = { reason: "connecting", server: addresses[0] ?? "", detail: "" };
    this.#timeout = new AdaptiveTimeout(attemptTimeoutMs);
    this.#dialTimeout = new GrowingTimeout(attemptTimeoutMs, maxDialTimeoutFactor * attemptTimeoutMs);
    this.#pauses = new Backoff(minPauseMs, maxPauseMs, random);
    // Clients should not all start with the same server.
    this.#servers = new ServerList(addresses, Math.floor(random.next() * addresses.length), owner.members);
    this.#wrong = new WrongAddresses(addresses);
  }

  /** The connection to send on; null if there is none. */
  get current(): Link | null {
    return this.#current;
  }

  /**
   * Why calls are waiting, as far as known. "The leader is unreachable" takes precedence over "this server is not the
   * leader"; see {@link #lastingReason}.
   */
  get waitReason(): Pick<ClientWaiting, "reason" | "server" | "detail"> {
    const isAboutOthers = ["noLeader", "connecting", "unreachable"].includes(this.#waitReason.reason);
    return isAboutOthers ? this.#lastingReason ?? this.#waitReason : this.#waitReason;
  }

  /** The part of {@link waitReason} that belongs in the error of a call that timed out; "" if there is none. */
  get timeoutDetail(): string {
    const { reason, server, detail } = this.waitReason;
    if (reason === "unreachable" && this.#current?.address !== server) return detail;
    // The client opens a session before it sends a command. If a server refuses to open the session, the command is
    // never sent, and its `Call.lastRefusal` stays empty. So report the server's reason here.
    return reason === "unavailable" ? `${server} says: ${detail}` : "";
  }

  /** The current connection and all other connections that may have unanswered calls. */
  get links(): readonly Link[] {
    const current = this.#current === null ? [] : [this.#current];
    return this.#draining.size === 0 ? current : [...current, ...this.#draining];
  }

  /** Connects, unless a connection is open or being opened. */
  want(): void {
    if (this.#isClosed || this.#current !== null || this.#dialling !== null || this.#pause !== null) return;
    const hint = this.#hint;
    this.#hint = null;
    this.#dialling = this.#dial(hint ?? this.#servers.next(), hint !== null);
  }

  /**
   * Records a reply that the server could only send while in contact with a leader. `tookMs` is the latency of the
   * request, or 0 if the server was not expected to answer immediately.
   */
  confirm(link: Link, nowMs: number, tookMs: number): void {
    const { server } = link.client;
    // Use the member list from the handshake only if the handshake was recent. Otherwise a periodic refresh may have
    // fetched a newer list.
    const isFresh = !link.isConfirmed && nowMs - link.lastProgressMs < refreshMs;
    if (isFresh && server !== undefined) this.#servers.setMembers(server.clusterId, server.addresses);
    if (!link.isConfirmed && server !== undefined) this.#servers.settle(server.clusterId);
    link.isConfirmed = true;
    link.lastProgressMs = nowMs;
    if (link !== this.#current) return;
    this.#timeout.answered(tookMs, nowMs);
    this.#tries = 0;
    if (this.#dials.size > 0) this.#dials.clear();
    this.#lastingReason = null;
    this.#pauses.reset();
    this.#servers.found();
  }

  /** Records any reply, and refreshes the member list when that is due. */
  answered(link: Link, nowMs: number): void {
    const { address, client } = link;
    // Any further bytes belong to the next reply. If `checkSilence` sees a higher count, it knows that the server is
    // still sending.
    link.receivedBytes = client.receivedBytes ?? 0;
    if (nowMs - this.#refreshedMs < refreshMs || client.server === undefined) return;
    this.#refreshedMs = nowMs;
    client.call(statusRequest, (outcome) => {
      // A server that is waiting to join may have an outdated member list.
      if (outcome.kind !== "reply" || outcome.body.kind !== "done" || outcome.body.done.state !== "running") return;
      const { clusterId, peers } = outcome.body.done;
      this.#servers.setMembers(clusterId, [address, ...peers.map((peer) => peer.address)]);
    }, readStatus);
  }

  /**
   * Stops using a server that is not the leader or cannot serve calls. The server at `hint`, if given, is tried next.
   * The server refuses each outstanding request separately, so this method may be called repeatedly for one connection.
   * Only the first call has an effect.
   */
  leave(link: Link, hint: string | null): void {
    if (link !== this.#current) return;
    this.#current = null;
    if (link.inFlight.oldest !== null) this.#draining.add(link);
    else link.client.close("the client has switched to another server");
    if (hint !== null && hint !== link.address) this.#hint = hint;
    this.#tryNext();
  }

  /** Called when a request was answered or lost. Closes a draining connection after its last request. */
  settled(link: Link): void {
    if (link.inFlight.oldest !== null || !this.#draining.delete(link)) return;
    link.client.close("the client has switched to another server");
  }

  /**
   * Handles a server that has been silent for `silentMs`. Asks another server who the leader is. If the leader has
   * changed, connects to the new leader.
   */
  #suspect(link: Link, silentMs: number, nowMs: number): void {
    const { server } = link.client;
    if (silentMs < this.#timeout.suspicionMs(nowMs) || link !== this.#current || server === undefined) return;
    this.#asking ??= this.#askAnother(link, nameOf(server.nodeId), silentMs).finally(() => this.#asking = null);
  }

  /**
   * Closes the connections to servers that have not answered for too long. The calls in flight on those connections are
   * treated as if their replies were lost: they may have been executed.
   */
  checkSilence(nowMs: number): void {
    for (const link of this.links) {
      const { oldest } = link.inFlight;
      if (oldest === null) continue;
      const lateMs = nowMs - oldest.dueMs;
      const { receivedBytes = 0 } = link.client;
      if (receivedBytes > link.receivedBytes) Object.assign(link, { receivedBytes, lastBytesMs: nowMs });
      const silentMs = Math.min(lateMs, nowMs - Math.max(link.lastProgressMs, link.lastBytesMs));
      // Any server can answer a long-poll query, so a leader change does not matter.
      if (oldest.kind !== "wait") this.#suspect(link, silentMs, nowMs);
      const limitMs = this.#timeout.disconnectMs(nowMs, link.inFlightBytes);
      if (silentMs < limitMs && lateMs < silencesPerAnswer * limitMs) continue;
      this.setWaitReason("noReply", link.address, `no answer for ${Math.round(lateMs)} ms`);
      this.#timeout.recordDisconnect();
      link.client.close(`no answer for ${Math.round(limitMs)} ms`);
    }
  }

  /** Records why calls are waiting. */
  setWaitReason(reason: WaitingReason, server: string, detail: string): void {
    this.#waitReason = { reason, server, detail };
  }

  /**
   * Reports to the application, about once a second, why calls are waiting. `waitingSinceMs` is the start time of the
   * oldest call. `sinceMs` is that start time or the time of the last answer, whichever is later.
   */
  notify(nowMs: number, waitingSinceMs: number, sinceMs: number): void {
    if (nowMs - Math.max(sinceMs, this.#notifiedMs) < noticeMs) return;
    this.#notifiedMs = nowMs;
    const asked = this.#current?.inFlight.oldest ?? null;
    if (this.#current !== null && asked !== null && nowMs - asked.dueMs >= noticeMs / 2) {
      this.setWaitReason("noReply", this.#current.address, "");
    }
    notifyWaiting(this.#settings, { ...this.waitReason, attempts: this.#tries, sinceMs: nowMs - waitingSinceMs });
  }

  /** Closes all connections and stops dialling. */
  async close(): Promise<void> {
    this.#closing.abort(new Error("the client was closed"));
    this.#pause?.cancel();
    this.#pause = null;
    for (const link of this.links) link.client.close("the client was closed");
    await Promise.all([this.#dialling, this.#asking]);
  }

  get #isClosed(): boolean {
    return this.#closing.signal.aborted;
  }

  async #askAnother(link: Link, silent: string, silentMs: number): Promise<void> {
    const address = this.#servers.nextOther(link.address);
    if (address === null) return;
    const { signal } = this.#closing;
    const { lastProgressMs } = link;
    const status = await askStatus(address, {
      ...this.#settings,
      network: this.#network,
      signal,
      timeoutMs: askTimeoutMs,
      isConfirmed: true,
    })
      .catch(() => null);
    // If the silent server has answered in the meantime, keep the connection: newer requests may be in flight on it.
    if (link !== this.#current || link.lastProgressMs !== lastProgressMs) return;
    if (status === null || status.leader === silent || isOtherCluster(status, link)) {
      return this.#timeout.recordFalseAlarm(silentMs, this.#settings.clock.monotonicMs());
    }
    const leader = [{ id: status.id, address }, ...status.peers].find(({ id }) => id === status.leader);
    if (leader === undefined) return;
    // When a connection closes, the client retries the commands that were in flight on it. Without sessions, those
    // commands could then be executed twice. So a client without sessions lets the connection drain.
    if (!this.#settings.sessions) return this.leave(link, leader.address);
    this.#hint = leader.address;
    link.client.close(`${leader.id} leads`);
  }

  async #dial(address: string, isHint: boolean): Promise<void> {
    const { clock, clusterName, token, connect } = this.#settings;
    // Report "connecting" only for the first attempt. On later attempts, the reason for the last failure is more
    // informative.
    if (this.#tries === 0) this.setWaitReason("connecting", address, "");
    let link: Link | null = null;
    const startedMs = clock.monotonicMs();
    const firstIp = this.#dials.get(address) ?? 0;
    this.#dials.set(address, firstIp + 1);
    const timing = { ...this.#dialTimeout.timing, firstIp };
    try {
      const connectOptions: Parameters<Connect>[1] = {
        ...timing,
        signal: this.#closing.signal,
        onClosed: (reason) => {
          if (link !== null) this.#onClosed(link, reason);
        },
      };
      const client = connect === undefined
        ? await RpcClient.connect(this.#network, address, { clock, clusterName, token, ...connectOptions })
        : await connect(address, connectOptions);
      this.#dialTimeouts = 0;
      this.#wrong.connected(address);
      if (clock.monotonicMs() - startedMs < this.#settings.attemptTimeoutMs) this.#dialTimeout.reset();
      if (client.server?.clusterId === "") return this.#dialled(await this.#askWhyWaiting(address, client));
      const others = this.#servers.unverified(address, client.server?.addresses ?? []);
      if (others.length > 0 && connect === undefined) await this.#verify(address, client, others);
      this.#checkServer(address, client);
      if (isHint || this.#lastingReason?.server === address) this.#lastingReason = null;
      link = {
        address,
        client,
        inFlight: new LinkedList(),
        inFlightCalls: 0,
        inFlightBytes: 0,
        isConfirmed: false,
        lastProgressMs: clock.monotonicMs(),
        lastBytesMs: clock.monotonicMs(),
        receivedBytes: client.receivedBytes ?? 0,
      };
    } catch (error) {
      this.#servers.failed(address, clock.monotonicMs() - startedMs);
      if (this.#dialTimeout.isUsedUp(clock.monotonicMs() - startedMs)) this.#noteDialTimeout();
      this.setWaitReason("unreachable", address, messageOf(error));
      // Once the client has reached its cluster, this is an outage like any other: a proxy may answer for a stopped
      // node.
      const reasons = this.#wrong.failed(address, error);
      if (reasons !== null && this.#owner.members.clusterId === "") this.#owner.onWrongAddresses(reasons);
      if (isHint) {
        const detail = `the leader is at ${address}, which this client cannot reach: ${this.#waitReason.detail}`;
        this.#lastingReason = this.#waitReason = { reason: "unreachable", server: address, detail };
      }
    }
    this.#dialled(link);
  }

  /**
   * Counts a dial that has timed out. The dial timeout grows only after a whole round of timeouts. Otherwise a single
   * dead host would increase the timeout, and the client would take longer to move on to the other servers.
   */
  #noteDialTimeout(): void {
    if (++this.#dialTimeouts < this.#servers.roundSize) return;
    this.#dialTimeouts = 0;
    this.#dialTimeout.grow();
  }

  #dialled(link: Link | null): void {
    this.#dialling = null;
    if (this.#isClosed) link?.client.close("the client was closed");
    else if (link === null || !link.client.isOpen) this.#tryNext();
    else {
      this.#current = link;
      this.#owner.onOpen(link);
    }
  }

  /**
   * Closes the connection to a server that is not in a cluster yet, and records why the server is waiting. The client
   * learns a server's cluster id only from the handshake. If the connection stayed open, the server might later join
   * any cluster, and the client would not know which cluster its session belongs to.
   */
  async #askWhyWaiting(address: string, client: ServerConnection): Promise<null> {
    client.close("the server is in no cluster yet");
    const { attemptTimeoutMs: timeoutMs } = this.#settings;
    const options = { ...this.#settings, network: this.#network, signal: this.#closing.signal, timeoutMs };
    const detail = await askStatus(address, options).then(({ waiting }) => waiting, messageOf);
    this.#servers.reached(address);
    this.setWaitReason("unavailable", address, detail || "this server is in no cluster yet");
    this.#lastingReason = this.#waitReason;
    return null;
  }

  /**
   * Checks that a server belongs to the right cluster. The check counts at how many of the client's configured
   * addresses each cluster answers. Throws if another cluster has a higher count than this server's cluster. In a tie,
   * throws only if the client has already chosen the other cluster.
   */
  async #verify(address: string, client: ServerConnection, others: readonly string[]): Promise<void> {
    const { server } = client;
    const { clock, clusterName, chosen } = this.#settings;
    if (server === undefined || server.clusterId === chosen.clusterId) return;
    const rival = await findRival(server, others, async (other, decided) => {
      const signal = AbortSignal.any([decided, this.#closing.signal]);
      const asked = await RpcClient.connect(this.#network, other, {
        clock,
        clusterName,
        timeoutMs: askTimeoutMs,
        signal,
      });
      asked.close();
      return asked.server;
    });
    if (rival !== null) {
      const found = `${address} is in cluster ${server.clusterId}, but cluster ${rival.clusterId} answers at ` +
        rival.addresses.join(", ");
      if (rival.isLarger || rival.clusterId === chosen.clusterId) {
        client.close("the server is in another cluster");
        throw new Error(`${found}; check the data directory of ${address}`);
      }
      console.warn(
        `Balsa: ${found}. This client uses cluster ${server.clusterId}. Give the client addresses from only one cluster`,
      );
    }
    chosen.clusterId = server.clusterId;
  }

  /** Checks a new connection. Throws if the server is in another cluster. */
  #checkServer(address: string, client: ServerConnection): void {
    const { server } = client;
    if (server !== undefined) {
      if (!this.#servers.isInCluster(address, server.clusterId, server.origin?.formerIds)) {
        client.close("the server is in another cluster");
        throw new Error(`${address} is in another cluster (${server.clusterId}), not the one that this client uses`);
      }
      this.#servers.addMembers(server.clusterId, server.addresses);
      this.#refreshedMs = this.#settings.clock.monotonicMs();
    }
    this.#servers.reached(address);
  }

  #onClosed(link: Link, reason: string): void {
    this.#draining.delete(link);
    if (link !== this.#current) return;
    this.#current = null;
    if (this.#isClosed) return;
    this.setWaitReason("unreachable", link.address, reason);
    this.#tryNext();
  }

  /** Tries the next server. Within a round, it does so immediately. At the end of a round, it backs off first. */
  #tryNext(): void {
    if (this.#isClosed) return;
    this.#tries++;
    const isEndOfRound = this.#tries % this.#servers.roundSize === 0;
    if (!isEndOfRound) {
      if (this.#owner.isWanted()) this.want();
      return;
    }
    this.#pause?.cancel();
    this.#pause = this.#settings.clock.after(this.#pauses.next(), () => {
      this.#pause = null;
      if (this.#owner.isWanted()) this.want();
    });
  }
}

/** Whether a status comes from a different cluster than the one that a link is connected to. */
function isOtherCluster({ clusterId }: { readonly clusterId: string }, { client: { server } }: Link): boolean {
  return clusterId !== "" && clusterId !== server?.clusterId;
}
