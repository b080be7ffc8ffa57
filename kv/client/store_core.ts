/**
 * The core (`core.ts`) of a client of one replicated store, which is either a whole cluster or a single shard.
 *
 * @module
 */
import { type CallKind, isOfKind } from "./closing/graceful_close.ts";
import { ClientCore, type LongPollOptions } from "./core.ts";
import { callFailure, ClerkError } from "./errors.ts";
import { hasKey } from "./idempotency.ts";
import type { ToResult } from "./results.ts";
import { SeparateCalls } from "./separate_calls.ts";
import type { ClerkOptions, GetOptions, WriteOptions } from "./options.ts";
import { orderingOf } from "./ordering.ts";
import { sendRenewal } from "./leases/renewals.ts";
import type { WatchSource } from "./watches/watch.ts";
import { type PageReader, StoreWatchSource } from "./watches/watch_source.ts";
import { WatchSet } from "./watches/watch_set.ts";
import { type WatchPlacement, WatchPoller } from "./watches/watch_poller.ts";
import type { Outcome } from "../state/store.ts";
import type { WatchSelection } from "../state/watches.ts";
import type { KvAnswer } from "../operations/answers.ts";
import { type Operation, operationText } from "../operations/mod.ts";
import type { KvQuery } from "../operations/queries.ts";
import { isRenewal, kvProtocol } from "../protocol.ts";
import { type Routing, ServiceClient } from "../../raft/rsm/service/client/client.ts";
import type { Connect } from "../../raft/rsm/service/client/contracts/options.ts";
import type { CallOrder } from "../../raft/rsm/service/client/order/call_order.ts";
import type { Routes } from "../../raft/rsm/service/client/channels/route.ts";
import type { OwnNode } from "../../raft/rsm/service/client/contracts/own_node.ts";

/** The options of a Clerk, with all defaults filled in. */
export interface StoreCallsOptions
  extends
    Pick<ClerkOptions, "idempotency" | "onWaiting" | "sessions" | "token">,
    Required<Pick<ClerkOptions, "clusterName" | "timeoutMs" | "attemptTimeoutMs" | "network" | "clock" | "random">> {
  /**
   * Replaces the addresses; see `ServiceClient`.
   *
   * @internal
   */
  readonly routes?: Routes | undefined;
  /** @internal */
  readonly connect?: Connect;
  /** @internal */
  readonly ownAddresses?: Routing["ownAddresses"];
  /** @internal */
  readonly directReader?: Routing["directReader"];
  /**
   * The node that created the client. The client uses only that node's cluster.
   *
   * @internal
   */
  readonly ownNode?: OwnNode | undefined;
  /**
   * See `ServiceClientOptions.followsReplacement`.
   *
   * @internal
   */
  readonly followsReplacement?: boolean | undefined;
}

/** The operations that a Clerk without sessions may resend. */
const safeWithoutSession = new Set<Operation["kind"]>(["putIfVersion", "putIfVersionWithTtl", "idempotent"]);

/** Passes requests to the store's `ServiceClient`. */
export class StoreCore extends ClientCore {
  readonly isSharded = false;
  readonly separateCalls: SeparateCalls;
  /** The queries that go on as long polls. Unlike other long polls, they are calls for which a close waits. */
  readonly #longQueries = new Set<LongPollOptions>();
  readonly #service: ServiceClient<Operation, Outcome, KvQuery, KvAnswer>;
  readonly #hasSessions: boolean;
  readonly #watchSet: WatchSet;

  constructor(addresses: readonly string[], options: StoreCallsOptions, shard?: { number: number; order: CallOrder }) {
    super(options, shard?.order);
    const { clusterName, network, clock, random, timeoutMs, attemptTimeoutMs, connect, onWaiting, token } = options;
    const directReader = connect === undefined ? options.directReader : undefined;
    this.lifetime.tieTo(options.ownNode);
    let lastSetId = 0;
    this.#watchSet = new WatchSet({ clock, nextId: () => ++lastSetId, isReassigned: null });
    this.#hasSessions = options.sessions ?? true;
    this.#service = new ServiceClient(addresses, kvProtocol, {
      isWrapped: true,
      clusterName,
      token,
      network,
      clock,
      random,
      timeoutMs,
      attemptTimeoutMs,
      connect,
      onWaiting,
      sessions: this.#hasSessions,
      ownNode: options.ownNode,
      followsReplacement: options.followsReplacement,
      explain: callFailure,
      ...{ routes: options.routes, ownAddresses: options.ownAddresses, directReader, owner: this } satisfies Routing,
      ...{ ordering: orderingOf(this.order, shard?.number ?? 0) } satisfies Routing,
    });
    this.separateCalls = new SeparateCalls(this, this.#service, options);
  }

  override get storeId(): string {
    return this.#service.intendedCluster.clusterId;
  }

  override execute<Result>(
    operation: Operation,
    options: WriteOptions,
    toResult: ToResult<Result>,
  ): Promise<Result> {
    const refusal = this.lockQueue.refusalOf(operation);
    if (refusal !== null) return refusal;
    if (hasKey(options)) return this.idempotency.execute(operation, options, toResult, this.execute.bind(this));
    if (!this.#hasSessions && !safeWithoutSession.has(operation.kind)) {
      const reason = "a Clerk without sessions can only read and call putIfVersion; create a Clerk with sessions";
      return Promise.reject(new ClerkError("invalid", `Cannot ${operationText(operation)}: ${reason}`));
    }
    if (!isRenewal(operation)) return this.#service.execute(operation, options, toResult);
    return sendRenewal(
      this,
      options,
      (limits) => this.#service.execute(operation, limits),
      (limits) => this.#service.urgentClient.execute(operation, limits),
      () => this.#service.hasOtherRequestsInFlight,
    ).then((outcome) => toResult(outcome, operation, false));
  }

  override ask<Result>(
    query: KvQuery,
    options: GetOptions,
    toResult: (answer: KvAnswer) => Result,
  ): Promise<Result> {
    return this.lockQueue.refusalOf(query) ?? this.#service.read(query, options, toResult);
  }

  override longPoll(query: KvQuery, options: LongPollOptions): Promise<KvAnswer> {
    if (query.kind === "find") {
      this.#longQueries.add(options);
      return this.#service.wait(query, options).finally(() => this.#longQueries.delete(options));
    }
    // This query must go to the leader. The long-poll connection of `#service` is unsuitable, because it carries
    // watches and may be connected to a follower. `urgentClient` has its own connections.
    return this.#service.urgentClient.wait(query, options);
  }

  override watchSource(
    selection: WatchSelection,
    client: PageReader,
    placement: WatchPlacement = { shard: 0, isPart: false, setOf: () => this.#watchSet },
  ): WatchSource {
    const poller = new WatchPoller(selection, placement, (query, options) => this.#service.wait(query, options));
    return new StoreWatchSource(selection, poller, client);
  }

  override hasCalls(kind: CallKind): boolean {
    if (this.#longQueries.values().some((call) => isOfKind(call, kind))) return true;
    return this.separateCalls.hasPending || this.#service.hasPendingCall((call) => isOfKind(call, kind));
  }

  override async closeNow(): Promise<void> {
    this.separateCalls.close();
    const leaving = this.lockQueue.close();
    this.lifetime.end();
    if (leaving !== null) await leaving;
    this.#watchSet.disable();
    await this.#service[Symbol.asyncDispose]();
  }
}
