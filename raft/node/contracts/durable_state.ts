/**
 * The contract of a state that is kept on disk. `resumption.ts` has the node's side of it.
 *
 * @module
 */
import type { SnapshotMeta } from "../../core/types.ts";

/**
 * A state that survives a restart, such as a SQLite file. The node resumes it, without `restore` and without repeating a
 * command.
 *
 * **If the log does not continue the state, the node calls {@link reset}, which deletes it.** So make `reset` throw if
 * the state holds data and `context.canRebuild` is false, and start a cluster from such data with `importState`.
 *
 * A state cannot be resumed if it has no position, belongs to another cluster or member, is older than the snapshot or
 * is ahead of the log. The node then logs `stateRebuilt`. A member that has lost its data directory rejoins by itself.
 * Snapshots are still needed, to shorten the log and to bring new members up to date.
 *
 * Move the state aside if the node has run without `durable` in between, or if you put back an older copy of its data
 * directory: a cluster that was rolled back can reach the same position by other commands.
 *
 * Each method may return a promise. No two calls overlap, with each other or with `apply` and `restore`. If one of them
 * throws, the node stops.
 */
export interface DurableState {
  /**
   * Returns the bytes of the last {@link commit} that the state contains, or null. Called during `importState` and
   * `start`, perhaps more than once. The state must have no uncommitted changes then, so open it anew for each start.
   */
  position(): Uint8Array | null | PromiseLike<Uint8Array | null>;
  /**
   * Stores `position` atomically with all changes since the last commit: `apply` begins a transaction if none is open,
   * and this method ends it. It need not fsync, provided that a crash loses only whole commits, from the end. A file that
   * `restore` has written must be synced before it, though.
   *
   * Called between commands: before a read, a restore or a machine's `snapshot()`, when no command is left, and every
   * 5 ms in a backlog. Also called after a restore, and at times when nothing has changed. These moments and the position
   * differ between nodes, so no result or digest may depend on them.
   */
  commit(position: Uint8Array): unknown;
  /**
   * For a store that limits the size of an atomic write. Return true to have {@link commit} called before the next
   * command, so leave space for the largest command. Unlike the other methods, it must not wait.
   */
  isFull?(): boolean;
  /**
   * Returns to the initial state, without a position. Called during `start` unless the node resumes. But a state that has
   * a position, beside an empty data directory, is kept until the node has found its cluster.
   *
   * If the state may hold data that the cluster lacks, a `ReplicatedStateMachine` first saves its snapshot as a backup in
   * the data directory. For a state without a position, it calls `snapshot()` before and after the reset, and keeps the
   * backup if their bytes differ. So `snapshot()` must see the reset: commit it here. A `RaftServer` only warns. The node
   * always passes `context`.
   */
  reset(context?: ResetContext): unknown;
}

/** The argument of {@link DurableState.reset}. */
export interface ResetContext {
  /**
   * Whether the node rebuilds the state from its cluster's data. False if the cluster is new and empty. For a state
   * without a position, also false if the data directory is empty, or if the machine's `snapshot()` fails. Any data in
   * the state may then be the only copy.
   */
  readonly canRebuild: boolean;
}

/** Identifies the bytes of a program's snapshot. */
export interface Fingerprint {
  /** Their number. */
  readonly bytes: number;
  /** Their CRC-32. */
  readonly checksum: number;
}

/** Copies a state that no node drives yet. */
export interface StateRescue {
  /** Reads a snapshot of the state. */
  fingerprint(signal: AbortSignal): Promise<Fingerprint>;
  /** Whether the node's newest snapshot has this content. */
  isStored(content: Fingerprint): Promise<boolean>;
  /** Saves a backup, unless one with this label exists. Returns sentences that say where it is and how to restore it. */
  save(label: string, position: Uint8Array | null, signal: AbortSignal): Promise<string>;
  /** Lists the backups. */
  labels(): Promise<string[]>;
  /** Deletes the backup with this label. */
  discard(label: string): Promise<void>;
}

/** What a node needs from its server to reset a state safely. */
export interface ResetGuard {
  /** Whether the node has no peers to wait for. */
  readonly isAlone: boolean;
  /** The clusters from which this one was recovered or restored. */
  readonly formerIds: readonly string[];
  /** Undefined if the program takes its own snapshots, or none. */
  readonly rescue: StateRescue | undefined;
  /** Whether the salvage of a damaged directory has cut this member's former log before `index`. */
  isCutBefore(index: number): Promise<boolean>;
}

/** What an applier keeps in memory and needs back after a restart, such as cluster time. */
export type ApplierProgress = readonly (number | null)[];

/** The part of an applier that handles a {@link DurableState}. */
export interface Resumable {
  /** The program's state. */
  readonly state: DurableState;
  /** Returns the progress as of the last applied entry. */
  progress(): ApplierProgress;
  /** Continues after `applied`. Called in place of the first restore. */
  resume(applied: SnapshotMeta, progress: ApplierProgress): void;
  /** Called when the state has been committed, and so can be read again. */
  committed(): void;
}

/** The names of the methods of a {@link DurableState}. */
export const durableMethods: readonly string[] = ["position", "commit", "reset"];

/** Returns those of `names` that are not methods of `value`. */
export function missingMethods(value: unknown, names: readonly string[]): string[] {
  return names.filter((name) => typeof Reflect.get(Object(value), name) !== "function");
}
