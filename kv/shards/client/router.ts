/**
 * Routes calls for a shard to the leader of the group that serves it.
 *
 * Each shard has its own client. That client connects through the router instead of opening its own connection, so all
 * shards share one connection to each server. If a group does not serve the shard, the client disconnects and
 * reconnects. The router then directs the client to the shard's owner in the newest configuration, and the client
 * retries its calls with the same session and serial numbers. An owner that has not begun to fetch the shard names the
 * former owner, which still serves it.
 *
 * @module
 */
import { ClerkError } from "../../client/errors.ts";
import type { CallOptions } from "../../client/options.ts";
import { poll } from "../../client/shared_time.ts";
import type { Connections, SharedConnection } from "../connections.ts";
import type { ConfigurationReader } from "../controller/configurations.ts";
import { clusterNameOf, type GroupId, isGivenUp, noGroup, type ShardConfiguration } from "../config.ts";
import { forShard } from "../protocol.ts";
import { continues, supersedes } from "../store_identity.ts";
import { CborError, type CborValue } from "../../../raft/encoding/cbor.ts";
import { ShapeError } from "../../../raft/encoding/fields.ts";
import type { Clock, Random } from "../../../raft/ports/clock.ts";
import { addressStaggerMs, race } from "../../../raft/ports/race.ts";
import { type Connect, noticeMs, type ServerConnection } from "../../../raft/service/client/options.ts";
import type { Reply } from "../../../raft/service/replies.ts";
import { type BodyReader, type BodyWriter, readAnyBody } from "../../../raft/wire/rpc.ts";
import type { RpcOutcome } from "../../../raft/wire/rpc_client.ts";

interface ShardRouterOptions {
  /** Reads configurations from the controller. */
  readonly configurations: ConfigurationReader;
  readonly clock: Clock;
  readonly random: Random;
  /**
   * Timeout for reading the newest configuration, in milliseconds. After a timeout, calls use the cached configuration.
   */
  readonly refreshTimeoutMs: number;
  /** Called about once a second while the controller has no configuration, with a human-readable reason. */
  readonly onEmpty: (reason: string, waitedMs: number) => void;
  /**
   * Called when the controller turns out to belong to a different store, unless that store was restored from a backup
   * of the previous one.
   */
  readonly onOtherStore: () => void;
}

/** Minimum time between two reads of the newest configuration, in milliseconds. */
const refreshPauseMs = 20;

/**
 * How long a hint at a group that has refused the shard is ignored, in milliseconds. The new owner names the former one
 * until the first chunk has arrived, and each detour would double the client's backoff.
 */
const staleHintMs = 1_000;

/** Tracks which group owns each shard, and connects the shard's client to that group. */
export class ShardRouter {
  readonly #options: ShardRouterOptions;
  #configuration: ShardConfiguration | null = null;
  /**
   * Whether the cached configuration is up to date. The value is "suspect" if a newer configuration may exist, and
   * "stale" if a newer configuration certainly exists.
   */
  #freshness: "fresh" | "suspect" | "stale" = "stale";
  #refreshing: Promise<void> | null = null;
  #refreshedMs = -Infinity;
  /** When `onEmpty` was last called. */
  #noticedMs = -Infinity;
  /**
   * The probable leader of each group: the server that last acted as leader, or that another server named as leader.
   */
  readonly #leaders = new Map<GroupId, string>();
  /**
   * For each group, the number of connection attempts made while its leader was unknown. The count selects the next
   * server in round-robin order.
   */
  readonly #turns = new Map<GroupId, number>();
  /** For each shard, the group that last answered one of its calls. */
  readonly #answering: GroupId[] = [];
  /** For each shard that is about to move, the former owner that the new owner has named. */
  readonly #formerOwners = new Map<number, GroupId>();
  /** For each shard, the group that last refused it without a hint, and until when hints at that group are ignored. */
  readonly #refusals = new Map<number, { readonly group: GroupId; readonly untilMs: number }>();

  constructor(options: ShardRouterOptions) {
    this.#options = options;
  }

  /** The newest known configuration; null before the first read. */
  get configuration(): ShardConfiguration | null {
    return this.#configuration;
  }

  /** Reads the newest configuration. If the controller has no configuration yet, waits for the first one. */
  async latest(options: CallOptions): Promise<ShardConfiguration> {
    const attempt = "find out which groups own the shards";
    const reason = "the controller has no configuration yet; add a group with: balsa shards join GROUP ADDRESSES";
    const { clock, onEmpty } = this.#options;
    return await poll(this.#options, { ...options, attempt, timeoutReason: reason }, async (limits) => {
      const found = await this.#read(limits);
      if (found !== null) return found;
      const nowMs = clock.monotonicMs();
      if (nowMs - Math.max(limits.sinceMs, this.#noticedMs) >= noticeMs) {
        this.#noticedMs = nowMs;
        onEmpty(reason, nowMs - limits.sinceMs);
      }
      return undefined;
    });
  }

  /** Returns the group that last answered a call for a shard. It may differ from the owner during a move. */
  lastGroupOf(shard: number): GroupId {
    return this.#answering[shard] ?? this.#groupOf(shard);
  }

  /** Returns the group that most likely serves a shard. */
  #groupOf(shard: number): GroupId {
    const configuration = this.#configuration;
    if (configuration === null) return noGroup;
    const former = this.#formerOwners.get(shard) ?? noGroup;
    const isUsable = Object.hasOwn(configuration.known, former) && !isGivenUp(configuration, former);
    return isUsable ? former : configuration.shards[shard] ?? noGroup;
  }

  /**
   * Returns the `connect` function for a shard's client. The function takes its connections from the pool
   * `connections`. It uses the requested address if that server belongs to the shard's owner. Otherwise it chooses one
   * of the owner's servers.
   */
  connector(shard: number, connections: Connections): Connect {
    return async (address, { onClosed }) => {
      await this.#refreshIfSuspect();
      const group = this.#groupOf(shard);
      const servers = this.#configuration?.known[group]?.servers ?? [];
      if (servers.length === 0) {
        this.#freshness = "stale";
        throw new Error(`no group has shard ${shard}`);
      }
      const first = servers.includes(address) ? address : this.#leaders.get(group) ?? this.#nextInTurn(group, servers);
      const shared = await this.#open(shard, group, [first, ...servers.filter((one) => one !== first)], connections);
      const target = shared.address;
      return new ShardConnection(shard, { server: target, servers }, shared, this.#options.clock, {
        onReply: (reply) => {
          this.#observeOwner(shard, group, reply);
          this.#observeReply(group, servers, target, reply);
        },
        onLost: () => this.#failed(shard, group, target),
        onClosed,
      });
    };
  }

  /**
   * Connects to the first of a group's `servers`. While no server has answered or refused, the next one is tried too.
   * The pool keeps all connections, and dials each server only once.
   */
  async #open(shard: number, group: GroupId, servers: readonly string[], pool: Connections): Promise<SharedConnection> {
    const clusterId = this.#configuration?.known[group]?.clusterId;
    const attempts = servers.map((address) => () =>
      pool.open({ address, clusterName: clusterNameOf(group), clusterId }).catch((error: Error) => {
        this.#failed(shard, group, address);
        return error;
      })
    );
    const options = { clock: this.#options.clock, staggerMs: addressStaggerMs, signal: undefined };
    const [first] = await race(attempts, { ...options, wins: () => true, discard() {} });
    if (first === undefined || first instanceof Error) throw first;
    return first;
  }

  /** Follows a hint at a shard's former owner, and forgets that group once it no longer serves the shard. */
  #observeOwner(shard: number, group: GroupId, reply: Reply<unknown>): void {
    if (reply.kind === "done") return void (this.#answering[shard] = group);
    if (reply.kind === "notLeader" && reply.leader !== null) return;
    this.#formerOwners.delete(shard);
    if (reply.kind !== "elsewhere") return;
    const nowMs = this.#options.clock.monotonicMs();
    if (reply.group === undefined) return void this.#refusals.set(shard, { group, untilMs: nowMs + staleHintMs });
    const refusal = this.#refusals.get(shard);
    if (refusal?.group !== reply.group || refusal.untilMs <= nowMs) this.#formerOwners.set(shard, reply.group);
  }

  /** Updates the known leader and the freshness of the configuration from a reply. */
  #observeReply(group: GroupId, servers: readonly string[], server: string, reply: Reply<unknown>): void {
    if (reply.kind === "elsewhere") {
      const isNewer = reply.number > (this.#configuration?.number ?? 0);
      this.#suspect(isNewer ? "stale" : "suspect");
    } else if (reply.kind === "notLeader") {
      if (this.#leaders.get(group) === server) this.#leaders.delete(group);
      // Use the leader's address only if the configuration lists it, because servers may reach each other at different
      // addresses than clients use.
      if (reply.address !== null && servers.includes(reply.address)) this.#leaders.set(group, reply.address);
      else if (reply.leader === null) this.#suspect("suspect");
    } else this.#leaders.set(group, server);
  }

  /** Records that a server is unreachable: it may be down, or its group may have left the store. */
  #failed(shard: number, group: GroupId, server: string): void {
    this.#formerOwners.delete(shard);
    if (this.#leaders.get(group) === server) this.#leaders.delete(group);
    this.#suspect("suspect");
  }

  #suspect(suspicion: "suspect" | "stale"): void {
    if (this.#freshness !== "stale") this.#freshness = suspicion;
  }

  #nextInTurn(group: GroupId, servers: readonly string[]): string {
    const turn = this.#turns.get(group) ?? 0;
    this.#turns.set(group, turn + 1);
    return servers[turn % servers.length] ?? "";
  }

  /**
   * Refreshes the configuration if it may be out of date. Waits for the refresh only if it is certainly out of date.
   */
  async #refreshIfSuspect(): Promise<void> {
    const { clock } = this.#options;
    if (this.#freshness === "fresh" || clock.monotonicMs() < this.#refreshedMs + refreshPauseMs) return;
    this.#refreshing ??= this.#refresh().finally(() => this.#refreshing = null);
    // Do not wait on a mere suspicion: calls to unchanged groups must keep working while the controller is down.
    if (this.#freshness === "stale") await this.#refreshing;
  }

  async #refresh(): Promise<void> {
    const { clock, refreshTimeoutMs } = this.#options;
    try {
      await this.#read({ timeoutMs: refreshTimeoutMs });
    } catch (error) {
      // Keep using the cached configuration. If it is wrong, the next attempt triggers another refresh.
      if (!(error instanceof ClerkError || error instanceof ShapeError || error instanceof CborError)) throw error;
    } finally {
      this.#refreshedMs = clock.monotonicMs();
    }
  }

  /** Reads and caches the newest configuration. */
  async #read(options: CallOptions): Promise<ShardConfiguration | null> {
    const { configurations } = this.#options;
    const found = await configurations.latest(options);
    if (found === null) return null;
    const { number = 0, store = found.store } = this.#configuration ?? {};
    // This client may already use a store that was restored from a backup. If the controller of the original store
    // comes back at the same addresses, ignore it.
    if (supersedes(store, found.store)) return this.#configuration;
    const isOlder = found.store === store && found.number < number;
    // A restored controller may have an older configuration than this client, until it has recovered the newer ones
    // from its groups. Keep the cached configuration during that recovery. If the controller is still behind
    // afterwards, the newer configurations are gone for good, so adopt the controller's configuration.
    if (!isOlder || !await configurations.isAsking(options)) this.#configuration = found;
    this.#freshness = "fresh";
    if (found.store !== store) {
      this.#leaders.clear();
      this.#formerOwners.clear();
      if (!continues(found.store, store)) this.#options.onOtherStore();
    }
    return found;
  }
}

/** The callbacks of a {@link ShardConnection}. */
interface ShardConnectionEvents {
  /** Called with each reply. */
  readonly onReply: (reply: Reply<unknown>) => void;
  /** Called when the shared connection has closed. */
  readonly onLost: () => void;
  /** Called when this connection has closed, after the outcomes of all calls have been delivered. */
  readonly onClosed: (reason: string) => void;
}

/** A logical connection for one shard, on top of a shared connection. */
class ShardConnection implements ServerConnection {
  readonly group: ServerConnection["group"];
  readonly #shard: number;
  readonly #shared: SharedConnection;
  readonly #clock: Clock;
  readonly #events: ShardConnectionEvents;
  /** Calls in flight: maps each callback to the function that cancels the call. */
  readonly #calls = new Map<(outcome: RpcOutcome<never>) => void, () => void>();
  readonly #onSharedClosed = (reason: string): void => {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#shared.onClosed.delete(this.#onSharedClosed);
    this.#events.onLost();
    this.#events.onClosed(reason);
  };
  #isOpen = true;
  /** When the connection last went from idle to having a call in flight. */
  #waitingSinceMs = 0;

  constructor(
    shard: number,
    group: ServerConnection["group"],
    shared: SharedConnection,
    clock: Clock,
    events: ShardConnectionEvents,
  ) {
    this.group = group;
    this.#shard = shard;
    this.#shared = shared;
    this.#clock = clock;
    this.#events = events;
    shared.onClosed.add(this.#onSharedClosed);
  }

  get isOpen(): boolean {
    return this.#isOpen && this.#shared.client.isOpen;
  }

  get version(): number {
    return this.#shared.client.version;
  }

  get pendingCalls(): number {
    return this.#shared.client.pendingCalls;
  }

  call<Body = CborValue>(
    body: CborValue | BodyWriter,
    callback: (outcome: RpcOutcome<Body>) => void,
    readBody: BodyReader<Body> = readAnyBody as BodyReader<Body>,
  ): () => void {
    if (this.#calls.size === 0) this.#waitingSinceMs = this.#clock.monotonicMs();
    const cancel = this.#shared.client.call<Body>(forShard(this.#shard, body), (outcome) => {
      this.#calls.delete(callback);
      if (outcome.kind === "reply") {
        this.#shared.lastHeardMs = this.#clock.monotonicMs();
        // The cast is safe, because every caller passes a `readBody` that returns a `Reply`.
        this.#events.onReply(outcome.body as Reply<unknown>);
      }
      callback(outcome);
    }, readBody);
    this.#calls.set(callback, cancel);
    return () => {
      cancel();
      this.#calls.delete(callback);
    };
  }

  /**
   * Closes this logical connection. If nothing has arrived on the shared connection while this shard's calls were
   * waiting, the server is probably unreachable, so the shared connection is closed too.
   */
  close(reason = "closed by the client"): void {
    if (!this.#isOpen) return;
    const isSilent = this.#calls.size > 0 && this.#shared.lastHeardMs < this.#waitingSinceMs;
    if (isSilent) return this.#shared.client.close(reason);
    // Mark it closed first, so that the callbacks cannot send new calls on it.
    this.#isOpen = false;
    this.#shared.onClosed.delete(this.#onSharedClosed);
    for (const [callback, cancel] of [...this.#calls]) {
      cancel();
      callback({ kind: "lost", reason });
    }
    this.#calls.clear();
    this.#events.onClosed(reason);
  }
}
