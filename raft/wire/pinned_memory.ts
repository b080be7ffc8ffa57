/**
 * Bounds the old values that readers keep in memory. A backup, an export and a long query each read the state as it was
 * when they began, and so keep what is overwritten or deleted meanwhile. All of them share one budget: the memory that
 * the state leaves free.
 *
 * @module
 */
import type { Clock, Timer } from "../common/ports/clock.ts";

/** How often the memory of readers is checked, in milliseconds. */
const checkMs = 25;
/** Readers may always keep this share of the state's size, so that a state at or above the capacity can be backed up. */
const minKeptShare = 1 / 8;

/** The memory of a state, in bytes. */
export interface StateMemory {
  readonly stateBytes: number;
  /** A counter whose growth is an upper bound of the memory of the entries that were overwritten or deleted. */
  readonly replacedBytes: number;
  /** What the state and its readers may take together, if the state's quota allows less than the process does. */
  readonly capacityBytes?: number;
}

/** The memory of a node. */
export interface NodeMemory {
  /** What the state and its readers may take together. */
  readonly capacityBytes: number;
  /** Returns undefined if the machine does not know its memory. */
  measure(): StateMemory | undefined;
  /** Whether a snapshot is replacing the whole state. */
  isRestoring(): boolean;
}

/** A reader that keeps old values. */
export interface PinningReader {
  /** Whether it can start again without its client. Then it gives way to the readers that cannot. */
  readonly canRestart: boolean;
  /** Returns an upper bound of what it keeps. `state` is undefined while the whole state is being replaced. */
  keptBytes(state: StateMemory | undefined): number;
  /** Drops the old values. It is called at each check until the reader fits, or is removed. */
  end(): void;
}

/** The readers of a node. */
export class PinnedMemory {
  readonly #clock: Clock;
  readonly #memory: NodeMemory | undefined;
  readonly #readers = new Set<PinningReader>();
  #checkTimer: Timer | null = null;
  /** The budget when the state was last measured. A restore is assumed to bring a state of the same size. */
  #budgetBytes = 0;

  /** Without `memory`, it bounds nothing. */
  constructor(clock: Clock, memory?: NodeMemory) {
    this.#clock = clock;
    this.#memory = memory;
  }

  /** Counts a reader until it is removed. Returns the current state, or undefined if its memory is unknown. */
  add(reader: PinningReader): StateMemory | undefined {
    const state = this.#measure();
    if (state === undefined) return undefined;
    this.#readers.add(reader);
    this.#scheduleCheck();
    return state;
  }

  remove(reader: PinningReader): void {
    this.#readers.delete(reader);
    if (this.#readers.size > 0) return;
    this.#checkTimer?.cancel();
    this.#checkTimer = null;
  }

  /** Returns the current state, and updates the budget. */
  #measure(): StateMemory | undefined {
    const state = this.#memory?.measure();
    if (this.#memory === undefined || state === undefined) return undefined;
    const capacityBytes = Math.min(this.#memory.capacityBytes, state.capacityBytes ?? Infinity);
    this.#budgetBytes = Math.max(capacityBytes - state.stateBytes, minKeptShare * state.stateBytes);
    return state;
  }

  #scheduleCheck(): void {
    this.#checkTimer ??= this.#clock.after(checkMs, () => {
      this.#checkTimer = null;
      this.#endOversized();
      if (this.#readers.size > 0) this.#scheduleCheck();
    });
  }

  /** Ends the readers that keep the most, until the others fit beside the state. */
  #endOversized(): void {
    const state = this.#memory?.isRestoring() ? undefined : this.#measure();
    let freeBytes = this.#budgetBytes;
    const readers = [...this.#readers].map((reader) => ({ reader, keptBytes: reader.keptBytes(state) }));
    readers.sort((a, b) => Number(a.reader.canRestart) - Number(b.reader.canRestart) || a.keptBytes - b.keptBytes);
    for (const { reader, keptBytes } of readers) {
      if (keptBytes > freeBytes) reader.end();
      else freeBytes -= keptBytes;
    }
  }
}
