/**
 * The replica's side of speculative execution (`executor.ts`). Commands run only on the leader, which writes their
 * changes to the log as *speculative entries* (`changes_entry.ts`). This module applies those entries.
 *
 * It also handles the upgrade from an older cluster version, in which the log holds the commands themselves and every
 * replica executes them. Commands in such a log are called *old commands* here.
 *
 * @module
 */
import type { ReplicatedStateMachine } from "../../rsm/machine/replicated_state_machine.ts";
import type { Emit } from "../../common/monitoring/events.ts";
import type { ApplyContext } from "../../rsm/machine/state_machine.ts";
import {
  type ChangesEntry,
  type ExecutedBatch,
  findDuplicate,
  type KnownSessions,
  LogCodec,
  type LogCommand,
  matchesSessions,
  type SpeculativeEntry,
} from "./changes_entry.ts";
import type { SessionResult } from "../../rsm/service/protocol.ts";
import type { Restoring } from "../../rsm/service/served_machine.ts";
import { repairingReader, repairSessions } from "../legacy/session_repair.ts";
import type { SessionsReader, SnapshotHead } from "../../rsm/service/session_snapshot.ts";
import { Sessions } from "../../rsm/service/server/sessions.ts";

/** A replica whose state machine is {@link SpeculativeSessions}. */
export type SpeculativeReplica<Command, Result, Query, Answer> = ReplicatedStateMachine<
  LogCommand<Command, Result>,
  SessionResult<Result>,
  readonly Query[],
  readonly Answer[]
>;

/** {@link Sessions} for a machine whose commands run only on the leader. */
export class SpeculativeSessions<Command, Result, Query, Answer>
  extends Sessions<Command, Result, Query, Answer, SpeculativeEntry<Result>> {
  /** Encodes the leader's speculative entries as well as clients' commands. */
  override readonly commandCodec: LogCodec<Command, Result> = new LogCodec(this.protocol, this.inner.protocol.result);
  /** The id of the last speculative entry. Executing an old command resets it to 0. */
  #lastId = 0;
  /** Index of the last entry whose commands this replica executed itself. Restoring a snapshot resets it to 0. */
  #ranIndex = 0;
  /** See `StateMachine.snapshotDue`. */
  snapshotDue = 0;
  /** See `StateMachine.compareAt`. */
  compareAt = 0;
  /** Whether the state at the last `begin` entry was produced by old commands. */
  hasOldState = false;
  /** Emits an event when the log or a snapshot shows that an earlier release executed a command twice. */
  emit: Emit | undefined;

  /**
   * Whether this replica has executed commands itself since it last restored a snapshot. If so, it may have executed
   * them with a different version of the application than other replicas did, and its state may have diverged.
   */
  get hasRunOldCommands(): boolean {
    return this.#ranIndex > 0;
  }

  /** The clients' sessions. */
  get known(): KnownSessions {
    return this.table;
  }

  /** Applies a speculative entry, or executes the commands of a client. */
  override apply(
    command: LogCommand<Command, Result>,
    context: Pick<ApplyContext, "clusterTimeMs"> & Partial<Pick<ApplyContext, "index">>,
  ): SessionResult<Result> {
    const { clusterTimeMs, index = 0 } = context;
    switch (command.kind) {
      case "changes":
        return { kind: "changes", results: this.#applyChanges(command, this.advanceTime(clusterTimeMs)) };
      case "begin":
        this.advanceTime(clusterTimeMs);
        this.hasOldState = this.#lastId === 0 && this.inner.isInitialized === true;
        // Replicas may have run old commands with different versions of the application, so compare their states before
        // running new commands.
        if (this.inner.isInitialized === true) this.compareAt = index;
        this.#lastId = command.id;
        return { kind: "changes", results: [] };
      case "batch":
      case "plain": {
        if (command.commands.length > 0) this.#ranIndex = index;
        const { sequence } = this;
        const result = super.apply(command, context);
        // An executed command invalidates the leader's speculative state. A command skipped as a duplicate does not.
        if (this.sequence !== sequence) this.#lastId = 0;
        return result;
      }
      default:
        return super.apply(command, context);
    }
  }

  /** See `StateMachine.digestOfResult`. */
  override digestOfResult(result: SessionResult<Result>): number {
    if (result.kind !== "changes") return super.digestOfResult(result);
    return this.digestOfResults(result.results?.flat() ?? []);
  }

  /** Returns the results of the entry's batches, or null if the entry is void (has no effect). */
  #applyChanges(entry: ChangesEntry<Result>, nowMs: number): (Result | null)[][] | null {
    const { id, after, changes, batches } = entry;
    const { table } = this;
    if (after !== this.#lastId || after === 0 || !matchesSessions(table, batches)) return null;
    const duplicate = findDuplicate(batches);
    if (duplicate !== null && entry.rejectsDuplicates) return null;
    const count = batches.reduce((sum, { results }) => sum + results.filter((result) => result !== null).length, 0);
    const context = { sequence: this.sequence + count, id };
    if (changes.length > 0 && this.inner.repeat?.(changes, context) === false) return null;
    if (duplicate !== null) {
      this.#reportDuplicate(`The log shows that call ${duplicate.serial} of session ${duplicate.session}`);
    }
    this.#lastId = id;
    this.skipTo(context.sequence);
    // Request a snapshot that covers the old commands. Without it, a restarted node would execute them again, possibly
    // with another version of the application. The node could then replay this entry's changes on the wrong state.
    this.snapshotDue = this.#ranIndex;
    return batches.map((batch) => this.#storeResults(batch, nowMs));
  }

  /** Stores a batch's new results in its session. Returns the client's results, with the stored ones for duplicates. */
  #storeResults(batch: ExecutedBatch<Result>, nowMs: number): (Result | null)[] {
    const { firstSerial, lowestSerial, results } = batch;
    const usesSession = batch.session !== 0 && results.length > 0;
    const session = usesSession ? this.table.find(batch.session, lowestSerial, nowMs) : null;
    return results.map((result, at) => {
      if (session === null) return result;
      const serial = firstSerial + at;
      if (serial < session.lowestSerial) return null;
      if (result === null) return session.find(serial) ?? null;
      this.table.keep(session, serial, result);
      return result;
    });
  }

  protected override snapshotHead(): SnapshotHead {
    return { ...super.snapshotHead(), lastId: this.#lastId };
  }

  /**
   * Returns a reader that repairs damaged sessions with `legacy/session_repair.ts`. Only a snapshot taken after a speculative
   * entry can need the repair.
   */
  protected override sessionsReader(head: SnapshotHead): SessionsReader<Result> {
    const reader = super.sessionsReader(head);
    if (head.lastId === 0) return reader;
    return repairingReader(reader, (fields) => {
      const table = this.emptyTable();
      const affected = repairSessions(fields, head, table, this.inner.protocol.result);
      for (const session of affected) this.#reportDuplicate(`The snapshot shows that a call of session ${session}`);
      return affected.length === 0 ? null : table;
    });
  }

  protected override finishRestore(inner: Restoring, head: SnapshotHead): void {
    inner.end(head.sequence, head.lastId, head.isBackup);
    this.#lastId = head.lastId;
    this.#ranIndex = 0;
    this.snapshotDue = 0;
  }

  #reportDuplicate(subject: string): void {
    this.emit?.(
      "callRanTwice",
      `${subject} was executed twice by an earlier release. The state keeps the effects of both executions; check your data`,
    );
  }
}
