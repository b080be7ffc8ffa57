/**
 * A client's connection to the leader: decides which server to connect to, and when.
 *
 * The client does not know which server leads. The link tries the server that was last named as the leader, or else all
 * servers in turn. After a full round without success it pauses, longer each time, so as not to flood a cluster in
 * trouble. A connection to a server that is not the leader is set aside, not closed, because calls sent on it may still
 * be answered.
 *
 * The connections of a leader whose machine has stopped stay open without an answer. So when a server is silent, the
 * link asks another one who leads.
 *
 * Each server names the members when the client connects, and now and then while it answers, because connections are
 * long-lived.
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
import { statusRequest } from "../protocol.ts";
import { AdaptiveTimeout, ServerList } from "./server_choice.ts";
import { askStatus, readStatus } from "../status.ts";
import { RpcClient } from "../../wire/rpc_client.ts";

/** The shortest and the longest pause after a round, in milliseconds. */
const minPauseMs = 10;
const maxPauseMs = 500;

/** A request may stay unanswered this many times as long as a server may be silent. */
const silencesPerAnswer = 5;

/** How often to ask a server that answers for the members, in milliseconds. */
const refreshMs = 5_000;

/**
 * How long another server may take to connect, and again to name the leader, in milliseconds. It waits for an election.
 */
const askTimeoutMs = 600;

/** A connection and its unanswered requests. */
export interface Link {
  /** The server's address. */
  readonly address: string;
  /** The connection. */
  readonly client: ServerConnection;
  /** Unanswered requests, in the order of sending. */
  readonly inFlight: LinkedList<Batch>;
  /** Calls in those requests, and their bytes. */
  inFlightCalls: number;
  inFlightBytes: number;
  /** Whether this server has answered what only a server in touch with a leader can answer. */
  isConfirmed: boolean;
  /** When it last gave an answer other than a refusal, in monotonic milliseconds. */
  lastProgressMs: number;
  /** When a part of a reply was last found to have arrived, and how many bytes had come by then. */
  lastBytesMs: number;
  receivedBytes: number;
}

/** What a link asks of its client. */
interface LinkOwner {
  /** Whether a connection is needed; otherwise none is made. */
  readonly isWanted: () => boolean;
  /** Called when a connection is ready. */
  readonly onOpen: (link: Link) => void;
}

/** A client's connection to the leader, made and replaced as needed. */
export class LeaderLink {
  readonly #settings: ClientSettings;
  readonly #network: Network;
  readonly #owner: LinkOwner;
  readonly #servers: ServerList;
  /** Connections that were set aside and still have unanswered calls. */
  readonly #aside = new Set<Link>();
  #current: Link | null = null;
  /** Aborted by {@link close}. */
  readonly #closing = new AbortController();
  #dialling: Promise<void> | null = null;
  /** The question to another server who leads. */
  #asking: Promise<void> | null = null;
  /** How long the client waits for a silent server. */
  readonly #timeout: AdaptiveTimeout;
  #pause: Timer | null = null;
  readonly #pauses: Backoff;
  /** The server to try next, if one was named. */
  #hint: string | null = null;
  /** Servers tried since the last progress. */
  #tries = 0;
  /** When the members were last asked for, in monotonic milliseconds. */
  #refreshedMs = 0;
  #obstacle: Pick<ClientWaiting, "reason" | "server" | "detail">;
  /**
   * A reason that says more than the failures of later attempts: a server waits to join a cluster, or the leader cannot be
   * reached, as through a single forwarded port.
   */
  #lastingReason: Pick<ClientWaiting, "reason" | "server" | "detail"> | null = null;
  /** When `onWaiting` was last called, in monotonic milliseconds. */
  #noticedMs = 0;

  /** `addresses` are the servers; at least one. */
  constructor(addresses: readonly string[], settings: ClientSettings, owner: LinkOwner) {
    const { random, attemptTimeoutMs } = settings;
    this.#settings = settings;
    this.#network = networkWith(settings.tls, settings.network);
    this.#owner = owner;
    this.#obstacle = { reason: "connecting", server: addresses[0] ?? "", detail: "" };
    this.#timeout = new AdaptiveTimeout(attemptTimeoutMs);
    this.#pauses = new Backoff(minPauseMs, maxPauseMs, random);
    // Clients should not all begin with the same server.
    this.#servers = new ServerList(addresses, Math.floor(random.next() * addresses.length));
  }

  /** The connection to send on; null if there is none. */
  get current(): Link | null {
    return this.#current;
  }

  /** Why calls wait, as far as it is known. That the leader cannot be reached tells more than that another server does not lead. */
  get obstacle(): Pick<ClientWaiting, "reason" | "server" | "detail"> {
    const isAboutOthers = ["noLeader", "connecting", "unreachable"].includes(this.#obstacle.reason);
    return isAboutOthers ? this.#lastingReason ?? this.#obstacle : this.#obstacle;
  }

  /** All connections that may have unanswered calls, including the current one. */
  get links(): readonly Link[] {
    const current = this.#current === null ? [] : [this.#current];
    return this.#aside.size === 0 ? current : [...current, ...this.#aside];
  }

  /** Connects, unless there is a connection or one is being made. */
  want(): void {
    if (this.#isClosed || this.#current !== null || this.#dialling !== null || this.#pause !== null) return;
    const hint = this.#hint;
    this.#hint = null;
    this.#dialling = this.#dial(hint ?? this.#servers.next(), hint !== null);
  }

  /**
   * Called at `nowMs`, when a server has answered what only a server in touch with a leader can answer. `tookMs` is the
   * time since the request, or 0 if the server was not to answer at once.
   */
  confirm(link: Link, nowMs: number, tookMs: number): void {
    const { server } = link.client;
    // The members may have been asked for again since the client connected.
    const isNews = !link.isConfirmed && nowMs - link.lastProgressMs < refreshMs;
    if (isNews && server !== undefined) this.#servers.setMembers(server.clusterId, server.addresses);
    if (!link.isConfirmed && server !== undefined) this.#servers.settle(server.clusterId);
    link.isConfirmed = true;
    link.lastProgressMs = nowMs;
    if (link !== this.#current) return;
    this.#timeout.answered(tookMs, nowMs);
    this.#tries = 0;
    this.#lastingReason = null;
    this.#pauses.reset();
    this.#servers.found();
  }

  /** Called at `nowMs`, when a server has answered anything. */
  answered(link: Link, nowMs: number): void {
    const { address, client } = link;
    // What comes after this reply is a part of the next one.
    link.receivedBytes = client.receivedBytes ?? 0;
    if (nowMs - this.#refreshedMs < refreshMs || client.server === undefined) return;
    this.#refreshedMs = nowMs;
    client.call(statusRequest, (outcome) => {
      // A waiting server may know outdated members.
      if (outcome.kind !== "reply" || outcome.body.kind !== "done" || outcome.body.done.state !== "running") return;
      const { clusterId, peers } = outcome.body.done;
      this.#servers.setMembers(clusterId, [address, ...peers.map((peer) => peer.address)]);
    }, readStatus);
  }

  /**
   * Leaves a server that does not lead or cannot serve; tries `hint` next, if given. Has no effect the second time,
   * because the server gives the same answer to every outstanding call.
   */
  leave(link: Link, hint: string | null): void {
    if (link !== this.#current) return;
    this.#current = null;
    if (link.inFlight.oldest !== null) this.#aside.add(link);
    else link.client.close("another server leads");
    if (hint !== null && hint !== link.address) this.#hint = hint;
    this.#tryNext();
  }

  /** Called when a request was answered or lost. Closes a connection that was set aside once it has none left. */
  settled(link: Link): void {
    if (link.inFlight.oldest !== null || !this.#aside.delete(link)) return;
    link.client.close("another server leads");
  }

  /**
   * Called at `nowMs`, when a server has been silent for `silentMs`. If another one leads, leaves the server and
   * connects to the leader.
   */
  #suspect(link: Link, silentMs: number, nowMs: number): void {
    const { server } = link.client;
    if (silentMs < this.#timeout.suspicionMs(nowMs) || link !== this.#current || server === undefined) return;
    this.#asking ??= this.#askAnother(link, nameOf(server.nodeId), silentMs).finally(() => this.#asking = null);
  }

  /** Closes the connections to servers that have not answered for too long. Their calls are lost. */
  checkSilence(nowMs: number): void {
    for (const link of this.links) {
      const { oldest } = link.inFlight;
      if (oldest === null) continue;
      const lateMs = nowMs - oldest.dueMs;
      const { receivedBytes = 0 } = link.client;
      if (receivedBytes > link.receivedBytes) Object.assign(link, { receivedBytes, lastBytesMs: nowMs });
      const silentMs = Math.min(lateMs, nowMs - Math.max(link.lastProgressMs, link.lastBytesMs));
      // Any server answers a query that waits, so it does not matter who leads.
      if (oldest.kind !== "wait") this.#suspect(link, silentMs, nowMs);
      const limitMs = this.#timeout.hangUpMs(nowMs, link.inFlightBytes);
      if (silentMs < limitMs && lateMs < silencesPerAnswer * limitMs) continue;
      this.hindered("noReply", link.address, `no answer for ${Math.round(lateMs)} ms`);
      this.#timeout.hungUp();
      link.client.close(`no answer for ${Math.round(limitMs)} ms`);
    }
  }

  /** Notes why calls wait. */
  hindered(reason: WaitingReason, server: string, detail: string): void {
    this.#obstacle = { reason, server, detail };
  }

  /**
   * Tells the program about once a second why calls wait. `waitingSinceMs` is when the oldest one was made, `sinceMs` when
   * there was last an answer, if that is later.
   */
  notify(nowMs: number, waitingSinceMs: number, sinceMs: number): void {
    if (nowMs - Math.max(sinceMs, this.#noticedMs) < noticeMs) return;
    this.#noticedMs = nowMs;
    const asked = this.#current?.inFlight.oldest ?? null;
    if (this.#current !== null && asked !== null && nowMs - asked.dueMs >= noticeMs / 2) {
      this.hindered("noReply", this.#current.address, "");
    }
    notifyWaiting(this.#settings, { ...this.obstacle, attempts: this.#tries, sinceMs: nowMs - waitingSinceMs });
  }

  /** Closes everything. */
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
    // If it has answered meanwhile, what was sent since must not be lost.
    if (link !== this.#current || link.lastProgressMs !== lastProgressMs) return;
    if (status === null || status.leader === silent || isElsewhere(status, link)) {
      return this.#timeout.stillLed(silentMs, this.#settings.clock.monotonicMs());
    }
    const leader = [{ id: status.id, address }, ...status.peers].find(({ id }) => id === status.leader);
    if (leader === undefined) return;
    // Without sessions, a command that is sent again may be executed twice.
    if (!this.#settings.sessions) return this.leave(link, leader.address);
    this.#hint = leader.address;
    link.client.close(`${leader.id} leads`);
  }

  async #dial(address: string, isNamed: boolean): Promise<void> {
    const { clock, clusterName, token, connect, attemptTimeoutMs } = this.#settings;
    // After a failure, its reason tells more than the next attempt.
    if (this.#tries === 0) this.hindered("connecting", address, "");
    let link: Link | null = null;
    const startedMs = clock.monotonicMs();
    try {
      const connectOptions: Parameters<Connect>[1] = {
        timeoutMs: attemptTimeoutMs,
        signal: this.#closing.signal,
        onClosed: (reason) => {
          if (link !== null) this.#ended(link, reason);
        },
      };
      const client = connect === undefined
        ? await RpcClient.connect(this.#network, address, { clock, clusterName, token, ...connectOptions })
        : await connect(address, connectOptions);
      if (client.server?.clusterId === "") return this.#dialled(await this.#askWhyWaiting(address, client));
      const others = this.#servers.unverified(address, client.server?.addresses ?? []);
      if (others.length > 0 && connect === undefined) await this.#verify(address, client, others);
      this.#checkServer(address, client);
      if (isNamed || this.#lastingReason?.server === address) this.#lastingReason = null;
      link = {
        address,
        client,
        inFlight: new LinkedList(),
        inFlightCalls: 0,
        inFlightBytes: 0,
        isConfirmed: false,
        ...{ lastProgressMs: clock.monotonicMs(), lastBytesMs: clock.monotonicMs() },
        receivedBytes: client.receivedBytes ?? 0,
      };
    } catch (error) {
      this.#servers.failed(address, clock.monotonicMs() - startedMs);
      this.hindered("unreachable", address, messageOf(error));
      if (isNamed) {
        const detail = `the leader is at ${address}, which this client cannot reach: ${this.#obstacle.detail}`;
        this.#lastingReason = this.#obstacle = { reason: "unreachable", server: address, detail };
      }
    }
    this.#dialled(link);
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
   * Closes the connection to a server that is in no cluster yet. It could join any cluster while the connection is open, and the
   * client would not know which one issues its session.
   */
  async #askWhyWaiting(address: string, client: ServerConnection): Promise<null> {
    client.close("the server is in no cluster yet");
    const { attemptTimeoutMs: timeoutMs } = this.#settings;
    const options = { ...this.#settings, network: this.#network, signal: this.#closing.signal, timeoutMs };
    const detail = await askStatus(address, options).then(({ waiting }) => waiting, messageOf);
    this.#servers.reached(address);
    this.hindered("unavailable", address, detail || "this server is in no cluster yet");
    this.#lastingReason = this.#obstacle;
    return null;
  }

  /** Throws if another cluster has more of the given servers than this server's, or as many and was chosen before. */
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
      const found = `${address} is in cluster ${server.clusterId}, but ${
        rival.addresses.join(", ")
      } in ${rival.clusterId}`;
      if (rival.isLarger || rival.clusterId === chosen.clusterId) {
        client.close("the server is in another cluster");
        throw new Error(`${found}; check the data directory of ${address}`);
      }
      console.warn(`Balsa: ${found}. This client uses the first; give it the addresses of one cluster`);
    }
    chosen.clusterId = server.clusterId;
  }

  /** Checks a new connection. Throws if the server is in another cluster. */
  #checkServer(address: string, client: ServerConnection): void {
    const { server } = client;
    if (server !== undefined) {
      if (!this.#servers.isInCluster(address, server.clusterId, server.origin?.formerIds)) {
        client.close("the server is in another cluster");
        throw new Error(`${address} is in another cluster, ${server.clusterId}, than the one that this client uses`);
      }
      this.#servers.addMembers(server.clusterId, server.addresses);
      this.#refreshedMs = this.#settings.clock.monotonicMs();
    }
    this.#servers.reached(address);
  }

  #ended(link: Link, reason: string): void {
    this.#aside.delete(link);
    if (link !== this.#current) return;
    this.#current = null;
    if (this.#isClosed) return;
    this.hindered("unreachable", link.address, reason);
    this.#tryNext();
  }

  /** Tries the next server: at once within a round, after a pause at the end of one. */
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

/** Whether a status is of a server in another cluster than a connection's. */
function isElsewhere({ clusterId }: { readonly clusterId: string }, { client: { server } }: Link): boolean {
  return clusterId !== "" && clusterId !== server?.clusterId;
}
