/**
 * Maps each shard to the link of the group that serves it.
 *
 * That is usually the owner in the newest configuration. But the former owner serves a shard until the new one begins
 * to fetch it. The new owner names the former one in its refusal. If it is down, the router asks the other groups.
 *
 * @module
 */
import { ClerkError } from "../../client/errors.ts";
import type { CallOptions, InternalCallOptions } from "../../client/options.ts";
import type { Lifetime } from "../../client/lifetime.ts";
import { poll } from "../../client/shared_time.ts";
import { Connections, expectCluster } from "../connections.ts";
import type { ConfigurationReader } from "../controller/configuration_reader.ts";
import { clusterNameOf, type GroupId, isGivenUp, noGroup, type ShardConfiguration } from "../config.ts";
import { askStatus } from "../reports.ts";
import { forShard } from "../protocol.ts";
import { replacementOf, supersedes } from "../store_identity.ts";
import { CborError } from "../../../raft/common/encoding/cbor.ts";
import { ShapeError } from "../../../raft/common/encoding/fields.ts";
import { Backoff } from "../../../raft/common/ports/clock.ts";
import { GroupLink } from "../../../raft/rsm/service/client/channels/channel.ts";
import { type ClientSettings, type Connect, noticeMs } from "../../../raft/rsm/service/client/contracts/options.ts";
import { KnownMembers } from "../../../raft/rsm/service/client/servers/server_choice.ts";
import type { Refusal } from "../../../raft/wire/reply.ts";
import { RpcClient } from "../../../raft/wire/rpc_client.ts";

interface ShardRouterOptions {
  /** Reads configurations from the controller. */
  readonly configurations: ConfigurationReader;
  /** The addresses of the controller. */
  readonly controllers: readonly string[];
  /** The addresses of the node that the client lives in. */
  readonly ownAddresses?: readonly string[] | undefined;
  readonly settings: ClientSettings;
  readonly lifetime: Lifetime;
  /** Called about once a second while the controller has no configuration, with a human-readable reason. */
  readonly onEmpty: (reason: string, waitedMs: number) => void;
}

/** Minimum time between two reads of the newest configuration, in milliseconds. */
const refreshPauseMs = 20;

/**
 * How long a hint at a group that has refused the shard is ignored, in milliseconds. The new owner names the former one
 * until the first chunk has arrived, and each detour would double the client's backoff.
 */
const staleHintMs = 1_000;

/** A group counts as down after failing for this many milliseconds, which is longer than most elections. */
const downMs = 500;

/** The range of the pause between two surveys for the shards of a group that is down, in milliseconds. */
const minSurveyPauseMs = 1_000;
const maxSurveyPauseMs = 30_000;

/** How long a former owner is asked for a shard's history, in milliseconds. It keeps that for about half as long. */
const formerHistoryMs = 120_000;

/** A period in which a group has not answered. Times are in monotonic milliseconds. */
interface Outage {
  readonly sinceMs: number;
  /** When the other groups are next asked which of its shards they still serve. */
  surveyDueMs: number;
  readonly surveyPauses: Backoff;
  /** Called when the shards that wait for the group may have another one. */
  readonly listeners: Set<() => void>;
}

/** Tracks which group serves each shard. */
export class ShardRouter {
  readonly settings: ClientSettings;
  readonly #options: ShardRouterOptions;
  #configuration: ShardConfiguration | null = null;
  /**
   * Whether the cached configuration is up to date. The value is "suspect" if a newer configuration may exist, and
   * "stale" if a newer configuration certainly exists.
   */
  #freshness: "fresh" | "suspect" | "stale" = "stale";
  #replacement: string | null = null;
  #refreshing: Promise<void> | null = null;
  #refreshedMs = -Infinity;
  /** When `onEmpty` was last called. */
  #noticedMs = -Infinity;
  readonly #links = new Map<GroupId, GroupLink>();
  readonly #outages = new Map<GroupId, Outage>();
  readonly #surveyConnections: Connections;
  /** For each shard, the group that last answered one of its calls. */
  readonly #answering: GroupId[] = [];
  /** For each shard, the groups that answered earlier, and when another one took over. */
  readonly #answeredUntilMs: Map<GroupId, number>[] = [];
  /** For each shard that is about to move, the former owner that still serves it. */
  readonly #formerOwners = new Map<number, GroupId>();
  /** For each shard, the group that last refused it without a hint, and until when hints at that group are ignored. */
  readonly #refusals = new Map<number, { readonly group: GroupId; readonly untilMs: number }>();

  constructor(options: ShardRouterOptions) {
    this.#options = options;
    this.settings = options.settings;
    this.#surveyConnections = new Connections({ ...this.settings, connectTimeoutMs: this.settings.attemptTimeoutMs });
  }

  /** The newest known configuration; null before the first read. */
  get configuration(): ShardConfiguration | null {
    return this.#configuration;
  }

  /** The message for the calls if the last read has found the controller of another store; otherwise null. */
  get replacement(): string | null {
    return this.#replacement;
  }

  /** Reads the newest configuration. If the controller has no configuration yet, waits for the first one. */
  async latest(options: CallOptions): Promise<ShardConfiguration> {
    const attempt = "find out which groups own the shards";
    const reason = "the controller has no configuration yet; add a group with: balsa shards join GROUP ADDRESSES";
    const { settings: { clock, random }, lifetime, onEmpty } = this.#options;
    const client = { clock, random, lifetime };
    return await poll(client, { ...options, attempt, timeoutReason: reason }, async (limits) => {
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
    return this.#answering[shard] ?? this.groupOf(shard);
  }

  /** Returns the group that most likely serves a shard. */
  groupOf(shard: number): GroupId {
    const configuration = this.#configuration;
    if (configuration === null) return noGroup;
    const former = this.#formerOwners.get(shard) ?? noGroup;
    const isUsable = Object.hasOwn(configuration.known, former) && !isGivenUp(configuration, former);
    return isUsable ? former : configuration.shards[shard] ?? noGroup;
  }

  /** Returns the link to a group. The link to `noGroup` fails every dial, so its users keep looking for an owner. */
  linkOf(group: GroupId): GroupLink {
    const known = this.#links.get(group);
    if (known !== undefined) return known;
    const { servers = this.#options.controllers } = this.#configuration?.known[group] ?? {};
    const { network, clock, token } = this.settings;
    const clusterName = clusterNameOf(group);
    const connect: Connect = async (address, options) => {
      if (this.#configuration?.known[group] === undefined) throw new Error("no group has the shard");
      const client = await RpcClient.connect(network, address, { clock, clusterName, token, ...options });
      const clusterId = this.#configuration?.known[group]?.clusterId ?? "";
      return expectCluster(client, { address, clusterName, clusterId });
    };
    const settings = { ...this.settings, clusterName, connect };
    const { ownAddresses } = this.#options;
    // The configuration says which cluster the group is.
    const members = new KnownMembers(servers, { isComplete: true, ownAddresses, followsReplacement: true });
    // The link's own reads have no queries, so any shard will do.
    const link = new GroupLink(members, settings, (request) => forShard(0, request));
    this.#links.set(group, link);
    return link;
  }

  /** Records that a group has answered a call for a shard. */
  answered(shard: number, group: GroupId): void {
    const last = this.#answering[shard] ?? group;
    if (last !== group) {
      this.#answeredUntilMs[shard] ??= new Map();
      this.#answeredUntilMs[shard].set(last, this.settings.clock.monotonicMs());
    }
    this.#answering[shard] = group;
    this.#outages.delete(group);
  }

  /** Records that a group does not serve a shard, and follows its hint at the former owner. */
  refused(shard: number, group: GroupId, reply: Extract<Refusal, { readonly kind: "elsewhere" }>): void {
    this.#suspect(reply.number > (this.#configuration?.number ?? 0) ? "stale" : "suspect");
    this.#outages.delete(group);
    this.#formerOwners.delete(shard);
    if (reply.group !== undefined) this.#hint(shard, reply.group);
    else this.#refusals.set(shard, { group, untilMs: this.settings.clock.monotonicMs() + staleHintMs });
  }

  /**
   * Records that an attempt to reach a group's leader has failed after `tookMs`. The group may be down, or may have
   * left the store. Until it answers, `listener` is called whenever the router learns more.
   */
  failed(shard: number, group: GroupId, tookMs: number, listener: () => void): void {
    const nowMs = this.settings.clock.monotonicMs();
    const outage = this.#outages.get(group) ?? {
      sinceMs: nowMs - tookMs,
      surveyDueMs: nowMs - tookMs + downMs,
      surveyPauses: new Backoff(minSurveyPauseMs, maxSurveyPauseMs),
      listeners: new Set(),
    };
    this.#outages.set(group, outage);
    outage.listeners.add(listener);
    // An owner that answers repeats its hint if that still holds. Otherwise the hint is worth waiting for an election.
    const isWorthWaiting = this.#outages.has(this.#ownerOf(shard)) && !this.isDown(group);
    if (this.#formerOwners.get(shard) === group && !isWorthWaiting) this.#formerOwners.delete(shard);
    this.#suspect("suspect");
    void this.refreshIfSuspect();
    if (nowMs < outage.surveyDueMs || group === noGroup) return;
    outage.surveyDueMs = nowMs + outage.surveyPauses.next();
    this.#surveyAllExcept(group);
  }

  #surveyAllExcept(group: GroupId): void {
    for (const [other, { servers }] of Object.entries(this.#configuration?.known ?? {})) {
      if (Number(other) !== group) servers.forEach((address) => void this.#survey(Number(other), address));
    }
  }

  /** Whether a group has been failing for longer than an election would explain. */
  isDown(group: GroupId): boolean {
    return this.settings.clock.monotonicMs() - (this.#outages.get(group)?.sinceMs ?? Infinity) >= downMs;
  }

  /** Calls `ask` for the servers of the groups that a shard has recently left, until it returns a result. */
  async askFormerOwners<Result>(
    shard: number,
    ask: (server: RpcClient) => Promise<Result | null>,
  ): Promise<Result | null> {
    const configuration = this.#configuration;
    if (configuration === null) return null;
    for (const [group, untilMs] of this.#answeredUntilMs[shard] ?? []) {
      const isRecent = this.settings.clock.monotonicMs() < untilMs + formerHistoryMs;
      // A group that was given up may still run, with changes that the store has lost.
      if (!isRecent || group === this.#answering[shard] || isGivenUp(configuration, group)) continue;
      const { servers = [], clusterId = "" } = configuration.known[group] ?? {};
      for (const address of servers) {
        const destination = { address, clusterName: clusterNameOf(group), clusterId };
        const result = await this.#surveyConnections.open(destination).then(ask, () => null);
        if (result !== null) return result;
      }
    }
    return null;
  }

  /** Closes all connections. */
  async close(): Promise<void> {
    await Promise.all([this.#surveyConnections, ...this.#links.values()].map((one) => one.close()));
  }

  /** Asks a server which shards its group still has, of those whose owners are failing. */
  async #survey(group: GroupId, address: string): Promise<void> {
    const { clusterId = "" } = this.#configuration?.known[group] ?? {};
    const server = { address, clusterName: clusterNameOf(group), clusterId };
    const status = await askStatus(server, this.#surveyConnections, this.settings.attemptTimeoutMs);
    for (const { shard, state } of status?.shards ?? []) {
      const owner = this.#ownerOf(shard);
      if (state !== "gaining" && owner !== group && this.#outages.has(owner)) this.#hint(shard, group);
    }
    this.#notify();
  }

  #ownerOf(shard: number): GroupId {
    return this.#configuration?.shards[shard] ?? noGroup;
  }

  #hint(shard: number, group: GroupId): void {
    const refusal = this.#refusals.get(shard);
    const isStale = refusal?.group === group && this.settings.clock.monotonicMs() < refusal.untilMs;
    if (!isStale) this.#formerOwners.set(shard, group);
  }

  #notify(): void {
    for (const { listeners } of this.#outages.values()) listeners.forEach((listener) => listener());
  }

  #suspect(suspicion: "suspect" | "stale"): void {
    if (this.#freshness !== "stale") this.#freshness = suspicion;
  }

  /**
   * Refreshes the configuration if it may be out of date. Waits for the refresh only if it is certainly out of date.
   */
  async refreshIfSuspect(): Promise<void> {
    const { clock } = this.settings;
    if (this.#freshness === "fresh" || clock.monotonicMs() < this.#refreshedMs + refreshPauseMs) return;
    this.#refreshing ??= this.#refresh().finally(() => {
      this.#refreshing = null;
    });
    // Do not wait on a mere suspicion: calls to unchanged groups must keep working while the controller is down.
    if (this.#freshness === "stale") await this.#refreshing;
  }

  async #refresh(): Promise<void> {
    const { clock, attemptTimeoutMs } = this.settings;
    try {
      await this.#read({ timeoutMs: attemptTimeoutMs });
    } catch (error) {
      // Keep using the cached configuration. If it is wrong, the next attempt triggers another refresh.
      if (!(error instanceof ClerkError || error instanceof ShapeError || error instanceof CborError)) throw error;
    } finally {
      this.#refreshedMs = clock.monotonicMs();
    }
  }

  /** Reads and caches the newest configuration. */
  async #read(options: InternalCallOptions): Promise<ShardConfiguration | null> {
    const { configurations, controllers } = this.#options;
    const found = await configurations.latest(options).finally(() => {
      this.#replacement = null;
    });
    if (found === null) return null;
    const { number = 0, store = found.store, known } = this.#configuration ?? {};
    // This client may already use a store that was restored from a backup. If the controller of the original store
    // comes back at the same addresses, ignore it.
    if (supersedes(store, found.store)) return this.#configuration;
    this.#replacement = replacementOf(store, found.store, controllers);
    if (this.#replacement !== null) {
      this.#notify();
      throw new ClerkError("replaced", `Cannot find out which groups own the shards: ${this.#replacement}`);
    }
    const isOlder = found.store === store && found.number < number;
    // A restored controller may have an older configuration than this client, until it has recovered the newer ones
    // from its groups. Keep the cached configuration during that recovery. If the controller is still behind
    // afterwards, the newer configurations are gone for good, so adopt the controller's configuration.
    if (!isOlder || !await configurations.isAsking(options)) this.#configuration = found;
    this.#freshness = "fresh";
    if (found.store !== store) {
      this.#outages.clear();
      this.#formerOwners.clear();
      this.#answeredUntilMs.length = 0;
    }
    if (this.#configuration === found) this.#updateLinks(known ?? {}, found.known);
    this.#notify();
    return found;
  }

  /** Passes on new addresses, and closes the links to groups that have become different clusters. */
  #updateLinks(before: ShardConfiguration["known"], now: ShardConfiguration["known"]): void {
    const outdated = [...this.#links].filter(([group, { members }]) =>
      ![before[group]?.clusterId, members.clusterId].includes(now[group]?.clusterId)
    );
    for (const [group] of outdated) this.#links.delete(group);
    for (const [group, { members }] of this.#links) members.given = now[group]?.servers ?? members.given;
    for (const [, link] of outdated) void link.close();
  }
}
