/**
 * Fails the calls that are out of time, and chooses the reason: "timeout", "overloaded" or "diskFull".
 *
 * Calls have no individual timers. While calls are pending, a periodic scan checks their deadlines and keeps the
 * process alive. An idle client does not prevent the process from exiting.
 *
 * @module
 */
import { CallError, stoppedMessage } from "../contracts/call_error.ts";
import type { Call } from "../calls/calls.ts";
import type { ClientContext } from "./context.ts";
import type { ClientSettings } from "../contracts/options.ts";
import type { PendingCalls } from "./pending_calls.ts";
import type { Route } from "../channels/route.ts";
import { scanTimesOf, TimeoutScanner } from "../calls/timeout_scanner.ts";

/** The error message of a call that is shed. */
const overloadedMessage = "the cluster is overloaded, and would not answer in time; send fewer calls, or retry later";

const heldMessage = "it was still waiting for an earlier call on the same key";

/** A scan of this many calls delays the next one by a millisecond, so that scans take a small share of the time. */
const callsPerScanMs = 500;

/** The deadlines of one client's calls. Times are in monotonic milliseconds. */
export class CallTimeouts {
  readonly scanner: TimeoutScanner;
  readonly #settings: ClientSettings;
  readonly #route: Route;
  readonly #pending: PendingCalls;
  readonly #onScanned: () => void;
  #overloaded: CallError | null = null;

  /** `onScanned` is called in each scan, which may have ended a pause or a connection. */
  constructor(context: Pick<ClientContext<never>, "settings" | "route" | "pending">, onScanned: () => void) {
    this.#settings = context.settings;
    this.#route = context.route;
    this.#pending = context.pending;
    this.#onScanned = onScanned;
    this.scanner = new TimeoutScanner(context.settings.clock, () => this.#scan());
  }

  /** Starts the timeout of a new call. It may have passed already, if the call is a step of a longer operation. */
  start(call: Call, nowMs: number): void {
    const { deadlineMs } = call;
    if (deadlineMs <= nowMs) this.timeOut(call, nowMs);
    else this.scanner.repeat(nowMs, deadlineMs);
  }

  /** Handles a call whose deadline has passed. */
  timeOut(call: Call, nowMs: number): void {
    if (call.shortage === "diskFull") {
      return call.fail("diskFull", "the leader's disk is full, or its data directory is gone");
    }
    const { batch } = call;
    this.#pending.flows[batch.lane].ranOutOfTime(call, nowMs);
    if (this.#isLateFromOverload(call, nowMs)) return this.shed(call, nowMs);
    if (call.refusals !== null) {
      // Some servers have refused this long-poll query. But the current server may have accepted the query, and may
      // still be waiting for an answer to become available. In that case, extend the deadline past the query's wait
      // time.
      if (batch.isInFlight && nowMs < batch.dueMs) return this.setRefusalDeadline(call, batch.dueMs);
      return call.settle(call.refusals.last);
    }
    const { channel } = this.#route;
    const cause = this.#settings.unavailableReason?.() || call.lastRefusal ||
      channel.waiting.timeoutDetail(channel.current) || (call.ticket?.isHeld ? heldMessage : "");
    const within = `no answer within ${Math.round(call.timeoutMs)} ms`;
    const failure = this.#settings.ownNode?.failure;
    if (failure) {
      return call.fail("timeout", `${within}; ${stoppedMessage(failure)}`, failure);
    }
    if (this.#settings.ownNode?.isGone) return call.fail("timeout", `${within}; its server was closed`);
    call.fail("timeout", cause === "" ? within : `${within}; ${cause}`);
  }

  /** Fails a call that was never executed, because of overload. */
  shed(call: Call, nowMs: number): void {
    if (call.isSettled) return;
    this.#pending.flows[call.batch.lane].shed(call, nowMs);
    if (this.#settings.explain === undefined) return call.fail("overloaded", overloadedMessage);
    // Creating an error is most of the cost of shedding. `explain` makes the caller's own error, so this one is shared.
    this.#overloaded ??= new CallError("notDone", "overloaded", overloadedMessage);
    call.abandon(this.#overloaded);
  }

  /** Fails a call that was held for so long that it would miss its answer, and so get an unknown outcome. */
  shedIfLate(call: Call, nowMs: number): void {
    const flow = this.#pending.flows[call.batch.lane];
    if (this.#isAnswering(call, nowMs) && flow.shedsHeldCall(call, nowMs)) call.fail("overloaded", overloadedMessage);
  }

  /** After a server has refused a query, sets the deadline by which `count` other servers must answer it. */
  setRefusalDeadline(call: Call, fromMs: number, count = 1): void {
    call.timeoutMs = fromMs - call.startedMs + count * this.#settings.attemptTimeoutMs;
    this.scanner.at(call.deadlineMs);
  }

  /** Whether a call has spent its time in the queue because the cluster is overloaded, rather than unavailable. */
  #isLateFromOverload(call: Call, nowMs: number): boolean {
    const { batch } = call;
    if (batch.isInFlight || batch.mayHaveRun || batch.isUrgent) return false;
    if (this.#route.current === null) return false;
    if (call.shortage === "overloaded") return true;
    return this.#isAnswering(call, nowMs) && this.#pending.flows[batch.lane].isBacklogged;
  }

  /** If the cluster has answered nothing since the call began, or for long, it is unavailable. */
  #isAnswering(call: Call, nowMs: number): boolean {
    const recentMs = nowMs - Math.max(this.#settings.attemptTimeoutMs, call.timeoutMs / 2);
    return this.#pending.lastProgressMs > Math.max(call.startedMs, recentMs);
  }

  /** The periodic scan: fails calls that have timed out, and disconnects from unresponsive servers. */
  #scan(): void {
    const nowMs = this.#settings.clock.monotonicMs();
    const calls = this.#pending.calls();
    for (const call of calls) if (call.deadlineMs <= nowMs) this.timeOut(call, nowMs);
    const { nextMs, oldestMs } = scanTimesOf(calls, nowMs);
    this.#checkServers(nowMs, oldestMs);
    // While no server can be reached, nothing else removes failed calls from the queue.
    for (const batch of this.#pending.queue.takeSettled()) this.#pending.complete(batch);
    this.#onScanned();
    const earliestMs = nowMs + Math.floor(calls.length / callsPerScanMs);
    const scanAtMs = Math.max(earliestMs, Math.min(nextMs, this.#pauseEndMs(nowMs)));
    if (this.#pending.count === 0 || this.#waitsForever) this.scanner.stop();
    else if (oldestMs === Infinity) this.scanner.pauseUntil(scanAtMs);
    else this.scanner.repeat(nowMs, scanAtMs);
  }

  /** Whether neither an answer nor a timeout can end any of the calls. */
  get #waitsForever(): boolean {
    if (!this.#settings.ownNode?.isGone) return false;
    return this.#pending.calls().every(({ deadlineMs }) => deadlineMs === Infinity);
  }

  /** Checks for silent servers, and reports why calls have been waiting since `oldestMs`. */
  #checkServers(nowMs: number, oldestMs: number): void {
    // The oldest batch may still be at the former group of a shard.
    const former = this.#pending.oldestLink?.channel;
    if (former !== this.#route.channel) former?.check(nowMs);
    this.#route.channel.check(nowMs);
    const { waiting, current, search } = this.#route.channel;
    const wait = { attempts: search.tries, oldestMs, answeredMs: this.#pending.lastProgressMs };
    if (oldestMs < nowMs) waiting.notify(current, wait, nowMs);
  }

  /** Returns when the first paused lane may send again; Infinity if no lane is paused. */
  #pauseEndMs(nowMs: number): number {
    let endMs = Infinity;
    for (const { pausedUntilMs } of Object.values(this.#pending.flows)) {
      if (pausedUntilMs > nowMs) endMs = Math.min(endMs, pausedUntilMs);
    }
    return endMs;
  }
}
