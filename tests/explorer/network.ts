/**
 * The model of the network: a set of at most `inFlight` messages, of which any may be delivered next.
 *
 * - **Delay**: a message may stay in the set for any number of steps.
 * - **Reordering** takes two messages in flight. With one, whatever is sent while a message is delayed is lost.
 * - **Loss**: when a step leaves more messages than fit, every choice of those that stay is tried. Smaller choices are
 *   not, because a message that stays and is never delivered is as good as lost.
 * - **Duplication**: if the bounds allow it, a delivered message is among those that may stay.
 *
 * @module
 */
import type { Bounds } from "./bounds.ts";
import { firstMessageSlot, insertSorted, noMessage, type State } from "./state.ts";

/** More messages than are ever in flight and sent in one step. */
const maxCandidates = 64;

/** The behaviour of the network within some bounds. */
export class Network {
  readonly #hasDuplicates: boolean;
  /** The messages that may stay in flight: the first `#count` are in use, distinct and ascending. */
  readonly #candidates = new Int32Array(maxCandidates);
  #count = 0;

  constructor({ features }: Bounds) {
    this.#hasDuplicates = features.includes("duplicates");
  }

  /**
   * Calls `visit` for each set of messages that may be in flight after a step, with that set in `state`. At first,
   * `state` has the messages from before the step. `delivered` is {@link noMessage} if the step delivered none.
   */
  forEachOutcome(state: State, delivered: number, sent: readonly number[], visit: () => void): void {
    this.#count = 0;
    for (let slot = firstMessageSlot; slot < state.length; slot++) {
      if (state[slot] !== delivered || this.#hasDuplicates) this.#addCandidate(state[slot]!);
    }
    for (const message of sent) this.#addCandidate(message);
    const firstUsedSlot = Math.max(firstMessageSlot, state.length - this.#count);
    for (let slot = firstMessageSlot; slot < firstUsedSlot; slot++) state[slot] = noMessage;
    this.#choose(state, firstUsedSlot, 0, visit);
  }

  #addCandidate(message: number): void {
    if (message === noMessage) return;
    for (let position = 0; position < this.#count; position++) {
      if (this.#candidates[position] === message) return;
    }
    insertSorted(this.#candidates, 0, this.#count, message);
    this.#count += 1;
  }

  /** Fills the slots from `slot` on with each combination of the candidates from `first` on. */
  #choose(state: State, slot: number, first: number, visit: () => void): void {
    const needed = state.length - slot;
    if (needed === 0) return visit();
    for (let position = first; position + needed <= this.#count; position++) {
      state[slot] = this.#candidates[position]!;
      this.#choose(state, slot + 1, position + 1, visit);
    }
  }
}
