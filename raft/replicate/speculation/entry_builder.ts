/**
 * Computes one speculative entry (`executor.ts`): selects the requests that fit in it, and runs their commands on the
 * leader's copy of the state.
 *
 * @module
 */
import type { CborWriter } from "../../common/encoding/cbor_writer.ts";
import type { Clock } from "../../common/ports/clock.ts";
import type { Protocol, RunTask } from "../../rsm/service/served_machine.ts";
import { type ExecutedBatch, hasRun, isAccepted, type KnownSessions } from "./changes_entry.ts";
import type { Overruns } from "./overruns.ts";
import { type Request, type RequestQueue, split } from "./request_queue.ts";
import { type SpeculativeState, thresholds } from "./speculative_state.ts";

/**
 * Time budget for the commands of one entry, in milliseconds. Once it is used up, no more requests are added to the
 * entry.
 */
const maxMs = 5;
/**
 * Once the commands of an entry have run for this many milliseconds, even the current request is cut short, and its
 * remaining commands go into a later entry. This limit is higher than `maxMs`, because splitting a request costs the
 * client another round trip to get the remaining results.
 */
const splitAfterMs = 20;

/** After a request has been in this many void entries, it no longer shares an entry with other requests. */
const isolateAfterRuns = 2;

/** What the builders of all entries share. */
export interface EntryContext<Command, Result> {
  /** The committed sessions, and the machine that they wrap. */
  readonly sessions: {
    readonly known: KnownSessions;
    readonly inner: { readonly protocol: Pick<Protocol<Command, Result, unknown, unknown>, "result"> };
  };
  readonly clock: Clock;
  readonly overruns: Overruns;
  readonly requests: RequestQueue<Command, Result>;
  /** Collects the changes. It is reused, because allocating a writer takes longer than running a small command. */
  readonly changes: CborWriter;
}

/** An entry while it is computed. Call {@link prepare} first, then {@link offer} for each waiting request. */
export class EntryBuilder<Command, Result> {
  /** The changes that the entry makes to the state. */
  readonly changes: CborWriter;
  /** The requests in the entry. */
  readonly requests: Request<Command, Result>[] = [];
  /** The positions and results of those requests. */
  readonly batches: ExecutedBatch<Result>[] = [];
  /** The requests that must wait for a later entry. */
  readonly deferred: Request<Command, Result>[] = [];
  /** Whether the entry takes no further request. */
  isFull = false;
  /** Whether a task has outlasted the election timeout. */
  hasOverrun = false;
  readonly #context: EntryContext<Command, Result>;
  readonly #speculative: SpeculativeState<Command, Result>;
  readonly #startedMs: number;
  /** Whether a request was held back. The requests behind it wait, too, so that they keep their order. */
  #isBlocked = false;
  #commandCount = 0;
  /** The size of the results, and of the changes that the state has not written to {@link changes} yet. */
  #otherBytes = 0;
  /** The time spent in commands, in milliseconds. */
  #commandsMs = 0;

  constructor(context: EntryContext<Command, Result>, speculative: SpeculativeState<Command, Result>) {
    this.#context = context;
    this.#speculative = speculative;
    this.#startedMs = context.clock.monotonicMs();
    this.changes = context.changes;
  }

  /** Calls `Running.prepare`, which runs `task`. Returns the machine's reason why no command can run, or null. */
  prepare(task: RunTask | null): string | null {
    const { state, timeMs } = this.#speculative;
    const { clock } = this.#context;
    const context = { clusterTimeMs: timeMs, refusal: this.#refusalOf(task, 0, 0) };
    this.changes.reset();
    const startedMs = clock.monotonicMs();
    const problem = state.prepare?.(context, this.changes) ?? null;
    this.#recordDuration(task, 0, 0, clock.monotonicMs() - startedMs);
    return problem;
  }

  /** Adds a request to the entry, defers it, or answers it if there is nothing to run. */
  offer(request: Request<Command, Result>): void {
    const { position, command, callback } = request;
    if (request.deadlineMs < this.#startedMs) return callback({ kind: "notDone", reason: "overloaded", leader: null });
    if (!this.isFull && !this.#hasCapacityFor(request)) this.isFull = true;
    if (this.isFull || this.#isBlocked) return void this.deferred.push(request);
    if (this.#mayRunElsewhere(request)) {
      this.#isBlocked = true;
      return void this.deferred.push(request);
    }
    // A client that has lost its connection resends commands that may still be in flight. The resent request waits for
    // their outcome, so that they do not run twice.
    if (this.#context.requests.overlapsInFlight(position)) return void this.deferred.push(request);
    if (command.commands.length === 0) return callback({ kind: "done", result: { kind: "results", results: [] } });
    this.#add(request);
  }

  #hasCapacityFor({ command, runs }: Request<Command, Result>): boolean {
    if (this.#commandCount === 0) return true;
    if (this.#commandCount + command.commands.length > thresholds.maxCommands) return false;
    if (this.#isTooLarge) return false;
    if (runs >= isolateAfterRuns) return false;
    return this.#context.clock.monotonicMs() - this.#startedMs <= maxMs;
  }

  get #isTooLarge(): boolean {
    return this.changes.length + this.#otherBytes > thresholds.maxBytes;
  }

  /** Whether a request has a command that another node may be running right now. */
  #mayRunElsewhere({ position, command }: Request<Command, Result>): boolean {
    const { overruns, sessions } = this.#context;
    if (overruns.isEmpty) return false;
    const { state, timeMs } = this.#speculative;
    const { session, firstSerial } = position;
    return command.commands.some((one, at) => {
      if (one === null || hasRun(sessions.known, session, firstSerial + at)) return false;
      const id = idOf(state.taskOf?.(one, timeMs) ?? null, session, firstSerial + at);
      return id !== null && overruns.holds(id);
    });
  }

  #add(request: Request<Command, Result>): void {
    const { position, command } = request;
    // If the session seems to have expired, do not report that to the client yet. This leader may have been deposed
    // without knowing it, so its sessions may be outdated. Propose the request without results. When the replicas apply
    // the entry, they check whether the session has really expired.
    const results = isAccepted(this.#context.sessions.known, position) ? this.#runAll(request) : [];
    const [ran, rest] = split(request, results.length);
    if (rest !== null || request.runs >= isolateAfterRuns) this.isFull = true;
    // If the request was split, its remaining commands must run before any other request of this client. The reply omits
    // the results of the remaining commands, and the client requests those results later.
    if (rest !== null && position.session > 0) this.deferred.push(rest);
    this.#commandCount += command.commands.length;
    this.batches.push({ ...ran.position, results });
    this.requests.push(ran);
    this.#context.requests.addInFlight(ran);
  }

  /**
   * Runs the commands of a request until they have taken too long, or their changes and results are too large for one
   * entry. At least one command always runs. A command that need not run has the result null.
   */
  #runAll({ position, command: { commands } }: Request<Command, Result>): (Result | null)[] {
    const { sessions, requests } = this.#context;
    const results: (Result | null)[] = [];
    for (const [at, command] of commands.entries()) {
      const serial = position.firstSerial + at;
      const isSkipped = command === null || requests.isAbandoned(position, at) ||
        hasRun(sessions.known, position.session, serial);
      results.push(isSkipped ? null : this.#runOne(command, position.session, serial));
      if (this.#isTooLarge || this.#commandsMs > splitAfterMs) break;
    }
    return results;
  }

  #runOne(command: Command, session: number, serial: number): Result {
    const { clock, sessions } = this.#context;
    const { state, timeMs } = this.#speculative;
    const bufferedBefore = state.bufferedBytes ?? 0;
    const task = state.taskOf?.(command, timeMs) ?? null;
    const context = { clusterTimeMs: timeMs, refusal: this.#refusalOf(task, session, serial) };
    const startedMs = clock.monotonicMs();
    const result = state.run(command, context, this.changes);
    const durationMs = clock.monotonicMs() - startedMs;
    this.#commandsMs += durationMs;
    this.#recordDuration(task, session, serial, durationMs);
    if (result !== null) this.#otherBytes += sessions.inner.protocol.result.bytesOf?.(result) ?? 0;
    this.#otherBytes += (state.bufferedBytes ?? 0) - bufferedBefore;
    return result;
  }

  /** Returns why a task that has overrun before must fail instead of running; undefined if it may run. */
  #refusalOf(task: RunTask | null, session: number, serial: number): string | undefined {
    const { overruns } = this.#context;
    if (task === null || overruns.isEmpty) return undefined;
    const id = idOf(task, session, serial);
    return id === null ? undefined : overruns.refusalOf(id, task.name);
  }

  #recordDuration(task: RunTask | null, session: number, serial: number, durationMs: number): void {
    const { overruns } = this.#context;
    if (task === null || !overruns.isSlow(durationMs)) return;
    const isOverrun = overruns.record(idOf(task, session, serial), task.name, durationMs);
    if (isOverrun) this.hasOverrun = true;
  }
}

/**
 * Returns the id of a task (a command, timer or migration). The id is the same on every leader. Returns null if the
 * task has no id, for example if it is a command without a session.
 */
function idOf(task: RunTask | null, session: number, serial: number): string | null {
  if (task === null) return null;
  if (task.id !== undefined) return task.id;
  return session === 0 ? null : `call ${session}.${serial}`;
}
