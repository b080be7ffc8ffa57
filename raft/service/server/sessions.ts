/**
 * Exactly-once execution: wraps a machine and remembers the results of its clients' commands. The results are part of
 * the state, so snapshots and all replicas have them.
 *
 * `session_snapshot.ts` has the format of snapshots.
 *
 * @module
 */
import type { CborValue } from "../../encoding/cbor_value.ts";
import { mixWord } from "../../encoding/checksums.ts";
import { ShapeError } from "../../encoding/fields.ts";
import { endFrame, FrameReader } from "../../encoding/snapshot_frames.ts";
import type { Tell } from "../../monitoring/events.ts";
import type { StateFigures } from "../../monitoring/state_metrics.ts";
import { type ApplyContext, type SnapshotSource, sourceOf, type StateMachine } from "../../node/state_machine.ts";
import { digestOf } from "../../node/value_digest.ts";
import {
  type ChangesEntry,
  findDuplicate,
  isAsRun,
  type KnownSessions,
  LogCodec,
  type LogCommand,
} from "./changes_entry.ts";
import type { Restoring, ServedMachine } from "../served_machine.ts";
import { ServiceProtocol, type SessionResult } from "../protocol.ts";
import { replyThresholds } from "../replies.ts";
import { firstSequence, sequenceAfterLoss, skippedNumbers } from "../sequence.ts";
import { repairSessions } from "./session_repair.ts";
import { headFrame, headFrom, SessionAssembler, sessionFrames, type SnapshotHead } from "../session_snapshot.ts";
import {
  type FrozenSessions,
  maxOutstanding,
  type Session,
  type SessionOptions,
  SessionTable,
} from "../session_table.ts";
import { TokenTable } from "../tokens.ts";

const expired = { kind: "expired" } as const;

/** A machine with the sessions and tokens of its clients. */
export class Sessions<Command, Result, Query, Answer>
  implements StateMachine<LogCommand<Command, Result>, SessionResult<Result>, readonly Query[], readonly Answer[]> {
  /** Encodes requests and replies for clients. */
  readonly protocol: ServiceProtocol<Command, Result, Query, Answer>;
  /** Encodes commands for the log. */
  readonly commandCodec: LogCodec<Command, Result>;
  /** The inner machine's digest, if it has one. */
  readonly digest?: () => number;
  /** The wrapped machine. */
  readonly inner: ServedMachine<Command, Result, Query, Answer>;
  readonly #options: SessionOptions;
  /** A kept result is null if it is lost. */
  #sessions: SessionTable<Result | null>;
  #tokens = new TokenTable();
  /** Commands executed and sessions opened so far. */
  #sequence = 0;
  /**
   * Cluster time of the last command. It never goes back, not even when the state moves to a group whose time is
   * behind.
   */
  #clusterTimeMs = 0;
  /** The id of the last entry of a leader that runs commands; 0 if all replicas ran a command since. */
  #lastId = 0;
  /** Index of the last command that this replica ran since it restored a snapshot. */
  #ranIndex = 0;
  /** See `StateMachine.snapshotDue`. */
  snapshotDue = 0;
  /** See `StateMachine.compareAt`. */
  compareAt = 0;
  /** Whether all replicas had run commands before the last leader copied the state. */
  hasOldState = false;
  /** Reports commands that an earlier release executed twice. */
  emit: Tell | undefined;

  /** Wraps a machine in its initial state. Only tests change `options`. */
  constructor(inner: ServedMachine<Command, Result, Query, Answer>, options: SessionOptions = {}) {
    this.inner = inner;
    this.#options = options;
    this.#sessions = this.#emptyTable();
    this.protocol = new ServiceProtocol(inner.protocol);
    this.commandCodec = new LogCodec(this.protocol, inner.protocol.result);
    if (inner.digest !== undefined) this.digest = () => inner.digest?.() ?? 0;
  }

  /** Commands executed and sessions opened so far. */
  get sequence(): number {
    return this.#sequence;
  }

  /** Cluster time of the last command, in milliseconds; 0 before the first. */
  get clusterTimeMs(): number {
    return this.#clusterTimeMs;
  }

  /** Whether this replica ran commands that all replicas run, since it restored a snapshot: perhaps with another program. */
  get hasRunOldCommands(): boolean {
    return this.#ranIndex > 0;
  }

  /** The clients' sessions. */
  get known(): KnownSessions {
    return this.#sessions;
  }

  /** The cluster's tokens. {@link restore} replaces the object. */
  get tokens(): TokenTable {
    return this.#tokens;
  }

  /** Number of sessions. */
  get size(): number {
    return this.#sessions.size;
  }

  /** Skips all sequence numbers up to `sequence`. Newer data, now lost, may have used them. */
  skipTo(sequence: number): void {
    this.#sequence = Math.max(this.#sequence, sequence);
  }

  /** See `StateMachine.bootstrapped`. */
  bootstrapped(clusterTimeMs: number): void {
    this.skipTo(firstSequence(clusterTimeMs));
    this.inner.bootstrapped?.(this.#sequence);
  }

  /** See `StateMachine.recovered`. */
  recovered(clusterTimeMs = 0, recoveredAtMs?: number): void {
    const later = recoveredAtMs === undefined
      ? this.#sequence + skippedNumbers
      : sequenceAfterLoss(this.#sequence, clusterTimeMs, recoveredAtMs);
    this.skipTo(later);
    this.inner.skipped?.(this.#sequence);
  }

  /** The inner machine's figures and the number of sessions. */
  figures(): StateFigures {
    return { ...this.inner.figures?.(), sessions: this.size };
  }

  /** Executes the commands that were not executed before. */
  apply(
    command: LogCommand<Command, Result>,
    { clusterTimeMs, index = 0 }: Pick<ApplyContext, "clusterTimeMs"> & Partial<Pick<ApplyContext, "index">>,
  ): SessionResult<Result> {
    if (clusterTimeMs > this.#clusterTimeMs) this.#clusterTimeMs = clusterTimeMs;
    const nowMs = this.#clusterTimeMs;
    this.#sessions.expire(nowMs);
    if (command.kind === "batch" || command.kind === "plain") this.#ranIndex = index;
    switch (command.kind) {
      case "open":
        this.#sessions.open(++this.#sequence, nowMs);
        return { kind: "opened", session: this.#sequence };
      case "tokens":
        return { kind: "tokens", results: command.commands.map((one) => this.#tokens.apply(one)) };
      case "plain":
        return { kind: "results", results: command.commands.map((one) => this.#execute(one)) };
      case "batch": {
        const { firstSerial, lowestSerial, commands } = command;
        const session = this.#sessions.find(command.session, lowestSerial, nowMs);
        if (session === null) return expired;
        // A correct client never has this many outstanding commands.
        if (firstSerial + commands.length - session.lowestSerial > maxOutstanding) return expired;
        return { kind: "results", results: this.#executeAll(session, firstSerial, commands) };
      }
      case "changes":
        return { kind: "changes", results: this.#repeat(command, nowMs) };
      case "begin":
        this.hasOldState = this.#lastId === 0 && this.inner.isInitialized === true;
        // Replicas that ran old commands with different programs find out before anything depends on the state.
        if (this.inner.isInitialized === true) this.compareAt = index;
        this.#lastId = command.id;
        return { kind: "changes", results: [] };
    }
  }

  /** Answers at least one query, and more as long as the answers fit into one reply. */
  query(queries: readonly Query[]): readonly Answer[] {
    const { answer: shape } = this.inner.protocol;
    const answers: Answer[] = [];
    let bytes = 0;
    for (const query of queries) {
      const answer = this.inner.query(query);
      answers.push(answer);
      if (shape.bytesOf !== undefined) bytes += shape.bytesOf(answer);
      if (bytes >= replyThresholds.bytes) break;
    }
    return answers;
  }

  /** The inner machine's. */
  newerDigest(): number {
    return this.inner.newerDigest?.() ?? 0;
  }

  /** Most results are numbers, which are mixed in directly. */
  digestOfResult(result: SessionResult<Result>): number {
    if (result.kind !== "results" && result.kind !== "changes") return digestOf(result);
    let digest = 0;
    for (const one of result.kind === "results" ? result.results : result.results?.flat() ?? []) {
      digest = mixWord(digest, typeof one === "number" ? one : this.#digestOfSingle(one));
    }
    return digest;
  }

  #digestOfSingle(result: Result | null): number {
    return (result === null ? undefined : this.inner.digestOfResult?.(result)) ?? digestOf(result);
  }

  /** Returns the present state in the format above. */
  snapshot(): SnapshotSource {
    return sourceOf(this.slices());
  }

  /** Replaces the whole state. Throws on an invalid snapshot, and then leaves the state unchanged. */
  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const restoring = this.restoring();
    for await (const chunk of chunks) restoring.push(chunk);
    restoring.end();
  }

  /** Returns the current state in slices, which are encoded during the iteration. Can be iterated once. */
  slices(): Iterable<Uint8Array> {
    const head = headFrame({
      sequence: this.#sequence,
      clusterTimeMs: this.#clusterTimeMs,
      count: this.#sessions.size,
      tokens: this.#tokens,
      lastId: this.#lastId,
    });
    const sessions = this.#sessions.freeze();
    const inner = this.inner.snapshot();
    return this.#slicesOf(head, sessions, inner);
  }

  /** Starts to restore the bytes of {@link slices}. */
  restoring(): Restoring {
    const inner = this.inner.restoring();
    const sessions = this.#emptyTable();
    const reader = new SessionAssembler(sessions, this.inner.protocol.result);
    let head: SnapshotHead | null = null;
    // Only a state with a leader's own entries can need repair, so only then are frames kept and errors deferred.
    const kept: CborValue[][] = [];
    let damage: unknown = null;
    const frames = new FrameReader((item) => {
      const fields = Array.isArray(item) ? item : [];
      if (head === null) return void (head = headFrom(fields));
      if (head.lastId > 0) kept.push(fields.map((field) => field instanceof Uint8Array ? field.slice() : field));
      try {
        if (damage === null) { for (const field of fields) reader.take(field); }
      } catch (error) {
        if (head.lastId === 0) throw error;
        damage = error;
      }
    }, (bytes) => inner.push(bytes));
    return {
      push: (bytes) => frames.push(bytes),
      end: () => {
        if (head === null || !frames.hasEnded) throw new ShapeError("the snapshot lacks sessions");
        if (!reader.isWhole || sessions.size !== head.count) damage ??= new ShapeError("the snapshot lacks sessions");
        const table = damage === null ? sessions : this.#repaired(kept.flat(), head);
        if (table === null) throw damage;
        inner.end(head.sequence, head.lastId);
        this.#sessions = table;
        this.#tokens = head.tokens;
        this.#sequence = head.sequence;
        this.#clusterTimeMs = head.clusterTimeMs;
        this.#lastId = head.lastId;
        this.#ranIndex = this.snapshotDue = 0;
      },
    };
  }

  /** Returns the sessions of a snapshot in which a command has two results; null if it is damaged in another way. */
  #repaired(fields: readonly CborValue[], head: SnapshotHead): SessionTable<Result | null> | null {
    const sessions = this.#emptyTable();
    const affected = head.lastId > 0 ? repairSessions(fields, head, sessions, this.inner.protocol.result) : [];
    for (const session of affected) this.#reportDuplicate(`The snapshot shows that a call of session ${session}`);
    return affected.length > 0 ? sessions : null;
  }

  #reportDuplicate(subject: string): void {
    this.emit?.(
      "callRanTwice",
      `${subject} was executed twice by an earlier release. The state keeps the effects of both executions; check your data`,
    );
  }

  #emptyTable(): SessionTable<Result | null> {
    const { result, keptBytesOf = result.bytesOf?.bind(result) } = this.inner.protocol;
    return new SessionTable(keptBytesOf && ((one) => one === null ? 0 : keptBytesOf(one)), this.#options);
  }

  #executeAll(
    session: Session<Result | null>,
    firstSerial: number,
    commands: readonly (Command | null)[],
  ): (Result | null)[] {
    const results: (Result | null)[] = [];
    let serial = firstSerial;
    for (const command of commands) {
      if (command === null || serial < session.lowestSerial) results.push(null);
      else {
        let result = session.find(serial);
        if (result === undefined) {
          result = this.#execute(command);
          this.#sessions.keep(session, serial, result);
        }
        results.push(result);
      }
      serial++;
    }
    return results;
  }

  /** Applies a changes entry. Returns the results of its batches, or null if it does not count. */
  #repeat(entry: ChangesEntry<Result>, nowMs: number): (Result | null)[][] | null {
    const { id, after, changes, batches } = entry;
    if (after !== this.#lastId || after === 0 || !isAsRun(this.#sessions, batches)) return null;
    const duplicate = findDuplicate(batches);
    if (duplicate !== null && entry.rejectsDuplicates) return null;
    const count = batches.reduce((sum, { results }) => sum + results.filter((result) => result !== null).length, 0);
    const context = { sequence: this.#sequence + count, id };
    if (changes.length > 0 && this.inner.repeat?.(changes, context) === false) return null;
    if (duplicate !== null) {
      this.#reportDuplicate(`The log shows that call ${duplicate.serial} of session ${duplicate.session}`);
    }
    this.#lastId = id;
    // Otherwise a restart would run the commands before it again, perhaps with another version of the program.
    this.snapshotDue = this.#ranIndex;
    return batches.map(({ session: number, firstSerial, lowestSerial, results }) => {
      const session = number === 0 || results.length === 0 ? null : this.#sessions.find(number, lowestSerial, nowMs);
      return results.map((result, at) => {
        if (result !== null) this.#sequence++;
        if (session === null) return result;
        const serial = firstSerial + at;
        if (serial < session.lowestSerial) return null;
        if (result === null) return session.find(serial) ?? null;
        this.#sessions.keep(session, serial, result);
        return result;
      });
    });
  }

  #execute(command: Command): Result {
    this.#lastId = 0;
    return this.inner.apply(command, { sequence: ++this.#sequence, clusterTimeMs: this.#clusterTimeMs });
  }

  *#slicesOf(
    head: Uint8Array,
    sessions: FrozenSessions<Result | null>,
    inner: Iterable<Uint8Array>,
  ): IterableIterator<Uint8Array> {
    yield head;
    yield* sessionFrames(sessions, this.inner.protocol.result);
    yield endFrame;
    yield* inner;
  }
}
