/**
 * How many bytes a busy key may put into one log entry, which is all that it can write in a round trip.
 *
 * Where the time goes to a route or an fsync, a full entry takes no longer than a small one. On a narrow link, it would
 * hold up the calls of all other clients, because nothing overtakes a log entry. So the size grows, up to a whole entry,
 * while that at most doubles the latency of a batch of the usual size.
 *
 * @module
 */
import type { Batch } from "./calls.ts";
import { clientLimits } from "../contracts/options.ts";

/** The first batch of a busy key may have this multiple of the usual size. */
const initialFactor = 4;
/** A large batch may take this multiple of a usual one's latency. */
const latencyFactor = 2;
/** It may always take this many milliseconds. */
const harmlessMs = 100;

/** The size of one client's batches for busy keys. */
export class EntrySize {
  #bytes = initialFactor * clientLimits.bytesPerBatch;
  #usualLatencyMs = 0;

  /** A batch accepts no more calls once it has this many bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Records the latency of a batch of writes. */
  answered({ calls, writer, priorLatencyMs }: Batch, tookMs: number): void {
    // The bytes of a failed call may not have been sent.
    let bytes = writer.length;
    for (const { isAbandoned, begin, end } of calls) if (isAbandoned) bytes -= end - begin;
    const bytesBeforeLastCall = calls.at(-1)?.begin ?? 0;
    if (bytesBeforeLastCall < clientLimits.bytesPerBatch) this.#usualLatencyMs = tookMs;
    const targetMs = Math.max(latencyFactor * this.#usualLatencyMs, harmlessMs);
    // Only a usual batch can show whether the size was to blame, or the disks have become slow. But the calls that it
    // leaves out lose a round trip, so the modest initial size is given up only after two slow answers in a row.
    const mayShrink = this.#bytes !== initialFactor * clientLimits.bytesPerBatch || priorLatencyMs > targetMs;
    if (tookMs <= targetMs) this.#bytes = Math.max(this.#bytes, bytes * targetMs / tookMs);
    else if (mayShrink) this.#bytes = clientLimits.bytesPerBatch;
  }
}
