/**
 * The log entries of a leader that runs commands by itself (`speculation.ts`). Since cluster version 4.
 *
 * ```text
 * entry = [6, id]                                           begin: the leader copies the state as it is after this entry
 *       | [5, id, after, changes, [batch, …]]               what commands have changed on that copy, and their results
 *       | [7, id, after, changes, [batch, …]]               the same, but void if it executes a serial number twice; since
 *                                                            cluster version 7
 * batch = [session, first, lowest, end, result | null, …]   of one client's commands with the serial numbers first to
 *                                                            end - 1; null for one that ran before, or that the client gave
 *                                                            up; no result if the session has expired; session 0 for
 *                                                            commands without one
 * ```
 *
 * Every replica, the leader too, repeats the changes. `id` is a random number, and `after` the id of the entry from whose
 * state this one was computed. A sequence number would not do: a leader computes entries before earlier ones are
 * committed, and if those are lost, two different states have the same number.
 *
 * **Here it is decided that each command counts exactly once**, from the state and the entry alone: an entry counts if
 * `after` is the last id, and no command in it ran before ({@link isAsRun}). Otherwise it changes nothing, on no replica, and
 * the leader runs its commands again. So whatever a leader believes about the state, it executes no command twice.
 *
 * An entry of kind 5 is compared with the sessions only, not with itself. A leader of release 13b5482 could put one command
 * into such an entry twice. The entry still counts, because its changes were acknowledged; replicas report the duplicate.
 *
 * An entry of a release before version 4 has commands that every replica runs. It sets the last id to 0, so that changes
 * count only after another `begin`.
 *
 * @module
 */
import { CborReader } from "../../encoding/cbor_reader.ts";
import { CborWriter } from "../../encoding/cbor_writer.ts";
import type { Shape } from "../../encoding/shape.ts";
import type { CommandCodec } from "../../node/state_machine.ts";
import { commandPool, type SessionCommand } from "../protocol.ts";
import { maxOutstanding, type SessionTable } from "../session_table.ts";

/** The first cluster version with such entries; see `core/version.ts`. */
export const changesVersion = 4;

/** The first cluster version in which replicas reject an entry that executes a serial number twice. */
export const deduplicationVersion = 7;

const changesCode = 5;
const beginCode = 6;
const deduplicatedCode = 7;

/** Commands of one client, with their results. */
export interface RanBatch<Result> {
  /** The client's session; 0 for none. */
  readonly session: number;
  /** Serial number of the first command. */
  readonly firstSerial: number;
  /** The client has the results of all commands below this one. */
  readonly lowestSerial: number;
  /** The serial number after the last command, also of those that have no result yet. */
  readonly endSerial: number;
  /** Null for a command that ran before or was given up; empty if the session has expired. */
  readonly results: readonly (Result | null)[];
}

/** What commands have changed, and their results. */
export interface ChangesEntry<Result> {
  /** Tells it from commands. */
  readonly kind: "changes";
  /** A random number >= 1. */
  readonly id: number;
  /** The `id` of the entry before. */
  readonly after: number;
  /** What {@link Running.run} has recorded. */
  readonly changes: Uint8Array;
  /** The commands. */
  readonly batches: readonly RanBatch<Result>[];
  /** Whether the entry is void if it executes a serial number twice. */
  readonly rejectsDuplicates?: boolean;
}

/** The leader copies the state as it is after this entry. */
export interface BeginEntry {
  /** Tells it from commands. */
  readonly kind: "begin";
  /** A random number >= 1. */
  readonly id: number;
}

/** An entry that the leader creates for speculative execution. */
export type SpeculativeEntry<Result> = ChangesEntry<Result> | BeginEntry;

/** A command of the log. */
export type LogCommand<Command, Result> = SessionCommand<Command> | SpeculativeEntry<Result>;

/** Used by one synchronous call at a time. */
const writer = new CborWriter(4096);

/** Encodes the commands of the log: those of clients as they were received, and changes entries. */
export class LogCodec<Command, Result> implements CommandCodec<LogCommand<Command, Result>> {
  readonly #protocol: CommandCodec<SessionCommand<Command>>;
  readonly #result: Shape<Result>;

  /** `protocol` encodes the commands of clients. */
  constructor(protocol: CommandCodec<SessionCommand<Command>>, result: Shape<Result>) {
    this.#protocol = protocol;
    this.#result = result;
  }

  /** See {@link CommandCodec}. */
  encode(command: LogCommand<Command, Result>): Uint8Array {
    if (command.kind !== "changes" && command.kind !== "begin") return this.#protocol.encode(command);
    writer.reset();
    if (command.kind === "begin") {
      writer.array(2);
      for (const field of [beginCode, command.id]) writer.integer(field);
      return writer.finishIn(commandPool);
    }
    const { id, after, changes, batches, rejectsDuplicates } = command;
    writer.array(5);
    for (const field of [rejectsDuplicates ? deduplicatedCode : changesCode, id, after]) writer.integer(field);
    writer.bytes(changes);
    writer.array(batches.length);
    for (const { session, firstSerial, lowestSerial, endSerial, results } of batches) {
      writer.array(4 + results.length);
      for (const field of [session, firstSerial, lowestSerial, endSerial]) writer.integer(field);
      for (const result of results) {
        if (result === null) writer.null();
        else this.#result.write(writer, result);
      }
    }
    return writer.finishIn(commandPool);
  }

  /** See {@link CommandCodec}. */
  decode(bytes: Uint8Array): LogCommand<Command, Result> {
    const reader = new CborReader(bytes);
    const [fields, code] = [reader.array(), reader.unsigned()];
    if (code === beginCode && fields === 2) return { kind: "begin", id: reader.unsigned() };
    const rejectsDuplicates = code === deduplicatedCode;
    if ((code !== changesCode && !rejectsDuplicates) || fields !== 5) return this.#protocol.decode(bytes);
    const [id, after, changes] = [reader.unsigned(), reader.unsigned(), reader.bytes()];
    const batches = Array.from({ length: reader.array() }, () => {
      const count = reader.array() - 4;
      const [session, firstSerial] = [reader.unsigned(), reader.unsigned()];
      const [lowestSerial, endSerial] = [reader.unsigned(), reader.unsigned()];
      const results = Array.from({ length: count }, () => reader.skipNull() ? null : this.#result.read(reader));
      return { session, firstSerial, lowestSerial, endSerial, results };
    });
    reader.end();
    return { kind: "changes", id, after, changes, batches, rejectsDuplicates };
  }

  /** See {@link CommandCodec}. */
  sinceOf(command: LogCommand<Command, Result>): number {
    if (command.kind === "begin") return changesVersion;
    if (command.kind === "changes") return command.rejectsDuplicates ? deduplicationVersion : changesVersion;
    return this.#protocol.sinceOf?.(command) ?? 0;
  }
}

/** The clients' sessions, for decisions. */
export type KnownSessions = Pick<SessionTable<unknown>, "look">;

/** Whether the session of a batch exists, and may have that many outstanding commands. */
export function isAccepted(
  sessions: KnownSessions,
  { session, lowestSerial, endSerial }: Omit<RanBatch<never>, "results">,
): boolean {
  if (session === 0) return true;
  const found = sessions.look(session);
  return found !== undefined && endSerial - Math.max(found.lowestSerial, lowestSerial) <= maxOutstanding;
}

/** Whether a command has run before, or its client has given it up. */
export function hasRun(sessions: KnownSessions, session: number, serial: number): boolean {
  const found = session === 0 ? undefined : sessions.look(session);
  return found !== undefined && (serial < found.lowestSerial || found.find(serial) !== undefined);
}

/**
 * Whether no command of an entry ran before. A session that has expired since the leader looked does not matter: the
 * leader would have seen a result in it.
 */
export function isAsRun(sessions: KnownSessions, batches: readonly RanBatch<unknown>[]): boolean {
  /** What earlier batches of the entry tell about their sessions. */
  const lowest = new Map<number, number>();
  return batches.every((batch) => {
    const { session, firstSerial, lowestSerial, results } = batch;
    if (results.length === 0) return !isAccepted(sessions, batch);
    if (session === 0) return true;
    const least = lowest.get(session) ?? 0;
    lowest.set(session, Math.max(least, lowestSerial));
    return results.every((result, at) => {
      const serial = firstSerial + at;
      return result === null || (serial >= least && !hasRun(sessions, session, serial));
    });
  });
}

/** Returns a command that the batches execute twice; null if there is none. */
export function findDuplicate(
  batches: readonly RanBatch<unknown>[],
): { readonly session: number; readonly serial: number } | null {
  if (batches.length < 2) return null;
  const earlier = new Map<number, RanBatch<unknown>[]>();
  for (const batch of batches) {
    const { session, firstSerial, results } = batch;
    if (session === 0) continue;
    const others = earlier.get(session);
    for (const other of others ?? []) {
      const end = Math.min(firstSerial + results.length, other.firstSerial + other.results.length);
      for (let serial = Math.max(firstSerial, other.firstSerial); serial < end; serial++) {
        const isInBoth = results[serial - firstSerial] !== null && other.results[serial - other.firstSerial] !== null;
        if (isInBoth) return { session, serial };
      }
    }
    if (others === undefined) earlier.set(session, [batch]);
    else others.push(batch);
  }
  return null;
}
