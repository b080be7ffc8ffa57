/**
 * The last snapshots of a closing node: a regular one if its log is long, and a spare if one is due.
 *
 * Both share one deadline, which is fixed when the node begins to stop. If the regular one is still unsaved then,
 * the deadline counts from the beginning of the close, because that snapshot has had the grace period, too.
 *
 * @module
 */
import { type Clock, sleep } from "../../common/ports/clock.ts";
import { closeSnapshotMs, closeTimeoutMs } from "./snapshot_policy.ts";
import type { SpareScheduler } from "./spare_scheduler.ts";

/** How often a closing node checks a running snapshot, in milliseconds. */
export const pollMs = 10;

/** What a close needs of the `Snapshotter`. */
interface Snapshots {
  /** Whether a regular snapshot should be saved before the node stops. */
  isWanted(): boolean;
  /** Whether a snapshot is running, or waits for the machine. */
  isActive(): boolean;
  /** Whether a view of the state can be taken now. */
  isFree(): boolean;
  check(): void;
  revokeBackup(): void;
  stop(): void;
}

/** The close of one node's snapshots. */
export class SnapshotClose {
  readonly #clock: Clock;
  readonly #snapshots: Snapshots;
  readonly #spares: SpareScheduler;
  /** Null until a close has begun. */
  #begunMs: number | null = null;
  /** Null until the node begins to stop. */
  #deadlineMs: number | null = null;

  constructor(clock: Clock, snapshots: Snapshots, spares: SpareScheduler) {
    this.#clock = clock;
    this.#snapshots = snapshots;
    this.#spares = spares;
  }

  /** Whether a close has begun. */
  get hasBegun(): boolean {
    return this.#begunMs !== null;
  }

  /** Whether the node waits for its snapshots, in order to stop. */
  get isWaiting(): boolean {
    return this.#deadlineMs !== null;
  }

  /** See `SnapshotTaker.close`. */
  get isDue(): boolean {
    return this.#snapshots.isWanted() || this.#spares.isDueAtClose;
  }

  /** See `SnapshotTaker.close`. */
  begin(): void {
    this.#begunMs ??= this.#clock.monotonicMs();
    if (this.#snapshots.isWanted()) this.#snapshots.check();
  }

  /** Hurries a running snapshot, ends a backup, and waits until the spare can start or the time is over. */
  async prepare(): Promise<void> {
    const snapshots = this.#snapshots;
    const nowMs = this.#clock.monotonicMs();
    const wasWanted = snapshots.isWanted();
    this.#deadlineMs ??= wasWanted ? (this.#begunMs ?? nowMs) + closeSnapshotMs : nowMs + closeTimeoutMs;
    snapshots.revokeBackup();
    this.begin();
    while (snapshots.isWanted() && snapshots.isActive() && this.#leftMs > 0) await sleep(this.#clock, pollMs);
    if (wasWanted && !this.#spares.isDueAtClose) return;
    while (this.#spares.isEnabled && !snapshots.isFree() && this.#leftMs > 0) await sleep(this.#clock, pollMs);
  }

  /** See `SnapshotTaker.close`. */
  saveSpare(): Promise<void> | null {
    const leftMs = this.#leftMs;
    const saving = leftMs > 0 ? this.#spares.saveAtClose() : null;
    if (saving === null) return null;
    const timer = this.#clock.after(leftMs, () => this.#snapshots.stop());
    return saving.then(() => timer.cancel());
  }

  get #leftMs(): number {
    return (this.#deadlineMs ?? -Infinity) - this.#clock.monotonicMs();
  }
}
