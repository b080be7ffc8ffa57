/**
 * Moves snapshots between a node's storage and its peers.
 *
 * @module
 */
import { invariant } from "../../core/invariant.ts";
import type { InstallSnapshot } from "../../core/message.ts";
import type { SnapshotSend } from "../../core/ready.ts";
import { isSameEntry, type NodeId, type SnapshotMeta } from "../../core/types.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import { DiskFullError, VanishedSnapshotError } from "../../storage/storage.ts";
import type { NodeContext } from "../contracts/context.ts";
import type { DamageResponse } from "../log/damage.ts";

export const snapshotThresholds = defineThresholds("snapshot", {
  /** Maximum number of snapshot bytes in one InstallSnapshot message. */
  chunkBytes: { normal: 1024 * 1024, tiny: 16 * 1024 },
});

/** Maximum number of chunks waiting to be stored. Further chunks are dropped, and the leader sends them again. */
const maxWaitingChunks = 8;

/** Thrown by the chunks of a snapshot to abandon it. Any other error of theirs stops the node. */
export class AbandonedSnapshotError extends Error {}

/** The chunks last sent to a follower. */
interface Stream {
  /** The chunk that the core last requested. */
  readonly requested: SnapshotSend | null;
  /**
   * The chunk that was sent before the core requested it (`sent`), and the chunk after it (`next`, null at the end of
   * the snapshot). The whole field is null if no chunk was sent early.
   */
  readonly pipelined: { readonly sent: SnapshotSend; readonly next: SnapshotSend | null } | null;
}

const newStream: Stream = { requested: null, pipelined: null };

/**
 * Sends and receives snapshots in chunks. The Raft core decides which chunk to send or to store, but never sees the
 * bytes. Received chunks are stored one at a time. For each follower, one chunk is read at a time.
 *
 * Chunks are pipelined: while a follower stores one chunk, the next is already being sent, so that both disks and the
 * network work concurrently. If the pipelined chunk is lost, the core requests it again, and it is resent without
 * pipelining.
 */
export class SnapshotExchange {
  readonly #node: NodeContext;
  readonly #damage: DamageResponse;
  #saving: Promise<void> | null = null;
  readonly #received: InstallSnapshot[] = [];
  #storing: Promise<void> | null = null;
  #paused = false;
  /**
   * The followers to which a chunk is being sent. The value is the core's next request for that follower, or null if
   * none is queued.
   */
  readonly #sends = new Map<NodeId, SnapshotSend | null>();
  /** The chunks last sent to each follower. */
  readonly #streams = new Map<NodeId, Stream>();
  #reading = new Set<Promise<void>>();
  #stopped = false;
  #isDiskFull = false;

  constructor(node: NodeContext, damage: DamageResponse) {
    this.#node = node;
    this.#damage = damage;
  }

  /** Whether the last snapshot of this node did not fit on the disk. */
  get isDiskFull(): boolean {
    return this.#isDiskFull;
  }

  /**
   * Stores a snapshot of this node. Resolves to false if the disk is full or the node has stopped. Calls must not
   * overlap. After a {@link VanishedSnapshotError}, the caller may try again.
   */
  async save(snapshot: SnapshotMeta, chunks: AsyncIterable<Uint8Array>): Promise<boolean> {
    invariant(this.#saving === null, "cannot save a snapshot while another one is being saved");
    const { storage, enqueue, fail, emit, logQuota } = this.#node;
    this.#saving = storage.saveSnapshot(snapshot, storage.takesTransientChunks ? chunks : copiesOf(chunks));
    try {
      await this.#saving;
      this.#isDiskFull = false;
      enqueue({ type: "snapshotSaved", snapshot, maxPinnedBytes: logQuota?.maxPinnedBytes });
      return true;
    } catch (error) {
      if (error instanceof AbandonedSnapshotError) throw error;
      if (error instanceof VanishedSnapshotError) {
        emit?.("snapshotFailed", `Cannot save a snapshot: ${error.message}`);
        throw error;
      }
      this.#isDiskFull = error instanceof DiskFullError;
      // The node continues without this snapshot; there may be enough space for the next one.
      if (error instanceof DiskFullError) emit?.("snapshotFailed", `Cannot save a snapshot: ${error.message}`);
      else fail(error);
      return false;
    } finally {
      this.#saving = null;
    }
  }

  /** Queues a chunk from a leader. Chunks are stored in the order of their arrival. */
  receive(chunk: InstallSnapshot): void {
    if (this.#received.length >= maxWaitingChunks) return;
    this.#received.push(chunk);
    this.#store();
  }

  /**
   * Pauses or resumes the storing of chunks. The node pauses storing while it restores a snapshot, because a newer
   * snapshot must not arrive on disk before the restore has finished. Storing also pauses automatically after the last
   * chunk of a snapshot, until the node has processed that snapshot.
   */
  setPaused(paused: boolean): void {
    this.#paused = paused;
    if (!paused) this.#store();
  }

  /** Sends a chunk. If several requests for one follower are waiting, only the latest is served. */
  send(request: SnapshotSend): void {
    if (this.#sends.has(request.to)) {
      this.#sends.set(request.to, request);
      return;
    }
    this.#sends.set(request.to, null);
    const reading = this.#sendChunks(request).catch((error) => this.#node.fail(error));
    this.#reading.add(reading);
    reading.then(() => this.#reading.delete(reading));
  }

  /** Prevents new transfers. Resolves when the storage is no longer in use. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#received.length = 0;
    await this.#saving?.catch(() => {});
    await this.#storing;
    await Promise.all(this.#reading);
  }

  #store(): void {
    if (this.#storing !== null || this.#paused || this.#stopped) return;
    const chunk = this.#received.shift();
    if (chunk === undefined) return;
    this.#storing = this.#storeChunk(chunk).then(
      () => {
        this.#storing = null;
        this.#store();
      },
      (error) => {
        this.#storing = null;
        const hasVanished = error instanceof VanishedSnapshotError;
        if (hasVanished) this.#node.emit?.("snapshotFailed", `Cannot store the leader's snapshot: ${error.message}`);
        // Drops the chunk. The leader sends the snapshot again from the start.
        if (hasVanished || error instanceof DiskFullError) this.#store();
        else this.#node.fail(error);
      },
    );
  }

  async #storeChunk({ from, term, snapshot, offset, data, checksum, done }: InstallSnapshot): Promise<void> {
    const { storage, enqueue } = this.#node;
    const transfer = `${from} in term ${term}`;
    const outcome = await storage.receiveSnapshotChunk(snapshot, offset, data, checksum, done, transfer);
    if (this.#stopped) return;
    switch (outcome.kind) {
      case "partial":
        enqueue({ type: "snapshotChunkStored", from, snapshot: snapshot.last, nextOffset: outcome.nextOffset });
        return;
      case "complete":
        this.#paused = true;
        enqueue({ type: "snapshotReceived", from, snapshot });
        return;
    }
  }

  async #sendChunks(first: SnapshotSend): Promise<void> {
    for (let request: SnapshotSend | null = first; request !== null && !this.#stopped;) {
      const { to }: SnapshotSend = request;
      await this.#sendWithNext(request);
      request = this.#sends.get(to) ?? null;
      if (request === null) this.#sends.delete(to);
      else this.#sends.set(to, null);
    }
  }

  async #sendWithNext(request: SnapshotSend): Promise<void> {
    const { requested, pipelined } = this.#streams.get(request.to) ?? newStream;
    const isRepeated = isSameChunk(requested, request);
    const wasPipelined = isSameChunk(pipelined?.sent, request);
    const next = wasPipelined ? pipelined?.next ?? null : await this.#sendChunk(request);
    // Do not pipeline if the follower has stored nothing yet, because it may be unreachable. Do not pipeline after a
    // resend either, because the follower may be slow.
    const canPipeline = request.offset > 0 && !isRepeated && next !== null && !this.#stopped;
    const sent = canPipeline ? { sent: next, next: await this.#sendChunk(next) } : null;
    this.#streams.set(request.to, { requested: request, pipelined: sent });
  }

  /** Sends a chunk. Resolves to the request for the next chunk, or to null if this was the last chunk. */
  async #sendChunk(request: SnapshotSend): Promise<SnapshotSend | null> {
    const { id, storage, send, enqueue, metrics } = this.#node;
    const { to, term, snapshot, offset } = request;
    const chunk = await storage.readSnapshotChunk(snapshot.last, offset, snapshotThresholds.chunkBytes).catch(
      (error) => {
        if (!this.#stopped) this.#damage.snapshotUnreadable(snapshot.last.index, error);
        return null;
      },
    );
    if (this.#stopped) return null;
    if (chunk === null) {
      enqueue({ type: "snapshotUnavailable", to, snapshot: snapshot.last });
      return null;
    }
    if (metrics !== undefined) metrics.instruments.snapshotSentBytes.value += chunk.data.length;
    send({ type: "InstallSnapshot", from: id, to, term, snapshot, offset, ...chunk });
    return chunk.done ? null : { ...request, offset: offset + chunk.data.length };
  }
}

/** A program's own storage may keep its chunks, so each needs its own buffer. */
async function* copiesOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  for await (const chunk of chunks) yield new Uint8Array(chunk);
}

function isSameChunk(one: SnapshotSend | null | undefined, other: SnapshotSend): boolean {
  return one?.term === other.term && one.offset === other.offset && isSameEntry(one.snapshot.last, other.snapshot.last);
}
