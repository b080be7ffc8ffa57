/**
 * The client of a replicated machine. It finds the leader, and has each command executed exactly once, however often it
 * must be sent.
 *
 * Calls that are made in one turn of the event loop form one batch: one request, one log entry, one reply. An
 * unanswered batch is sent again, byte for byte, to the next leader.
 *
 * The client tracks whether a command may have been executed. A batch *may have run* once it was sent and the reply was
 * lost or was "unknown". From then on, a refusal no longer proves that it was not executed. Sending it again is still
 * safe, because it keeps its serial numbers.
 *
 * If another cluster answers at its addresses, the client starts afresh (`cluster_scope.ts`): it opens a new session, and commands
 * that may have run in the former cluster have an unknown outcome.
 *
 * A query may wait at a node until it has an answer; a watch is a series of these. The client knows nothing of the series:
 * each query contains the position up to which its program has read, so asking again, at any node, misses and repeats
 * nothing. Such queries have connections of their own, which may be to any node, and count in no limit of calls. They end
 * when their node stops, and are then asked elsewhere.
 *
 * Calls have no timers. While there are some, a *sweep* looks at them regularly and keeps the process alive: an idle client does not.
 *
 * @module
 */
import type { Shape } from "../../encoding/shape.ts";
import { ShapeError } from "../../encoding/fields.ts";
import type { Clock } from "../../ports/clock.ts";
import { expectAddresses } from "../../ports/network.ts";
import { BatchQueue } from "./batch_queue.ts";
import { Batch, type BatchKind, Call } from "./calls.ts";
import { CallError } from "./call_error.ts";
import { ClientSession } from "./client_session.ts";
import { timeoutScanMs, TimeoutScanner } from "./timeout_scanner.ts";
import {
  clientLimits,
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
import { LeaderLink, type Link } from "./leader_link.ts";
import { executeRequest, openRequest, readRequest, waitRequest } from "../protocol.ts";
import type { Protocol } from "../served_machine.ts";
import { itemReader, itemsReader, type Refusal, type Reply, type ReplyItem, replyReader } from "../replies.ts";
import { maxOutstanding } from "../session_table.ts";
import type { BodyReader, BodyWriter } from "../../wire/rpc.ts";
import type { RpcOutcome } from "../../wire/rpc_client.ts";

/** The pause after a server reports overload, in milliseconds; between half and all of it, at random. */
const overloadPauseMs = 50;

/** Reads the reply to {@link openRequest}. */
const readOpened = replyReader((reader) => reader.unsigned());

/** Executes commands and answers queries, at whichever node leads. */
export class ServiceClient<Command, Result, Query, Answer> implements AsyncDisposable {
  readonly #addresses: readonly string[];
  readonly #options: ClientSettings;
  readonly #protocol: Protocol<Command, Result, Query, Answer>;
  readonly #clock: Clock;
  readonly #readResults: BodyReader<Reply<readonly ReplyItem<Result>[]>>;
  readonly #readAnswers: BodyReader<Reply<readonly ReplyItem<Answer>[]>>;
  readonly #readAnswer: BodyReader<Reply<readonly ReplyItem<Answer>[]>>;
  readonly #link: LeaderLink;
  readonly #sweeps: TimeoutScanner;
  /** Makes the calls of {@link wait}; null before the first. */
  #waits: ServiceClient<Command, Result, Query, Answer> | null = null;
  readonly #queue = new BatchQueue();
  /** Calls without an outcome. */
  #pendingCalls = 0;
  #session: ClientSession | null = null;
  /** The cluster in which the session is valid. */
  #scope = new ClusterScope();
  #isOpening = false;
  #isClosed = false;
  /** Whether {@link #sendAll} will run at the end of this turn. */
  #isSendingDue = false;
  /** When this turn's first call was made, in monotonic milliseconds; valid while #isSendingDue. */
  #turnMs = 0;
  /** No batch is sent before this time, in monotonic milliseconds; 0 for no pause. */
  #pausedUntilMs = 0;
  #lastProgressMs = 0;

  /** `addresses` are nodes of the cluster, `HOST:PORT`; at least one. The client connects at the first call. */
  constructor(
    addresses: readonly string[],
    protocol: Protocol<Command, Result, Query, Answer>,
    options: ServiceClientOptions,
  ) {
    expectAddresses(addresses);
    this.#addresses = addresses;
    this.#protocol = protocol;
    this.#options = settingsOf(options);
    this.#clock = this.#options.clock;
    this.#sweeps = new TimeoutScanner(this.#clock, () => this.#sweep());
    this.#readResults = itemsReader(protocol.result);
    this.#readAnswers = itemsReader(protocol.answer);
    this.#readAnswer = itemReader(protocol.answer);
    this.#link = new LeaderLink(addresses, this.#options, {
      isWanted: () => this.#pendingCalls > 0,
      onOpen: (link) => this.#connected(link),
    });
  }

  /** Executes a command exactly once. Rejects with a {@link CallError}. */
  execute(command: Command, options?: ServiceCallOptions): Promise<Result>;
  /**
   * `convert` turns the command's result into the caller's, or throws. It saves the microtasks of an `async` wrapper.
   * `isRepeated` tells that an earlier attempt may have been executed, too; it is never true with a session.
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
    return this.#call("commands", this.#protocol.command, command, options, convert, isLong);
  }

  /** Answers a query. Rejects with a {@link CallError}. */
  read(query: Query, options?: ServiceReadOptions): Promise<Answer>;
  /** `convert` turns the query's answer into the caller's, or throws. */
  read<Out>(query: Query, options: ServiceReadOptions, convert: (answer: Answer, query: Query) => Out): Promise<Out>;
  read(
    query: Query,
    options: ServiceReadOptions = {},
    convert?: (answer: Answer, query: Query) => unknown,
  ): Promise<unknown> {
    return this.#call(options.consistency ?? "linearizable", this.#protocol.query, query, options, convert);
  }

  /**
   * Asks a query that a node may hold until it has an answer, for at most `waitMs`; see `ServedMachine.waiting`. Any node
   * answers it. There is no other time limit: it is asked again until it is answered. Rejects with a {@link CallError}.
   */
  wait(query: Query, options: ServiceWaitOptions): Promise<Answer> {
    // On connections of their own, since a node stops reading from one that has too many open requests or unread replies.
    if (!this.#isClosed) this.#waits ??= new ServiceClient(this.#addresses, this.#protocol, this.#options);
    const call = { ...options, timeoutMs: Infinity };
    return (this.#waits ?? this).#call("wait", this.#protocol.query, query, call, undefined, true) as Promise<Answer>;
  }

  /** Ends all calls and closes all connections. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    this.#sweeps.close();
    for (const call of this.#calls()) call.fail("closed", "the client was closed");
    await Promise.all([this.#link.close(), this.#waits?.[Symbol.asyncDispose]()]);
  }

  #call<Item, Out>(
    kind: BatchKind,
    shape: Shape<Item>,
    item: Item,
    options: ServiceCallOptions & Partial<ServiceWaitOptions>,
    convert: ((outcome: Out, item: Item, isRepeated: boolean) => unknown) | undefined,
    isLong = false,
  ): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const { timeoutMs = this.#options.timeoutMs, signal } = options;
      const obstacle = timeoutProblem(timeoutMs);
      if (obstacle !== null) return reject(this.#error("notDone", "invalid", obstacle, item));
      if (this.#isClosed) return reject(this.#error("notDone", "closed", "the client was closed", item));
      this.#scheduleSending();
      const { sinceMs = this.#turnMs } = options;
      const onAbort = signal === undefined ? null : (): void => {
        call.fail("aborted", "its signal was aborted", signal.reason);
      };
      const batch = this.#queue.batchFor(kind, isLong);
      const call = new Call(batch, item, sinceMs, timeoutMs, (outcome, isRepeated) => {
        if (onAbort !== null) signal?.removeEventListener("abort", onAbort);
        // The timer of a query that waits may have long to go.
        if (--this.#pendingCalls === 0 && kind === "wait") this.#sweeps.stop();
        if (outcome instanceof CallError) return reject(this.#options.explain?.(outcome, item) ?? outcome);
        if (convert === undefined) return resolve(outcome);
        try {
          resolve(convert(outcome as Out, item, isRepeated && !this.#options.sessions));
        } catch (error) {
          reject(error);
        }
      });
      batch.waitMs = options.waitMs ?? 0;
      call.scope = options.scope;
      const problem = batch.add(call, shape, item, maxCallBytes);
      if (problem !== null) return reject(this.#error("notDone", "invalid", problem, item));
      if (this.#pendingCalls++ === 0) this.#lastProgressMs = this.#turnMs;
      if (signal?.aborted) return onAbort?.();
      if (onAbort !== null) signal?.addEventListener("abort", onAbort, { once: true });
      if (call.deadlineMs <= this.#turnMs) return this.#timeOut(call);
      this.#sweeps.repeat(this.#turnMs, call.deadlineMs);
    });
  }

  #connected({ client: { server } }: Link): void {
    if (server !== undefined) {
      if (!this.#scope.admits(server)) this.#startAfresh();
      this.#scope.enter(server);
    }
    this.#scheduleSending();
  }

  /** Drops the session of the former cluster. Its id may be that of another client's session in the new one. */
  #startAfresh(): void {
    this.#scope = new ClusterScope();
    this.#session = null;
    for (const batch of this.#batches()) {
      batch.session = 0;
      if (batch.kind === "commands" && (batch.mayHaveRun || batch.isInFlight)) {
        batch.fail("expired", replacedMessage);
      }
    }
  }

  /** Sends batches at the end of this turn. */
  #scheduleSending(): void {
    if (this.#isSendingDue) return;
    this.#isSendingDue = true;
    this.#turnMs = this.#clock.monotonicMs();
    queueMicrotask(() => {
      this.#isSendingDue = false;
      this.#sendAll();
    });
  }

  #sendAll(): void {
    if (this.#pendingCalls === 0 || this.#isClosed) return;
    const link = this.#link.current;
    if (link === null) return this.#link.want();
    // A connection that is closing is still the current one until its calls have come back.
    if (!link.client.isOpen || this.#isPaused()) return;
    while (link.inFlightCalls < clientLimits.maxInFlightCalls && link.inFlightBytes < clientLimits.maxInFlightBytes) {
      const batch = this.#next(link);
      if (batch === null) return;
      this.#send(link, batch);
    }
  }

  /** Takes the next batch to send; null if none can be sent now. */
  #next(link: Link): Batch | null {
    const { server } = link.client;
    // A server that may not be the leader gets a single batch until it has answered one.
    const isProving = !link.isConfirmed && link.inFlight.oldest !== null;
    for (const list of this.#queue.lists) {
      if (list.oldest === null) continue;
      for (const batch of list) {
        if (isProving && batch.kind !== "stale" && batch.kind !== "wait") continue;
        // The session has expired, and with it the knowledge whether the batch was executed.
        if (batch.mayHaveRun && batch.session !== 0 && batch.session !== this.#session?.id) this.#expired(batch);
        for (const call of batch.calls) {
          if (server !== undefined && call.scope?.admits(server) === false) call.fail("expired", replacedMessage);
        }
        const isWanted = !batch.isOver;
        if (isWanted && batch.kind === "commands" && this.#options.sessions && !this.#hasPlace(batch)) {
          if (this.#session !== null || this.#isOpening) continue;
          this.#isOpening = true;
          return new Batch("open");
        }
        this.#queue.take(list, batch);
        if (isWanted) return batch;
        this.#end(batch);
      }
    }
    return null;
  }

  /** Whether a batch has serial numbers in the session; assigns them if possible. */
  #hasPlace(batch: Batch): boolean {
    const session = this.#session;
    if (session === null) return false;
    if (batch.session === session.id) return true;
    if (!session.hasRoomFor(batch.calls.length, maxOutstanding)) return false;
    session.enlist(batch);
    return true;
  }

  #send(link: Link, batch: Batch): void {
    const { kind, calls: { length } } = batch;
    batch.isInFlight = true;
    batch.sentAtMs = this.#turnMs;
    link.inFlight.add(batch);
    if (kind !== "wait") link.inFlightCalls += length;
    link.inFlightBytes += batch.writer.length;
    if (kind === "commands") {
      link.client.call(this.#commandsRequest(batch), (outcome: RpcOutcome<Reply<readonly ReplyItem<Result>[]>>) => {
        this.#received(link, batch, outcome, (results) => this.#done(link, batch, results));
      }, this.#readResults);
    } else if (kind === "open") {
      link.client.call(openRequest, (outcome: RpcOutcome<Reply<number>>) => {
        this.#isOpening = false;
        this.#received(link, batch, outcome, (id) => this.#opened(link, id));
      }, readOpened);
    } else {
      const isWait = kind === "wait";
      const request = isWait ? waitRequest(batch.waitMs, batch.items()) : readRequest(kind, length, batch.items());
      link.client.call(request, (outcome: RpcOutcome<Reply<readonly ReplyItem<Answer>[]>>) => {
        this.#received(link, batch, outcome, (answers) => this.#done(link, batch, answers));
      }, isWait ? this.#readAnswer : this.#readAnswers);
    }
  }

  #opened({ client: { server } }: Link, id: number): void {
    // The reply may have come late, from the former cluster.
    if (server === undefined || this.#scope.admits(server)) this.#session = new ClientSession(id);
  }

  #commandsRequest(batch: Batch): BodyWriter {
    const { calls: { length }, firstSerial, session } = batch;
    const lowestSerial = Math.min(firstSerial, this.#session?.lowestSerial ?? firstSerial);
    const alone = this.#options.isAboutTokens === true ? "tokens" : "plain";
    return executeRequest(session === 0 ? alone : { session, firstSerial, lowestSerial }, length, batch.items());
  }

  #received<Done>(
    link: Link,
    batch: Batch,
    outcome: RpcOutcome<Reply<Done>>,
    done: (done: Done) => void,
  ): void {
    batch.isInFlight = false;
    link.inFlight.remove(batch);
    if (batch.kind !== "wait") link.inFlightCalls -= batch.calls.length;
    link.inFlightBytes -= batch.writer.length;
    if (outcome.kind === "reply") this.#handleReply(link, batch, outcome.body, done);
    else {
      if (outcome.kind === "lost") batch.mayHaveRun = true;
      else if (link.client.isOpen) {
        // The connection is open, so the request itself cannot be sent.
        batch.fail("invalid", outcome.reason);
      }
      this.#repeat(batch);
    }
    this.#link.settled(link);
    this.#scheduleSending();
  }

  /** Sends a batch again, unless it is over. */
  #repeat(batch: Batch): void {
    if (batch.kind === "open") return;
    if (batch.isOver) this.#end(batch);
    else this.#queue.repeat(batch);
  }

  #handleReply<Done>(link: Link, batch: Batch, reply: Reply<Done>, done: (done: Done) => void): void {
    const nowMs = this.#clock.monotonicMs();
    this.#link.answered(link, nowMs);
    if (reply.kind === "done") {
      // Any server can answer a stale read, so that proves nothing.
      if (batch.kind !== "stale") this.#link.confirm(link, nowMs, Math.max(0, nowMs - batch.dueMs));
      this.#lastProgressMs = nowMs;
      return done(reply.done);
    }
    this.#refused(link, batch, reply);
  }

  #done<Item>(link: Link, batch: Batch, items: readonly ReplyItem<Item>[]): void {
    const { calls } = batch;
    const rest = items.length < calls.length ? [batch.part(items.length, calls.length)] : [];
    for (let at = 0; at < items.length; at++) {
      const [call, item] = [calls[at], items[at]];
      if (call === undefined) break;
      if (link.client.server !== undefined) call.scope?.enter(link.client.server);
      if (item === null || item === undefined) {
        batch.mayHaveRun = true;
        call.fail("expired", "the cluster no longer has its result");
      } else if (item instanceof ShapeError) {
        batch.mayHaveRun = true;
        call.fail("invalid", `the answer cannot be read: ${item.message}`);
      } else if (batch.kind === "wait" && this.#protocol.isLocal?.(item as unknown as Answer)) {
        return this.#askOthers(link, batch, item);
      } else call.settle(item);
    }
    this.#end(batch, rest);
    for (const part of rest) {
      part.mayHaveRun = true;
      this.#queue.repeat(part);
    }
  }

  /** The session needs no more results of a batch, except those of `rest`. */
  #end(batch: Batch, rest: readonly Batch[] = []): void {
    if (batch.session !== 0 && batch.session === this.#session?.id) this.#session.end(batch, rest);
    batch.hasEnded = true;
    this.#queue.recycle(batch);
  }

  /** A server cannot answer a query that waits. The caller is told when all have said so, or the others do not answer. */
  #askOthers(link: Link, batch: Batch, refusal: unknown): void {
    for (const call of batch.calls) {
      if (call.refusals === null) this.#limit(call, this.#clock.monotonicMs());
      call.refusals ??= new Map();
      call.refusals.set(link.address, refusal);
      if (this.#addresses.every((address) => call.refusals?.has(address))) call.settle(refusal);
    }
    if (!batch.isOver) this.#link.leave(link, null);
    this.#repeat(batch);
  }

  /** Gives the other servers time to answer a query that one has refused. */
  #limit(call: Call, fromMs: number): void {
    call.timeoutMs = fromMs - call.madeAtMs + this.#options.attemptTimeoutMs;
    this.#sweeps.at(call.deadlineMs);
  }

  #refused(link: Link, batch: Batch, refusal: Refusal): void {
    const { address } = link;
    switch (refusal.kind) {
      case "elsewhere":
        this.#repeat(batch);
        return this.#link.leave(link, null);
      case "notLeader":
        this.#repeat(batch);
        this.#link.hindered("noLeader", address, refusal.leader ? `it names ${refusal.leader} as the leader` : "");
        return this.#link.leave(link, refusal.address);
      case "expired":
        this.#link.confirm(link, this.#clock.monotonicMs(), 0);
        if (batch.session === this.#session?.id) this.#session = null;
        if (batch.mayHaveRun) return this.#expired(batch);
        batch.session = 0;
        return this.#repeat(batch);
      case "badRequest":
        if (batch.kind !== "open") return this.#invalid(batch, "invalid", `the server refused it: ${refusal.message}`);
        this.#link.hindered("unavailable", address, refusal.message);
        return this.#link.leave(link, null);
      case "failed":
        batch.mayHaveRun = true;
        // Without a session, sending the calls again one by one would execute them twice.
        if (batch.session !== 0) return this.#invalid(batch, "invalid", `the server failed: ${refusal.message}`);
        batch.fail("invalid", `the server failed: ${refusal.message}`);
        return this.#end(batch);
      case "forbidden":
        if (batch.kind !== "open") return this.#invalid(batch, "forbidden", refusal.message);
        // Without a session no command can be executed.
        for (const call of this.#calls()) {
          const { kind, isInFlight } = call.batch;
          if (kind === "commands" && !isInFlight) call.fail("forbidden", refusal.message);
        }
        return;
      case "tooManyWaiting":
        return this.#askOthers(link, batch, new CallError("notDone", "tooManyWaiting", refusal.message));
      case "overloaded":
      case "diskFull":
        for (const call of batch.calls) call.wasRejectedDiskFull = refusal.kind === "diskFull";
        this.#repeat(batch);
        this.#link.hindered(refusal.kind, address, refusal.message);
        return this.#pauseSending();
      default:
        if (refusal.kind === "unknown") batch.mayHaveRun = true;
        else for (const call of batch.calls) call.obstacle = `${address} says: ${refusal.message}`;
        this.#repeat(batch);
        this.#link.hindered("unavailable", address, refusal.message);
        return this.#link.leave(link, null);
    }
  }

  /** A server refuses something in the batch for good. Sends each call alone, so that only the invalid one fails. */
  #invalid(batch: Batch, reason: "invalid" | "forbidden", problem: string): void {
    const { calls } = batch;
    if (calls.length <= 1) {
      batch.fail(reason, problem);
      return this.#end(batch);
    }
    const parts = calls.map((_, at) => batch.part(at, at + 1));
    this.#end(batch, parts);
    for (const part of parts) this.#queue.repeat(part);
  }

  #expired(batch: Batch): void {
    batch.fail("expired", "its session has expired, because it was idle for too long");
    batch.hasEnded = true;
  }

  #pauseSending(): void {
    const nowMs = this.#clock.monotonicMs();
    this.#pausedUntilMs = nowMs + overloadPauseMs * (0.5 + 0.5 * this.#options.random.next());
    this.#sweeps.at(this.#pausedUntilMs);
  }

  #isPaused(): boolean {
    if (this.#pausedUntilMs > 0 && this.#clock.monotonicMs() >= this.#pausedUntilMs) this.#pausedUntilMs = 0;
    return this.#pausedUntilMs > 0;
  }

  #error(outcome: CallError["outcome"], reason: CallError["reason"], message: string, item: unknown): Error {
    const error = new CallError(outcome, reason, message);
    return this.#options.explain?.(error, item) ?? error;
  }

  /** Ends a call whose time is up. */
  #timeOut(call: Call): void {
    if (call.wasRejectedDiskFull) return call.fail("diskFull", "the leader's disk is full");
    if (call.refusals !== null) {
      // A server that has not refused the query may be holding it.
      const { isInFlight, dueMs } = call.batch;
      if (isInFlight && this.#clock.monotonicMs() < dueMs) return this.#limit(call, dueMs);
      return call.settle([...call.refusals.values()].at(-1));
    }
    const { reason, server, detail } = this.#link.obstacle;
    const isUnreachable = reason === "unreachable" && this.#link.current?.address !== server;
    // The session is opened before any call is sent, so a server may have refused that alone.
    const known = isUnreachable ? detail : reason === "unavailable" ? `${server} says: ${detail}` : "";
    const obstacle = this.#options.obstacle?.() || call.obstacle || known;
    const within = `no answer within ${Math.round(call.timeoutMs)} ms`;
    call.fail("timeout", obstacle === "" ? within : `${within}; ${obstacle}`);
  }

  /** Returns all batches. Without generators, since a thousand clients do this ten times a second. */
  #batches(): Batch[] {
    const batches: Batch[] = [];
    for (const list of [...this.#queue.lists, ...this.#link.links.map(({ inFlight }) => inFlight)]) {
      for (let batch = list.oldest; batch !== null; batch = batch.later) batches.push(batch);
    }
    return batches;
  }

  /** Returns all calls without an outcome. */
  #calls(): Call[] {
    const calls: Call[] = [];
    for (const batch of this.#batches()) for (const call of batch.calls) if (!call.isOver) calls.push(call);
    return calls;
  }

  /** Ends calls whose time is up, and leaves servers that are silent. */
  #sweep(): void {
    const nowMs = this.#clock.monotonicMs();
    let nextMs = Infinity;
    let oldestMs = Infinity;
    for (const call of this.#calls()) {
      if (call.deadlineMs <= nowMs) this.#timeOut(call);
      // While a server may let a query wait, nothing is amiss.
      const dueMs = call.batch.isInFlight ? Math.max(nowMs, call.batch.dueMs) : nowMs;
      nextMs = Math.min(nextMs, call.deadlineMs, dueMs + timeoutScanMs);
      if (dueMs === nowMs) oldestMs = Math.min(oldestMs, call.madeAtMs);
    }
    this.#link.checkSilence(nowMs);
    if (oldestMs < nowMs) this.#link.notify(nowMs, oldestMs, Math.max(oldestMs, this.#lastProgressMs));
    this.#scheduleSending();
    if (this.#pausedUntilMs > nowMs && this.#pausedUntilMs < nextMs) nextMs = this.#pausedUntilMs;
    if (this.#pendingCalls === 0) this.#sweeps.stop();
    else if (oldestMs === Infinity) this.#sweeps.restUntil(nextMs);
    else this.#sweeps.repeat(nowMs, nextMs);
  }
}
