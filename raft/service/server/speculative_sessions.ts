/**
 * The replica's side of speculative execution (`speculation.ts`). Commands run only on the leader, which writes their
 * changes to the log as *speculative entries* (`changes_entry.ts`). This module applies those entries.
 *
 * It also handles the upgrade from an older cluster version, in which the log holds the commands themselves and every
 * replica executes them. Commands in such a log are called *old commands* here.
 *
 * @module
 */
import type { CborValue } from "../../encoding/cbor_value.ts";
import type { Tell } from "../../monitoring/events.ts";
import type { ApplyContext } from "../../node/state_machine.ts";
import {
  type ChangesEntry,
  findDuplicate,
  type KnownSessions,
  LogCodec,
  type LogCommand,
  matchesSessions,
  type SpeculativeEntry,
} from "./changes_entry.ts";
import type { SessionResult } from "../protocol.ts";
import type { Restoring } from "../served_machine.ts";
import { repairSessions } from "./session_repair.ts";
import type { SessionsReader, SnapshotHead } from "../session_snapshot.ts";
import { Sessions } from "./sessions.ts";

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
  emit: Tell | undefined;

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
    return batches.map(({ session: number, firstSerial, lowestSerial, results }) => {
      const session = number === 0 || results.length === 0 ? null : table.find(number, lowestSerial, nowMs);
      return results.map((result, at) => {
        if (session === null) return result;
        const serial = firstSerial + at;
        if (serial < session.lowestSerial) return null;
        if (result === null) return session.find(serial) ?? null;
        table.keep(session, serial, result);
        return result;
      });
    });
  }

  protected override snapshotHead(): SnapshotHead {
    return { ...super.snapshotHead(), lastId: this.#lastId };
  }

  /**
   * Returns a reader that repairs damaged sessions with `session_repair.ts`. Only a snapshot taken after a speculative
   * entry can need the repair.
   */
  protected override sessionsReader(head: SnapshotHead): SessionsReader<Result> {
    const reader = super.sessionsReader(head);
    if (head.lastId === 0) return reader;
    const kept: CborValue[][] = [];
    let damage: unknown = null;
    return {
      push(fields) {
        kept.push(fields.map((field) => field instanceof Uint8Array ? field.slice() : field));
        try {
          if (damage === null) reader.push(fields);
        } catch (error) {
          damage = error;
        }
      },
      finish: () => {
        try {
          if (damage === null) return reader.finish();
        } catch (error) {
          damage = error;
        }
        const table = this.emptyTable();
        const affected = repairSessions(kept.flat(), head, table, this.inner.protocol.result);
        if (affected.length === 0) throw damage;
        for (const session of affected) this.#reportDuplicate(`The snapshot shows that a call of session ${session}`);
        return table;
      },
    };
  }

  protected override finishRestore(inner: Restoring, head: SnapshotHead): void {
    inner.end(head.sequence, head.lastId);
    this.#lastId = head.lastId;
    this.#ranIndex = this.snapshotDue = 0;
  }

  #reportDuplicate(subject: string): void {
    this.emit?.(
      "callRanTwice",
      `${subject} was executed twice by an earlier release. The state keeps the effects of both executions; check your data`,
    );
  }
}
