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
 * This file decides when an entry is computed, and handles its outcome. `entry_builder.ts` computes it.
 *
 * @module
 */
import { CborWriter, Pool } from "../../common/encoding/cbor_writer.ts";
import type { OpenedRaft } from "../../server/open.ts";
import type { Clock, Random, Timer } from "../../common/ports/clock.ts";
import { EntryBuilder, type EntryContext } from "./entry_builder.ts";
import type { Overruns, Statistics } from "./overruns.ts";
import type { Outcome } from "../../rsm/service/server/batch_entries.ts";
import type { Executor } from "../../rsm/service/server/speculation.ts";
import type { SessionCommand } from "../../rsm/service/protocol.ts";
import { outcomeOf, type Request, RequestQueue, unavailable } from "./request_queue.ts";
import type { SpeculativeReplica, SpeculativeSessions } from "./speculative_sessions.ts";
import { type SpeculativeState, thresholds } from "./speculative_state.ts";

/** Maximum number of times that a request runs. If its entry is void every time, the request is refused. */
const maxRuns = 8;

/** How often the leader checks whether a majority has its state, or has confirmed its time, in milliseconds. */
const agreementMs = 5;

const withoutSession = { session: 0, firstSerial: 0, lowestSerial: 0 } as const;

/** Options of a {@link SpeculativeExecutor}. */
export interface SpeculativeExecutorOptions<Command, Result, Query, Answer> {
  /** The replicated sessions, which wrap the machine. */
  readonly sessions: SpeculativeSessions<Command, Result, Query, Answer>;
  /** This replica. */
  readonly replica: SpeculativeReplica<Command, Result, Query, Answer>;
  /** The cluster's clock. */
  readonly clock: Clock;
  /** Generates the ids of entries. */
  readonly random: Random;
  /** The commands that have outlasted the election timeout. */
  readonly overruns: Overruns;
  /** Emits events for operators. */
  readonly emit: OpenedRaft["emit"];
}

/**
 * Runs clients' commands on the leader, and answers the clients once the entry with their commands has taken effect.
 */
export class SpeculativeExecutor<Command, Result, Query, Answer> implements Executor<Command, Result> {
  readonly #options: SpeculativeExecutorOptions<Command, Result, Query, Answer>;
  readonly #requests = new RequestQueue<Command, Result>();
  readonly #entryContext: EntryContext<Command, Result>;
  #speculative: SpeculativeState<Command, Result> | null = null;
  #isBeginning = false;
  #agreedIndex = 0;
  /** The number of entries in flight. It is at most `thresholds.maxEntries`. */
  #entries = 0;
  #isScheduled = false;
  #retryTimer: Timer | null = null;
  /** Memory for the changes of entries in flight. */
  readonly #pool = new Pool();

  constructor(options: SpeculativeExecutorOptions<Command, Result, Query, Answer>) {
    const { sessions, clock, overruns } = options;
    const requests = this.#requests;
    this.#options = options;
    this.#entryContext = { sessions, clock, overruns, requests, changes: new CborWriter(4096) };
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
    if (command.kind === "open" || command.kind === "tokens") return replica.submitDecoded(command, entry, callback);
    if (command.commands.length === 0) return replica.submitDecoded(command, entry, callback);
    const since = sessions.commandCodec.sinceOf(command);
    if (since > clusterVersion) {
      return void replica.requireVersion(since).then((reason) => {
        if (reason === null) this.submitDecoded(command, entry, callback);
        else callback({ kind: "notDone", reason, leader });
      });
    }
    const { session, firstSerial, lowestSerial } = command.kind === "batch" ? command : withoutSession;
    const position = { session, firstSerial, lowestSerial, endSerial: firstSerial + command.commands.length };
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    this.#requests.waiting.push({ position, command, callback, deadlineMs, runs: 0 });
    this.#schedule();
  }

  /** Drops the speculative state if this node is no longer the leader. Call it when the leader has changed. */
  onStatus(): void {
    const { node } = this.#options.replica;
    if (node.leader !== node.id) this.#speculative = null;
    this.#schedule();
  }

  /** This node's overruns, for its status. */
  statistics(): Statistics {
    return this.#options.overruns.statistics();
  }

  /** Stops waiting for the other voters' overruns. */
  close(): void {
    this.#options.overruns.stop();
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

  /** Computes the next entry, unless something must happen first. */
  #next(): void {
    const { replica: { node }, clock } = this.#options;
    if (this.#requests.isEmpty) return;
    if (node.state !== "running" || node.leader !== node.id) {
      this.#speculative = null;
      return this.#requests.refuseAll({ kind: "notDone", reason: "notLeader", leader: node.activeLeader });
    }
    const speculative = this.#speculative;
    // If the term has changed, another node may have been the leader since the copy was created.
    if (speculative === null || speculative.term !== node.readableState.currentTerm) return this.#begin();
    if (this.#entries >= thresholds.maxEntries) return;
    if (!this.#isStateAgreed() || !node.isClockChecked) return this.#retryLater();
    if (this.#options.overruns.awaitsMajority) return;
    const isRenewalDue = speculative.state.isRenewalDue || clock.monotonicMs() >= speculative.renewAtMs;
    if (isRenewalDue && !this.#renew(speculative)) return;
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
        // All earlier entries have an outcome by now, so the requests of all void entries are known.
        this.#requests.resumeRetries();
      } else if (outcome.kind === "notDone") this.#requests.refuseAll(outcome);
      else this.#requests.refuseAll({ kind: "notDone", reason: "timeout", leader: replica.node.leader });
      this.#schedule();
    });
  }

  /** Replicas that ran the commands of early 0.1 themselves may have diverged, so the leader first compares states. */
  #isStateAgreed(): boolean {
    const { sessions: { compareAt, hasRunOldCommands }, replica } = this.#options;
    if (hasRunOldCommands && this.#agreedIndex < compareAt && !replica.isAgreed(compareAt)) return false;
    this.#agreedIndex = compareAt;
    return true;
  }

  #retryLater(): void {
    this.#retryTimer ??= this.#options.clock.after(agreementMs, () => {
      this.#retryTimer = null;
      this.#schedule();
    });
  }

  #newId(): number {
    return 1 + Math.floor(this.#options.random.next() * 2 ** 52);
  }

  /**
   * Compares the speculative copy with the committed state and recreates the copy. Does nothing and returns false while
   * entries are in flight, because the copy is then ahead of the committed state.
   */
  #renew(speculative: SpeculativeState<Command, Result>): boolean {
    if (this.#entries > 0) return false;
    const { sessions: { inner }, clock, emit } = this.#options;
    if (!speculative.state.hasCostlyDigest && speculative.state.digest() !== inner.digest?.()) {
      emit?.(
        "stateDiffers",
        "The leader's speculative state differed from the committed state, and was recreated. Please report this bug.",
      );
    }
    speculative.state = inner.running?.(false) ?? speculative.state;
    speculative.renewAtMs = clock.monotonicMs() + thresholds.renewMs;
    return true;
  }

  /** Runs the waiting requests that fit in one entry, and proposes that entry. */
  #run(speculative: SpeculativeState<Command, Result>): void {
    const { sessions, clock } = this.#options;
    const builder = new EntryBuilder(this.#entryContext, speculative);
    speculative.timeMs = Math.max(clock.wallMs(), sessions.clusterTimeMs, speculative.timeMs);
    if (!this.#prepare(speculative, builder)) return;
    for (const request of this.#requests.waiting) builder.offer(request);
    this.#requests.waiting = builder.deferred;
    this.#dropIfOverrun(builder);
    if (builder.requests.length > 0) {
      speculative.state.finish?.(builder.changes);
      this.#propose(speculative, builder);
    }
    if (builder.isFull) clock.after(0, () => this.#schedule());
  }

  /**
   * Lets the machine make the changes that must precede any command, such as a migration, and proposes them as a
   * separate entry. Returns whether commands may run now.
   */
  #prepare(speculative: SpeculativeState<Command, Result>, builder: EntryBuilder<Command, Result>): boolean {
    const { overruns, clock } = this.#options;
    const task = speculative.state.taskOf?.(null, speculative.timeMs) ?? null;
    const mayRunElsewhere = task?.id !== undefined && overruns.holds(task.id);
    if (mayRunElsewhere) return false;
    const problem = builder.prepare(task);
    this.#dropIfOverrun(builder);
    if (problem !== null) {
      this.#requests.refuseAll(unavailable(problem));
      return false;
    }
    if (builder.changes.length === 0) return true;
    this.#propose(speculative, builder);
    clock.after(0, () => this.#schedule());
    return false;
  }

  /**
   * Drops the copy if a task outlasted the election timeout. Another node may be the leader by now, and may have run
   * the requests that are waiting here.
   */
  #dropIfOverrun(builder: EntryBuilder<Command, Result>): void {
    if (builder.hasOverrun) this.#speculative = null;
  }

  #propose(speculative: SpeculativeState<Command, Result>, builder: EntryBuilder<Command, Result>): void {
    const { requests, batches } = builder;
    const { sessions, replica } = this.#options;
    const entry = {
      kind: "changes",
      id: this.#newId(),
      after: speculative.last,
      changes: builder.changes.finishIn(this.#pool),
      batches,
      rejectsDuplicates: true,
    } as const;
    speculative.last = entry.id;
    this.#entries++;
    replica.submitDecoded(entry, sessions.commandCodec.encode(entry), (outcome) => {
      this.#entries--;
      this.#onOutcome(speculative, requests, outcome);
      this.#schedule();
    });
  }

  /** Answers the requests of an entry, or queues them again if the entry was void. */
  #onOutcome(
    speculative: SpeculativeState<Command, Result>,
    requests: readonly Request<Command, Result>[],
    outcome: Outcome<Result>,
  ): void {
    for (const request of requests) this.#requests.removeInFlight(request);
    const applied = outcome.kind === "done" && outcome.result.kind === "changes" ? outcome.result : null;
    const results = applied?.results ?? null;
    // If this entry did not take effect, later entries from the same copy will be void, so drop the copy.
    if (results === null && this.#speculative === speculative) this.#speculative = null;
    // An entry without requests comes from #prepare. If Raft rejects that entry, refuse the waiting requests, too.
    // Otherwise the leader would immediately prepare the same entry for them again, in an endless loop.
    if (requests.length === 0 && outcome.kind === "notDone") this.#requests.refuseAll(outcome);
    for (const [at, request] of requests.entries()) {
      if (applied === null) request.callback(outcome);
      else if (results === null) this.#retry(request);
      else request.callback(outcomeOf(results[at] ?? []));
    }
  }

  #retry(request: Request<Command, Result>): void {
    request.runs++;
    if (request.runs < maxRuns) this.#requests.retry(request);
    else request.callback({ kind: "notDone", reason: "timeout", leader: this.#options.replica.node.leader });
  }
}
