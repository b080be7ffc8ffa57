/**
 * Runs commands once, on the leader, and puts what they have changed into the log.
 *
 * The leader has a copy of the state that is ahead of the log. All requests that wait run on it, one after the other,
 * and become one entry. All replicas, the leader too, repeat the changes when the entry is committed, and the leader
 * answers its clients. Meanwhile it computes the next entries. So reads never see what is not committed, and nothing must
 * be undone when entries are lost: the copy is dropped.
 *
 * Whatever goes wrong here, no command counts twice: `changes_entry.ts` decides whether an entry counts. If it does not,
 * its commands run again on a new copy.
 *
 * @module
 */
import { CborWriter, Pool } from "../../encoding/cbor_writer.ts";
import type { SubmitOutcome } from "../../node/errors.ts";
import type { ReplicatedStateMachine } from "../../embed/replicated_state_machine.ts";
import type { OpenedRaft } from "../../embed/open.ts";
import type { Clock, Random } from "../../ports/clock.ts";
import { defineThresholds } from "../../ports/thresholds.ts";
import {
  changesVersion,
  deduplicationVersion,
  hasRun,
  isAccepted,
  type LogCommand,
  type RanBatch,
} from "./changes_entry.ts";
import type { Running } from "../served_machine.ts";
import type { SessionCommand, SessionResult } from "../protocol.ts";
import type { SpeculativeSessions } from "./speculative_sessions.ts";

const thresholds = defineThresholds("leaderRuns", {
  /** An entry takes no more commands after this many commands, or this many bytes of changes and results. */
  maxCommands: { normal: 1024, tiny: 1 },
  maxBytes: { normal: 256 * 1024, tiny: 32 },
  /** Maximum number of entries in flight. With one, each waits until the previous one is committed. */
  maxEntries: { normal: 16, tiny: 1 },
  /** How often the copy is compared with the state, and made anew so that both share their memory; in milliseconds. */
  renewMs: { normal: 10_000, tiny: 50 },
});

/** An entry takes no more commands after this many milliseconds. */
const maxMs = 5;

/** Requests whose entries did not count so many times run alone; after the second number they are refused. */
const runsAlone = 2;
const maxRuns = 8;

/** How often to look whether the replicas have compared their states, in milliseconds. */
const agreementMs = 5;

/** How often to ask whether all members understand these entries, and how long the first requests wait for it. */
const askMs = 5_000;
const firstAnswerMs = 200;

type ClientCommand<Command> = Extract<SessionCommand<Command>, { readonly kind: "batch" | "plain" }>;
type Outcome<Result> = SubmitOutcome<SessionResult<Result>>;

/** Commands of one client that wait to be run, or for their entry. */
interface Request<Command, Result> {
  readonly place: Omit<RanBatch<never>, "results">;
  readonly command: ClientCommand<Command>;
  readonly entry: Uint8Array;
  readonly callback: (outcome: Outcome<Result>) => void;
  /** How often it has run in an entry that did not count. */
  runs: number;
}

/** The copy of the state that is ahead of the log. */
interface SpeculativeState<Command, Result> {
  state: Running<Command, Result>;
  /** The term in which it was made. */
  readonly term: number;
  /** The id of the last entry that was computed on it. */
  last: number;
  /** The time that the last commands were told, in cluster milliseconds. */
  timeMs: number;
  /** When to renew it, in monotonic milliseconds. */
  renewAtMs: number;
}

/** What {@link SpeculativeExecutor} works with. */
export interface SpeculativeExecutorOptions<Command, Result, Query, Answer> {
  /** The replicated sessions, with the machine in them. */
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
  /** For the ids of entries. */
  readonly random: Random;
  /** Told events for operators. */
  readonly tell: OpenedRaft["tell"];
  /** How long all members of a cluster must have understood these entries before the first one, in milliseconds. */
  readonly upgradeAfterMs: number;
}

/** Takes the commands of clients on the leader, and answers them when their entry counts. */
export class SpeculativeExecutor<Command, Result, Query, Answer> {
  readonly #options: SpeculativeExecutorOptions<Command, Result, Query, Answer>;
  #waiting: Request<Command, Result>[] = [];
  /** Requests of entries that did not count, oldest first. */
  #returned: Request<Command, Result>[] = [];
  #ahead: SpeculativeState<Command, Result> | null = null;
  #isBeginning = false;
  /** The last index at which replicas had to compare their states, and have. */
  #agreedIndex = 0;
  /** Entries under way; at most `thresholds.maxEntries`. */
  #entries = 0;
  /** Requests under way, by session. */
  readonly #inFlight = new Map<number, Set<Request<Command, Result>>>();
  #isDue = false;
  /** Receives the changes of an entry; shared by all, because allocating a writer takes longer than a small command. */
  readonly #changes = new CborWriter(4096);
  /** Memory for the changes of entries under way. */
  readonly #pool = new Pool();
  /** Whether the log must get the commands themselves; null if that is not known yet. */
  #isOldCluster: boolean | null = null;
  #askAtMs = -Infinity;

  /** Runs nothing yet. */
  constructor(options: SpeculativeExecutorOptions<Command, Result, Query, Answer>) {
    this.#options = options;
  }

  /** Executes commands of a client. Passes everything else on to the log. */
  submitDecoded(
    command: SessionCommand<Command>,
    entry: Uint8Array,
    callback: (outcome: Outcome<Result>) => void,
  ): void {
    if (command.kind !== "batch" && command.kind !== "plain") {
      return this.#options.replica.submitDecoded(command, entry, callback);
    }
    const { session, firstSerial, lowestSerial } = command.kind === "batch" ? command : withoutSession;
    const place = { session, firstSerial, lowestSerial, endSerial: firstSerial + command.commands.length };
    this.#waiting.push({ place, command, entry, callback, runs: 0 });
    this.#schedule();
  }

  /** Drops the copy of the state if this node does not lead any more. Call it when the leader has changed. */
  look(): void {
    const { node } = this.#options.replica;
    if (node.leader !== node.id) this.#ahead = null;
    this.#schedule();
  }

  /** Runs the waiting requests at the end of this turn, so that those of one turn share an entry. */
  #schedule(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    queueMicrotask(() => {
      this.#isDue = false;
      this.#next();
    });
  }

  #next(): void {
    const { replica: { node }, clock } = this.#options;
    if (this.#waiting.length + this.#returned.length === 0) return;
    if (node.state !== "running" || node.leader !== node.id) {
      this.#ahead = null;
      return this.#refuseAll({ kind: "notDone", reason: "notLeader", leader: node.activeLeader });
    }
    if (node.clusterVersion < changesVersion) return this.#handleOldCluster();
    if (node.clusterVersion < deduplicationVersion) this.#requestVersion(deduplicationVersion);
    const ahead = this.#ahead;
    // Another node may have led in between.
    if (ahead === null || ahead.term !== node.readableState.currentTerm) return this.#begin();
    if (this.#entries >= thresholds.maxEntries || !this.#isAgreed()) return;
    if (clock.monotonicMs() >= ahead.renewAtMs && !this.#renew(ahead)) return;
    try {
      this.#run(ahead);
    } catch (error) {
      // A command could not be undone, so the copy is not as it should be.
      node.fail(error);
    }
  }

  /** Copies the state as it is after all entries that this log has now, committed or not. */
  #begin(): void {
    if (this.#isBeginning) return;
    this.#isBeginning = true;
    this.#ahead = null;
    const { sessions, replica, clock } = this.#options;
    const term = replica.node.readableState.currentTerm;
    const begin = { kind: "begin", id: this.#newId() } as const;
    replica.submitDecoded(begin, sessions.commandCodec.encode(begin), (outcome) => {
      this.#isBeginning = false;
      const state = outcome.kind === "done" ? sessions.inner.running?.(sessions.hasOldState) : undefined;
      if (state !== undefined) {
        this.#ahead = { state, term, last: begin.id, timeMs: 0, renewAtMs: clock.monotonicMs() + thresholds.renewMs };
        // Entries before this one are decided by now, so their requests are back.
        this.#waiting = [...this.#returned.splice(0), ...this.#waiting];
      } else if (outcome.kind === "notDone") this.#refuseAll(outcome);
      else this.#refuseAll({ kind: "notDone", reason: "timeout", leader: replica.node.leader });
      this.#schedule();
    });
  }

  #newId(): number {
    return 1 + Math.floor(this.#options.random.next() * 2 ** 52);
  }

  /**
   * Replicas that ran commands by themselves may have different states. This one must be the majority's before anything
   * depends on it.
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

  /** Compares the copy with the state, which is possible when nothing is under way. Returns whether that was so. */
  #renew(ahead: SpeculativeState<Command, Result>): boolean {
    if (this.#entries > 0) return false;
    const { sessions: { inner }, clock, tell } = this.#options;
    if (ahead.state.digest() !== inner.digest?.()) {
      tell?.(
        "stateDiffers",
        "The leader's copy of the state differed from the state; it makes a new one. Report this.",
      );
    }
    ahead.state = inner.running?.(false) ?? ahead.state;
    ahead.renewAtMs = clock.monotonicMs() + thresholds.renewMs;
    return true;
  }

  #run(ahead: SpeculativeState<Command, Result>): void {
    const { sessions: { known, clusterTimeMs }, clock } = this.#options;
    const startedMs = clock.monotonicMs();
    ahead.timeMs = Math.max(clock.wallMs(), clusterTimeMs, ahead.timeMs);
    const taken: Request<Command, Result>[] = [];
    const batches: RanBatch<Result>[] = [];
    const later: Request<Command, Result>[] = [];
    const size = { commands: 0, bytes: 0, changes: this.#changes };
    this.#changes.reset();
    let isFull = false;
    for (const request of this.#waiting) {
      const { place, command: { commands }, callback } = request;
      const isLarge = size.commands + commands.length > thresholds.maxCommands ||
        size.bytes + size.changes.length > thresholds.maxBytes;
      isFull ||= size.commands > 0 && (isLarge || request.runs >= runsAlone || clock.monotonicMs() - startedMs > maxMs);
      // A client that has lost its connection sends its commands again, and they may be under way.
      if (isFull || this.#isUnderWay(place)) later.push(request);
      else if (commands.length === 0) callback({ kind: "done", result: { kind: "results", results: [] } });
      else {
        // Only the log can tell for sure that a session has expired: this leader may be replaced, and not know it.
        const results = isAccepted(known, place) ? this.#runAll(ahead, request, size) : [];
        const [ran, rest] = split(request, results.length);
        isFull ||= rest !== null || request.runs >= runsAlone;
        // Before anything else of this client, which then asks for the results.
        if (rest !== null && place.session > 0) later.push(rest);
        size.commands += commands.length;
        batches.push({ ...ran.place, results });
        taken.push(ran);
        this.#setUnderWay(ran);
      }
    }
    this.#waiting = later;
    if (taken.length > 0) this.#propose(ahead, taken, batches, size.changes.finishIn(this.#pool));
    if (isFull) clock.after(0, () => this.#schedule());
  }

  /** Runs the commands of a request, at least one, until their changes and results are too large for one entry. */
  #runAll(
    ahead: SpeculativeState<Command, Result>,
    { place, command: { commands } }: Request<Command, Result>,
    size: { bytes: number; readonly changes: CborWriter },
  ): (Result | null)[] {
    const { inner, known } = this.#options.sessions;
    const results: (Result | null)[] = [];
    for (const [at, command] of commands.entries()) {
      if (at > 0 && size.bytes + size.changes.length > thresholds.maxBytes) break;
      const isDone = command === null || this.#isGivenUp(place, at) ||
        hasRun(known, place.session, place.firstSerial + at);
      const result = isDone ? null : ahead.state.run(command, { clusterTimeMs: ahead.timeMs }, size.changes);
      if (result !== null) size.bytes += inner.protocol.result.bytesOf?.(result) ?? 0;
      results.push(result);
    }
    return results;
  }

  #propose(
    ahead: SpeculativeState<Command, Result>,
    taken: readonly Request<Command, Result>[],
    batches: readonly RanBatch<Result>[],
    changes: Uint8Array,
  ): void {
    const { sessions, replica } = this.#options;
    const rejectsDuplicates = replica.node.clusterVersion >= deduplicationVersion;
    const entry = {
      kind: "changes",
      id: this.#newId(),
      after: ahead.last,
      changes,
      batches,
      rejectsDuplicates,
    } as const;
    ahead.last = entry.id;
    this.#entries++;
    replica.submitDecoded(entry, sessions.commandCodec.encode(entry), (outcome) => {
      this.#entries--;
      for (const request of taken) this.#clearUnderWay(request);
      const results = outcome.kind === "done" && outcome.result.kind === "changes" ? outcome.result.results : undefined;
      // What was computed on this copy afterwards will not count either.
      if (!results && this.#ahead === ahead) this.#ahead = null;
      for (const [at, request] of taken.entries()) {
        if (results) request.callback(outcomeOf(results[at] ?? []));
        else if (results === undefined) request.callback(outcome);
        else if (++request.runs < maxRuns) this.#returned.push(request);
        else request.callback({ kind: "notDone", reason: "timeout", leader: replica.node.leader });
      }
      this.#schedule();
    });
  }

  #isUnderWay({ session, firstSerial, endSerial }: Request<Command, Result>["place"]): boolean {
    for (const { place } of this.#inFlight.get(session) ?? []) {
      if (firstSerial < place.endSerial && place.firstSerial < endSerial) return true;
    }
    return false;
  }

  /** Whether the client has given a command up, as its requests under way tell. */
  #isGivenUp({ session, firstSerial }: Request<Command, Result>["place"], at: number): boolean {
    for (const { place } of this.#inFlight.get(session) ?? []) {
      if (firstSerial + at < place.lowestSerial) return true;
    }
    return false;
  }

  #setUnderWay(request: Request<Command, Result>): void {
    const { session } = request.place;
    if (session === 0) return;
    const requests = this.#inFlight.get(session);
    if (requests === undefined) this.#inFlight.set(session, new Set([request]));
    else requests.add(request);
  }

  #clearUnderWay(request: Request<Command, Result>): void {
    const { session } = request.place;
    const requests = this.#inFlight.get(session);
    if (requests?.delete(request) === true && requests.size === 0) this.#inFlight.delete(session);
  }

  #refuseAll(outcome: Extract<Outcome<Result>, { readonly kind: "notDone" }>): void {
    for (const { callback } of [...this.#returned.splice(0), ...this.#waiting.splice(0)]) callback(outcome);
  }

  /** Tries to raise the cluster version, unless that was tried a moment ago. Returns whether it tries. */
  #requestVersion(version: number, onAnswer?: (isRefused: boolean) => void): boolean {
    const { replica, clock, upgradeAfterMs } = this.#options;
    if (clock.monotonicMs() < this.#askAtMs) return false;
    this.#askAtMs = Infinity;
    void replica.raiseVersion(version, upgradeAfterMs).then((reason) => {
      this.#askAtMs = clock.monotonicMs() + Math.min(askMs, upgradeAfterMs);
      onAnswer?.(reason !== null);
    });
    return true;
  }

  /**
   * While a member runs an older release, the log gets the commands themselves, and all replicas run them. The same for
   * some time afterwards, so that members can go back to that release.
   */
  #handleOldCluster(): void {
    const { replica, clock } = this.#options;
    const answered = (isOld: boolean): void => {
      this.#isOldCluster = isOld;
      this.#schedule();
    };
    if (this.#requestVersion(changesVersion, answered)) {
      clock.after(firstAnswerMs, () => this.#isOldCluster ?? answered(true));
    }
    if (this.#isOldCluster !== true) return;
    const { inner, commandCodec } = this.#options.sessions;
    const first = inner.firstCommand?.() ?? null;
    if (first !== null) {
      const plain = { kind: "plain", commands: [first] } as const;
      replica.submitDecoded(plain, commandCodec.encode(plain), () => {});
    }
    for (const request of [...this.#returned.splice(0), ...this.#waiting.splice(0)]) this.#passOn(request);
  }

  /** Lets all replicas run commands, up to one that some of them cannot run. The client sends the rest again. */
  #passOn({ place, command, entry, callback }: Request<Command, Result>): void {
    const { sessions: { inner, known, commandCodec }, replica } = this.#options;
    const { session, firstSerial } = place;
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

const withoutSession = { session: 0, firstSerial: 0, lowestSerial: 0 } as const;

/** Splits a request after its first `count` commands, if it has more. Each command is in exactly one of the two parts. */
function split<Command, Result>(
  request: Request<Command, Result>,
  count: number,
): [first: Request<Command, Result>, rest: Request<Command, Result> | null] {
  const { place, command, callback } = request;
  if (count === 0 || count === command.commands.length) return [request, null];
  const firstSerial = place.firstSerial + count;
  const first: Request<Command, Result> = {
    ...request,
    place: { ...place, endSerial: firstSerial },
    command: { ...command, commands: command.commands.slice(0, count) } as ClientCommand<Command>,
    // The client takes a refusal to hold for the whole request, but the rest may run although this part did not.
    callback: (outcome) => callback(isRefusal(outcome) ? { kind: "unknown", reason: "timeout" } : outcome),
  };
  const rest: Request<Command, Result> = {
    ...request,
    place: { ...place, firstSerial },
    command: { ...command, firstSerial, commands: command.commands.slice(count) } as ClientCommand<Command>,
    callback() {},
  };
  return [first, rest];
}

function isRefusal(outcome: Outcome<unknown>): boolean {
  return outcome.kind === "notDone" || (outcome.kind === "done" && outcome.result.kind === "expired");
}

function outcomeOf<Result>(results: readonly (Result | null)[]): Outcome<Result> {
  return { kind: "done", result: results.length === 0 ? { kind: "expired" } : { kind: "results", results } };
}
