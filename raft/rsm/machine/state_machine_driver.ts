/**
 * Connects the log to a state machine: decodes and applies commands, tracks cluster time, passes each result to the
 * caller that submitted the command, and takes and restores snapshots.
 *
 * @module
 */
import type { CommandEntry, Entry, LogIndex, SnapshotMeta } from "../../core/types.ts";
import type { Commands } from "../../node/commands.ts";
import { LogPace } from "./log_pace.ts";
import { Snapshotter, type SnapshotView } from "./snapshots.ts";
import type { RaftNode } from "../../node/node.ts";
import type { MachineContext } from "./context.ts";
import type { Applier, LogQuota } from "../../node/options.ts";
import { checkpointEntries, ReplicaDigest } from "../../node/replica_check.ts";
import {
  encodeSnapshotHeader,
  openSnapshot,
  SnapshotFormatError,
  type SnapshotHeader,
} from "../../common/encoding/snapshot_header.ts";
import type { CommandCodec, StateMachine } from "./state_machine.ts";
import { Timeline } from "./timeline.ts";
import { digestOf } from "./value_digest.ts";

/** The state machine and the components that its driver needs. */
interface DrivenMachine<Command, Result, Query, Answer> extends MachineContext {
  /** The state machine. */
  readonly machine: StateMachine<Command, Result, Query, Answer>;
  /** Encodes and decodes the machine's commands. */
  readonly codec: CommandCodec<Command>;
  /** The commands in flight. */
  readonly commands: Commands<Result, Command>;
  /** Returns the node whose entries are applied. */
  readonly node: () => RaftNode;
}

/** Applies entries to one state machine. */
export class StateMachineDriver<Command, Result, Query, Answer> implements Applier {
  /** Limits the growth of the log; undefined if snapshots are disabled, because then nothing compacts the log. */
  readonly logQuota: LogQuota | undefined;
  readonly #options: DrivenMachine<Command, Result, Query, Answer>;
  readonly #snapshotter: Snapshotter;
  readonly #timeline: Timeline;
  #appliedIndex: LogIndex = 0;
  /**
   * The running digest of everything applied, which replicas compare to detect divergence. It is null after restoring a
   * snapshot that has no digest.
   */
  #digest: ReplicaDigest | null;
  #isRestoring = false;
  #waitingReads: (() => void)[] = [];

  /** Drives a machine that is in its initial state. */
  constructor(options: DrivenMachine<Command, Result, Query, Answer>) {
    this.#options = options;
    this.#timeline = new Timeline(options.machine);
    this.#digest = new ReplicaDigest(options.machine.digest === undefined);
    this.#snapshotter = new Snapshotter(options, this);
    this.logQuota = options.maxRaftStateBytes < 0 ? undefined : new LogPace(options, this.#snapshotter);
  }

  /**
   * Cluster time as of the last applied entry, in milliseconds since the Unix epoch. It is 0 until an entry is applied.
   */
  get clusterTimeMs(): number {
    return this.#timeline.clusterTimeMs;
  }

  /**
   * Whether this replica has a digest to compare with the other replicas' digests. It is false after restoring an
   * old-format snapshot that has no digest.
   */
  get isComparable(): boolean {
    return this.#digest !== null;
  }

  /** See {@link StateMachine.snapshotDue}. */
  get snapshotDue(): LogIndex {
    return this.#options.machine.snapshotDue ?? 0;
  }

  /** See {@link StateMachine.shrunkAt}. */
  get shrunkAt(): LogIndex {
    return this.#options.machine.shrunkAt ?? 0;
  }

  /** See {@link StateMachine.stateBytes}. */
  get stateBytes(): number {
    return this.#options.machine.stateBytes ?? Infinity;
  }

  /** Index of the entry that is being applied, or else of the last one applied. */
  get currentIndex(): LogIndex {
    return this.#appliedIndex;
  }

  /** Whether a snapshot is being written. */
  get isTakingSnapshot(): boolean {
    return this.#snapshotter.isRunning;
  }

  /** Applies committed entries and answers the callers that wait for them. */
  apply(entries: readonly Entry[]): void {
    const { commands, clock, machine } = this.#options;
    commands.begin();
    for (const entry of entries) {
      this.#timeline.enter(entry);
      this.#appliedIndex = entry.index;
      this.#digest?.entry(entry);
      if (entry.kind === "command") {
        commands.executed(entry.index, entry.term, this.#execute(entry));
      } else {
        commands.taken(entry.index, entry.term);
      }
      if (entry.index % checkpointEntries === 0 || machine.compareAt === entry.index) this.#checkpoint(entry.index);
    }
    clock.follow?.(this.clusterTimeMs);
    this.#snapshotter.check();
  }

  /**
   * Replaces the machine's state with a stored snapshot. A caller may still be waiting for an entry that the snapshot
   * covers. That entry is never applied here, so the caller is notified that the outcome is unknown.
   */
  async restore(snapshot: SnapshotMeta, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.#isRestoring = true;
    await this.#snapshotter.hold();
    this.#options.commands.skipped(snapshot.last.index);
    const { header, chunks: machineChunks } = await openSnapshot(chunks);
    const { index, term } = header.applied;
    if (index !== snapshot.last.index || term !== snapshot.last.term) {
      throw new SnapshotFormatError(
        `Cannot restore snapshot of index ${snapshot.last.index}, term ${snapshot.last.term}: ` +
          `its header says index ${index}, term ${term}`,
      );
    }
    this.#options.machine.discard?.();
    await this.#options.machine.restore(machineChunks);
    this.#restoreDigest(header);
    this.#timeline.restored(header.clusterTimeMs, snapshot.configuration.version);
    this.#options.clock.follow?.(header.clusterTimeMs);
    this.#appliedIndex = index;
    this.#isRestoring = false;
    this.#snapshotter.restored(index);
    const reads = this.#waitingReads;
    this.#waitingReads = [];
    for (const read of reads) read();
  }

  /** Calls `callback` when the machine can be read: now, or after the current restore. */
  whenReadable(callback: () => void): void {
    if (this.#isRestoring) this.#waitingReads.push(callback);
    else callback();
  }

  /** Queries the machine. Errors thrown by the machine propagate to the caller. */
  query(query: Query): Answer {
    const { machine } = this.#options;
    if (machine.query === undefined) throw new Error("Cannot read: the state machine has no query method");
    return machine.query(query);
  }

  /** Takes a consistent view of the current state, and creates the snapshot header for it. */
  view(): SnapshotView {
    const { machine, node } = this.#options;
    const snapshot = node().snapshotMetaAt(this.#appliedIndex);
    const header = encodeSnapshotHeader({
      clusterTimeMs: this.clusterTimeMs,
      applied: snapshot.last,
      replicaDigest: this.#digest?.word ?? null,
      machineDigest: machine.digest === undefined ? null : machine.digest() >>> 0,
    });
    return { snapshot, header, source: machine.snapshot() };
  }

  /** Stops taking snapshots. Runs the callbacks of waiting reads, which then see that the node has stopped. */
  stop(): void {
    this.#snapshotter.stop();
    const reads = this.#waitingReads;
    this.#waitingReads = [];
    for (const read of reads) read();
  }

  #execute(entry: CommandEntry): Result {
    const { index, term, data } = entry;
    try {
      const { commands, codec, machine } = this.#options;
      const command = commands.commandIn(index, term) ?? codec.decode(data);
      const result = machine.apply(command, { index, term, clusterTimeMs: this.clusterTimeMs });
      this.#digest?.mix(machine.digestOfResult?.(result) ?? digestOf(result));
      return result;
    } catch (cause) {
      const text = cause instanceof Error ? `${cause.name}: ${cause.message}` : String(cause);
      throw new Error(
        `Cannot apply the command at index ${index}, term ${term}: the state machine threw ${text}. The node stops, ` +
          `because a replica that skips a command would differ from the others; fix the machine and restart. ` +
          "If another kind of server has run on this directory, see balsa disk verify",
        { cause },
      );
    }
  }

  #checkpoint(index: LogIndex): void {
    const digest = this.#digest;
    if (digest === null) return;
    const { machine, node } = this.#options;
    if (machine.digest !== undefined) digest.mix(machine.digest());
    const newer = machine.newerDigest?.() ?? 0;
    if (newer !== 0) digest.mix(newer);
    node().reachedDigest(index, digest.word);
  }

  /**
   * Resumes the replica's digest from a snapshot header. Throws if the restored state differs from the snapshotted
   * state.
   */
  #restoreDigest({ applied, replicaDigest, machineDigest }: SnapshotHeader): void {
    const { machine } = this.#options;
    const hasDigest = machine.digest !== undefined;
    this.#digest = replicaDigest === null ? null : new ReplicaDigest(!hasDigest, replicaDigest);
    const restored = machine.digest === undefined ? null : machine.digest() >>> 0;
    if (machineDigest === null || restored === null || machineDigest === restored) return;
    throw new SnapshotFormatError(
      `Cannot restore snapshot of index ${applied.index}, term ${applied.term}: the state machine's digest was ` +
        `${machineDigest} when the snapshot was taken, and is ${restored} now: the state differs`,
    );
  }
}
