/**
 * The log entries of speculative execution (`executor.ts`), in which the leader runs commands on a copy of the state
 * and replicates only the resulting changes. These entries require cluster version 4.
 *
 * ```text
 * entry = [6, id]                                           begin: the leader copies the state as of this entry
 *       | [5, id, after, changes, [batch, …]]               the changes that commands made to that copy, and their results
 *       | [7, id, after, changes, [batch, …]]               like 5, but has no effect if it executes a serial number
 *                                                           twice; requires cluster version 7
 * batch = [session, first, lowest, end, result | null, …]   one client's commands with the serial numbers first to end - 1;
 *                                                            null for a command that ran earlier or was abandoned; no
 *                                                            results if the session has expired; session 0 for commands
 *                                                            without a session
 * ```
 *
 * Every replica, including the leader, replays the changes. `id` is a random number. `after` is the id of the previous
 * entry, and so identifies the state on which the leader computed the changes. A counter would not work as an id,
 * because a leader computes entry n + 1 before entry n is committed. If entry n were never committed, a different entry
 * could get the number n. Entry n + 1 would then be replayed on the wrong state.
 *
 * **Exactly-once execution is enforced here**, using only the state and the entry. An entry takes effect if two
 * conditions hold. First, its `after` must be the id of the last entry that took effect. Second, none of its commands
 * may have run before ({@link matchesSessions}). Otherwise the entry is *void*: it changes nothing on any replica, and
 * the leader runs the entry's commands again. So even a leader with an outdated view of the state cannot make a command
 * take effect twice.
 *
 * A leader that ran late 0.1 could put the same command into one entry of kind 5 twice. Such an entry still
 * takes effect, because its changes were acknowledged to clients. Replicas only report the duplicate.
 *
 * An entry from before cluster version 4 contains commands that every replica executes. Executing them makes the
 * leader's copy outdated. So the replicas then reset their stored id of the last entry to 0, which no `after` matches.
 * Entries with changes are therefore void until the next `begin` entry.
 *
 * @module
 */
import { CborReader } from "../../common/encoding/cbor_reader.ts";
import { CborWriter } from "../../common/encoding/cbor_writer.ts";
import {
  bytes,
  type Inline,
  inline,
  type Layout,
  list,
  nullable,
  unsigned,
  writeVariant,
} from "../../common/encoding/layout.ts";
import type { Shape } from "../../common/encoding/shape.ts";
import type { CommandCodec } from "../../rsm/machine/state_machine.ts";
import { commandPool, type SessionCommand } from "../../rsm/service/protocol.ts";
import { maxOutstanding, type SessionTable } from "../../rsm/service/session_table.ts";

const changesCode = 5;
const beginCode = 6;
const deduplicatedCode = 7;

/** Commands of one client, with their results. */
export interface ExecutedBatch<Result> {
  /** The client's session; 0 for none. */
  readonly session: number;
  /** Serial number of the first command. */
  readonly firstSerial: number;
  /** The client has the results of all commands with a lower serial number. */
  readonly lowestSerial: number;
  /** The serial number after the last command, including commands that have no result yet. */
  readonly endSerial: number;
  /**
   * The results, with null for a command that ran earlier or was abandoned. The array is empty if the session has
   * expired.
   */
  readonly results: readonly (Result | null)[];
}

/** The changes that commands made, and the results of those commands. */
export interface ChangesEntry<Result> {
  readonly kind: "changes";
  /** A random number of at least 1. */
  readonly id: number;
  /** The `id` of the preceding entry. */
  readonly after: number;
  /** The changes that `Running.run` recorded. */
  readonly changes: Uint8Array;
  /** The commands. */
  readonly batches: readonly ExecutedBatch<Result>[];
  /** If true, the entry has no effect when it executes a serial number twice. */
  readonly rejectsDuplicates?: boolean;
}

/** Marks the point at which the leader copies the state. */
export interface BeginEntry {
  readonly kind: "begin";
  /** A random number of at least 1. */
  readonly id: number;
}

/** An entry that the leader creates for speculative execution. */
export type SpeculativeEntry<Result> = ChangesEntry<Result> | BeginEntry;

/** Any command in the log. */
export type LogCommand<Command, Result> = SessionCommand<Command> | SpeculativeEntry<Result>;

const beginFields = inline({ id: unsigned });
const serialFields = inline({ session: unsigned, firstSerial: unsigned, lowestSerial: unsigned, endSerial: unsigned });

/** The results follow the serial numbers in the same array. */
function batchLayout<Result>(result: Layout<Result | null>): Layout<ExecutedBatch<Result>> {
  return {
    write(to, batch) {
      to.array(serialFields.width + batch.results.length);
      serialFields.write(to, batch);
      for (const item of batch.results) result.write(to, item);
    },
    read(from) {
      const length = from.array() - serialFields.width;
      return Object.assign(serialFields.read(from), { results: Array.from({ length }, () => result.read(from)) });
    },
  };
}

/** A shared scratch buffer. Sharing is safe because every use is synchronous. */
const writer = new CborWriter(4096);

/**
 * Encodes the two kinds of commands in the log: speculative entries, and clients' commands. A client's command has the
 * same encoding in the log as in the request.
 */
export class LogCodec<Command, Result> implements CommandCodec<LogCommand<Command, Result>> {
  readonly #protocol: CommandCodec<SessionCommand<Command>>;
  readonly #changesFields: Inline<Omit<ChangesEntry<Result>, "kind" | "rejectsDuplicates">>;

  /** `protocol` encodes the commands of clients. */
  constructor(protocol: CommandCodec<SessionCommand<Command>>, result: Shape<Result>) {
    this.#protocol = protocol;
    const batches = list(batchLayout(nullable(result)));
    this.#changesFields = inline({ id: unsigned, after: unsigned, changes: bytes, batches });
  }

  /** See {@link CommandCodec}. */
  encode(command: LogCommand<Command, Result>): Uint8Array {
    if (command.kind !== "changes" && command.kind !== "begin") return this.#protocol.encode(command);
    writer.reset();
    if (command.kind === "begin") writeVariant(writer, beginCode, beginFields, command);
    else writeVariant(writer, command.rejectsDuplicates ? deduplicatedCode : changesCode, this.#changesFields, command);
    return writer.finishIn(commandPool);
  }

  /** See {@link CommandCodec}. */
  decode(input: Uint8Array): LogCommand<Command, Result> {
    const reader = new CborReader(input);
    const fields = reader.array();
    const code = reader.unsigned();
    if (code === beginCode && fields === 2) return { kind: "begin", ...beginFields.read(reader) };
    const rejectsDuplicates = code === deduplicatedCode;
    const isChanges = code === changesCode || rejectsDuplicates;
    if (!isChanges || fields !== 5) return this.#protocol.decode(input);
    const { id, after, changes, batches } = this.#changesFields.read(reader);
    reader.end();
    return { kind: "changes", id, after, changes, batches, rejectsDuplicates };
  }

  /** See {@link CommandCodec}. */
  sinceOf(command: LogCommand<Command, Result>): number {
    if (command.kind === "begin" || command.kind === "changes") return 0;
    return this.#protocol.sinceOf?.(command) ?? 0;
  }
}

/** Read-only access to the clients' sessions. */
export type KnownSessions = Pick<SessionTable<unknown>, "peek">;

/** Whether the session of a batch exists, and the batch stays within the session's limit on outstanding commands. */
export function isAccepted(
  sessions: KnownSessions,
  { session, lowestSerial, endSerial }: Omit<ExecutedBatch<never>, "results">,
): boolean {
  if (session === 0) return true;
  const found = sessions.peek(session);
  return found !== undefined && endSerial - Math.max(found.lowestSerial, lowestSerial) <= maxOutstanding;
}

/** Whether a command has already run, or its client has abandoned it. */
export function hasRun(sessions: KnownSessions, session: number, serial: number): boolean {
  const found = session === 0 ? undefined : sessions.peek(session);
  if (found === undefined) return false;
  return serial < found.lowestSerial || found.find(serial) !== undefined;
}

/**
 * Whether an entry's batches are consistent with this replica's sessions. If a batch has results, no command with a
 * result may have run before. If a batch has no results, the leader rejected it, and {@link isAccepted} must reject it
 * on this replica, too.
 *
 * A batch with results passes even if its session has expired since the leader ran the batch. That is safe: the session
 * still existed when the leader checked it, so the leader skipped any command that had run before.
 */
export function matchesSessions(sessions: KnownSessions, batches: readonly ExecutedBatch<unknown>[]): boolean {
  /** The highest `lowestSerial` of each session in the earlier batches of this entry. */
  const lowest = new Map<number, number>();
  return batches.every((batch) => {
    const { session, firstSerial, lowestSerial, results } = batch;
    if (results.length === 0) return !isAccepted(sessions, batch);
    if (session === 0) return true;
    const minSerial = lowest.get(session) ?? 0;
    lowest.set(session, Math.max(minSerial, lowestSerial));
    return results.every((result, at) => {
      const serial = firstSerial + at;
      if (result === null) return true;
      return serial >= minSerial && !hasRun(sessions, session, serial);
    });
  });
}

/** Returns a command that the batches execute twice; null if there is none. */
export function findDuplicate(
  batches: readonly ExecutedBatch<unknown>[],
): { readonly session: number; readonly serial: number } | null {
  if (batches.length < 2) return null;
  const earlier = new Map<number, ExecutedBatch<unknown>[]>();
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
