/**
 * Warns before a state reaches one of its limits.
 *
 * @module
 */
import { sizeText } from "./quota.ts";
import { manyEntries, maxEntries, type PlainState } from "./state/state.ts";

const mebibyte = 2 ** 20;

/**
 * The advised maximum of `PlainState.bytes`. Each checkpoint takes about 2 ms per MiB, in one step.
 */
const advisedBytes = 10 * mebibyte;

/** The share of the quota at which the state counts as nearly full. */
const nearlyFullShare = 0.8;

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
  readonly #quotaShare = new Threshold(nearlyFullShare);

  constructor(committed: PlainState<State>, warn: (message: string) => void) {
    this.#committed = committed;
    this.#warn = warn;
  }

  /** Whether the committed state was larger than advised when it was last encoded. */
  get isAboveAdvisedBytes(): boolean {
    return this.#committed.bytes > advisedBytes;
  }

  /** Call it after a command has run on the speculative copy. Only the committed state knows its bytes. */
  check(speculative: PlainState<State>, usedBytes: number, quotaBytes: number): void {
    if (this.#quotaShare.rises(usedBytes / quotaBytes)) this.#warn(quotaMessage(usedBytes, quotaBytes));
    if (this.#entries.rises(speculative.entries)) this.#warn(entriesMessage(speculative));
    if (this.#bytes.rises(this.#committed.bytes)) this.#warn(bytesMessage(this.#committed.bytes));
  }
}

function entriesMessage<State extends object>(state: PlainState<State>): string {
  const largest = state.largestField();
  const share = largest === null ? "" : `, ${largest[1]} of them in the field ${JSON.stringify(largest[0])}`;
  return `The state has ${state.entries} of at most ${maxEntries} entries${share}. ${advice}`;
}

function quotaMessage(usedBytes: number, quotaBytes: number): string {
  return `The state uses ${sizeText(usedBytes)} of its quota of ${
    sizeText(quotaBytes)
  }, beyond which commands cannot ` +
    "add to it. Delete data, or restart the nodes with more memory or a higher `quotaBytes`";
}

function bytesMessage(bytes: number): string {
  return `The state had ${sizeText(bytes)} when it was last measured, and should stay below ` +
    `${advisedBytes / mebibyte} MiB: nodes pause to encode it, which delays calls and can cause elections. ${advice}`;
}
