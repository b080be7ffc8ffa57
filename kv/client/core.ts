/**
 * The core of a client: its state, and the few ways in which its calls reach the servers.
 *
 * The public classes only check a call's arguments, build its operation or query, and pass that to their core. There are
 * two cores. A `Clerk` has a `StoreCore`, which talks to one store. A `ShardClerk` has a `ShardsCore`, which routes each
 * request to the `StoreCore` of a shard. Locks, queues, collections and the like keep the public client, so that their
 * calls reach a tracer and a subclass's overrides. They get all else from {@link coreOf}.
 *
 * @module
 */
import { ClientCloser } from "./closing/client_closer.ts";
import type { CallKind, ClosableClient } from "./closing/graceful_close.ts";
import { ClerkError, invalidArgument } from "./errors.ts";
import { hasKey, IdempotencyKeys, withoutKey } from "./idempotency.ts";
import { Internals } from "./internals.ts";
import { RenewalRounds } from "./leases/renewal_rounds.ts";
import { Lifetime } from "./lifetime.ts";
import { LockQueue } from "./locks/lock_queue.ts";
import type { ClerkOptions, GetOptions, InternalCallOptions, InternalWriteOptions, Page } from "./options.ts";
import { claimsOf, rangeClaims } from "./ordering.ts";
import { inPlace } from "./places.ts";
import { pageOf, type ToResult } from "./results.ts";
import type { WatchSource } from "./watches/watch.ts";
import type { PageReader } from "./watches/watch_source.ts";
import { defaultPageKeys, maxScanMs } from "../limits.ts";
import type { KvAnswer, RangeEntry } from "../operations/answers.ts";
import type { Operation } from "../operations/mod.ts";
import { type FindQuery, formatPlan } from "../operations/plans.ts";
import type { KvQuery } from "../operations/queries.ts";
import type { RecordsQuery } from "../operations/records.ts";
import type { Plan } from "../state/query/plan.ts";
import type { WatchSelection } from "../state/watches.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";
import { offAbort, onAbort } from "../../raft/common/runtime/abort_listeners.ts";
import type { Clock, Random } from "../../raft/common/ports/clock.ts";
import type { ServiceWaitOptions } from "../../raft/rsm/service/client/contracts/options.ts";
import { CallOrder } from "../../raft/rsm/service/client/order/call_order.ts";

type CoreOptions =
  & Pick<ClerkOptions, "idempotency" | "token">
  & Required<Pick<ClerkOptions, "clock" | "random" | "timeoutMs">>;

/** A {@link FindQuery} as a collection sends it. */
type PlannedQuery = Pick<FindQuery, "kind" | "key"> & { readonly plan: Plan; readonly atLogTime?: boolean };

/** How long a client tries to cancel a long query, in milliseconds. */
const cancelMs = 1_000;

type QueryOptions = GetOptions & InternalCallOptions;

/**
 * The options of {@link ClientCore.longPoll}.
 *
 * @internal
 */
export type LongPollOptions = ServiceWaitOptions & Pick<InternalCallOptions, "isBookkeeping">;

/**
 * What both cores have in common; see the module comment.
 *
 * @internal
 */
export abstract class ClientCore implements ClosableClient {
  abstract readonly isSharded: boolean;
  /** The id of the store that the client uses; empty until that has answered. A restore or a recovery changes it. */
  abstract readonly storeId: string;
  readonly clock: Clock;
  readonly random: Random;
  /** The default timeout of a call, in milliseconds. */
  readonly defaultTimeoutMs: number;
  /** Keeps the order of the client's calls on a key. */
  readonly order: CallOrder;
  readonly idempotency: IdempotencyKeys;
  /** Ends when the client is closed. */
  readonly lifetime: Lifetime = new Lifetime();
  /** Lets the renewals of locks, leases and waiters share requests. */
  readonly renewalRounds: RenewalRounds;
  /** Lets a `Lock` wait in the lock's queue. */
  readonly lockQueue: LockQueue = new LockQueue(this);
  readonly closer: ClientCloser;

  constructor(options: CoreOptions, order: CallOrder = new CallOrder()) {
    this.clock = options.clock;
    this.random = options.random;
    this.defaultTimeoutMs = options.timeoutMs;
    this.order = order;
    this.idempotency = new IdempotencyKeys(options);
    this.renewalRounds = new RenewalRounds(this.clock, (name) => this.shardOfLock(name));
    this.closer = new ClientCloser(this.clock, this);
  }

  /** Executes an operation. All writes use this method. `toResult` converts the outcome to the caller's result. */
  abstract execute<Result>(
    operation: Operation,
    options: InternalWriteOptions,
    toResult: ToResult<Result>,
  ): Promise<Result>;

  /** Sends a query. All reads except watches use this method. */
  abstract ask<Result>(query: KvQuery, options: GetOptions, toResult: (answer: KvAnswer) => Result): Promise<Result>;

  /** Sends a long-poll query: a `find` to any node, and others to the leader. */
  abstract longPoll(query: KvQuery, options: LongPollOptions): Promise<KvAnswer>;

  /** Returns the source of changes for a watch of these keys by `client`. */
  abstract watchSource(selection: WatchSelection, client: PageReader): WatchSource;

  abstract hasCalls(kind: CallKind): boolean;

  abstract closeNow(): Promise<void>;

  /**
   * Executes a renewal or a release. Repeating those is harmless, so they run without their idempotency key if the
   * store has no space for it. A full store must not cost a client its locks and leases.
   */
  executeRepeatable<Result>(
    operation: Operation,
    options: InternalWriteOptions,
    toResult: ToResult<Result>,
  ): Promise<Result> {
    if (!hasKey(options)) return this.execute(operation, options, toResult);
    const sinceMs = options.sinceMs ?? this.clock.monotonicMs();
    return inPlace(
      this.order,
      claimsOf(operation),
      { ...options, sinceMs },
      (limits) =>
        this.execute(operation, limits, toResult).catch((error) => {
          if (!(error instanceof ClerkError && error.code === "storeFull")) throw error;
          return this.execute(operation, withoutKey(limits), toResult);
        }),
    );
  }

  /** Sends the query of a collection. It is a method of its own so that it can be traced. */
  records(query: RecordsQuery | PlannedQuery, options: QueryOptions = {}): Promise<KvAnswer> {
    if (query.kind !== "find") return this.ask(query, options, (answer) => answer);
    // A later write of a range must also wait for the long poll.
    const claims = rangeClaims("scan", { prefix: query.key });
    return inPlace(this.order, claims, options, (placed) => this.#find(query, placed));
  }

  /** The answer is "found" or "noIndex"; see `kv/machine/scans.ts`. */
  async #find({ key, plan, atLogTime = false }: PlannedQuery, options: QueryOptions): Promise<KvAnswer> {
    const query = { kind: "find", key, plan: formatPlan(plan), atLogTime } as const;
    const { timeoutMs = this.defaultTimeoutMs, signal, consistency, isBookkeeping = false } = options;
    const startMs = this.clock.monotonicMs();
    const first = await this.ask({ ...query, stage: "first", id: 0 }, options, (answer) => answer);
    if (!isUnfinished(first)) return first;
    const leftMs = Math.max(1, Math.ceil(startMs + timeoutMs - this.clock.monotonicMs()));
    const waitMs = Math.min(leftMs, maxScanMs);
    const timeout = new AbortController();
    const timer = leftMs === Infinity ? null : this.clock.after(leftMs, () => timeout.abort());
    const abort = (): void => timeout.abort(signal?.reason);
    if (signal?.aborted) abort();
    onAbort(signal, abort);
    const id = Math.floor(this.random.next() * Number.MAX_SAFE_INTEGER);
    try {
      const stage = consistency === "stale" ? "longStale" : "long";
      const answer = await this.longPoll({ ...query, stage, id }, { waitMs, signal: timeout.signal, isBookkeeping });
      if (!isUnfinished(answer)) return answer;
    } catch (error) {
      if (timeout.signal.aborted) this.#cancel({ ...query, stage: "cancel", id });
      if (signal?.aborted || !timeout.signal.aborted) throw error;
    } finally {
      timer?.cancel();
      offAbort(signal, abort);
    }
    throw new ClerkError(
      "timeout",
      `Cannot query the records of ${quote(query.key)}: it has not finished in ${Math.min(timeoutMs, maxScanMs)} ms; ` +
        "narrow it with an index",
    );
  }

  /** Otherwise the node would finish the scan at the expense of later ones. If this fails, it does no more than that. */
  #cancel(query: FindQuery): void {
    const timeout = new AbortController();
    const timer = this.clock.after(cancelMs, () => timeout.abort());
    const end = (): void => timer.cancel();
    this.longPoll(query, { waitMs: cancelMs, signal: timeout.signal, isBookkeeping: true }).then(end, end);
  }

  /** Returns the catalogs of the collections whose names begin with `prefix`; of each shard, the first `max`. */
  async readCatalogs(prefix: string, options: GetOptions, max = Infinity): Promise<RangeEntry[]> {
    const catalogs: RangeEntry[] = [];
    let cursor: string | null = null;
    do {
      const limit = Math.min(defaultPageKeys, max - catalogs.length);
      const page: Page<RangeEntry> = await this.ask({ kind: "collections", prefix, cursor, limit }, options, pageOf);
      catalogs.push(...page.entries);
      cursor = page.cursor;
    } while (cursor !== null && catalogs.length < max);
    return catalogs;
  }

  /** Returns the shard that has a lock; 0 without shards. */
  shardOfLock(_name: string): number {
    return 0;
  }

  /** Returns the number of shards that a watch of this prefix spans; 1 without shards. */
  countShardsWith(_prefix: string, _signal: AbortSignal): Promise<number> {
    return Promise.resolve(1);
  }
}

const isUnfinished = (answer: KvAnswer): boolean => "kind" in answer && answer.kind === "unfinished";

/** A `Clerk` or a `ShardClerk`, for the modules below those classes, which cannot name them. */
interface Client {
  readonly clock: Clock;
}

export const clientCores: Internals<Client, ClientCore> = new Internals("client");

/** Returns the core of a client. */
export function coreOf(client: Client): ClientCore {
  return clientCores.of(client);
}

/** Throws unless `clerk` is a client of Balsa. It may come from another copy of the package, so this is no `instanceof`. */
export function assertClerk(call: string, clerk: unknown): void {
  if (coreOf(Object(clerk)) !== undefined) return;
  throw invalidArgument(`Cannot call ${call}: the first argument is not a client; give a Clerk or a ShardClerk`);
}
