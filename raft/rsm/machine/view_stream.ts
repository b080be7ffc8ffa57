/**
 * Streams one view of the state to storage, and limits the memory that the view keeps.
 *
 * A view keeps each value that is overwritten before the stream reaches it. Clients write slowly enough for that, but a
 * restart, a join or a catch-up applies a *backlog* (`node/apply/backlog.ts`) as fast as it can. Yet a node must open
 * whatever it could write, with the same memory. Invariants:
 *
 * 1. A due snapshot first waits for the committed part of the backlog (`snapshots.ts`), so an ordinary replay meets no
 *    view. The end of that wait is fixed when it begins, and needs no message, so writers cannot extend it. Meanwhile
 *    the log is bounded as during a snapshot (`log_pace.ts`). A requested snapshot does not wait: it may be a repair.
 * 2. While a service's view is open, its backlog advances only as far as `SnapshotPace.isBehindLog` allows: by 2 MiB
 *    plus a twelfth of the streamed bytes, plus one entry. That holds for every snapshot and spare, whoever has asked
 *    for it, however late the node learns its commit index, and also if it is elected meanwhile.
 * 3. Entries that a leader has admitted, or that reach a follower in time, wait only if the machine reports that the
 *    view overflows its memory, and by more than the bound of 2. That happens to a nearly full `replicate()` state
 *    whose writes outrun the disk. Its callers then slow down, because the leader answers once it has applied.
 * 4. Held entries wait only for the disk. A service's chunks need no entry, the stream does not rest while it is behind,
 *    and every end of the stream releases them. A snapshot that is merely due, deferred or to be retried holds nothing.
 * 5. Nothing else is held: not the log, heartbeats, votes, reads of the applied state, a restore or a close.
 *
 * A program's own machine is exempt from 2, because its view may be on disk, take minutes, or wait for a command.
 *
 * @module
 */
import type { LogIndex, SnapshotMeta } from "../../core/types.ts";
import { chunksToSave } from "../../node/snapshots/snapshot_chunks.ts";
import type { PacedChunks } from "../../storage/storage.ts";
import type { MachineContext } from "./context.ts";
import { SnapshotPace } from "./snapshot_pace.ts";
import { minEntryBytes } from "./snapshot_policy.ts";
import type { SnapshotSource } from "./state_machine.ts";

/** A snapshot to be streamed. */
export interface SnapshotView {
  /** Index, term and configuration of the snapshot. */
  readonly snapshot: SnapshotMeta;
  /** The snapshot header, which precedes the state machine's data. */
  readonly header: Uint8Array;
  /** The state machine's data. */
  readonly source: SnapshotSource;
  /** See `StateMachine.meterOverflow`. */
  readonly overflowBytes?: (() => number) | undefined;
}

interface StreamOptions {
  /** Takes the view. What it throws, the constructor throws. */
  view(): SnapshotView;
  /** Returns whether somebody waits for the snapshot. */
  isAwaited(): boolean;
  readonly isAtClose: () => boolean;
  readonly stopped: AbortSignal;
}

/** A view of the state, ready for storage. */
export class ViewStream {
  readonly snapshot: SnapshotMeta;
  readonly chunks: PacedChunks;
  readonly #machine: MachineContext;
  readonly #pace: SnapshotPace;
  readonly #startIndex: LogIndex;
  /** See `Backlog.inheritedIndex`; as of when the view was taken. */
  readonly #inheritedIndex: LogIndex;
  /** Null once the view is released, so that nothing refers to the old state. */
  #source: SnapshotSource | null;
  readonly #overflowBytes: (() => number) | undefined;
  #lastChunkMs = -Infinity;
  /** Whether the node must be woken when the next entry may be applied. */
  #hasHeld = false;

  constructor(machine: MachineContext, { view, isAwaited, isAtClose, stopped }: StreamOptions) {
    this.#machine = machine;
    this.#startIndex = machine.node().appliedIndex;
    this.#inheritedIndex = machine.node().backlog.inheritedIndex;
    // The pace comes first, because a machine may do all its work when the view is taken.
    this.#pace = new SnapshotPace(machine.clock, {
      appliedBytes: () => this.#appliedBytes,
      isAwaited: () => this.#hasHeld || isAwaited(),
    });
    const { snapshot, header, source, overflowBytes } = view();
    this.snapshot = snapshot;
    this.#source = source;
    this.#overflowBytes = overflowBytes;
    this.chunks = Object.assign(this.#stream(header, stopped), {
      isAtClose,
      checked: (bytes: number) => this.#pace.checked(bytes),
    });
  }

  /** See {@link SnapshotPace.workedMs}. */
  get workedMs(): number {
    return this.#pace.workedMs;
  }

  /** When storage last took a chunk, in monotonic milliseconds. */
  get lastChunkMs(): number {
    return this.#lastChunkMs;
  }

  /** Returns whether the next entry must wait for the stream. If so, the node is woken when the stream has advanced. */
  holdsEntries(): boolean {
    if (this.#source === null || !this.#machine.isService) return false;
    if (!this.#isBehindBacklog && !this.#overflows) return false;
    this.#hasHeld = true;
    return true;
  }

  /** Releases the view. It may be called more than once. */
  release(): void {
    const source = this.#source;
    this.#source = null;
    this.#wakeNode();
    source?.release();
  }

  get #isBehindBacklog(): boolean {
    const { appliedIndex, backlog } = this.#machine.node();
    const isInBacklog = appliedIndex < Math.max(this.#inheritedIndex, backlog.missedIndex);
    return isInBacklog && this.#pace.isBehindLog;
  }

  get #overflows(): boolean {
    return this.#overflowBytes !== undefined && this.#overflowBytes() > this.#pace.allowedBytes;
  }

  /** The size of the entries that were applied since the view was taken. */
  get #appliedBytes(): number {
    const node = this.#machine.node();
    const { appliedIndex } = node;
    const bytes = node.logBytesThrough(appliedIndex) - node.logBytesThrough(this.#startIndex);
    return Math.max(bytes, (appliedIndex - this.#startIndex) * minEntryBytes);
  }

  #wakeNode(): void {
    if (!this.#hasHeld) return;
    this.#hasHeld = false;
    this.#machine.node().wake();
  }

  async *#stream(header: Uint8Array, stopped: AbortSignal): AsyncGenerator<Uint8Array> {
    yield header;
    for await (const chunk of chunksToSave(this.snapshot.last.index, this.#sourceChunks(), stopped)) {
      yield chunk;
      this.#lastChunkMs = this.#machine.clock.monotonicMs();
      await this.#pace.wrote(chunk.length);
      this.#wakeNode();
    }
    // Free the overwritten values before storage syncs and checks the file.
    this.release();
  }

  async *#sourceChunks(): AsyncGenerator<Uint8Array> {
    if (this.#source !== null) yield* this.#source.chunks();
  }
}
