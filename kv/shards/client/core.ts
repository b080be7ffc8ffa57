/**
 * The core (`kv/client/core.ts`) of a `ShardClerk`, which routes each request to the shard of its keys.
 *
 * It keeps a separate client, with a separate session, for each shard that it uses. The session moves with the shard, so
 * a write during a move is executed exactly once, by either the old or the new owner.
 *
 * @module
 */
import { Clerk } from "../../client/clerk.ts";
import { ClientCore, coreOf } from "../../client/core.ts";
import { type CallKind, isOfKind } from "../../client/closing/graceful_close.ts";
import { StoreCalls, storeCoreOf } from "../../client/store_calls.ts";
import type { StoreCallsOptions, StoreCore } from "../../client/store_core.ts";
import { ClerkError, operationError } from "../../client/errors.ts";
import { hasKey } from "../../client/idempotency.ts";
import type { ToResult } from "../../client/results.ts";
import {
  type CallOptions,
  defaultAttemptTimeoutMs,
  defaultTimeoutMs,
  type GetOptions,
  type InternalCallOptions,
  type InternalClerkOptions,
  type LeaseOptions,
  type WriteOptions,
} from "../../client/options.ts";
import { claimsOf, claimsOfQuery } from "../../client/ordering.ts";
import { inPlace } from "../../client/places.ts";
import { closedError } from "../../client/lifetime.ts";
import { sharedDeadline } from "../../client/shared_time.ts";
import type { WatchSource } from "../../client/watches/watch.ts";
import type { WatchSelection } from "../../state/watches.ts";
import type { KvAnswer, RangeEntry } from "../../operations/answers.ts";
import { type Operation, operations, operationText } from "../../operations/mod.ts";
import { definitionOf, isSpanning, type KvQuery, queries, type SpanningQuery } from "../../operations/queries.ts";
import { ConfigurationReader } from "../controller/configuration_reader.ts";
import { ControllerChoice } from "./controller_choice.ts";
import { type ShardConfiguration, shardIn, shardsWithPrefix } from "../config.ts";
import { type ExportedBatch, ShardsExport } from "./export.ts";
import { withFormerHistory } from "./former_history.ts";
import { type LeaseParts, leaseParts, leasesOf, ShardsLease, withLeases } from "./lease.ts";
import { forEachConcurrently } from "./pages.ts";
import { ShardRoute } from "./shard_route.ts";
import { ShardRouter } from "./router.ts";
import { SpanningReads } from "./spanning_reads.ts";
import { GroupWatchSets } from "./watch_sets.ts";
import { ShardsWatch } from "./watch.ts";
import { maxCounter, ShapeError } from "../../../raft/common/encoding/fields.ts";
import { realNetwork } from "../../../raft/common/platform/real_network.ts";
import { realClock, realRandom } from "../../../raft/common/ports/clock.ts";
import { networkWith } from "../../../raft/common/platform/tls_network.ts";
import {
  notifyWaiting,
  type ServiceWaitOptions,
  settingsOf,
} from "../../../raft/rsm/service/client/contracts/options.ts";
import type { Claim } from "../../../raft/rsm/service/client/order/claims.ts";
import { crossShardError } from "./cross_shard.ts";

/** The client of one shard, and its core. */
interface Shard {
  readonly calls: StoreCalls;
  readonly core: StoreCore;
}

/** See the module comment. */
export class ShardsCore extends ClientCore {
  readonly isSharded = true;
  /** Asks any server for its status. */
  readonly controllerClerk: Clerk;
  readonly #options: StoreCallsOptions;
  readonly #configurations: ConfigurationReader;
  readonly #router: ShardRouter;
  readonly #watchSets: GroupWatchSets;
  readonly #spanning: SpanningReads;
  readonly #shards = new Map<number, Shard>();
  /** The leases that this Clerk holds, keyed by the lease id that callers use. */
  readonly #leases = new Map<number, LeaseParts>();
  /** The calls that wait for a configuration, and so are in no shard's client. */
  readonly #unroutedCalls = new Set<InternalCallOptions>();
  #isClosed = false;

  constructor(controllers: readonly string[], options: InternalClerkOptions) {
    // The inner clients record no spans, and do not listen to the signal.
    const { network: below = realNetwork, tls, clock = realClock, random = realRandom, ownAddresses, ...rest } = {
      ...options,
      tracer: undefined,
      signal: undefined,
    };
    const network = networkWith(tls, below);
    const { attemptTimeoutMs = defaultAttemptTimeoutMs, timeoutMs = defaultTimeoutMs } = options;
    const ports = { network, clock, random };
    super({ ...rest, ...ports, timeoutMs });
    this.#options = { ...rest, ...ports, timeoutMs, attemptTimeoutMs, clusterName: "" };
    const { connect } = new ControllerChoice(
      controllers,
      { ...rest, ...ports },
      () => this.#router.configuration?.store,
    );
    this.#configurations = new ConfigurationReader(controllers, { connect, ...rest, ...ports });
    this.controllerClerk = new Clerk(controllers, { ...ports, attemptTimeoutMs, sessions: false });
    this.#router = new ShardRouter({
      configurations: this.#configurations,
      controllers,
      ownAddresses,
      lifetime: this.lifetime,
      settings: settingsOf(this.#options),
      onEmpty: (detail, sinceMs) =>
        notifyWaiting(options, { reason: "unavailable", server: controllers.join(), detail, attempts: 0, sinceMs }),
    });
    this.#watchSets = new GroupWatchSets(clock, (shard) => this.#router.groupOf(shard));
    this.#spanning = new SpanningReads(this.#router, (shard) => this.#shard(shard).core);
  }

  override get storeId(): string {
    return this.#router.configuration?.store ?? "";
  }

  override execute<Result>(
    operation: Operation,
    options: WriteOptions,
    toResult: ToResult<Result>,
  ): Promise<Result> {
    if (hasKey(options)) return this.idempotency.execute(operation, options, toResult, this.execute.bind(this));
    const keys = routingKeysOf(operation);
    if (keys instanceof ClerkError) return Promise.reject(keys);
    const leases = leasesOf(operation);
    const send = (placed: WriteOptions): Promise<Result> =>
      this.#callShard(keys, operation, placed, (shard, rest, number) => {
        if (leases.length === 0) return shard.execute(operation, rest, toResult);
        const limits = sharedDeadline(rest, this.clock, this.defaultTimeoutMs);
        return this.#leasesAt(number, leases, operation, limits)
          .then((ids) => shard.execute(withLeases(operation, ids), limits, toResult));
      });
    const isLate = leases.length > 0 || this.#router.configuration === null;
    return isLate ? inPlace(this.order, claimsOf(operation), options, send, { isOneRequest: true }) : send(options);
  }

  override ask<Result>(
    query: KvQuery,
    options: GetOptions,
    toResult: (answer: KvAnswer) => Result,
  ): Promise<Result> {
    if (isSpanning(query)) return this.lockQueue.refusalOf(query) ?? this.#askShards(query, options).then(toResult);
    if (definitionOf(query).scope === "prefix") {
      throw new Error(`Cannot send the query ${query.kind} to a single shard: override its method in ShardClerk`);
    }
    const send = (placed: GetOptions): Promise<Result> =>
      this.#callShard(queries.keysOf(query), query, placed, (shard, rest) => shard.ask(query, rest, toResult));
    const isLate = this.#router.configuration === null && !(options as InternalCallOptions).isBookkeeping;
    if (!isLate) return send(options);
    return inPlace(this.order, claimsOfQuery(query, options.consistency === "stale"), options, send, {
      isOneRequest: true,
    });
  }

  override longPoll(query: KvQuery, options: ServiceWaitOptions): Promise<KvAnswer> {
    return this.#callShard(queries.keysOf(query), query, options, (shard, rest) => shard.longPoll(query, rest));
  }

  override watchSource(selection: WatchSelection): WatchSource {
    const { isPrefix, key } = selection;
    return new ShardsWatch(async (signal) => {
      const { configuration } = await this.#ready({ timeoutMs: Infinity, signal, isBookkeeping: true });
      const shards = isPrefix ? shardsWithPrefix(configuration, key) : [shardIn(configuration, key)];
      return shards.map((shard) => {
        const setOf = () => this.#watchSets.of(this.#router.lastGroupOf(shard));
        const { calls, core } = this.#shard(shard);
        const source = core.watchSource(selection, calls, { shard, isPart: shards.length > 1, setOf });
        return withFormerHistory(source, selection, shard, this.#router);
      });
    });
  }

  override async readCatalogs(prefix: string, options: GetOptions, max = Infinity): Promise<RangeEntry[]> {
    return (await this.callShards(prefix, [], options, ({ core }, rest) => core.readCatalogs(prefix, rest, max)))
      .flat();
  }

  override shardOfLock(name: string): number {
    const { configuration } = this.#router;
    return configuration === null ? 0 : shardIn(configuration, name);
  }

  override async countShardsWith(prefix: string, signal: AbortSignal): Promise<number> {
    const { configuration } = await this.#ready({ timeoutMs: Infinity, signal });
    return shardsWithPrefix(configuration, prefix).length;
  }

  override hasCalls(kind: CallKind): boolean {
    if (coreOf(this.controllerClerk).hasCalls(kind)) return true;
    if ([...this.#unroutedCalls].some((call) => isOfKind(call, kind))) return true;
    return [...this.#shards.values()].some(({ core }) => core.hasCalls(kind));
  }

  override async closeNow(): Promise<void> {
    const leaving = this.lockQueue.close();
    this.lifetime.end();
    for (const lease of [...this.#leases.values()]) lease.abandon();
    if (leaving !== null) await leaving;
    this.#isClosed = true;
    this.#watchSets.clear();
    const clients = [...this.#shards.values()].map(({ calls }) => calls.close());
    clients.push(this.controllerClerk.close());
    // The clients need the connections to close their sessions.
    await Promise.all([this.#configurations[Symbol.asyncDispose](), ...clients]);
    await this.#router.close();
  }

  /** Reads the newest configuration from the controller. */
  async readConfiguration(limits: InternalCallOptions): Promise<ShardConfiguration> {
    this.#unroutedCalls.add(limits);
    try {
      return await this.#router.latest(limits);
    } finally {
      this.#unroutedCalls.delete(limits);
    }
  }

  /** Yields the keys with this prefix, each shard as of one moment; see `export.ts`. */
  export(prefix: string, signal?: AbortSignal): AsyncGenerator<ExportedBatch> {
    return new ShardsExport(this.#router, (shard) => this.#shard(shard).core, prefix, signal).batches();
  }

  /** See `ShardClerk.lease`. */
  newLease(ttlMs: number): ShardsLease {
    // The id is random, so that another client's lease id is not mistaken for a lease of this client.
    const id = 1 + Math.floor(this.random.next() * maxCounter);
    const grant = (shard: number, limits: LeaseOptions) => this.#shard(shard).calls.lease(limits);
    const lease = new ShardsLease({ id, ttlMs, grant, onEnded: () => void this.#leases.delete(id) });
    this.#leases.set(id, leaseParts.of(lease));
    return lease;
  }

  /**
   * Calls the shards that can have keys with this prefix; returns their results in order. The timeout applies to each
   * request, because their number grows with the store.
   */
  async callShards<Options extends InternalCallOptions, Result>(
    prefix: string | undefined,
    claims: readonly Claim[],
    options: Options,
    call: (shard: Shard, options: Options) => Promise<Result>,
  ): Promise<Result[]> {
    using place = this.order.take(claims);
    const placed = { ...options, place: options.isBookkeeping ? null : place };
    if (this.lockQueue.isClosing) throw closedError("call the shards");
    const { configuration } = await this.#ready(options);
    const shards = shardsWithPrefix(configuration, prefix ?? "").map((number) => this.#shard(number));
    const results: Result[] = [];
    const errors: unknown[] = [];
    // The call ends only when all its requests have, or a deletion could follow a later write.
    await forEachConcurrently([...shards.entries()], async ([at, shard]) => {
      try {
        if (errors.length === 0) results[at] = await call(shard, placed);
      } catch (error) {
        errors.push(error);
      }
    });
    if (errors.length > 0) throw errors[0];
    return results;
  }

  /**
   * Translates the lease ids that callers use into the ids of the corresponding leases in one shard; see
   * {@link ShardsLease}. If the shard has no corresponding lease yet, one is granted.
   */
  async #leasesAt(
    shard: number,
    leases: readonly number[],
    operation: Operation,
    limits: CallOptions,
  ): Promise<ReadonlyMap<number, number>> {
    const ids = new Map<number, number>();
    for (const lease of leases) {
      const id = await this.#leases.get(lease)?.idAt(shard, limits);
      if (this.lifetime.hasEnded) throw closedError(operationText(operation));
      if ((id ?? null) === null && operation.kind !== "idempotent") {
        throw operationError({ kind: "failed", reason: "unknownLease" }, operation);
      }
      // A repeated request must get its stored result even if the lease has ended since. No lease has the last id.
      ids.set(lease, id ?? maxCounter);
    }
    return ids;
  }

  #shard(number: number): Shard {
    let shard = this.#shards.get(number);
    if (shard === undefined) {
      const calls = new StoreCalls(
        [],
        {
          ...this.#options,
          routes: (purpose, user) => {
            const route = new ShardRoute(this.#router, number, purpose, user);
            if (purpose === "calls") this.#spanning.routes.set(number, route);
            return route;
          },
        },
        { number, order: this.order },
      );
      shard = { calls, core: storeCoreOf(calls) };
      this.#shards.set(number, shard);
      if (this.#isClosed) void calls.close();
    }
    return shard;
  }

  /**
   * Calls the shard that owns these keys. An operation or query without keys is invalid. It goes to the client of shard
   * 0, which rejects it.
   */
  #callShard<Options extends InternalCallOptions, Result>(
    keys: readonly string[],
    item: Operation | KvQuery,
    options: Options,
    call: (shard: StoreCore, options: Options, number: number) => Promise<Result>,
  ): Promise<Result> {
    const refusal = this.lockQueue.refusalOf(item);
    if (refusal !== null) return refusal;
    const { configuration } = this.#router;
    if (configuration === null) {
      return this.#ready(options).then(({ rest }) => this.#callShard(keys, item, rest, call));
    }
    const [first = ""] = keys;
    const number = keys.length === 0 ? 0 : shardIn(configuration, first);
    const spanning = crossShardError(item, keys, configuration);
    if (spanning !== null) return Promise.reject(spanning);
    return call(this.#shard(number).core, options, number);
  }

  /** Waits until a configuration is known. Returns it with call options that preserve the original deadline. */
  async #ready<Options extends CallOptions>(
    options: Options,
  ): Promise<{ readonly configuration: ShardConfiguration; readonly rest: Options }> {
    const { configuration } = this.#router;
    if (configuration !== null) return { configuration, rest: options };
    const rest = sharedDeadline(options, this.clock, this.defaultTimeoutMs);
    return { configuration: await this.readConfiguration(rest), rest };
  }

  /** Reads from all shards that a query needs, in one place among the Clerk's calls. */
  #askShards(query: SpanningQuery, options: InternalCallOptions): Promise<KvAnswer> {
    // The timeout of a count applies to each request, as in `callShards`.
    const limits = query.kind === "count" ? options : sharedDeadline(options, this.clock, this.defaultTimeoutMs);
    return inPlace(this.order, options.isBookkeeping ? [] : claimsOfQuery(query, false), limits, async (placed) => {
      const { configuration } = await this.#ready(placed);
      return await this.#spanning.read(query, configuration, placed);
    });
  }
}

/** Returns the keys of an operation. For a malformed one, returns the error that a Clerk reports when it encodes it. */
function routingKeysOf(operation: Operation): readonly string[] | ClerkError {
  try {
    return operations.keysOf(operation);
  } catch (error) {
    if (!(error instanceof ShapeError)) throw error;
    return new ClerkError("invalid", `Cannot ${operationText(operation)}: ${error.message}`);
  }
}
