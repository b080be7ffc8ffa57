/**
 * The client of a replicated state machine. It finds the leader and ensures that each command is executed exactly once,
 * however often it is retried.
 *
 * Calls made in one turn of the event loop form one batch: one request, one log entry, one reply. An unanswered batch
 * is resent, byte for byte, to the next leader.
 *
 * The client tracks whether a command may have been executed. A batch *may have run* if it was sent, and then the reply
 * was lost or reported an unknown outcome. This stays true even if a server refuses a later attempt. Retrying such a
 * batch is safe: each command has a serial number in the client's session, and the cluster deduplicates commands by
 * that number.
 *
 * The cluster may be replaced by a different one at the same addresses (`cluster_scope.ts`). The client then opens a
 * new session. If a pending command may have run in the former cluster, it fails with the outcome "unknown".
 *
 * A node may hold a long-poll query until the node has an answer; a watch is a series of such queries. The client keeps
 * no state for a watch, because each query says how far the application has read. So a query can be retried at any node
 * without missing or repeating events. Long-poll queries use separate connections, can go to any node, and do not count
 * towards the limit on calls in flight. If the node that holds a query stops, the query is retried on another node.
 *
 * Calls have no individual timers. While calls are pending, a periodic scan checks their deadlines and keeps the
 * process alive. An idle client does not prevent the process from exiting.
 *
 * Under overload, calls wait in the client, and fail early if they cannot complete in time (`flow_control.ts`).
 *
 * @module
 */
import { type Linked, LinkedList } from "../../../common/collections/linked_list.ts";
import type { Shape } from "../../../common/encoding/shape.ts";
import { ShapeError } from "../../../common/encoding/fields.ts";
import type { Clock } from "../../../common/ports/clock.ts";
import { expectAddresses } from "../../../common/ports/network.ts";
import { BatchCodec, type BatchReply } from "./batch_codec.ts";
import { batchesIn, BatchQueue } from "./batch_queue.ts";
import { Batch, type BatchKind, Call, type Lane, lanes } from "./calls.ts";
import { CallError, closedMessage, refusedByServer, rejectInCaller, withNewStack } from "./call_error.ts";
import { ClientSession } from "./client_session.ts";
import { FlowControl } from "./flow_control.ts";
import { SessionRelease } from "./session_release.ts";
import { scanTimesOf, TimeoutScanner } from "./timeout_scanner.ts";
import {
  type ClientSettings,
  maxCallBytes,
  type ServiceCallOptions,
  type ServiceClientOptions,
  type ServiceReadOptions,
  type ServiceWaitOptions,
  settingsOf,
  timeoutProblem,
} from "./options.ts";
import { ClusterScope, replacedMessage } from "./cluster_scope.ts";
import type { Link, Purpose } from "./channel.ts";
import { GroupLink } from "./group_link.ts";
import { directRoutes, type Route, type Routes } from "./route.ts";
import { PollSearch } from "./poll_search.ts";
import { KnownMembers } from "./server_choice.ts";
import { openRequest } from "../protocol.ts";
import type { Protocol } from "../served_machine.ts";
import type { ReplyItem } from "../replies.ts";
import { type Refusal, type Reply, replyReader } from "../../../wire/reply.ts";
import { maxOutstanding } from "../session_table.ts";
import type { RpcOutcome } from "../../../wire/rpc_client.ts";

/** The error message of a call that is shed. */
const overloadedMessage = "the cluster is overloaded, and would not answer in time; send fewer calls, or retry later";

/** A scan of this many calls delays the next one by a millisecond, so that scans take a small share of the time. */
const callsPerScanMs = 500;

/** How long polls stay away from the client's home after a server has refused one, in milliseconds. */
const refusedPollAwayMs = 60_000;

/** Reads the reply to {@link openRequest}. */
const readOpened = replyReader((reader) => reader.unsigned());

/** The unpublished options that say where a client sends its requests. */
export interface Routing {
  /** Replaces the addresses. */
  readonly routes?: Routes | undefined;
  /** The addresses of the node that the client lives in. */
  readonly ownAddresses?: readonly string[] | undefined;
  /** Default: "calls". */
  readonly purpose?: Purpose;
}

/** A batch in flight. */
interface Sent extends Linked<Sent> {
  readonly batch: Batch;
  readonly link: Link;
}

/** Sends commands and queries to the current leader. */
export class ServiceClient<Command, Result, Query, Answer> implements AsyncDisposable {
  readonly #options: ClientSettings;
  readonly #protocol: Protocol<Command, Result, Query, Answer>;
  readonly #clock: Clock;
  readonly #codec: BatchCodec<Command, Result, Query, Answer>;
  readonly #routes: Routes;
  readonly #route: Route;
  readonly #inFlight = new LinkedList<Sent>();
  readonly #scanner: TimeoutScanner;
  /** The number of calls that have no outcome yet. */
  #pendingCount = 0;
  /** When the client last got an answer, or last went from idle to busy, in monotonic milliseconds. */
  #lastProgressMs = 0;
  #overloaded: CallError | null = null;
  /** A separate client for {@link wait}; created on first use. */
  #longPollClient: ServiceClient<Command, Result, Query, Answer> | null = null;
  /** See {@link spare}. */
  #spare: ServiceClient<Command, Result, Query, Answer> | null = null;
  readonly #queue = new BatchQueue();
  readonly #flows: Readonly<Record<Lane, FlowControl>>;
  readonly #release: SessionRelease<Result>;
  #session: ClientSession | null = null;
  /** The cluster in which the session is valid. */
  #scope = new ClusterScope();
  #isOpening = false;
  #isClosed = false;
  #closing: Promise<unknown> | null = null;
  /** Whether the microtask of {@link #scheduleSending} is queued. */
  #isSendingDue = false;
  /** Time of the first call in this turn, in monotonic milliseconds. It is valid only while #isSendingDue is true. */
  #turnMs = 0;

  /** `addresses` lists at least one node of the cluster, as `HOST:PORT`. The client connects at the first call. */
  constructor(
    addresses: readonly string[],
    protocol: Protocol<Command, Result, Query, Answer>,
    options: ServiceClientOptions,
  ) {
    const { routes, ownAddresses, purpose = "calls" } = options as Routing;
    if (routes === undefined) expectAddresses(addresses);
    this.#protocol = protocol;
    this.#options = settingsOf(options);
    this.#clock = this.#options.clock;
    this.#codec = new BatchCodec(protocol, this.#options.sendsTokenCommands === true);
    this.#routes = routes ??
      directRoutes(new GroupLink(new KnownMembers(addresses, false, ownAddresses), this.#options));
    this.#route = this.#routes(purpose, {
      isWaiting: () => this.#pendingCount > 0,
      onReady: () => this.#connected(),
      onWrongAddresses: (reasons) => this.#pendingCalls().forEach((call) => call.fail("invalid", reasons)),
    });
    this.#flows = { writes: new FlowControl(this.#options.random), reads: new FlowControl(this.#options.random) };
    this.#scanner = new TimeoutScanner(this.#clock, () => this.#scan());
    this.#release = new SessionRelease(this.#clock, protocol, () => this.#session, this.#route);
  }

  /**
   * The addresses passed to the constructor, followed by those of the other members that the cluster has reported.
   *
   * @internal
   */
  get servers(): readonly string[] {
    return this.#route.channel.group.members.all;
  }

  /**
   * Whether this client's connection carries requests behind which an urgent call may be stuck.
   *
   * @internal
   */
  get hasOtherRequestsInFlight(): boolean {
    return [...this.#route.current?.inFlight ?? []].some(({ isUrgent }) => !isUrgent);
  }

  /** Executes a command exactly once. Rejects with a {@link CallError}. */
  execute(command: Command, options?: ServiceCallOptions): Promise<Result>;
  /**
   * `convert` maps the command's result to the caller's result, or throws. Passing `convert` is cheaper than wrapping
   * this method in an `async` function, which costs extra microtasks. The parameter `isRepeated` is true if an earlier
   * attempt may also have been executed. It is always false if the client uses a session, because the cluster then
   * deduplicates retries.
   */
  execute<Out>(
    command: Command,
    options: ServiceCallOptions,
    convert: (result: Result, command: Command, isRepeated: boolean) => Out,
  ): Promise<Out>;
  execute(
    command: Command,
    options: ServiceCallOptions = {},
    convert?: (result: Result, command: Command, isRepeated: boolean) => unknown,
  ): Promise<unknown> {
    const isLong = this.#protocol.isLong?.(command) ?? false;
    const isUrgent = this.#protocol.isUrgent?.(command) ?? false;
    return this.#call("commands", this.#protocol.command, command, options, convert, isLong, isUrgent);
  }

  /** Runs a query. Rejects with a {@link CallError}. */
  read(query: Query, options?: ServiceReadOptions): Promise<Answer>;
  /** `convert` maps the query's answer to the caller's result, or throws. */
  read<Out>(query: Query, options: ServiceReadOptions, convert: (answer: Answer, query: Query) => Out): Promise<Out>;
  read(
    query: Query,
    options: ServiceReadOptions = {},
    convert?: (answer: Answer, query: Query) => unknown,
  ): Promise<unknown> {
    return this.#call(options.consistency ?? "linearizable", this.#protocol.query, query, options, convert);
  }

  /**
   * Sends a long-poll query, which any node can answer. The node may hold the query for up to `waitMs` until an answer
   * is available (see `ServedMachine.waiting`). The call has no timeout, so the query is retried until it is answered.
   * Rejects with a {@link CallError}.
   */
  wait(query: Query, options: ServiceWaitOptions): Promise<Answer> {
    const call = { ...options, timeoutMs: Infinity };
    return this.#poller.#call("wait", this.#protocol.query, query, call, undefined, true) as Promise<Answer>;
  }

  get #poller(): ServiceClient<Command, Result, Query, Answer> {
    if (this.#isClosed) return this;
    const purpose = this.#route.channel.purpose === "urgent" ? "leaderPolls" : "polls";
    this.#longPollClient ??= this.#newPart(purpose);
    return this.#longPollClient;
  }

  /**
   * A second client of the same cluster, with its own queue, session and connection. Use it for small calls that must
   * not wait behind this client's calls. It is created on first use, and closed with this client.
   *
   * @internal
   */
  get spare(): ServiceClient<Command, Result, Query, Answer> {
    if (this.#isClosed) return this;
    this.#spare ??= this.#newPart("urgent");
    return this.#spare;
  }

  /** Fails all pending calls, and closes the session and all connections. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#closing ??= this.#close();
    await this.#closing;
  }

  #close(): Promise<unknown> {
    // A write that nobody awaits must not be lost only because it was waiting for others to join its batch.
    this.#route.current?.channel.deferredSends.expedite(this.#sendDeferred);
    this.#isClosed = true;
    this.#scanner.close();
    for (const call of this.#pendingCalls()) call.fail("closed", closedMessage);
    // Closing the session could overtake a command in flight, which would otherwise still take effect.
    const isWriting = this.#pendingBatches().some(({ kind, isInFlight }) => kind === "commands" && isInFlight);
    if (isWriting) this.#session = null;
    const parts = [this.#longPollClient, this.#spare].map((part) => part?.[Symbol.asyncDispose]());
    return Promise.all([this.#release.close(() => this.#route.close()), ...parts]);
  }

  /** Creates a sub-client. It uses another channel of the same link. */
  #newPart(purpose: Purpose): ServiceClient<Command, Result, Query, Answer> {
    const options: ClientSettings & Routing = { ...this.#options, routes: this.#routes, purpose };
    return new ServiceClient([], this.#protocol, options);
  }

  #call<Item, Out>(
    kind: BatchKind,
    shape: Shape<Item>,
    item: Item,
    options: ServiceCallOptions & Partial<ServiceWaitOptions>,
    convert: ((outcome: Out, item: Item, isRepeated: boolean) => unknown) | undefined,
    isLong = false,
    isUrgent = false,
  ): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const { timeoutMs = this.#options.timeoutMs, signal } = options;
      const invalidTimeout = timeoutProblem(timeoutMs);
      if (invalidTimeout !== null) return reject(this.#error("notDone", "invalid", invalidTimeout, item));
      if (this.#isClosed) return reject(this.#error("notDone", "closed", closedMessage, item));
      this.#scheduleSending();
      const { sinceMs = this.#turnMs } = options;
      const onAbort = signal === undefined ? null : (): void => {
        call.fail("aborted", "its signal was aborted", signal.reason);
      };
      const batch = this.#queue.batchFor(kind, isLong, isUrgent);
      const call = new Call(batch, item, sinceMs, timeoutMs, (outcome, isRepeated) => {
        if (onAbort !== null) signal?.removeEventListener("abort", onAbort);
        this.#pendingCount--;
        // While only long-poll queries are pending, the next timeout scan is scheduled for much later. Cancel that scan
        // when the last query ends, or its timer would keep the process alive.
        if (this.#pendingCount === 0 && kind === "wait") this.#scanner.stop();
        // The first check spares successful calls the slower, custom `instanceof` of CallError.
        if (outcome instanceof Error && outcome instanceof CallError) {
          const { explain = withNewStack } = this.#options;
          return resolve(rejectInCaller(() => explain(outcome, item)));
        }
        if (convert === undefined) return resolve(outcome);
        try {
          resolve(convert(outcome as Out, item, isRepeated && !this.#options.sessions));
        } catch (error) {
          resolve(rejectInCaller(() => withNewStack(error)));
        }
      });
      batch.waitMs = options.waitMs ?? 0;
      call.scope = options.scope;
      const problem = batch.add(call, shape, item, maxCallBytes);
      if (problem !== null) return reject(this.#error("notDone", "invalid", problem, item));
      if (this.#pendingCount === 0) this.#lastProgressMs = this.#turnMs;
      this.#pendingCount++;
      if (signal?.aborted) return onAbort?.();
      if (onAbort !== null) signal?.addEventListener("abort", onAbort, { once: true });
      if (call.deadlineMs <= this.#turnMs) return this.#timeOut(call, this.#turnMs);
      this.#scanner.repeat(this.#turnMs, call.deadlineMs);
    });
  }

  #connected(): void {
    const link = this.#route.current;
    if (link !== null) {
      const server = this.#route.clusterOf(link);
      if (!this.#scope.admits(server)) this.#resetSession();
      this.#scope.enter(server);
    }
    this.#scheduleSending();
  }

  /** Drops the session of the former cluster. In the new cluster, the same session id may belong to another client. */
  #resetSession(): void {
    this.#scope = new ClusterScope();
    this.#session = null;
    for (const batch of this.#pendingBatches()) {
      batch.session = 0;
      const mayHaveRun = batch.mayHaveRun || batch.isInFlight;
      if (batch.kind === "commands" && mayHaveRun) batch.fail("expired", replacedMessage);
    }
  }

  /** Sends batches at the end of this turn, or after the other ready events (`deferred_sends.ts`). */
  #scheduleSending(): void {
    if (this.#isSendingDue) return;
    this.#isSendingDue = true;
    this.#turnMs = this.#clock.monotonicMs();
    // Requests that other shards send in this turn do not count. Behind them, this one would wait for a second fsync.
    const wasBusy = this.#isLinkBusy;
    queueMicrotask(() => {
      this.#isSendingDue = false;
      const canCollect = wasBusy && this.#isLinkBusy && this.#queue.hasOpenBatch;
      if (canCollect) this.#route.channel.deferredSends.add(this.#sendDeferred);
      else this.#sendAll();
    });
  }

  get #isLinkBusy(): boolean {
    const link = this.#route.current;
    return link !== null && link.inFlight.oldest !== null;
  }

  readonly #sendDeferred = (): void => this.#sendAll();

  #sendAll(): void {
    if (this.#pendingCount === 0 || this.#isClosed) return;
    const { current: link, channel } = this.#route;
    if (link === null) channel.want();
    if (link === null && channel.staleReads.link === null) return;
    // A closing connection remains the current one until all its requests have an outcome.
    if (link?.client.isOpen === false) return;
    const nowMs = this.#clock.monotonicMs();
    while (this.#sendNext(link, nowMs));
    for (const lane of lanes) {
      const flow = this.#flows[lane];
      flow.isBacklogged = this.#queue.has(lane) && !flow.isOpen(nowMs);
    }
  }

  /** Sends the next batch. Returns false if none can be sent now. Only stale reads can do without the `main` link. */
  #sendNext(main: Link | null, nowMs: number): boolean {
    const isProbing = main !== null && this.#isProbing(main);
    for (const list of this.#queue.lists) {
      for (let next = list.oldest; next !== null;) {
        const batch = next;
        next = batch.next;
        const isHeldBack = !batch.isUrgent && !this.#flows[batch.lane].isOpen(nowMs);
        if (isHeldBack) break;
        if (isProbing && batch.needsLeader) continue;
        const link = batch.kind === "stale" ? this.#route.channel.staleReads.route(batch, main, nowMs) : main;
        if (link === null) continue;
        const ready = this.#dequeue(list, batch, link, nowMs);
        if (ready === null) continue;
        this.#send(link, ready, nowMs);
        return true;
      }
    }
    return false;
  }

  /**
   * Returns what to send for a batch whose turn has come: the batch itself, or the request for the session that it
   * needs. Returns null if the batch must wait, or has no call left.
   */
  #dequeue(list: LinkedList<Batch>, batch: Batch, link: Link, nowMs: number): Batch | null {
    this.#failUnsendable(link, batch, nowMs);
    if (batch.isSettled) {
      this.#queue.take(list, batch);
      this.#complete(batch);
      return null;
    }
    if (this.#ensureSerials(batch)) {
      this.#queue.take(list, batch);
      return batch;
    }
    const needsSession = this.#session === null && !this.#isOpening;
    return needsSession ? new Batch("open") : null;
  }

  /**
   * Whether batches must wait for a reply on this link. A new server may not be the leader. So it gets only one batch at
   * a time, until a reply shows that it is in contact with a leader.
   */
  #isProbing(link: Link): boolean {
    const isConfirmed = link.isServing && !this.#route.isRefused;
    const awaitsConfirmation = !isConfirmed && this.#lastUsedLink === link;
    return awaitsConfirmation || link.channel.defers(link);
  }

  /** The link of the newest batch in flight, apart from the home link of stale reads. */
  get #lastUsedLink(): Link | undefined {
    let sent = this.#inFlight.newest;
    while (sent !== null && sent.link === sent.link.channel.staleReads.link) sent = sent.previous;
    return sent?.link;
  }

  /** Fails the calls of a queued batch that have outlived their session or their cluster, or have too little time. */
  #failUnsendable(link: Link, batch: Batch, nowMs: number): void {
    // Without the session, the cluster no longer knows whether the batch was executed.
    const hasLostSession = batch.session !== 0 && batch.session !== this.#session?.id;
    if (batch.mayHaveRun && hasLostSession) this.#failExpired(batch);
    const server = this.#route.clusterOf(link);
    const flow = this.#flows[batch.lane];
    // A command that may have run is sent until its deadline, because only a reply can tell its outcome.
    const mayShed = !batch.isUrgent && !batch.mayHaveRun;
    for (const call of batch.calls) {
      if (call.scope?.admits(server) === false) call.fail("expired", replacedMessage);
      if (call.deadlineMs <= nowMs && batch.kind !== "wait") this.#timeOut(call, nowMs);
      else if (mayShed && flow.wouldMissDeadline(call, nowMs)) this.#shed(call, nowMs);
    }
  }

  /**
   * Assigns serial numbers to a batch, unless it needs none or already has them in this session. Returns false if they
   * cannot be assigned yet.
   */
  #ensureSerials(batch: Batch): boolean {
    if (batch.kind !== "commands" || !this.#options.sessions) return true;
    const session = this.#session;
    if (session === null) return false;
    if (batch.session === session.id) return true;
    if (!session.hasCapacityFor(batch.calls.length, maxOutstanding)) return false;
    session.assignSerials(batch);
    return true;
  }

  #send(link: Link, batch: Batch, nowMs: number): void {
    const kind = batch.requestKind;
    batch.isInFlight = true;
    batch.sentAtMs = nowMs;
    const sent: Sent = { batch, link, previous: null, next: null };
    this.#inFlight.add(sent);
    link.inFlight.add(batch);
    this.#flows[batch.lane].sent(batch);
    if (kind === "commands") this.#release.sent(batch);
    link.inFlightBytes += batch.writer.length;
    if (kind === "open") {
      this.#isOpening = true;
      link.client.call(this.#route.wrap(openRequest), (outcome: RpcOutcome<Reply<number>>) => {
        this.#isOpening = false;
        this.#received(sent, outcome, (id) => this.#opened(link, id));
      }, readOpened);
    } else {
      const request = this.#codec.requestOf(batch, kind, this.#session, link.client.version);
      link.client.call(this.#route.wrap(request), (outcome: RpcOutcome<BatchReply>) => {
        this.#received(sent, outcome, (items) => this.#done(link, batch, items));
      }, this.#codec.readerOf(batch));
    }
  }

  #opened(link: Link, id: number): void {
    // Ignore a late reply from a cluster that has since been replaced: its session id is not valid in the new one.
    if (this.#scope.admits(this.#route.clusterOf(link))) this.#session = new ClientSession(id);
  }

  #received<Done>(sent: Sent, outcome: RpcOutcome<Reply<Done>>, done: (done: Done) => void): void {
    const { batch, link } = sent;
    this.#inFlight.remove(sent);
    batch.isInFlight = false;
    link.inFlight.remove(batch);
    link.inFlightBytes -= batch.writer.length;
    const nowMs = this.#clock.monotonicMs();
    this.#flows[batch.lane].ended(batch, outcome.kind === "reply" ? outcome.body.kind : null, nowMs);
    if (outcome.kind === "reply") this.#handleReply(link, batch, outcome.body, done, nowMs);
    else {
      if (outcome.kind === "lost") batch.mayHaveRun = true;
      else if (link.client.isOpen) {
        // The connection is open, so the problem is the request itself: it cannot be sent.
        batch.fail("invalid", outcome.reason);
      }
      this.#retry(batch);
    }
    link.channel.settled(link);
    this.#scheduleSending();
  }

  /** Retries a batch, unless all its calls are settled. */
  #retry(batch: Batch): void {
    if (batch.kind === "open") return;
    if (batch.isSettled) this.#complete(batch);
    else this.#queue.retry(batch);
  }

  #handleReply<Done>(link: Link, batch: Batch, reply: Reply<Done>, done: (done: Done) => void, nowMs: number): void {
    link.channel.answered(link, nowMs);
    if (reply.kind !== "done" && link === link.channel.staleReads.link) {
      this.#retry(batch);
      return link.channel.staleReads.leave();
    }
    if (this.#route.intercept(link, batch, reply)) return this.#retry(batch);
    if (reply.kind === "done") {
      // Any server can answer a stale read, so such an answer does not prove that the server is in contact with a
      // leader. While a refused long poll goes from server to server, the link must keep backing off.
      if (batch.kind !== "stale" && !batch.calls[0]?.search) {
        link.channel.confirm(link, nowMs, Math.max(0, nowMs - batch.dueMs));
        link.isServing = true;
      }
      link.channel.served(link, batch, nowMs);
      this.#lastProgressMs = nowMs;
      return done(reply.done);
    }
    this.#refused(link, batch, reply, nowMs);
  }

  #done<Item>(link: Link, batch: Batch, items: readonly ReplyItem<Item>[]): void {
    const { calls } = batch;
    const rest = items.length < calls.length ? [batch.part(items.length, calls.length)] : [];
    for (let at = 0; at < items.length; at++) {
      const call = calls[at];
      const item = items[at];
      if (call === undefined) break;
      call.scope?.enter(this.#route.clusterOf(link));
      if (item === null || item === undefined) {
        batch.mayHaveRun = true;
        call.fail("expired", "the cluster no longer has its result");
      } else if (item instanceof ShapeError) {
        batch.mayHaveRun = true;
        call.fail("invalid", `the answer cannot be read: ${item.message}`);
      } else if (batch.kind === "wait" && this.#protocol.isLocal?.(item as unknown as Answer)) {
        return this.#tryOtherServers(link, batch, item);
      } else call.settle(item);
    }
    if (batch.kind === "commands") this.#release.received(items as readonly ReplyItem<Result>[]);
    this.#complete(batch, rest);
    for (const part of rest) {
      part.mayHaveRun = true;
      this.#queue.retry(part);
    }
  }

  /**
   * Marks a batch as complete, so that the cluster can discard its results. `rest` holds the calls of the batch that
   * will be retried, whose results the cluster must keep.
   */
  #complete(batch: Batch, rest: readonly Batch[] = []): void {
    if (batch.session !== 0 && batch.session === this.#session?.id) this.#session.complete(batch, rest);
    batch.isComplete = true;
    this.#queue.recycle(batch);
  }

  /**
   * Retries a refused long-poll query on another server. Once every server has either refused the query or failed to
   * answer in time, the caller gets the last refusal as the outcome.
   */
  #tryOtherServers(link: Link, batch: Batch, refusal: unknown): void {
    const { all: servers, unreachable } = link.channel.group.members;
    link.channel.homing.postpone(refusedPollAwayMs);
    for (const call of batch.calls) {
      call.search ??= new PollSearch();
      const { search } = call;
      const isFirst = search.add(link.address, refusal);
      const { length } = search.remaining(servers);
      if (length === 0) call.settle(refusal);
      else if (isFirst) this.#setRefusalDeadline(call, this.#clock.monotonicMs(), length);
      if (!call.isSettled) link.channel.leave(link, search.next(servers, unreachable));
    }
    this.#retry(batch);
  }

  #refused(link: Link, batch: Batch, refusal: Refusal, nowMs: number): void {
    const { address } = link;
    switch (refusal.kind) {
      case "elsewhere":
        this.#retry(batch);
        return link.channel.leave(link, null);
      case "notLeader":
        this.#retry(batch);
        link.channel.waiting.set(
          "noLeader",
          address,
          refusal.leader ? `it reports ${refusal.leader} as the leader` : "",
        );
        return link.channel.leave(link, refusal.address);
      case "expired":
        link.channel.confirm(link, nowMs, 0);
        if (batch.session === this.#session?.id) this.#session = null;
        if (batch.mayHaveRun) return this.#failExpired(batch);
        batch.session = 0;
        return this.#retry(batch);
      case "badRequest":
        if (batch.kind !== "open") {
          return this.#failInvalid(batch, "invalid", refusedByServer + refusal.message);
        }
        link.channel.waiting.set("unavailable", address, refusal.message);
        return link.channel.leave(link, null);
      case "failed":
        batch.mayHaveRun = true;
        // `#failInvalid` retries the calls individually. That is only safe with a session: without one, the commands
        // could be executed twice.
        if (batch.session !== 0) return this.#failInvalid(batch, "invalid", `the server failed: ${refusal.message}`);
        batch.fail("invalid", `the server failed: ${refusal.message}`);
        return this.#complete(batch);
      case "forbidden":
        if (batch.kind !== "open") return this.#failInvalid(batch, "forbidden", refusal.message);
        // Without a session no command can be executed.
        for (const call of this.#pendingCalls()) {
          const { kind, isInFlight } = call.batch;
          if (kind === "commands" && !isInFlight) call.fail("forbidden", refusal.message);
        }
        return;
      case "tooManyWaiting":
        return this.#tryOtherServers(link, batch, new CallError("notDone", "tooManyWaiting", refusal.message));
      case "overloaded":
      case "diskFull":
        for (const call of batch.calls) call.shortage = refusal.kind;
        this.#retry(batch);
        link.channel.waiting.set(refusal.kind, address, refusal.message);
        this.#flows[batch.lane].pause(nowMs);
        return this.#scanner.at(this.#flows[batch.lane].pausedUntilMs);
      default:
        if (refusal.kind === "unknown") batch.mayHaveRun = true;
        else for (const call of batch.calls) call.lastRefusal = `${address} says: ${refusal.message}`;
        this.#retry(batch);
        link.channel.waiting.set("unavailable", address, refusal.message);
        return link.channel.leave(link, null);
    }
  }

  /** Handles a permanent rejection of a batch. Retries each call individually, so that only the invalid call fails. */
  #failInvalid(batch: Batch, reason: "invalid" | "forbidden", problem: string): void {
    if (batch.calls.length <= 1) {
      batch.fail(reason, problem);
      return this.#complete(batch);
    }
    const parts = batch.calls.map((_, at) => batch.part(at, at + 1));
    this.#complete(batch, parts);
    for (const part of parts) this.#queue.retry(part);
  }

  #failExpired(batch: Batch): void {
    batch.fail(
      "expired",
      "its session has expired, because it was idle for too long or the cluster lacked memory for its results",
    );
    batch.isComplete = true;
  }

  /** After a server has refused a query, sets the deadline by which `count` other servers must answer it. */
  #setRefusalDeadline(call: Call, fromMs: number, count = 1): void {
    call.timeoutMs = fromMs - call.startedMs + count * this.#options.attemptTimeoutMs;
    this.#scanner.at(call.deadlineMs);
  }

  /** Fails a call that was never executed, because of overload. */
  #shed(call: Call, nowMs: number): void {
    if (call.isSettled) return;
    this.#flows[call.batch.lane].shed(call, nowMs);
    if (this.#options.explain === undefined) return call.fail("overloaded", overloadedMessage);
    // Creating an error is most of the cost of shedding. `explain` makes the caller's own error, so this one is shared.
    this.#overloaded ??= new CallError("notDone", "overloaded", overloadedMessage);
    call.abandon(this.#overloaded);
  }

  /** Handles a call whose deadline has passed. */
  #timeOut(call: Call, nowMs: number): void {
    if (call.shortage === "diskFull") return call.fail("diskFull", "the leader's disk is full");
    const { batch } = call;
    if (this.#isLateFromOverload(call, nowMs)) return this.#shed(call, nowMs);
    if (call.search !== null) {
      // Some servers have refused this long-poll query. But the current server may have accepted the query, and may
      // still be waiting for an answer to become available. In that case, extend the deadline past the query's wait
      // time.
      if (batch.isInFlight && nowMs < batch.dueMs) return this.#setRefusalDeadline(call, batch.dueMs);
      return call.settle(call.search.last);
    }
    const { channel } = this.#route;
    const cause = this.#options.unavailableReason?.() || call.lastRefusal ||
      channel.waiting.timeoutDetail(channel.current);
    const within = `no answer within ${Math.round(call.timeoutMs)} ms`;
    call.fail("timeout", cause === "" ? within : `${within}; ${cause}`);
  }

  /** Whether a call has spent its time in the queue because the cluster is overloaded, rather than unavailable. */
  #isLateFromOverload(call: Call, nowMs: number): boolean {
    const { batch } = call;
    if (batch.isInFlight || batch.mayHaveRun || batch.isUrgent) return false;
    if (this.#route.current === null) return false;
    if (call.shortage === "overloaded") return true;
    // If the cluster has answered nothing since the call began, or for long, it is unavailable.
    const recentMs = nowMs - Math.max(this.#options.attemptTimeoutMs, call.timeoutMs / 2);
    const isAnswering = this.#lastProgressMs > Math.max(call.startedMs, recentMs);
    return isAnswering && this.#flows[batch.lane].isBacklogged;
  }

  /** Returns the batches that are queued or in flight. */
  #pendingBatches(): Batch[] {
    const batches = batchesIn(this.#queue.lists);
    for (let sent = this.#inFlight.oldest; sent !== null; sent = sent.next) batches.push(sent.batch);
    return batches;
  }

  /** Returns the calls of those batches that have no outcome. */
  #pendingCalls(): Call[] {
    const pending: Call[] = [];
    for (const { calls } of this.#pendingBatches()) for (const call of calls) if (!call.isSettled) pending.push(call);
    return pending;
  }

  /** The periodic scan: fails calls that have timed out, and disconnects from unresponsive servers. */
  #scan(): void {
    const nowMs = this.#clock.monotonicMs();
    const calls = this.#pendingCalls();
    for (const call of calls) if (call.deadlineMs <= nowMs) this.#timeOut(call, nowMs);
    const { nextMs, oldestMs } = scanTimesOf(calls, nowMs);
    this.#checkServers(nowMs, oldestMs);
    // While no server can be reached, nothing else removes failed calls from the queue.
    for (const batch of this.#queue.takeSettled()) this.#complete(batch);
    this.#scheduleSending();
    const earliestMs = nowMs + Math.floor(calls.length / callsPerScanMs);
    const scanAtMs = Math.max(earliestMs, Math.min(nextMs, this.#pauseEndMs(nowMs)));
    if (this.#pendingCount === 0) this.#scanner.stop();
    else if (oldestMs === Infinity) this.#scanner.pauseUntil(scanAtMs);
    else this.#scanner.repeat(nowMs, scanAtMs);
  }

  /** Checks for silent servers, and reports why calls have been waiting since `oldestMs`. */
  #checkServers(nowMs: number, oldestMs: number): void {
    // The oldest batch may still be at the former group of a shard.
    const former = this.#inFlight.oldest?.link.channel;
    if (former !== this.#route.channel) former?.check(nowMs);
    this.#route.channel.check(nowMs);
    const { waiting, current, tries } = this.#route.channel;
    if (oldestMs < nowMs) waiting.notify(current, tries, nowMs, oldestMs, this.#lastProgressMs);
  }

  /** Returns when the first paused lane may send again; Infinity if no lane is paused. */
  #pauseEndMs(nowMs: number): number {
    let endMs = Infinity;
    for (const { pausedUntilMs } of Object.values(this.#flows)) {
      if (pausedUntilMs > nowMs) endMs = Math.min(endMs, pausedUntilMs);
    }
    return endMs;
  }

  #error(outcome: CallError["outcome"], reason: CallError["reason"], message: string, item: unknown): Error {
    const error = new CallError(outcome, reason, message);
    return this.#options.explain?.(error, item) ?? error;
  }
}
