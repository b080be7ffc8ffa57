/**
 * A client's connection to a Raft group for one purpose: decides which server to connect to, and when.
 *
 * The client does not know which server is the leader. A {@link Channel} follows the most
 * recent leader hint. A hint is the leader's address as reported by another server. If there is no hint, it tries the
 * servers in turn. One pass over the servers is a *round*. After each round without success the channel backs off
 * exponentially, to avoid flooding a struggling cluster. A connection to a server that is not the leader is *drained*
 * instead of being closed at once: it stays open until the requests sent on it have been answered.
 *
 * After a leader's crash, all clients search at once, and each TLS handshake costs a server milliseconds. So a search
 * opens only one connection to each server. A slow dial is not restarted: it continues while the next server is tried.
 * A drained connection is *parked* for the next round. The search ends when a server proves that it has a leader.
 *
 * Each server reports the member list in the handshake. Connections are long-lived, so the channel also refreshes that
 * list periodically.
 *
 * @module
 */
import { DeferredSends } from "./deferred_sends.ts";
import { LinkedList } from "../../../../common/collections/linked_list.ts";
import type { CborValue } from "../../../../common/encoding/cbor_value.ts";
import { listsAllMembers } from "../../../../wire/limits.ts";
import type { BodyWriter } from "../../../../wire/rpc.ts";
import type { LinkState } from "./link_state.ts";
import { Backoff, type Timer } from "../../../../common/ports/clock.ts";
import { messageOf } from "../../../../common/ports/file_system.ts";
import { networkWith } from "../../../../common/platform/tls_network.ts";
import { addressStaggerMs } from "../../../../common/platform/race.ts";
import { Connector, NotInClusterError } from "../servers/connector.ts";
import type { ClientSettings, ServerConnection } from "../contracts/options.ts";
import { emptyRead, readAnyReply, SilenceDetector } from "./silence.ts";
import { WaitReport } from "./wait_report.ts";
import { WrongAddresses } from "../servers/wrong_addresses.ts";
import type { Batch } from "../calls/calls.ts";
import { Homing } from "./homing.ts";
import { StaleReads } from "./stale_reads.ts";
import { type KnownMembers, ServerList } from "../servers/server_choice.ts";
import { membersRequest, readMemberList, statusRequest } from "../../../../server/status.ts";

/** The minimum and maximum backoff after a round, in milliseconds. */
export const minPauseMs = 10;
export const maxPauseMs = 500;

/** A new cluster forms within about a second. So the first rounds that find a node in no cluster have short pauses. */
const forming = { rounds: 40, pauseMs: 40 };

/** How long a dial to a non-voter holds up the search, in milliseconds. A nearby one answers within this time. */
const nonVoterStaggerMs = 50;

/** Interval, in milliseconds, at which the client refreshes the member list from a responsive server. */
const refreshMs = 5_000;

/** How many bytes all users together send to a server that may not lead. One batch can exceed this. */
const maxProbeBytes = 4096;

/** A dial in progress. */
interface Dial {
  readonly abort: AbortController;
  /** Whether to continue if another server answers first: the server is said to lead, or is already in the handshake. */
  mustFinish: boolean;
  /** Resolves when the dial has ended. */
  ended?: Promise<void>;
}

/**
 * Each purpose has its own connection, because a node stops reading from one with too many open requests or unread
 * replies. "urgent" carries small calls that must overtake others. Any node answers "polls", unlike "leaderPolls".
 */
export type Purpose = "calls" | "urgent" | "polls" | "leaderPolls";

/** A connection of a channel. */
export interface Link extends LinkState {
  readonly channel: Channel;
}

/** A client that sends on a {@link Channel}. */
export interface ChannelUser {
  /** Whether it has pending calls. The channel dials only while a user has. */
  readonly isWaiting: () => boolean;
  /** Called when a connection is ready. */
  readonly onReady: () => void;
  /** Called when the connection is lost, or when there is none and a dial has not succeeded after `tookMs`. */
  readonly onFailure: (tookMs: number) => void;
  /** Called if no node can answer at any of the client's addresses. */
  readonly onWrongAddresses: (reasons: string) => void;
}

/** What the channels to one Raft group share. */
export interface ChannelGroup {
  readonly members: KnownMembers;
  readonly channels: ReadonlyMap<Purpose, Channel>;
  /** The server at which the last search for the leader ended; null once a channel has left it. */
  leader: string | null;
  /** Returns a request as the group's servers expect it. */
  readonly wrap: (request: CborValue | BodyWriter) => CborValue | BodyWriter;
}

/** A connection to a group, opened and replaced as needed. */
export class Channel {
  readonly deferredSends: DeferredSends;
  readonly group: ChannelGroup;
  readonly purpose: Purpose;
  readonly users: Set<ChannelUser> = new Set();
  readonly silence: SilenceDetector;
  readonly homing: Homing;
  readonly staleReads: StaleReads<Link>;
  readonly waiting: WaitReport;
  readonly #settings: ClientSettings;
  readonly #servers: ServerList;
  readonly #wrong: WrongAddresses;
  /** Former connections that still have unanswered requests. */
  readonly #draining = new Set<Link>();
  #current: Link | null = null;
  #isClosed = false;
  readonly #connector: Connector;
  /** The dials in progress, by address. */
  readonly #dials = new Map<string, Dial>();
  /** Idle connections that the search for the leader may use again, by address. */
  readonly #parked = new Map<string, Link>();
  /**
   * How often each address was dialled since the last progress. A host name may resolve to several IP addresses. This
   * count selects the IP address to try first, so that successive dials rotate through them.
   */
  readonly #dialCounts = new Map<string, number>();
  /** No further server is tried until this timer fires: the channel is backing off, or waiting for a dial. */
  #pause: Timer | null = null;
  readonly #pauses: Backoff;
  /** The leader hint: the server to try next, if any. */
  #hint: string | null = null;
  #tries = 0;
  /** When the member list was last requested, in monotonic milliseconds. */
  #refreshedMs = 0;
  /** When {@link verify} last sent a request, in monotonic milliseconds. */
  #verifiedMs = -Infinity;
  /** See {@link defers}. */
  #hasDeferred = false;

  constructor(group: ChannelGroup, purpose: Purpose, settings: ClientSettings) {
    const { members } = group;
    const { given: addresses, home } = members;
    const { random, clock } = settings;
    this.#settings = settings;
    const network = networkWith(settings.tls, settings.network);
    this.group = group;
    this.purpose = purpose;
    // The other channels only repeat or accompany calls, so their reports would be duplicates.
    this.waiting = new WaitReport(addresses[0] ?? "", purpose === "calls" || purpose === "polls" ? settings : {});
    this.#pauses = new Backoff(minPauseMs, maxPauseMs, random);
    // Clients should not all start with the same server, nor suspect it at the same time.
    const jitter = random.next();
    const first = home[Math.floor(jitter * home.length)] ?? "";
    this.#servers = new ServerList(members, addresses.indexOf(first));
    this.#wrong = new WrongAddresses(addresses);
    this.#connector = new Connector(settings, network, this.#servers);
    this.deferredSends = new DeferredSends(this.#settings.clock);
    this.silence = new SilenceDetector(this, { ...settings, network }, this.#servers, jitter);
    this.homing = new Homing(group, settings, this.#servers, this.#connector);
    this.staleReads = new StaleReads({
      members,
      clock,
      homing: this.homing,
      newLink: (address, client) => newLink(this, address, client, clock.monotonicMs()),
      onReady: () => this.users.forEach((user) => user.onReady()),
    });
  }

  /** The connection to send on; null if there is none. */
  get current(): Link | null {
    return this.#current;
  }

  /** The number of servers tried since the last progress. */
  get tries(): number {
    return this.#tries;
  }

  /** The current connection and all other connections that may have unanswered calls. */
  get links(): readonly Link[] {
    const current = this.#current === null ? [] : [this.#current];
    return this.#draining.size === 0 ? current : [...current, ...this.#draining];
  }

  /** Tries the next server, unless a connection is open or it is too early. */
  want(): void {
    if (this.#isClosed || this.#current !== null || this.#pause !== null) return;
    const calls = this.group.channels.get("calls");
    if (this.purpose === "leaderPolls" && this.#hint === null && calls !== undefined && calls.#isSearching) {
      return void this.#wantAfter(minPauseMs);
    }
    const { members: { isComplete, given }, leader } = this.group;
    // Servers may reach each other at other addresses than clients use.
    const hint = isComplete && !given.includes(this.#hint ?? "") ? null : this.#hint;
    this.#hint = null;
    const isLeaderUsable = leader !== null && this.#prefersLeader && !this.#dials.has(leader);
    const address = hint ?? (isLeaderUsable ? leader : this.#nextServer());
    const parked = this.#parked.get(address);
    this.#parked.delete(address);
    if (parked?.client.isOpen && this.#connector.isInCluster(address, parked.client)) return this.#use(parked);
    parked?.client.close("the server is in another cluster");
    if (this.#dials.has(address)) return void this.#wantAfter(addressStaggerMs);
    const dial: Dial = { abort: new AbortController(), mustFinish: hint !== null };
    dial.ended = this.#dial(address, hint !== null, dial);
    this.#dials.set(address, dial);
  }

  /**
   * Records a reply that the server could only send while in contact with a leader. `tookMs` is the latency of the
   * request, or 0 if the server was not expected to answer immediately.
   */
  confirm(link: Link, nowMs: number, tookMs: number): void {
    const { server } = link.client;
    // Use the member list from the handshake only if the handshake was recent. Otherwise a periodic refresh may have
    // fetched a newer list.
    const isFresh = !link.isConfirmed && nowMs - link.openedMs < refreshMs;
    // A non-voter that the handshake leaves out must not be taken for a former member.
    if (isFresh && listsAllMembers(server) && !this.group.members.isComplete) {
      this.#servers.setMembers(server.clusterId, server.addresses);
    }
    if (!link.isConfirmed) this.#servers.settle(server.clusterId);
    link.isConfirmed = true;
    link.lastProgressMs = nowMs;
    if (link !== this.#current) return;
    if (this.purpose !== "polls") this.group.leader = link.address;
    this.silence.answered(link.address, tookMs, nowMs);
    this.#tries = 0;
    if (this.#dialCounts.size > 0) this.#dialCounts.clear();
    if (this.#dials.size + this.#parked.size > 0) this.#endSearch("the client has found another server");
    this.waiting.clearLasting();
    this.#pauses.reset();
    this.#servers.found();
  }

  /** Records that a batch was answered. Moves stale reads off a stuck server, and polls back to the client's home. */
  served(link: Link, batch: Batch, nowMs: number): void {
    this.group.channels.get("calls")?.staleReads.answered(link, batch, nowMs);
    if (this.purpose === "polls") return this.#polled(link, batch, nowMs);
    if (batch.kind !== "stale") return;
    this.homing.afterStaleRead(link, nowMs, (other) => {
      if (link === this.staleReads.link) this.staleReads.leave();
      else this.leave(link, other);
    });
  }

  #polled(link: Link, batch: Batch, nowMs: number): void {
    const { members } = this.group;
    if (members.isHomeEverywhere) return;
    const moveTo = (address: string): void => {
      if (link !== this.#current) return;
      this.#hint = address;
      link.client.close(`the client has switched to ${address}`);
    };
    if (members.isHome(link.address)) return this.homing.afterPoll(link, nowMs - batch.sentAtMs, nowMs, moveTo);
    this.homing.tryHome(nowMs, "current", (address, client) => {
      client.close("the probe has ended");
      if (client.server.nodeId !== link.client.server.nodeId) moveTo(address);
    });
  }

  /** Checks whether a server is late with its answers. */
  check(nowMs: number): void {
    this.silence.check(nowMs);
    this.staleReads.check(nowMs);
  }

  /** Records any reply, and refreshes the member list when that is due. */
  answered(link: Link, nowMs: number): void {
    // Any further bytes belong to the next reply. If the silence check sees a higher count, it knows that the server is
    // still sending.
    link.progressBytes = link.client.progressBytes;
    if (nowMs - this.#refreshedMs < refreshMs || this.group.members.isComplete) return;
    this.#refreshedMs = nowMs;
    this.#refreshMembers(link);
  }

  #refreshMembers(link: Link): void {
    const { address, client, needsWholeStatus } = link;
    client.call(needsWholeStatus ? statusRequest : membersRequest, (outcome) => {
      if (outcome.kind !== "reply") return;
      if (outcome.body.kind !== "done" && !needsWholeStatus) {
        link.needsWholeStatus = true;
        return this.#refreshMembers(link);
      }
      // A server that is waiting to join may have an outdated member list.
      if (outcome.body.kind !== "done" || outcome.body.done.state !== "running") return;
      const { clusterId, peers, isNonVoter, connections } = outcome.body.done;
      if (link === this.#current) this.silence.crowding.clients = connections;
      this.#servers.setMembers(clusterId, [address, ...peers.map((peer) => peer.address)]);
      const members = [{ address, isNonVoter }, ...peers];
      this.group.members.nonVoters = members.filter((member) => member.isNonVoter).map((member) => member.address);
    }, readMemberList);
  }

  /**
   * Stops using a server that is not the leader or cannot serve calls. The server at `hint`, if given, is tried next.
   * The server refuses each outstanding request separately, so this method may be called repeatedly for one connection.
   * Only the first call has an effect.
   */
  leave(link: Link, hint: string | null): void {
    if (link !== this.#current) return;
    this.#current = null;
    if (this.#prefersLeader && this.group.leader === link.address) this.group.leader = null;
    if (link.inFlight.oldest !== null) this.#draining.add(link);
    else this.#park(link);
    if (hint !== null && hint !== link.address) this.#hint = hint;
    this.#tryNext();
  }

  /** Leaves a server if it turns out to be cut off from its leader. Its refusals may then be out of date. */
  verify(link: Link): void {
    const nowMs = this.#settings.clock.monotonicMs();
    if (nowMs - this.#verifiedMs < maxPauseMs) return;
    this.#verifiedMs = nowMs;
    link.client.call(this.group.wrap(emptyRead), (outcome) => {
      if (outcome.kind === "reply" && ["notLeader", "unavailable"].includes(outcome.body.kind)) this.leave(link, null);
    }, readAnyReply);
  }

  /** Whether a server that may not lead has enough requests for now. If so, its next reply notifies all users. */
  defers(link: Link): boolean {
    if (link.isServing || link.inFlightBytes < maxProbeBytes || link.inFlight.oldest?.kind === "stale") return false;
    this.#hasDeferred = true;
    return true;
  }

  /** Called when a request was answered or lost. Parks a draining connection after its last request. */
  settled(link: Link): void {
    if (link.inFlight.oldest === null && this.#draining.delete(link)) this.#park(link);
    if (!this.#hasDeferred) return;
    this.#hasDeferred = false;
    for (const user of this.users) user.onReady();
  }

  /** Leaves the silent member `nodeId`, if it is the current server, now that there is another leader. */
  replace(nodeId: string, leader: { readonly id: string; readonly address: string }): void {
    const link = this.#current;
    if (link?.client.server.nodeId !== nodeId) return;
    // When a connection closes, the client retries the commands that were in flight on it. Without sessions, those
    // commands could then be executed twice. So a client without sessions lets the connection drain.
    if (!this.#settings.sessions && this.purpose !== "polls") return this.leave(link, leader.address);
    if (this.#prefersLeader) this.#hint = leader.address;
    link.client.close(`${leader.id} leads`);
  }

  /** Closes all connections and stops dialling. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelPause();
    this.#endSearch("the client was closed");
    const probe = this.homing.close();
    this.staleReads.leave();
    // A socket writes in a microtask, and closing it before then would drop the last requests.
    await Promise.resolve();
    for (const link of this.links) link.client.close("the client was closed");
    for (const user of this.users) user.onFailure(0);
    await Promise.all([...[...this.#dials.values()].map(({ ended }) => ended), this.silence.close(), probe]);
  }

  /** The leader has each change first. But polls stay at home, or spread over all servers unless shards do that. */
  get #prefersLeader(): boolean {
    if (this.purpose !== "polls") return true;
    return this.group.members.isComplete && !this.group.members.isEmbedded;
  }

  get #isWanted(): boolean {
    for (const user of this.users) if (user.isWaiting()) return true;
    return false;
  }

  /** Whether the channel is between two servers, or awaits the reply that shows whether its server has a leader. */
  get #isSearching(): boolean {
    if (this.group.leader !== null || !this.#isWanted) return false;
    return this.#current === null || (this.#current.inFlight.oldest?.kind ?? "stale") !== "stale";
  }

  /** Returns the next server of the round, preferring one that is not being dialled. */
  #nextServer(): string {
    let address = this.#servers.next();
    for (let left = this.#dials.size; left > 0 && this.#dials.has(address); left--) address = this.#servers.next();
    return address;
  }

  async #dial(address: string, isHint: boolean, dial: Dial): Promise<void> {
    const { signal } = dial.abort;
    const { clock, attemptTimeoutMs } = this.#settings;
    // Report "connecting" only for the first attempt. On later attempts, the reason for the last failure is more
    // informative.
    if (this.#tries === 0 && this.#dials.size === 0) this.waiting.set("connecting", address, "");
    const startedMs = clock.monotonicMs();
    const firstIp = this.#dialCounts.get(address) ?? 0;
    this.#dialCounts.set(address, firstIp + 1);
    // Another server is of little use if this one is known to lead, or if it is already busy with the handshake.
    // But the search does not wait for a non-voter: many may be frozen, and none of them leads.
    const isAwaited = isHint || !this.group.members.nonVoters.includes(address);
    const staggerMs = isAwaited ? addressStaggerMs : nonVoterStaggerMs;
    let pause = this.#wantAfter(isHint ? attemptTimeoutMs : Math.min(staggerMs, attemptTimeoutMs));
    const onReached = (): void => {
      dial.mustFinish = true;
      if (this.#current === null && isAwaited) pause = this.#wantAfter(attemptTimeoutMs);
    };
    const fail = (problem: string): void =>
      this.#unreachable(address, isHint, clock.monotonicMs() - startedMs, problem);
    const overdue = clock.after(
      attemptTimeoutMs,
      () => fail(`Cannot connect to ${address}: no answer within ${attemptTimeoutMs} ms`),
    );
    let link: Link | null = null;
    const onClosed = (reason: string): void => {
      if (link !== null) this.#onClosed(link, reason);
    };
    const client = await this.#connector.open(address, { firstIp, signal, onReached, onClosed }).catch((error) => {
      if (signal.aborted) return;
      if (error instanceof NotInClusterError) return this.#notInCluster(address, error);
      fail(messageOf(error));
      this.#checkAddresses(address, error);
    });
    overdue.cancel();
    this.#dials.delete(address);
    if (signal.aborted) return client?.close(messageOf(signal.reason));
    if (client?.isOpen) {
      link = newLink(this, address, client, clock.monotonicMs());
      return this.#opened(link, isHint, link.openedMs - startedMs);
    }
    const searchAwaitsThisDial = this.#pause === pause || this.#dials.size === 0;
    if (this.#current === null && searchAwaitsThisDial) this.#tryNext();
  }

  /** Handles a server that answers, but is in no cluster yet. */
  #notInCluster(address: string, { message }: NotInClusterError): void {
    this.#reached(address);
    const isEarly = this.#tries < forming.rounds * this.#servers.roundSize;
    if (isEarly && this.#pauses.fullMs > forming.pauseMs) this.#pauses.reset();
    this.waiting.setLasting("unavailable", address, message);
    this.#failed(address, 0);
  }

  /** After a failed dial, notifies the users if no node can answer at any of the client's addresses. */
  #checkAddresses(address: string, error: unknown): void {
    const reasons = this.#wrong.failed(address, error);
    // Once the client has reached its cluster, this is an outage like any other: a proxy may answer for a stopped node.
    if (reasons === null || this.group.members.clusterId !== "") return;
    for (const user of this.users) user.onWrongAddresses(reasons);
  }

  #reached(address: string): void {
    this.#servers.reached(address);
    this.#wrong.connected(address);
  }

  #unreachable(address: string, isHint: boolean, tookMs: number, problem: string): void {
    this.#servers.failed(address, tookMs);
    this.waiting.set("unreachable", address, problem);
    this.#failed(address, tookMs);
    if (!isHint) return;
    const detail = `the leader is at ${address}, which this client cannot reach: ${problem}`;
    this.waiting.setLasting("unreachable", address, detail);
  }

  #failed(address: string, tookMs: number): void {
    if (this.group.leader === address) this.group.leader = null;
    if (this.#current !== null) return;
    for (const user of this.users) user.onFailure(tookMs);
  }

  #opened(link: Link, isHint: boolean, tookMs: number): void {
    const { address, openedMs } = link;
    this.#reached(address);
    this.#refreshedMs = openedMs;
    // A server that was slow in the handshake will be slow to answer. Asking others about it would add more handshakes.
    this.silence.timeout.recordFalseAlarm(tookMs, openedMs);
    this.waiting.clearLasting(isHint ? undefined : address);
    if (this.#current !== null) {
      this.#parked.get(address)?.client.close("the client has a newer connection");
      return void this.#parked.set(address, link);
    }
    // Slower dials are aborted here, but not when a parked connection is reused. Reuse is instant, so a dial to a
    // distant server would be aborted in every round.
    for (const { abort, mustFinish } of this.#dials.values()) {
      if (!mustFinish) abort.abort(new Error("another server was faster"));
    }
    this.#use(link);
  }

  #use(link: Link): void {
    this.#cancelPause();
    this.#current = link;
    for (const user of this.users) user.onReady();
  }

  /** Keeps a drained connection for the next round if that is of use, and closes it otherwise. */
  #park(link: Link): void {
    const { address, client } = link;
    // An address that is not a member's own may stand for several servers, so the next dial may reach another one.
    const isMember = this.group.members.isComplete || client.server.addresses.includes(address);
    const isOfUse = isMember && !this.#current?.isConfirmed;
    if (!isOfUse || this.#parked.has(address) || this.#isClosed) {
      return client.close("the client has switched to another server");
    }
    link.isConfirmed = false;
    link.isServing = false;
    this.#parked.set(address, link);
  }

  /** Aborts the dials, and closes the parked connections. */
  #endSearch(reason: string): void {
    for (const { abort } of this.#dials.values()) abort.abort(new Error(reason));
    for (const { client } of this.#parked.values()) client.close(reason);
    this.#parked.clear();
  }

  #onClosed(link: Link, reason: string): void {
    this.#draining.delete(link);
    if (this.#parked.get(link.address) === link) this.#parked.delete(link.address);
    if (link !== this.#current) return;
    this.#current = null;
    if (this.#isClosed) return;
    this.waiting.set("unreachable", link.address, reason);
    // The connection may only have been reset, so its server gets one more dial. But by the time an idle client dials,
    // the server may have restarted, and then holds requests until it has a leader.
    const mayStillLead = link.isConfirmed && this.group.leader === link.address &&
      this.group.channels.values().some((channel) => channel.#isWanted);
    this.#failed(link.address, 0);
    if (mayStillLead) this.group.leader = link.address;
    this.#tryNext();
  }

  /** Tries the next server. Within a round, it does so immediately. At the end of a round, it backs off first. */
  #tryNext(): void {
    if (this.#isClosed) return;
    this.#tries++;
    this.#cancelPause();
    if (this.#tries % this.#servers.roundSize === 0) this.#wantAfter(this.#pauses.next());
    else if (this.#isWanted) this.want();
  }

  /** Tries no further server for `delayMs`. */
  #wantAfter(delayMs: number): Timer {
    this.#pause?.cancel();
    this.#pause = this.#settings.clock.after(delayMs, () => {
      this.#pause = null;
      if (this.#isWanted) this.want();
    });
    return this.#pause;
  }

  #cancelPause(): void {
    this.#pause?.cancel();
    this.#pause = null;
  }
}

function newLink(channel: Channel, address: string, client: ServerConnection, openedMs: number): Link {
  return {
    channel,
    address,
    client,
    openedMs,
    inFlight: new LinkedList(),
    inFlightBytes: 0,
    isConfirmed: false,
    isServing: false,
    needsWholeStatus: false,
    lastProgressMs: openedMs,
    lastBytesMs: openedMs,
    progressBytes: client.progressBytes,
  };
}
