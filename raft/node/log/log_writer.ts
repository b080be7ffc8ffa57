/**
 * Writes the log, one batch at a time, and handles a full or stalled disk.
 *
 * A write that fails for lack of space is retried until it succeeds. An fsync is never retried; see
 * `storage/disk_space.ts`. Until the batch is durable, the node does nothing that relies on it: the node does not
 * acknowledge or apply the batch's entries, grant a vote, or count its own copy towards a quorum. Heartbeats and reads
 * need no disk, so they continue.
 *
 * A leader with a full disk refuses new commands.
 *
 * A leader tries to transfer leadership if its disk is full, or if a write has been in flight for
 * {@link maxWriteTimeouts} election timeouts. It does so only if a quorum of other voters has better disks, and it picks
 * one of those voters. A better disk has stored the pending batch. Without such a quorum the leader remains, because
 * the other voters' disks may be full too. A voter with a full disk cannot store a vote. If the leader stepped down, no
 * new leader could be elected, and the cluster could not even serve reads.
 *
 * Among uneven disks, some other one is often quicker with one batch. So unless the leader's disk is full or hangs, a
 * better disk must also have been {@link betterFactor} times as quick with all its recent batches. And the leader's
 * event loop must not have been starved lately, because it may then notice the end of a write late.
 *
 * @module
 */
import { hasQuorum } from "../../core/configuration.ts";
import { invariant } from "../../core/invariant.ts";
import type { ProgressStatus, RaftStatus } from "../../core/raft.ts";
import type { PersistBatch } from "../../core/ready.ts";
import type { NodeId } from "../../core/types.ts";
import type { NodeContext } from "../contracts/context.ts";
import { DiskFullError, type WriteBatch } from "../../storage/storage.ts";

/** How many election timeouts a write may take before the leader tries to transfer leadership. */
const maxWriteTimeouts = 2;

/** How many times as long as a voter's slowest recent write the leader's write must take before that voter leads. */
const betterFactor = 4;

/** The age at which a write is first reported as stalled, in milliseconds. */
const stalledMs = 5_000;
/** The interval between further reports, in milliseconds. */
const stalledRepeatMs = 60_000;

/** Writes batches, and retries a batch that failed because the disk is full. */
export class LogWriter {
  readonly #node: NodeContext;
  /** The batch that is not durable yet; null if there is none. */
  #batch: PersistBatch | null = null;
  #writing: Promise<void> | null = null;
  /** Election timeouts since #batch was submitted. */
  #timeouts = 0;
  /** When the latest write started, in monotonic milliseconds. */
  #startedMs = 0;
  /** The age, in milliseconds, at which the write in flight is next reported as stalled. */
  #reportAfterMs = stalledMs;
  #isFull = false;
  #isStopped = false;

  constructor(node: NodeContext) {
    this.#node = node;
  }

  /** Whether the last attempt failed because the disk is full. */
  get isFull(): boolean {
    return this.#isFull;
  }

  /** A promise that resolves when the write in flight completes, or null if no write is in flight. */
  get writing(): Promise<void> | null {
    return this.#writing;
  }

  /** Returns the age of the write in flight, in milliseconds; 0 if there is none. */
  inFlightMs(nowMs: number): number {
    return this.#writing === null ? 0 : nowMs - this.#startedMs;
  }

  /**
   * Writes a batch, then sends the messages that had to wait for it. The previous batch must be durable. See also
   * {@link WriteBatch.avoidsBlocking}.
   */
  write(batch: PersistBatch, avoidsBlocking = false): void {
    invariant(this.#batch === null, "cannot write a batch before the previous one is durable");
    this.#batch = batch;
    this.#timeouts = 0;
    this.#try(avoidsBlocking ? { ...batch, avoidsBlocking } : batch);
  }

  /**
   * Called once per election timeout. Retries a write that failed because the disk is full, and reports a write that
   * hangs. Returns the voters with a healthier disk, if one of them should take over.
   */
  tick({ configuration, progress }: Pick<RaftStatus, "configuration" | "progress">, starvedAtMs = -Infinity): NodeId[] {
    const batch = this.#batch;
    if (batch === null) return [];
    this.#timeouts++;
    if (this.#writing === null) this.#try(batch);
    else this.#reportStall();
    if (!this.#isFull && this.#timeouts < maxWriteTimeouts) return [];
    const wasStarved = starvedAtMs >= this.#startedMs - stalledMs;
    const isBetter = (voter: NodeId): boolean =>
      progress.some((follower) => follower.id === voter && this.#hasBetterDisk(follower, batch, wasStarved));
    return hasQuorum(configuration, isBetter) ? configuration.voters.filter(isBetter) : [];
  }

  #hasBetterDisk({ matchIndex, storeMs = 0 }: ProgressStatus, batch: PersistBatch, wasStarved: boolean): boolean {
    if (matchIndex < batch.last.index) return false;
    const tookMs = this.#node.clock.monotonicMs() - this.#startedMs;
    if (this.#isFull || tookMs >= stalledMs) return true;
    return !wasStarved && tookMs >= betterFactor * storeMs;
  }

  /** Stops the writer. If a write in flight completes later, no messages are sent and the core is not notified. */
  stop(): void {
    this.#isStopped = true;
  }

  #reportStall(): void {
    const { clock, emit } = this.#node;
    const tookMs = clock.monotonicMs() - this.#startedMs;
    // Do not report at the write's first tick. The whole process may have been paused, which is not the disk's fault.
    if (this.#timeouts < maxWriteTimeouts || tookMs < this.#reportAfterMs) return;
    this.#reportAfterMs = tookMs + stalledRepeatMs;
    emit?.(
      "diskSlow",
      `A write to the log has not finished after ${Math.round(tookMs / 1000)} s: the write or its fsync hangs, and ` +
        "this node acknowledges nothing until it finishes. Check the disk of the data directory",
    );
  }

  #try(batch: PersistBatch & WriteBatch): void {
    const { storage, fail, clock } = this.#node;
    this.#startedMs = clock.monotonicMs();
    this.#reportAfterMs = stalledMs;
    // Start the write one microtask later. The node has just sent messages, and a pending microtask will write them to
    // their sockets. That microtask must run first, because the disk write may block the event loop.
    this.#writing = Promise.resolve().then(() => storage.write(batch)).then(
      () => {
        this.#writing = null;
        if (!this.#isStopped) this.#written(batch);
      },
      (error) => {
        this.#writing = null;
        if (error instanceof DiskFullError) this.#onDiskFull(error);
        else fail(error);
      },
    );
  }

  #written({ messagesAfterPersist, last }: PersistBatch): void {
    const { send, enqueue, emit, clock } = this.#node;
    // While the disk is fast, fsync is called synchronously. If such a call hangs, no tick runs, so this is the first
    // chance to report the delay.
    const tookMs = clock.monotonicMs() - this.#startedMs;
    if (tookMs >= stalledMs) emit?.("diskSlow", `A write to the log has finished after ${Math.round(tookMs / 1000)} s`);
    if (this.#isFull) emit?.("roomAgain", "The disk has free space again");
    this.#batch = null;
    this.#isFull = false;
    for (const message of messagesAfterPersist) send(message);
    enqueue({ type: "persisted", last });
  }

  #onDiskFull(error: DiskFullError): void {
    if (!this.#isFull) this.#node.emit?.("diskFull", `${error.message}; the node then resumes automatically`);
    this.#isFull = true;
  }
}
