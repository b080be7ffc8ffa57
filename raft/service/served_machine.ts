/**
 * The interface between the service layer and the state machine that it serves: deterministic execution, snapshots, and
 * the encoding of commands, results, queries and answers.
 *
 * @module
 */
import type { CborWriter } from "../encoding/cbor_writer.ts";
import type { Shape } from "../encoding/shape.ts";

/** The encoding of everything that goes to and comes from a machine. */
export interface Protocol<Command, Result, Query, Answer> {
  /** Commands, which change the state. */
  readonly command: Shape<Command>;
  /** Results of commands. */
  readonly result: Shape<Result>;
  /** Queries. */
  readonly query: Shape<Query>;
  /** Answers to queries. */
  readonly answer: Shape<Answer>;
  /**
   * Returns what a result counts towards the limit on all results that sessions keep; `result.bytesOf` by default. Replicas
   * expire sessions by it, so it must never change for a machine that has stored data.
   */
  readonly keptBytesOf?: (result: Result) => number;
  /** Whether a command takes a millisecond or more, so that it must not share a log entry with others. */
  readonly isLong?: (command: Command) => boolean;
  /**
   * Returns the keys that a command or query concerns, or prefixes of keys that it does not name; nothing if that does
   * not cover it. A token for some keys allows only what this covers.
   */
  readonly scopeOf?: (item: Command | Query) => readonly string[];
  /** Returns the first version that supports a command, see `core/version.ts`; 0, the default, if all do. */
  readonly sinceOf?: (command: Command) => number;
  /**
   * Returns whether another node may have a better answer to a query that waits, for example because this one no longer has
   * what it asks for. The client then asks the others, too.
   */
  readonly isLocal?: (answer: Answer) => boolean;
}

/** A command's position, equal on all replicas. */
export interface CommandContext {
  /**
   * The command's number among all that this machine has executed: >= 1 and greater than all before. It continues when
   * the state moves to other nodes, so it can serve as the id of what the command creates, such as a lock's token or a
   * lease.
   */
  readonly sequence: number;
  /** Cluster time in milliseconds since the Unix epoch. It never goes back. */
  readonly clusterTimeMs: number;
}

/** A query that waits for an answer. */
export interface Waiter<Answer> {
  /** How long to wait, in milliseconds. */
  readonly waitMs: number;
  /** Called once: with the answer, or when the time is up; with null when the machine no longer serves the query. */
  readonly answer: (answer: Answer | null) => void;
  /** Whether the client still waits. */
  readonly isWanted: () => boolean;
}

/** Holds queries at a node until they have an answer. */
export interface Waiting<Query, Answer> {
  /** Returns the answer if there is one now, or null. */
  look(query: Query): Answer | null;
  /** Lets a query wait that has no answer yet. Returns false if too many wait. */
  wait(query: Query, waiter: Waiter<Answer>): boolean;
  /** Called when this node stops serving the state. Answers all waiting queries with null. */
  close(): void;
}

/** Restores a snapshot. */
export interface Restoring {
  /** Takes the next bytes. They may end anywhere, and are valid only during the call. */
  push(bytes: Uint8Array): void;
  /**
   * Ends the snapshot and replaces the state. Throws if the snapshot is incomplete or invalid, and then leaves the
   * state unchanged. The next command's number is greater than `sequence`; see {@link CommandContext.sequence}. `id` is
   * that of the last {@link RepeatContext}, or 0.
   */
  end(sequence?: number, id?: number): void;
}

/** The position of changes, equal on all replicas. */
export interface RepeatContext {
  /** The number of the last command; see {@link CommandContext.sequence}. */
  readonly sequence: number;
  /** The id of the log entry; see `changes_entry.ts`. No two states have the same one. */
  readonly id: number;
}

/** A copy of the state that is ahead of the log. The leader runs commands on it. */
export interface Running<Command, Result> {
  /** Returns a digest of the copy, as the machine's own `digest`. */
  digest(): number;
  /** Runs a command, and appends what it has changed. */
  run(command: Command, context: Pick<CommandContext, "clusterTimeMs">, changes: CborWriter): Result;
}

/**
 * A deterministic machine that is served to clients. It reports an invalid command as a result; an exception stops the
 * node.
 */
export interface ServedMachine<Command, Result, Query, Answer> {
  /** Encodes commands, results, queries and answers. */
  readonly protocol: Protocol<Command, Result, Query, Answer>;
  /** Holds queries that wait for an answer. */
  readonly waiting?: Waiting<Query, Answer> | undefined;
  /** Executes a command. Synchronous. */
  apply(command: Command, context: CommandContext): Result;
  /** Called when later commands were lost; the next one's number is greater than `sequence`, which is greater than theirs. */
  skipped?(sequence: number): void;
  /** Called before the first command of a new cluster. Numbers up to `sequence` were issued by other clusters, if at all. */
  bootstrapped?(sequence: number): void;
  /** Answers a query without changing the state. */
  query(query: Query): Answer;
  /**
   * Returns a part of {@link snapshot}, with what a query selects; null if it selects nothing of that kind. The slices are
   * encoded during the iteration.
   */
  excerpt?(query: Query): Iterable<Uint8Array> | null;
  /**
   * Returns a copy of the state. With this method only the leader runs commands, and they need not be deterministic; see
   * `service/server/speculation.ts`. `isChecked`: the first changes contain a digest of the state, which replicas compare with theirs.
   */
  running?(isChecked: boolean): Running<Command, Result>;
  /**
   * Repeats what {@link Running.run} has recorded on an equal state. Returns false, and changes nothing, if the changes do
   * not fit the state.
   */
  repeat?(changes: Uint8Array, context: RepeatContext): boolean;
  /** Whether commands that all replicas run have changed the state; for a machine with {@link running}. */
  readonly isInitialized?: boolean;
  /** Returns the result of a command that replicas cannot {@link apply}, or null; for a machine with {@link running}. */
  refusalOf?(command: Command): Result | null;
  /** Returns a command that must come before all others, or null; for a machine with {@link running}. */
  firstCommand?(): Command | null;
  /** See `StateMachine.digest`. */
  digest?(): number;
  /** See `StateMachine.newerDigest`. */
  newerDigest?(): number;
  /** See `StateMachine.digestOfResult`. */
  digestOfResult?(result: Result): number;
  /** Figures about the state, for the node's status. */
  figures?(): Readonly<Record<string, number | string>>;
  /**
   * Returns the current state in slices of about 64 KiB, which are encoded during the iteration. Can be iterated once.
   */
  snapshot(): Iterable<Uint8Array>;
  /** Starts to restore such a snapshot. */
  restoring(): Restoring;
}
