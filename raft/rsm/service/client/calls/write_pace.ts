/**
 * Nagle's algorithm for writes: a small batch waits for the answer to the writes in flight, and grows meanwhile.
 *
 * Each batch costs every node a turn, a message and an fsync, however few writes it has. A busy cluster spends most of
 * its time on that, and would not start the next fsync at once anyway. But where the time goes to a long route or a slow
 * disk, the wait would only add a second round trip. So a batch waits only if the cluster is *near and busy*: its latest
 * answer was quick, and yet much slower than its quickest.
 *
 * Invariants:
 * - A batch never waits while no write is in flight, so a lone write never waits.
 * - No wait lasts beyond {@link maxWaitMs} after the previous batch was sent.
 * - Once the writes in flight have had no answer for that long, no batch waits until a quick answer has arrived.
 *
 * @module
 */
import type { Batch } from "./calls.ts";
import { clientLimits } from "../contracts/options.ts";

/** The longest wait, in milliseconds. An answer that takes longer is not quick. */
const maxWaitMs = 8;
/** A cluster is busy if an answer takes more than this multiple of its quickest. */
const busyFactor = 2;
/** With this many writes, the fixed costs of a batch no longer matter. */
const smallBatchCalls = 64;

/** Decides how long one client's next batch of writes waits. Times are in monotonic milliseconds. */
export class WritePace {
  #batchesInFlight = 0;
  /** The last send into an idle connection or the last answer, whichever came later. */
  #progressMs = 0;
  #lastSentMs = 0;
  #quickestMs = Infinity;
  #isNearAndBusy = false;

  /** Forgets the latencies, because another server may be further away. */
  connected(): void {
    this.#quickestMs = Infinity;
    this.#isNearAndBusy = false;
  }

  /** Records that a batch was sent. */
  sent(batch: Batch): void {
    if (!isPaced(batch)) return;
    if (this.#batchesInFlight === 0) this.#progressMs = batch.sentAtMs;
    this.#batchesInFlight++;
    this.#lastSentMs = batch.sentAtMs;
  }

  /** Undoes {@link sent}. */
  ended(batch: Batch, isAnswered: boolean, nowMs: number): void {
    if (!isPaced(batch)) return;
    this.#batchesInFlight--;
    this.#progressMs = nowMs;
    const tookMs = isAnswered ? nowMs - batch.sentAtMs : Infinity;
    this.#quickestMs = Math.min(this.#quickestMs, tookMs);
    this.#isNearAndBusy = tookMs < maxWaitMs && tookMs > busyFactor * this.#quickestMs;
  }

  /** Returns how much longer a batch that still accepts calls should wait; at most 0 if it should be sent now. */
  waitMs(batch: Batch, nowMs: number): number {
    if (!this.#isNearAndBusy || this.#batchesInFlight === 0 || !isPaced(batch)) return 0;
    const isSmall = batch.calls.length < smallBatchCalls && batch.writer.length < clientLimits.bytesPerBatch;
    return isSmall ? Math.min(this.#progressMs, this.#lastSentMs) + maxWaitMs - nowMs : 0;
  }
}

function isPaced({ kind, isUrgent }: Batch): boolean {
  return kind === "commands" && !isUrgent;
}
