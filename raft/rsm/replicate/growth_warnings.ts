/**
 * Warns before the part of a state that is outside its ReplicatedMaps gets too large.
 *
 * @module
 */
import { manyEntries, maxEntries, type PlainState } from "./state/state.ts";

const mebibyte = 2 ** 20;

/**
 * The advised maximum of `PlainState.bytes`. Each checkpoint takes about 5 ms per MiB, in one step. More is not refused,
 * because a single node has no election to lose.
 */
const advisedBytes = 10 * mebibyte;

/** A warning is repeated only after the state has shrunk below this share of its threshold. */
const rewarnShare = 0.9;

const advice = "Keep a large collection in a ReplicatedMap, whose entries do not count. A stored field needs a " +
  "migration for that; see docs/migrations.md";

/** A threshold with hysteresis. */
class Threshold {
  readonly #level: number;
  #wasReached = false;

  constructor(level: number) {
    this.#level = level;
  }

  /** Records a value, and returns whether it is the first one to reach the threshold. */
  rises(value: number): boolean {
    if (value < rewarnShare * this.#level) this.#wasReached = false;
    if (value < this.#level || this.#wasReached) return false;
    this.#wasReached = true;
    return true;
  }
}

/** The warnings of one node. They outlive its speculative copies, which the leader renews every few seconds. */
export class GrowthWarnings<State extends object> {
  readonly #committed: PlainState<State>;
  readonly #warn: (message: string) => void;
  readonly #entries = new Threshold(manyEntries);
  readonly #bytes = new Threshold(advisedBytes);

  constructor(committed: PlainState<State>, warn: (message: string) => void) {
    this.#committed = committed;
    this.#warn = warn;
  }

  /** Call it after a command has run on the speculative copy. Only the committed state knows its bytes. */
  check(speculative: PlainState<State>): void {
    if (this.#entries.rises(speculative.entries)) this.#warn(entriesMessage(speculative));
    if (this.#bytes.rises(this.#committed.bytes)) this.#warn(bytesMessage(this.#committed.bytes));
  }
}

function entriesMessage<State extends object>(state: PlainState<State>): string {
  const largest = state.largestField();
  const share = largest === null ? "" : `, ${largest[1]} of them in the field ${JSON.stringify(largest[0])}`;
  return `The state has ${state.entries} of at most ${maxEntries} entries${share}. ${advice}`;
}

function bytesMessage(bytes: number): string {
  return `The state had ${(bytes / mebibyte).toFixed(1)} MiB when it was last measured, and should stay below ` +
    `${advisedBytes / mebibyte} MiB: nodes pause to encode it, which delays calls and can cause elections. ${advice}`;
}
