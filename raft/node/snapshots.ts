/**
 * Snapshots: when a node takes one, how the log is bounded in the meantime, and how a leader sends one to a follower.
 *
 * @module
 */
import { invariant } from "../core/invariant.ts";
import type { InstallSnapshot } from "../core/message.ts";
import type { SnapshotSend } from "../core/ready.ts";
import { isSameEntry, type LogIndex, type NodeId, type SnapshotMeta } from "../core/types.ts";
import type { MachineContext, NodeContext } from "./context.ts";
import type { LogQuota } from "./options.ts";
import type { SnapshotSource } from "./state_machine.ts";
import { Backoff, sleep, type Timer } from "../ports/clock.ts";
import { defineThresholds } from "../ports/thresholds.ts";
import { DiskFullError } from "../storage/storage.ts";

/** A snapshot to be streamed. */
export interface SnapshotView {
  /** Index, term and configuration of the snapshot. */
  readonly snapshot: SnapshotMeta;
  /** The snapshot header, which precedes the state machine's data. */
  readonly header: Uint8Array;
  /** The state machine's data. */
  readonly source: SnapshotSource;
}

/** The state that snapshots are taken of. */
interface SnapshottedState {
  /** Takes a consistent view of the current state. */
  view(): SnapshotView;
  /**
   * Index of the last entry that must not be replayed after a restart, or 0 if there is no such entry. A snapshot is
   * due as long as no saved snapshot covers this entry.
   */
  readonly snapshotDue: LogIndex;
  /** Index of the last entry that shrank the state substantially, or 0 if there is no such entry. */
  readonly shrunkAt: LogIndex;
}

/** Minimum expected duration of a snapshot, in milliseconds. */
const minExpectedMs = 100;
/**
 * Delay, in milliseconds, before a snapshot that failed on a full disk is retried. The delay normally doubles with each
 * retry. While the log exceeds the snapshot threshold, the delay stays at this value, because throttled commands may be
 * waiting for the snapshot.
 */
const retryMs = 1000;
const maxRetryMs = 10 * 60 * 1000;
/** The pause after a snapshot is the snapshot's duration multiplied by this factor. */
const pauseFactor = 2;
/** Maximum time, in milliseconds, for which streaming may block the event loop. */
const sliceMs = 5;

/**
 * Takes the snapshots of one node, one at a time, and streams them to storage without blocking the event loop.
 *
 * A snapshot is due when the log on disk exceeds the limit `maxRaftStateBytes`. Two rules prevent back-to-back
 * snapshots when the state is large or the limit is tiny. First, a snapshot is taken only if the applied entries that
 * it replaces amount to at least half the limit. Second, each snapshot is followed by a pause of twice its duration. A
 * snapshot that becomes due during the pause is taken when the pause ends.
 *
 * The pause is skipped once the log has reached half the *log bound*, the maximum log size that {@link LogPace} allows.
 * Skipping the pause cannot cause excessive writes. The log bound is at least the size of the state, so the log is by
 * then at least half as large as the state. At most two bytes of snapshot are therefore written for each byte of log.
 *
 * Storage keeps the two newest snapshots. When the state has shrunk substantially, both are still as large as the old
 * state, so two new snapshots are taken to free the disk space. The first is taken immediately, and the second when the
 * log reaches an eighth of `maxRaftStateBytes`.
 */
export class Snapshotter {
  readonly #machine: MachineContext;
  readonly #state: SnapshottedState;
  /**
   * The last log indexes covered by the newest and the second-newest snapshot on disk. #olderIndex never exceeds
   * #savedIndex.
   */
  #savedIndex: LogIndex = 0;
  #olderIndex: LogIndex = 0;
  #running: Promise<void> | null = null;
  /** Prevents snapshots from starting. Set while the state is being replaced, and after the node has stopped. */
  #isHeld = false;
  #isStopped = false;
  #pauseUntilMs = -Infinity;
  /** Start time of the current or most recent snapshot. */
  #startedMs = -Infinity;
  #lastDurationMs = 0;
  /** Set while a due snapshot waits for the end of the pause. */
  #pause: Timer | null = null;
  /** Set while waiting to retry. */
  #retry: Timer | null = null;
  readonly #retryPauses = new Backoff(retryMs, maxRetryMs);

  constructor(machine: MachineContext, state: SnapshottedState) {
    this.#machine = machine;
    this.#state = state;
  }

  /** Whether a snapshot is being written. */
  get isRunning(): boolean {
    return this.#running !== null;
  }

  /**
   * Expected duration of the current or next snapshot, in milliseconds. The estimate is based on the previous snapshot.
   */
  get expectedMs(): number {
    const elapsedMs = this.#running === null ? 0 : this.#machine.clock.monotonicMs() - this.#startedMs;
    return Math.max(minExpectedMs, this.#lastDurationMs, elapsedMs);
  }

  /** Waits for the current snapshot to finish, and prevents new snapshots until {@link restored} is called. */
  async hold(): Promise<void> {
    this.#isHeld = true;
    await this.#running;
  }

  /** Allows snapshots again after {@link hold}. Call it once the state has been replaced by a snapshot at `index`. */
  restored(index: LogIndex): void {
    this.#isHeld = false;
    this.#savedIndex = this.#olderIndex = index;
  }

  /** Cancels the current snapshot and prevents new snapshots. */
  stop(): void {
    this.#isHeld = true;
    this.#isStopped = true;
    this.#pause?.cancel();
    this.#retry?.cancel();
  }

  /** Takes a snapshot if one is due, now or at the end of the pause. Call it after applying entries. */
  check(): void {
    if (this.#running !== null || this.#isHeld || this.#retry !== null || !this.#isDue()) return;
    const { maxRaftStateBytes, clock, node } = this.#machine;
    const { logBytes, snapshotBytes } = node().storageStatus();
    const pauseMs = this.#pauseUntilMs - clock.monotonicMs();
    if (pauseMs <= 0 || logBytes > urgentLogBytes(maxRaftStateBytes, snapshotBytes)) return this.#start();
    // Set a timer, because there may be no further entry to trigger check().
    this.#pause ??= clock.after(pauseMs, () => {
      this.#pause = null;
      this.check();
    });
  }

  #isDue(): boolean {
    const { maxRaftStateBytes: limit, node } = this.#machine;
    const { snapshotDue, shrunkAt } = this.#state;
    if (limit < 0) return false;
    if (Math.max(snapshotDue, shrunkAt) > this.#savedIndex || this.#isLogLong()) return true;
    return shrunkAt > this.#olderIndex && node().logBytesThrough(node().appliedIndex) * 8 >= limit;
  }

  #isLogLong(): boolean {
    const { maxRaftStateBytes: limit, node } = this.#machine;
    return node().storageStatus().logBytes > limit && node().logBytesThrough(node().appliedIndex) * 2 >= limit;
  }

  #start(): void {
    const { clock, node } = this.#machine;
    const onFailed = (error: unknown): void => node().fail(error);
    this.#startedMs = clock.monotonicMs();
    let view: SnapshotView;
    try {
      view = this.#state.view();
    } catch (error) {
      // Stop the node here, because this method may have been called from a timer, where nothing would catch the error.
      return onFailed(error);
    }
    this.#running = node().saveSnapshot(view.snapshot, this.#stream(view)).finally(() => {
      view.source.release();
      const endedMs = clock.monotonicMs();
      this.#lastDurationMs = endedMs - this.#startedMs;
      this.#pauseUntilMs = endedMs + pauseFactor * this.#lastDurationMs;
      this.#running = null;
    }).then((isSaved) => {
      if (!isSaved) return this.#retryLater();
      this.#olderIndex = this.#savedIndex;
      this.#savedIndex = view.snapshot.last.index;
      this.#retryPauses.reset();
      this.check();
    }).catch(onFailed);
  }

  /**
   * Schedules a retry. A timer is needed because commands may be blocked on this snapshot, in which case no new entry
   * would trigger check().
   */
  #retryLater(): void {
    if (this.#isStopped) return;
    if (this.#isLogLong()) this.#retryPauses.reset();
    this.#retry = this.#machine.clock.after(this.#retryPauses.next(), () => {
      this.#retry = null;
      this.check();
    });
  }

  async *#stream({ header, source }: SnapshotView): AsyncGenerator<Uint8Array> {
    const { clock } = this.#machine;
    yield header;
    let sliceEndMs = clock.monotonicMs() + sliceMs;
    for await (const chunk of source.chunks()) {
      yield chunk;
      if (this.#isStopped) throw new Error("Cannot finish the snapshot: the node has stopped");
      if (clock.monotonicMs() < sliceEndMs) continue;
      await sleep(clock, 0);
      sliceEndMs = clock.monotonicMs() + sliceMs;
    }
  }
}

export const snapshotThresholds = defineThresholds("snapshot", {
  /** Maximum number of snapshot bytes in one InstallSnapshot message. */
  chunkBytes: { normal: 1024 * 1024, tiny: 16 * 1024 },
  /** A cap on {@link LogPace.maxPinnedBytes}. */
  pinnedBytes: { normal: Infinity, tiny: 4 * 1024 },
});

/** Maximum number of chunks waiting to be stored. Further chunks are dropped, and the leader sends them again. */
const maxWaitingChunks = 8;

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

  constructor(node: NodeContext) {
    this.#node = node;
  }

  /** Whether the last snapshot of this node did not fit on the disk. */
  get isDiskFull(): boolean {
    return this.#isDiskFull;
  }

  /**
   * Stores a snapshot of this node. Resolves to false if the disk is full or the node has stopped. Calls must not
   * overlap.
   */
  async save(snapshot: SnapshotMeta, chunks: AsyncIterable<Uint8Array>): Promise<boolean> {
    invariant(this.#saving === null, "cannot save a snapshot while another one is being saved");
    const { storage, enqueue, fail, tell, logQuota } = this.#node;
    this.#saving = storage.saveSnapshot(snapshot, chunks);
    try {
      await this.#saving;
      this.#isDiskFull = false;
      enqueue({ type: "snapshotSaved", snapshot, maxPinnedBytes: logQuota?.maxPinnedBytes });
      return true;
    } catch (error) {
      this.#isDiskFull = error instanceof DiskFullError;
      // The node continues without this snapshot; there may be enough space for the next one.
      if (error instanceof DiskFullError) tell?.("snapshotFailed", `Cannot save a snapshot: ${error.message}`);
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
        // Drops the chunk. The leader sends the snapshot again from the start.
        if (error instanceof DiskFullError) this.#store();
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
    const chunk = await storage.readSnapshotChunk(snapshot.last, offset, snapshotThresholds.chunkBytes);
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

function isSameChunk(one: SnapshotSend | null | undefined, other: SnapshotSend): boolean {
  return one?.term === other.term && one.offset === other.offset && isSameEntry(one.snapshot.last, other.snapshot.last);
}

/** The *log bound* (the maximum size of a leader's log) is at least this many times `maxRaftState`. */
const boundFactor = 4;
/** Minimum log bound. It exceeds the space that the log needs for the hard state and any Raft configuration. */
const minBoundBytes = 4096;
/** A follower's log may grow to this many times the log bound. */
const followerFactor = 2;

/** Returns the upper bound on the log size, in bytes. */
export function logBoundBytes(maxRaftStateBytes: number, snapshotBytes: number): number {
  return Math.max(boundFactor * maxRaftStateBytes, snapshotBytes, minBoundBytes);
}

/** Returns the log size in bytes above which a snapshot is taken without a pause. */
export function urgentLogBytes(maxRaftStateBytes: number, snapshotBytes: number): number {
  return logBoundBytes(maxRaftStateBytes, snapshotBytes) / 2;
}

/**
 * A burst of commands may use at most this fraction of the headroom (the log bound minus the log size), no matter how
 * long the leader was idle.
 */
const burstShare = 1 / 8;

/** The progress of a machine's snapshots. */
interface SnapshotPace {
  /** Whether a snapshot is being written. */
  readonly isRunning: boolean;
  /** Expected duration of the current or next snapshot, in milliseconds. */
  readonly expectedMs: number;
}

/**
 * Applies backpressure to the log: bounds its size, and limits its growth rate while a snapshot is being written.
 *
 * A snapshot of a large state takes a long time, during which the log grows on disk and in memory. For a large state,
 * the log may grow to the size of the state. A larger state is thus snapshotted less often, which amortizes the cost
 * (thesis section 5.1.2). Let L be `maxRaftState`, and S the size of the newest snapshot. The sizes of the log and of
 * the data directory are then bounded as follows:
 *
 *     bound  = max(4 L, S, 4 KiB)         urgent = bound / 2
 *
 *     leader:    log <= bound + one command
 *     follower:  log <= 2 bound + one AppendEntries + the leader's uncommitted entries
 *     directory: 3 S + urgent + bound + two log segments (the log reaches back to the older of the two snapshots)
 *
 * While followers catch up, a leader's directory also holds their snapshots, and up to S + 2 L of older commands
 * (`catch_ups.ts`).
 *
 * Once the log exceeds `urgent`, snapshots are taken without a pause between them, and a leader limits the rate at
 * which it appends commands to:
 *
 *     d log / dt = (bound - log) / duration of the snapshot
 *
 * The headroom (bound - log) thus shrinks exponentially. The snapshot's duration is estimated from the previous
 * snapshot. If the estimate is right, about a third (1/e) of the headroom is still unused when the snapshot ends. If
 * the snapshot takes longer, commands are throttled progressively, but never stopped abruptly. Excess commands are
 * queued in order. Accepted commands are still replicated, written and applied, and reads and heartbeats continue.
 * Throttling also gives the snapshot time to finish.
 *
 * A follower normally accepts all entries that its leader has accepted. If the follower's snapshots take far longer
 * than the leader's, the follower's log reaches twice the bound. The follower then drops entries as if they were lost
 * in transit. It later receives either those entries again or a snapshot.
 *
 * Throttling cannot deadlock, because a log beyond `urgent` shrinks without further commands. Each of its entries is
 * either applied already, or will be applied once a quorum has stored it. The size of the applied entries then exceeds
 * L / 2, which makes a snapshot due (see {@link Snapshotter}).
 */
export class LogPace implements LogQuota {
  readonly #machine: MachineContext;
  readonly #snapshots: SnapshotPace;
  /**
   * The token bucket for throttling: the bytes that may be appended now, while the log is beyond `urgent`. Negative
   * after a command that was larger than the credit.
   */
  #creditBytes = 0;
  /** Whether the log was beyond `urgent` at the last call of {@link bytes}. #lastMs is the time of that call. */
  #isPaced = false;
  #lastMs: number;

  /** Starts without credit. The machine's `maxRaftStateBytes` must not be -1. */
  constructor(machine: MachineContext, snapshots: SnapshotPace) {
    this.#machine = machine;
    this.#snapshots = snapshots;
    this.#lastMs = machine.clock.monotonicMs();
  }

  /** See {@link LogQuota.bytes}. */
  bytes(unwrittenBytes: number): number {
    const { maxRaftStateBytes, clock, node } = this.#machine;
    const { snapshotBytes, logBytes: writtenBytes } = node().storageStatus();
    const logBytes = writtenBytes + unwrittenBytes;
    const urgentBytes = urgentLogBytes(maxRaftStateBytes, snapshotBytes);
    const nowMs = clock.monotonicMs();
    const elapsedMs = nowMs - this.#lastMs;
    this.#lastMs = nowMs;
    this.#isPaced = logBytes >= urgentBytes;
    if (!this.#isPaced) {
      this.#creditBytes = 0;
      return urgentBytes - logBytes;
    }
    const headroomBytes = Math.max(0, logBoundBytes(maxRaftStateBytes, snapshotBytes) - logBytes);
    this.#creditBytes += headroomBytes * elapsedMs / this.#snapshots.expectedMs;
    this.#creditBytes = Math.min(this.#creditBytes, headroomBytes * burstShare);
    return this.#creditBytes;
  }

  /** See {@link LogQuota.fill}. */
  fill(bytes: number): void {
    if (this.#isPaced) this.#creditBytes -= bytes;
  }

  /** See {@link LogQuota.maxPinnedBytes}; `catch_ups.ts` explains the amount. */
  get maxPinnedBytes(): number {
    const { maxRaftStateBytes, node } = this.#machine;
    return Math.min(node().storageStatus().snapshotBytes + 2 * maxRaftStateBytes, snapshotThresholds.pinnedBytes);
  }

  /** See {@link LogQuota.isExceeded}. */
  get isExceeded(): boolean {
    if (!this.#snapshots.isRunning) return false;
    const { maxRaftStateBytes, node } = this.#machine;
    const { logBytes, snapshotBytes } = node().storageStatus();
    return logBytes > followerFactor * logBoundBytes(maxRaftStateBytes, snapshotBytes);
  }
}
