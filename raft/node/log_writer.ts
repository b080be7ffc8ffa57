/**
 * Writes the log, one batch at a time, and handles a disk that is full or does not answer.
 *
 * A write that found no room is retried until there is some. An fsync is never retried; see `storage/disk_space.ts`.
 * Until the batch is durable, the node does nothing that relies on it: it acknowledges no entry of it, grants no vote,
 * does not count its own copy towards a quorum, and applies none of it. Heartbeats and reads need no disk, so they go
 * on.
 *
 * A leader with a full disk takes no more commands. If a quorum has stored the batch that the leader could not write,
 * for lack of room or within {@link patienceTimeouts} election timeouts, the leader transfers leadership to one of
 * those voters. Otherwise the leader stays: voters with full disks cannot store a vote, so the cluster would have no
 * leader, and no reads.
 *
 * @module
 */
import { hasQuorum } from "../core/configuration.ts";
import { invariant } from "../core/invariant.ts";
import type { RaftStatus } from "../core/raft.ts";
import type { PersistBatch } from "../core/ready.ts";
import type { NodeId } from "../core/types.ts";
import type { NodeContext } from "./context.ts";
import { DiskFullError } from "../storage/storage.ts";

/** How many election timeouts a write may take before the leader looks for a voter with a better disk. */
const patienceTimeouts = 2;

/** Writes batches, and retries the one that found no room. */
export class LogWriter {
  readonly #node: NodeContext;
  /** The batch that is not durable yet; null when all is. */
  #batch: PersistBatch | null = null;
  #writing: Promise<void> | null = null;
  /** Election timeouts since #batch was handed over. */
  #timeouts = 0;
  #isFull = false;
  #isStopped = false;

  /** Makes a writer with nothing to write. */
  constructor(node: NodeContext) {
    this.#node = node;
  }

  /** Whether the last attempt found no room. */
  get isFull(): boolean {
    return this.#isFull;
  }

  /** Resolves when the write in flight ends; null when there is none. */
  get writing(): Promise<void> | null {
    return this.#writing;
  }

  /** Writes a batch, then sends the messages that had to wait for it. The previous batch must be durable. */
  write(batch: PersistBatch): void {
    invariant(this.#batch === null, "cannot write a batch before the previous one is durable");
    this.#batch = batch;
    this.#timeouts = 0;
    this.#try(batch);
  }

  /**
   * Called once per election timeout. Retries a write that found no room. Returns the voter that should lead instead of
   * this leader, or null.
   */
  tick({ configuration, progress }: Pick<RaftStatus, "configuration" | "progress">): NodeId | null {
    const batch = this.#batch;
    if (batch === null) return null;
    this.#timeouts++;
    if (this.#writing === null) this.#try(batch);
    if (!this.#isFull && this.#timeouts < patienceTimeouts) return null;
    const hasBatch = (voter: NodeId): boolean =>
      progress.some(({ id, matchIndex }) => id === voter && matchIndex >= batch.last.index);
    return hasQuorum(configuration, hasBatch) ? configuration.voters.find(hasBatch) ?? null : null;
  }

  /** Sends and reports nothing from here on, not even when the write in flight ends. */
  stop(): void {
    this.#isStopped = true;
  }

  #try(batch: PersistBatch): void {
    const { storage, fail } = this.#node;
    // Write a microtask later: sockets also write in a microtask, and a disk that blocks must not delay the messages
    // just sent.
    this.#writing = Promise.resolve().then(() => storage.write(batch)).then(
      () => {
        this.#writing = null;
        if (!this.#isStopped) this.#written(batch);
      },
      (error) => {
        this.#writing = null;
        if (error instanceof DiskFullError) this.#refused(error);
        else fail(error);
      },
    );
  }

  #written({ messagesAfterPersist, last }: PersistBatch): void {
    const { send, enqueue, tell } = this.#node;
    if (this.#isFull) tell?.("roomAgain", "There is room on the disk again");
    this.#batch = null;
    this.#isFull = false;
    for (const message of messagesAfterPersist) send(message);
    enqueue({ type: "persisted", last });
  }

  #refused(error: DiskFullError): void {
    if (!this.#isFull) this.#node.tell?.("diskFull", error.message);
    this.#isFull = true;
  }
}
