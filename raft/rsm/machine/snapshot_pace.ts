/**
 * Spreads a routine snapshot over time. At full speed it would compete with commands for the disk and the CPU, on all
 * members at the same moment.
 *
 * A snapshot follows a *schedule*: a number of bytes that grows with the time and with the log. After a chunk, it rests
 * briefly if it is ahead of that schedule, and never otherwise. So these bounds hold for a state of S bytes:
 *
 * - Rests end S / {@link bytesPerMs} after the start. They do not add up with a slow disk or a busy event loop, which
 *   put the snapshot behind its schedule.
 * - Rests end once the log has grown by S / {@link bytesPerLogByte}. That limits the overwritten values that the view
 *   keeps in memory. Under heavy writes there is no rest.
 * - The check of the written file extends both bounds by {@link checkShare}. It needs no view.
 * - There is no rest while somebody waits for the snapshot, or while the node applies no entries.
 *
 * @module
 */
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import { type Clock, sleep } from "../../common/ports/clock.ts";

const thresholds = defineThresholds("snapshot", {
  /** The schedule starts at this many bytes, because a small snapshot disturbs nobody. */
  unpacedBytes: { normal: 1024 * 1024, tiny: 0 },
  /** This much of a backlog may be applied ahead of the snapshot, so that the entries in flight never wait. */
  leadBytes: { normal: 2 * 1024 * 1024, tiny: 0 },
});

/** The minimum speed of a snapshot: 16 MiB a second. */
const bytesPerMs = 16 * 1024;
/** The schedule advances by at least this many bytes for each byte of log. */
const bytesPerLogByte = 12;
/** Checking a byte counts as this share of writing it. */
const checkShare = 1 / 4;
/** The length of a rest, in milliseconds. A chunk of 64 KiB takes as long at the minimum speed. */
const restMs = 4;
/** A node is idle once its log has not grown for this many milliseconds. */
const idleMs = 250;
/** Maximum time, in milliseconds, for which streaming may block the event loop. */
const sliceMs = 5;

/** What happens around a snapshot. */
interface Surroundings {
  /** Returns the size of the entries that were applied since the snapshot started, in bytes. */
  appliedBytes(): number;
  /** Returns whether somebody waits for the snapshot. */
  isAwaited(): boolean;
}

/** The pace of one snapshot. */
export class SnapshotPace {
  readonly #clock: Clock;
  readonly #surroundings: Surroundings;
  readonly #startedMs: number;
  #sliceEndMs: number;
  #doneBytes = 0;
  #restedMs = 0;
  #appliedBytes = 0;
  /** When `#appliedBytes` was last seen to grow. */
  #appliedMs = -Infinity;

  /** Starts the schedule. */
  constructor(clock: Clock, surroundings: Surroundings) {
    this.#clock = clock;
    this.#surroundings = surroundings;
    this.#startedMs = clock.monotonicMs();
    this.#sliceEndMs = this.#startedMs + sliceMs;
  }

  /** The time since the start without the rests, in milliseconds: what the snapshot would have taken in a hurry. */
  get workedMs(): number {
    return this.#clock.monotonicMs() - this.#startedMs - this.#restedMs;
  }

  /** Whether the applied entries have outrun the snapshot, so that its view may keep too many overwritten values. */
  get isBehindLog(): boolean {
    return this.#surroundings.appliedBytes() > this.allowedBytes;
  }

  /** How many bytes of overwritten values the view may have kept so far. It grows as the snapshot advances. */
  get allowedBytes(): number {
    return thresholds.leadBytes + this.#doneBytes / bytesPerLogByte;
  }

  /** Counts a written chunk, and resolves when the next may follow. */
  async wrote(bytes: number): Promise<void> {
    this.#doneBytes += bytes;
    if (this.#mayRest()) await this.#rest();
    else if (this.#clock.monotonicMs() >= this.#sliceEndMs) await sleep(this.#clock, 0);
    else return;
    this.#sliceEndMs = this.#clock.monotonicMs() + sliceMs;
  }

  /** Counts a checked block, and resolves when the next may follow. */
  checked(bytes: number): Promise<void> {
    return this.wrote(checkShare * bytes);
  }

  #mayRest(): boolean {
    const nowMs = this.#clock.monotonicMs();
    const pacedBytes = this.#doneBytes - thresholds.unpacedBytes;
    if (pacedBytes <= bytesPerMs * (nowMs - this.#startedMs)) return false;
    const appliedBytes = this.#surroundings.appliedBytes();
    if (appliedBytes > this.#appliedBytes) this.#appliedMs = nowMs;
    this.#appliedBytes = appliedBytes;
    if (pacedBytes <= bytesPerLogByte * appliedBytes) return false;
    return nowMs - this.#appliedMs < idleMs && !this.#surroundings.isAwaited();
  }

  async #rest(): Promise<void> {
    const sinceMs = this.#clock.monotonicMs();
    await sleep(this.#clock, restMs);
    this.#restedMs += this.#clock.monotonicMs() - sinceMs;
  }
}
