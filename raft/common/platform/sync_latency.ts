/**
 * Decides whether an fsync may block the event loop, which halves its cost on a fast disk. A node that blocks sends no
 * heartbeats, so a slow fsync must be the exception.
 *
 * @module
 */

/** An fsync may block only if it has at most this many bytes to write. */
const blockingSyncBytes = 512 * 1024;
/** An fsync may block only while the smoothed fsync duration is below this value, in milliseconds. */
const blockingSyncMs = 0.5;
/** An fsync that has blocked for this long could have cost an election, in milliseconds. */
const stallMs = 200;
/** For how long no fsync blocks after a stall, in milliseconds. A disk that has stalled once often does so again. */
const distrustMs = 600_000;

/** Durations of recent fsyncs in one directory. All times are monotonic milliseconds. */
export class SyncLatency {
  /** Smoothed duration, in milliseconds. It starts at Infinity, so that the first fsync is asynchronous. */
  #smoothedMs = Infinity;
  #distrustedUntilMs = -Infinity;

  /**
   * Number of asynchronous fsyncs in progress, for example of a snapshot file. A blocking fsync might have to wait for
   * them.
   */
  #awaited = 0;

  /**
   * Number of unsynced bytes from large writes to any file, such as a snapshot. The kernel may flush these bytes long
   * before their file is synced, and every other fsync then has to wait.
   */
  bulkBytes = 0;

  /** Whether an fsync of `bytes` may block. */
  mayBlock(bytes: number, nowMs: number): boolean {
    const isFast = this.#smoothedMs < blockingSyncMs && nowMs >= this.#distrustedUntilMs;
    const isIdle = this.#awaited === 0 && this.bulkBytes <= blockingSyncBytes;
    return isFast && isIdle && bytes <= blockingSyncBytes;
  }

  /** Awaits an asynchronous fsync. */
  async await(sync: Promise<void>): Promise<void> {
    this.#awaited++;
    try {
      await sync;
    } finally {
      this.#awaited--;
    }
  }

  /** Records an fsync. An asynchronous one proves no stall, because a busy event loop also delays it. */
  record(startMs: number, endMs: number, hasBlocked: boolean): void {
    const durationMs = endMs - startMs;
    if (hasBlocked && durationMs >= stallMs) this.#distrustedUntilMs = endMs + distrustMs;
    this.#smoothedMs = this.#smoothedMs === Infinity
      ? durationMs
      : this.#smoothedMs + (durationMs - this.#smoothedMs) / 8;
  }
}
