/**
 * Decides when a sole voter saves a spare snapshot (`storage/spare_snapshot.ts`), so that one damaged record does not
 * cost every later write. The *exposed* bytes are those that the data directory holds only once.
 *
 * - A spare is *due* when the exposed bytes reach a quarter of the last snapshot or spare, and 4 KiB. So spares cost
 *   about five bytes for each byte of log, as regular snapshots do, and a node without writes saves no further one.
 * - A running node saves it two minutes after it has become due. If the state is small, and an earlier run has left the
 *   spare due, it does not wait: that program may never close, and never run for so long.
 * - A closing node saves it at once if the state is small, or if it is not large and this run has written much of it. A
 *   tiny state need not reach the quarter. The node takes the view in the step in which it stops, so the spare holds
 *   every acknowledged write. After three seconds, it gives up.
 * - A spare is optional: a failure to write its file, or of `snapshot()`, causes only a warning.
 *
 * @module
 */
import { isSoleVoter } from "../../core/configuration.ts";
import type { LogIndex } from "../../core/types.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import { sleep } from "../../common/ports/clock.ts";
import { messageOf, StorageError } from "../../common/ports/file_system.ts";
import { DiskFullError, type Exposure, type SpareStorage, SpareWriteError } from "../../storage/storage.ts";
import type { NodeContext } from "../contracts/context.ts";
import type { SpareSource } from "../contracts/options.ts";
import { stateShare } from "./snapshot_threshold.ts";

const thresholds = defineThresholds("spare", {
  /** Fewer exposed bytes are not worth a file. A run without writes adds less. */
  minBytes: { normal: 4 * 1024, tiny: 200 },
  /** How long a spare is due before a running node saves it, in milliseconds. */
  delayMs: { normal: 2 * 60_000, tiny: 1_000 },
});

/** How long a closing node may spend on a spare, in milliseconds. Supervisors kill a process after 5 s or more. */
const closeTimeoutMs = 3_000;
/** A closing node saves no spare if an fsync takes longer than this, in milliseconds, because it needs two. */
const slowSyncMs = closeTimeoutMs / 3;
/** Saving a state of this many bytes costs little more than its fsyncs. */
const tinyStateBytes = 1024 * 1024;
/** A state of this many bytes is saved in about 0.2 s. */
const smallStateBytes = 16 * 1024 * 1024;
/** A larger state might not be saved in time. By default, its regular snapshots are as frequent as spares would be. */
const largeStateBytes = 128 * 1024 * 1024;
/** How often a closing node checks whether its state machine is free, in milliseconds. */
const pollMs = 10;

/** Saves the spare snapshots of one node. */
export class SpareSaver {
  readonly #node: NodeContext;
  readonly #appliedIndex: () => LogIndex;
  /** The end of the log when the node started. */
  readonly #startIndex: LogIndex;
  readonly #stopped = new AbortController();
  /** Null if the node saves no spares, or no more. */
  #ports: { readonly source: SpareSource; readonly storage: SpareStorage } | null;
  /** In monotonic milliseconds; null while no spare is due. */
  #dueSinceMs: number | null = null;
  #hasTried = false;
  /** When a closing node gives up, in monotonic milliseconds; null until it closes. */
  #deadlineMs: number | null = null;
  /** The save in flight. It never rejects. */
  #saving: Promise<void> | null = null;

  constructor(node: NodeContext, appliedIndex: () => LogIndex) {
    this.#node = node;
    this.#appliedIndex = appliedIndex;
    this.#startIndex = node.raft.log.last.index;
    const source = node.applier.spareSource;
    const storage = node.storage.spares;
    this.#ports = source && storage ? { source, storage } : null;
  }

  /** Saves a spare that has been due for long enough. Call it once per election timeout. */
  tick(): void {
    if (this.#saving !== null || !isDue(this.#exposure)) {
      this.#dueSinceMs = null;
      return;
    }
    const nowMs = this.#node.clock.monotonicMs();
    this.#dueSinceMs ??= nowMs;
    if (nowMs - this.#dueSinceMs >= thresholds.delayMs || this.#isOverdue) this.#save();
  }

  /** Whether the node should save a spare if it closes now. */
  get isDueAtClose(): boolean {
    const exposure = this.#exposure;
    if (exposure === null) return false;
    const { storage } = this.#node;
    if (storage.status().syncMs > slowSyncMs) return false;
    if (exposure.stateBytes <= tinyStateBytes) return exposure.exposedBytes >= thresholds.minBytes;
    if (!isDue(exposure) || exposure.stateBytes > largeStateBytes) return false;
    if (exposure.stateBytes <= smallStateBytes) return true;
    const writtenBytes = storage.logBytesThrough(this.#appliedIndex()) - storage.logBytesThrough(this.#startIndex);
    return writtenBytes >= stateShare * Math.max(exposure.savedBytes, smallStateBytes);
  }

  /** Waits until the state machine is free for the last spare, or the time to close is over. */
  async prepareClose(): Promise<void> {
    const { clock } = this.#node;
    const deadlineMs = this.#deadlineMs ??= clock.monotonicMs() + closeTimeoutMs;
    this.#ports?.source.prepareClose();
    while (this.#ports?.source.isFree === false && clock.monotonicMs() < deadlineMs) await sleep(clock, pollMs);
  }

  /** Begins the last spare, if one is due. The node must stop in the same step. Returns the save, or null. */
  saveAtClose(): Promise<void> | null {
    const { clock } = this.#node;
    const leftMs = (this.#deadlineMs ?? 0) - clock.monotonicMs();
    if (this.#deadlineMs === null || leftMs <= 0 || !this.isDueAtClose) return null;
    const saving = this.#save();
    if (saving === null) return null;
    const timer = clock.after(leftMs, () => this.stop());
    return saving.then(() => timer.cancel());
  }

  /** Abandons a save in flight, and starts no other. */
  stop(): void {
    this.#ports = null;
    this.#stopped.abort();
  }

  /** Resolves when the storage is no longer in use. */
  async idle(): Promise<void> {
    await this.#saving;
  }

  /** Whether an earlier run has left the spare of a small state due. */
  get #isOverdue(): boolean {
    if (this.#ports === null || this.#hasTried || this.#appliedIndex() < this.#startIndex) return false;
    const inherited = this.#ports.storage.exposure(this.#startIndex);
    return isDue(inherited) && inherited.stateBytes <= smallStateBytes;
  }

  /** Null if the node saves no spares, or is not the only voter. */
  get #exposure(): Exposure | null {
    if (this.#ports === null) return null;
    const { id, raft } = this.#node;
    return isSoleVoter(raft.log.configuration, id) ? this.#ports.storage.exposure(this.#appliedIndex()) : null;
  }

  /** Returns null if the state machine is busy. */
  #save(): Promise<void> | null {
    if (this.#ports === null || !this.#ports.source.isFree) return null;
    const { source, storage } = this.#ports;
    this.#dueSinceMs = null;
    this.#hasTried = true;
    this.#saving = source.saveTo(storage, this.#stopped.signal)
      .catch((error) => this.#onFailure(error))
      .finally(() => this.#saving = null);
    return this.#saving;
  }

  #onFailure(error: unknown): void {
    if (this.#stopped.signal.aborted) return;
    const { emit, fail } = this.#node;
    emit?.(
      "snapshotFailed",
      `Cannot save a spare snapshot, so the latest writes are only in the log: ${messageOf(error)}`,
    );
    if (error instanceof StorageError) fail(error);
    // The disk may recover, but a state machine that fails would fail again.
    if (!(error instanceof DiskFullError || error instanceof SpareWriteError)) this.#ports = null;
  }
}

function isDue(exposure: Exposure | null): boolean {
  if (exposure === null) return false;
  return exposure.exposedBytes >= Math.max(thresholds.minBytes, stateShare * exposure.savedBytes);
}
