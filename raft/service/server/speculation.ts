/**
 * Speculative execution: runs commands once, on the leader, and replicates their changes through the log.
 *
 * The leader keeps a speculative copy of the state, which includes uncommitted changes. All waiting requests run on
 * that copy in turn, and their changes form one log entry. When the entry is committed, all replicas, including the
 * leader, replay the entry's changes, and the leader answers the clients. Meanwhile the leader computes the next
 * entries. Reads use the committed state, so they never see uncommitted changes. If an entry is never committed,
 * nothing has to be rolled back: the leader simply drops the copy.
 *
 * No failure here can make a command take effect twice, because `changes_entry.ts` decides whether an entry takes
 * effect. An entry that has no effect is called *void*. The commands of a void entry run again on a new copy.
 *
 * No heartbeats are sent while a command runs, so the leader regularly yields to the event loop between commands.
 * `overruns.ts` deals with a single command that outlasts the election timeout.
 *
 * @module
 */
import { deduplicationSince, sessionLimitsSince, speculativeEntriesSince } from "../../core/version.ts";
import { CborWriter, Pool } from "../../encoding/cbor_writer.ts";
import type { SubmitOutcome } from "../../node/errors.ts";
import type { ReplicatedStateMachine } from "../../embed/replicated_state_machine.ts";
import type { OpenedRaft } from "../../embed/open.ts";
import type { Clock, Random } from "../../ports/clock.ts";
import { defineThresholds } from "../../hooks/thresholds.ts";
import { type ExecutedBatch, hasRun, isAccepted, type LogCommand } from "./changes_entry.ts";
import type { Overruns } from "./overruns.ts";
import type { Running, RunTask } from "../served_machine.ts";
import type { SessionCommand, SessionResult } from "../protocol.ts";
import type { Refusal } from "../../wire/reply.ts";
import type { SpeculativeSessions } from "./speculative_sessions.ts";

const thresholds = defineThresholds("leaderRuns", {
  /** Maximum number of commands in an entry, and maximum size of its changes and results in bytes. */
  maxCommands: { normal: 1024, tiny: 1 },
  maxBytes: { normal: 256 * 1024, tiny: 32 },
  /** Maximum number of entries in flight. If the limit is 1, each entry waits until the previous entry is committed. */
  maxEntries: { normal: 16, tiny: 1 },
  /**
   * Interval, in milliseconds, at which the speculative copy is compared with the committed state and recreated. A new
   * copy shares its memory with the committed state, but data that changes afterwards is stored twice. Recreating the
   * copy frees the duplicates.
   */
  renewMs: { normal: 10_000, tiny: 50 },
});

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
/** Maximum number of times that a request runs. If its entry is void every time, the request is refused. */
const maxRuns = 8;

/** Polling interval, in milliseconds, while the leader waits to learn that a majority has the same state as it does. */
const agreementMs = 5;

/** Interval, in milliseconds, between checks of whether all members support speculative entries. */
const versionCheckMs = 5_000;
/** Maximum time, in milliseconds, that requests wait for the result of the first version check. */
const firstCheckTimeoutMs = 200;

type ClientCommand<Command> = Extract<SessionCommand<Command>, { readonly kind: "batch" | "plain" }>;
type Outcome<Result> = SubmitOutcome<SessionResult<Result> | Refusal>;

/** Commands of one client that are waiting to run, or are waiting for their entry to be committed. */
interface Request<Command, Result> {
  readonly position: Omit<ExecutedBatch<never>, "results">;
  readonly command: ClientCommand<Command>;
  readonly entry: Uint8Array;
  readonly callback: (outcome: Outcome<Result>) => void;
  /** When the client stops waiting, in monotonic milliseconds; may be Infinity. */
  readonly deadlineMs: number;
  /** How many times the request has run in a void entry. */
  runs: number;
}

/** The leader's copy of the state, including uncommitted changes. */
interface SpeculativeState<Command, Result> {
  state: Running<Command, Result>;
  /** The term in which the copy was created. */
  readonly term: number;
  /** The id of the last entry that was computed on the copy. */
  last: number;
  /** The cluster time that was passed to the most recent commands, in milliseconds. */
  timeMs: number;
  /** When to recreate the copy, in monotonic milliseconds. */
  renewAtMs: number;
}

/** Options of a {@link SpeculativeExecutor}. */
export interface SpeculativeExecutorOptions<Command, Result, Query, Answer> {
  /** The replicated sessions, which wrap the machine. */
  readonly sessions: SpeculativeSessions<Command, Result, Query, Answer>;
  /** This replica. */
  readonly replica: ReplicatedStateMachine<
    LogCommand<Command, Result>,
    SessionResult<Result>,
    readonly Query[],
    readonly Answer[]
  >;
  /** The cluster's clock. */
  readonly clock: Clock;
  /** Generates the ids of entries. */
  readonly random: Random;
  /** The commands that have outlasted the election timeout. */
  readonly overruns: Overruns;
  /** Emits events for operators. */
  readonly emit: OpenedRaft["tell"];
  /**
   * Delay before the leader proposes the first speculative entry, in milliseconds. The delay starts once all members
   * support speculative entries.
   */
  readonly upgradeAfterMs: number;
}

/**
 * Runs clients' commands on the leader, and answers the clients once the entry with their commands has taken effect.
 */
export class SpeculativeExecutor<Command, Result, Query, Answer> {
  readonly #options: SpeculativeExecutorOptions<Command, Result, Query, Answer>;
  #waiting: Request<Command, Result>[] = [];
  /** Requests from void entries, oldest first. */
  #retries: Request<Command, Result>[] = [];
  #speculative: SpeculativeState<Command, Result> | null = null;
  #isBeginning = false;
  /** The last log index at which the replicas compared their states and found that they agreed. */
  #agreedIndex = 0;
  /** The number of entries in flight. It is at most `thresholds.maxEntries`. */
  #entries = 0;
  /** Requests in flight, by session. */
  readonly #inFlight = new Map<number, Set<Request<Command, Result>>>();
  #isScheduled = false;
  /**
   * Collects the changes of an entry. The writer is reused, because allocating a new writer takes longer than running a
   * small command.
   */
  readonly #changes = new CborWriter(4096);
  /** Memory for the changes of entries in flight. */
  readonly #pool = new Pool();
  /**
   * Whether the cluster's version is too old for speculative entries, so that the log must contain the commands
   * themselves. Null until this is known.
   */
  #isOldCluster: boolean | null = null;
  #nextVersionCheckMs = -Infinity;

  constructor(options: SpeculativeExecutorOptions<Command, Result, Query, Answer>) {
    this.#options = options;
  }

  /** Executes a client's commands. Token commands and requests about sessions go straight to the log. */
  submitDecoded(
    command: SessionCommand<Command>,
    entry: Uint8Array,
    callback: (outcome: Outcome<Result>) => void,
    timeoutMs = Infinity,
  ): void {
    const { replica, sessions, clock } = this.#options;
    const { clusterVersion, leader } = replica.node;
    const isDirect = command.kind === "open" || command.kind === "tokens";
    if (isDirect || (command.commands.length === 0 && clusterVersion >= sessionLimitsSince)) {
      return replica.submitDecoded(command, entry, callback);
    }
    const since = sessions.commandCodec.sinceOf(command);
    if (since > clusterVersion) {
      return void replica.raiseVersionForCommand(since).then((reason) => {
        if (reason === null) this.submitDecoded(command, entry, callback);
        else callback({ kind: "notDone", reason, leader });
      });
    }
    const { session, firstSerial, lowestSerial } = command.kind === "batch" ? command : withoutSession;
    const position = { session, firstSerial, lowestSerial, endSerial: firstSerial + command.commands.length };
    this.#waiting.push({ position, command, entry, callback, deadlineMs: clock.monotonicMs() + timeoutMs, runs: 0 });
    this.#schedule();
  }

  /** Drops the speculative state if this node is no longer the leader. Call it when the leader has changed. */
  onStatus(): void {
    const { node } = this.#options.replica;
    if (node.leader !== node.id) this.#speculative = null;
    this.#schedule();
  }

  /** Runs the waiting requests in a microtask, so that requests that arrive together share an entry. */
  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#next();
    });
  }

  #next(): void {
    const { replica: { node }, clock } = this.#options;
    if (this.#waiting.length + this.#retries.length === 0) return;
    if (node.state !== "running" || node.leader !== node.id) {
      this.#speculative = null;
      return this.#refuseAll({ kind: "notDone", reason: "notLeader", leader: node.activeLeader });
    }
    if (node.clusterVersion < speculativeEntriesSince) return this.#handleOldCluster();
    // One version at a time, so that a cluster with an older member reaches the highest version that all support.
    const nextVersion = Math.max(deduplicationSince, node.clusterVersion + 1);
    if (nextVersion <= node.version) this.#requestVersion(nextVersion);
    const speculative = this.#speculative;
    // If the term has changed, another node may have been the leader since the copy was created.
    if (speculative === null || speculative.term !== node.readableState.currentTerm) return this.#begin();
    if (this.#entries >= thresholds.maxEntries || !this.#isAgreed()) return;
    if (this.#options.overruns.awaitsMajority) return;
    if (clock.monotonicMs() >= speculative.renewAtMs && !this.#renew(speculative)) return;
    try {
      this.#run(speculative);
    } catch (error) {
      // A command could not be rolled back, so the copy is corrupt.
      node.fail(error);
    }
  }

  /**
   * Proposes a `begin` entry, and copies the state once that entry is applied. The copy then includes the effects of
   * all entries that were in the log when this method was called.
   */
  #begin(): void {
    if (this.#isBeginning) return;
    this.#isBeginning = true;
    this.#speculative = null;
    const { sessions, replica, clock } = this.#options;
    const term = replica.node.readableState.currentTerm;
    const begin = { kind: "begin", id: this.#newId() } as const;
    replica.submitDecoded(begin, sessions.commandCodec.encode(begin), (outcome) => {
      this.#isBeginning = false;
      const state = outcome.kind === "done" ? sessions.inner.running?.(sessions.hasOldState) : undefined;
      if (state !== undefined) {
        this.#speculative = {
          state,
          term,
          last: begin.id,
          timeMs: 0,
          renewAtMs: clock.monotonicMs() + thresholds.renewMs,
        };
        this.#options.overruns.survey(() => this.#schedule());
        // All earlier entries have an outcome by now, so the requests of all void entries are in #retries.
        this.#waiting = [...this.#retries.splice(0), ...this.#waiting];
      } else if (outcome.kind === "notDone") this.#refuseAll(outcome);
      else this.#refuseAll({ kind: "notDone", reason: "timeout", leader: replica.node.leader });
      this.#schedule();
    });
  }

  #newId(): number {
    return 1 + Math.floor(this.#options.random.next() * 2 ** 52);
  }

  /**
   * Whether this replica's state is known to match the state of the majority. Before the upgrade to speculative
   * entries, each replica executed the commands itself, so the replicas may have diverged. The leader must not compute
   * changes from its own state until this check passes.
   */
  #isAgreed(): boolean {
    const { sessions: { compareAt, hasRunOldCommands }, replica, clock } = this.#options;
    if (!hasRunOldCommands || this.#agreedIndex >= compareAt || replica.isAgreed(compareAt)) {
      this.#agreedIndex = compareAt;
      return true;
    }
    clock.after(agreementMs, () => this.#schedule());
    return false;
  }

  /**
   * Compares the speculative copy with the committed state and recreates the copy. Does nothing and returns false while
   * entries are in flight, because the copy is then ahead of the committed state.
   */
  #renew(speculative: SpeculativeState<Command, Result>): boolean {
    if (this.#entries > 0) return false;
    const { sessions: { inner }, clock, emit } = this.#options;
    if (speculative.state.digest() !== inner.digest?.()) {
      emit?.(
        "stateDiffers",
        "The leader's speculative state differed from the committed state, and was recreated. Please report this bug.",
      );
    }
    speculative.state = inner.running?.(false) ?? speculative.state;
    speculative.renewAtMs = clock.monotonicMs() + thresholds.renewMs;
    return true;
  }

  #run(speculative: SpeculativeState<Command, Result>): void {
    const { sessions: { known, clusterTimeMs }, clock } = this.#options;
    const startedMs = clock.monotonicMs();
    speculative.timeMs = Math.max(clock.wallMs(), clusterTimeMs, speculative.timeMs);
    const taken: Request<Command, Result>[] = [];
    const batches: ExecutedBatch<Result>[] = [];
    const later: Request<Command, Result>[] = [];
    const size = { commands: 0, bytes: 0, ms: 0, changes: this.#changes };
    if (!this.#prepare(speculative)) return;
    let [isFull, isHeld] = [false, false];
    for (const request of this.#waiting) {
      const { position, command: { commands }, callback } = request;
      if (request.deadlineMs < startedMs) {
        callback({ kind: "notDone", reason: "overloaded", leader: null });
        continue;
      }
      const isLarge = size.commands + commands.length > thresholds.maxCommands ||
        size.bytes + size.changes.length > thresholds.maxBytes;
      isFull ||= size.commands > 0 &&
        (isLarge || request.runs >= isolateAfterRuns || clock.monotonicMs() - startedMs > maxMs);
      // A request is held back if another node may still be running one of its commands. The requests behind it wait,
      // too, so that they keep their order.
      isHeld ||= !isFull && this.#isHeld(speculative, request);
      if (isHeld) later.push(request);
      // A client that has lost its connection resends commands that may still be in flight. The resent request waits
      // for their outcome, so that they do not run twice.
      else if (isFull || this.#isInFlight(position)) later.push(request);
      else if (commands.length === 0) callback({ kind: "done", result: { kind: "results", results: [] } });
      else {
        // If the session seems to have expired, do not report that to the client yet. This leader may have been deposed
        // without knowing it, so its sessions may be outdated. Propose the request without results. When the replicas
        // apply the entry, they check whether the session has really expired.
        const results = isAccepted(known, position) ? this.#runAll(speculative, request, size) : [];
        const [ran, rest] = split(request, results.length);
        isFull ||= rest !== null || request.runs >= isolateAfterRuns;
        // If the request was split, its remaining commands must run before any other request of this client. The reply
        // omits the results of the remaining commands, and the client requests those results later.
        if (rest !== null && position.session > 0) later.push(rest);
        size.commands += commands.length;
        batches.push({ ...ran.position, results });
        taken.push(ran);
        this.#addInFlight(ran);
      }
    }
    this.#waiting = later;
    if (taken.length > 0) speculative.state.finish?.(size.changes);
    if (taken.length > 0) this.#propose(speculative, taken, batches, size.changes.finishIn(this.#pool));
    if (isFull) clock.after(0, () => this.#schedule());
  }

  /**
   * Starts an entry by letting the machine make the changes that must precede any command, such as a migration. Returns
   * false if no command may run now. There are three such cases: another node may still be running the migration; the
   * machine reports a problem; or the machine made changes. In the last case, this method proposes the changes as a
   * separate entry.
   */
  #prepare(speculative: SpeculativeState<Command, Result>): boolean {
    const { replica: { node: { clusterVersion } }, overruns, clock } = this.#options;
    const task = speculative.state.taskOf?.(null, speculative.timeMs) ?? null;
    if (task?.id !== undefined && overruns.holds(task.id)) return false;
    const context = { clusterTimeMs: speculative.timeMs, clusterVersion, refusal: this.#refusalOf(task, 0, 0) };
    this.#changes.reset();
    const startedMs = clock.monotonicMs();
    const problem = speculative.state.prepare?.(context, this.#changes) ?? null;
    this.#ran(task, 0, 0, clock.monotonicMs() - startedMs);
    if (problem !== null) this.#refuseAll(unavailable(problem));
    else if (this.#changes.length === 0) return true;
    else {
      this.#propose(speculative, [], [], this.#changes.finishIn(this.#pool));
      this.#options.clock.after(0, () => this.#schedule());
    }
    return false;
  }

  /**
   * Runs the commands of a request until they have taken too long, or their changes and results are too large for one
   * entry. At least one command always runs.
   */
  #runAll(
    speculative: SpeculativeState<Command, Result>,
    { position, command: { commands } }: Request<Command, Result>,
    size: { bytes: number; ms: number; readonly changes: CborWriter },
  ): (Result | null)[] {
    const { inner, known } = this.#options.sessions;
    const results: (Result | null)[] = [];
    for (const [at, command] of commands.entries()) {
      if (at > 0 && size.bytes + size.changes.length > thresholds.maxBytes) break;
      if (at > 0 && size.ms > splitAfterMs) break;
      const isDone = command === null || this.#isAbandoned(position, at) ||
        hasRun(known, position.session, position.firstSerial + at);
      const buffered = speculative.state.bufferedBytes ?? 0;
      const result = isDone
        ? null
        : this.#runOne(speculative, command, position.session, position.firstSerial + at, size);
      if (result !== null) size.bytes += inner.protocol.result.bytesOf?.(result) ?? 0;
      size.bytes += (speculative.state.bufferedBytes ?? 0) - buffered;
      results.push(result);
    }
    return results;
  }

  #runOne(
    { state, timeMs }: SpeculativeState<Command, Result>,
    command: Command,
    session: number,
    serial: number,
    size: { ms: number; readonly changes: CborWriter },
  ): Result {
    const { clock } = this.#options;
    const task = state.taskOf?.(command, timeMs) ?? null;
    const context = { clusterTimeMs: timeMs, refusal: this.#refusalOf(task, session, serial) };
    const startedMs = clock.monotonicMs();
    const result = state.run(command, context, size.changes);
    const durationMs = clock.monotonicMs() - startedMs;
    size.ms += durationMs;
    this.#ran(task, session, serial, durationMs);
    return result;
  }

  /** Whether a request has a command that another node may be running right now. */
  #isHeld({ state, timeMs }: SpeculativeState<Command, Result>, request: Request<Command, Result>): boolean {
    const { overruns, sessions: { known } } = this.#options;
    if (overruns.isEmpty) return false;
    const { session, firstSerial } = request.position;
    return request.command.commands.some((command, at) => {
      if (command === null || hasRun(known, session, firstSerial + at)) return false;
      const id = idOf(state.taskOf?.(command, timeMs) ?? null, session, firstSerial + at);
      return id !== null && overruns.holds(id);
    });
  }

  #refusalOf(task: RunTask | null, session: number, serial: number): string | undefined {
    const { overruns } = this.#options;
    if (task === null || overruns.isEmpty) return undefined;
    const id = idOf(task, session, serial);
    return id === null ? undefined : overruns.refusalOf(id, task.name);
  }

  #ran(task: RunTask | null, session: number, serial: number, durationMs: number): void {
    const { overruns } = this.#options;
    if (task === null || !overruns.isSlow(durationMs)) return;
    // Drop the copy if the run outlasted the election timeout. Another node may be the leader by now, and may have run
    // the requests that are waiting here.
    if (overruns.record(idOf(task, session, serial), task.name, durationMs)) this.#speculative = null;
  }

  #propose(
    speculative: SpeculativeState<Command, Result>,
    taken: readonly Request<Command, Result>[],
    batches: readonly ExecutedBatch<Result>[],
    changes: Uint8Array,
  ): void {
    const { sessions, replica } = this.#options;
    const rejectsDuplicates = replica.node.clusterVersion >= deduplicationSince;
    const entry = {
      kind: "changes",
      id: this.#newId(),
      after: speculative.last,
      changes,
      batches,
      rejectsDuplicates,
    } as const;
    speculative.last = entry.id;
    this.#entries++;
    replica.submitDecoded(entry, sessions.commandCodec.encode(entry), (outcome) => {
      this.#entries--;
      for (const request of taken) this.#removeInFlight(request);
      const results = outcome.kind === "done" && outcome.result.kind === "changes" ? outcome.result.results : undefined;
      // If this entry did not take effect, later entries from the same copy will be void, so drop the copy.
      if (!results && this.#speculative === speculative) this.#speculative = null;
      // An entry without requests comes from #prepare. If Raft rejects that entry, refuse the waiting requests, too.
      // Otherwise the leader would immediately prepare the same entry for them again, in an endless loop.
      if (taken.length === 0 && outcome.kind === "notDone") this.#refuseAll(outcome);
      for (const [at, request] of taken.entries()) {
        if (results) request.callback(outcomeOf(results[at] ?? []));
        else if (results === undefined) request.callback(outcome);
        else if (++request.runs < maxRuns) this.#retries.push(request);
        else request.callback({ kind: "notDone", reason: "timeout", leader: replica.node.leader });
      }
      this.#schedule();
    });
  }

  #isInFlight({ session, firstSerial, endSerial }: Request<Command, Result>["position"]): boolean {
    for (const { position } of this.#inFlight.get(session) ?? []) {
      if (firstSerial < position.endSerial && position.firstSerial < endSerial) return true;
    }
    return false;
  }

  /**
   * Whether the client has stopped waiting for a request's command at index `at`. That is so if one of the client's
   * in-flight requests has a `lowestSerial` above the command's serial number.
   */
  #isAbandoned({ session, firstSerial }: Request<Command, Result>["position"], at: number): boolean {
    for (const { position } of this.#inFlight.get(session) ?? []) {
      if (firstSerial + at < position.lowestSerial) return true;
    }
    return false;
  }

  #addInFlight(request: Request<Command, Result>): void {
    const { session } = request.position;
    if (session === 0) return;
    const requests = this.#inFlight.get(session);
    if (requests === undefined) this.#inFlight.set(session, new Set([request]));
    else requests.add(request);
  }

  #removeInFlight(request: Request<Command, Result>): void {
    const { session } = request.position;
    const requests = this.#inFlight.get(session);
    if (requests?.delete(request) === true && requests.size === 0) this.#inFlight.delete(session);
  }

  #refuseAll(outcome: Outcome<Result>): void {
    for (const { callback } of [...this.#retries.splice(0), ...this.#waiting.splice(0)]) callback(outcome);
  }

  /** Tries to raise the cluster version, unless that was tried recently. Returns whether an attempt was started. */
  #requestVersion(version: number, onAnswer?: (isRefused: boolean) => void): boolean {
    const { replica, clock, upgradeAfterMs } = this.#options;
    if (clock.monotonicMs() < this.#nextVersionCheckMs) return false;
    this.#nextVersionCheckMs = Infinity;
    void replica.raiseVersion(version, upgradeAfterMs).then((reason) => {
      this.#nextVersionCheckMs = clock.monotonicMs() + Math.min(versionCheckMs, upgradeAfterMs);
      onAnswer?.(reason !== null);
    });
    return true;
  }

  /**
   * Handles requests while any member runs an older release. The commands themselves then go into the log, and every
   * replica executes them. This continues for `upgradeAfterMs` after the last member was upgraded, so that members can
   * still be rolled back to the older release.
   */
  #handleOldCluster(): void {
    const { replica, clock, sessions } = this.#options;
    const problem = sessions.inner.unavailableReason?.(replica.node.clusterVersion) ?? null;
    if (problem !== null) return this.#refuseAll(unavailable(problem));
    const answered = (isOld: boolean): void => {
      this.#isOldCluster = isOld;
      this.#schedule();
    };
    if (this.#requestVersion(speculativeEntriesSince, answered)) {
      clock.after(firstCheckTimeoutMs, () => this.#isOldCluster ?? answered(true));
    }
    if (this.#isOldCluster !== true) return;
    const { inner, commandCodec } = this.#options.sessions;
    const first = inner.firstCommand?.() ?? null;
    if (first !== null) {
      const plain = { kind: "plain", commands: [first] } as const;
      replica.submitDecoded(plain, commandCodec.encode(plain), () => {});
    }
    for (const request of [...this.#retries.splice(0), ...this.#waiting.splice(0)]) this.#proposeCommands(request);
  }

  /**
   * Proposes the commands themselves rather than their changes. If some replicas cannot execute one of the commands,
   * proposes only the commands before it. The client resends the remaining commands.
   */
  #proposeCommands({ position, command, entry, callback }: Request<Command, Result>): void {
    const { sessions: { inner, known, commandCodec }, replica } = this.#options;
    const { session, firstSerial } = position;
    for (const [at, one] of command.commands.entries()) {
      const refusal = one === null || hasRun(known, session, firstSerial + at) ? null : inner.refusalOf?.(one) ?? null;
      if (refusal === null) continue;
      if (at === 0) return callback({ kind: "done", result: { kind: "results", results: [refusal] } });
      const before = { ...command, commands: command.commands.slice(0, at) } as ClientCommand<Command>;
      return replica.submitDecoded(before, commandCodec.encode(before), callback);
    }
    replica.submitDecoded(command, entry, callback);
  }
}

/**
 * Returns the id of a task (a command, timer or migration). The id is the same on every leader. Returns null if the
 * task has no id, for example if it is a command without a session.
 */
function idOf(task: RunTask | null, session: number, serial: number): string | null {
  return task === null ? null : task.id ?? (session === 0 ? null : `call ${session}.${serial}`);
}

const withoutSession = { session: 0, firstSerial: 0, lowestSerial: 0 } as const;

/**
 * If a request has more than `count` commands, splits it after the first `count`. Each command is in exactly one of the
 * two parts.
 */
function split<Command, Result>(
  request: Request<Command, Result>,
  count: number,
): [first: Request<Command, Result>, rest: Request<Command, Result> | null] {
  const { position, command, callback } = request;
  if (count === 0 || count === command.commands.length) return [request, null];
  const firstSerial = position.firstSerial + count;
  const first: Request<Command, Result> = {
    ...request,
    position: { ...position, endSerial: firstSerial },
    command: { ...command, commands: command.commands.slice(0, count) } as ClientCommand<Command>,
    // If the first part is refused, report the outcome as "unknown". To the client, a refusal means that no command of
    // the request was executed, but the second part may still run.
    callback: (outcome) => callback(isRefusal(outcome) ? { kind: "unknown", reason: "timeout" } : outcome),
  };
  const rest: Request<Command, Result> = {
    ...request,
    position: { ...position, firstSerial },
    command: { ...command, firstSerial, commands: command.commands.slice(count) } as ClientCommand<Command>,
    callback() {},
  };
  return [first, rest];
}

function isRefusal(outcome: Outcome<unknown>): boolean {
  return outcome.kind === "notDone" ||
    (outcome.kind === "done" && (outcome.result.kind === "expired" || outcome.result.kind === "unavailable"));
}

/** Returns a temporary refusal. It is not stored as the command's result, so the client's retry can succeed. */
function unavailable(message: string): Outcome<never> {
  return { kind: "done", result: { kind: "unavailable", message } };
}

function outcomeOf<Result>(results: readonly (Result | null)[]): Outcome<Result> {
  return { kind: "done", result: results.length === 0 ? { kind: "expired" } : { kind: "results", results } };
}
