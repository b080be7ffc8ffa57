/**
 * The states that a search has found. A `Set` holds at most 2^24 values, so this is a hash table in typed arrays. It
 * stores whole states and not fingerprints, so no collision can hide one. A state takes 30 to 80 bytes.
 *
 * @module
 */
import type { State } from "./state.ts";

const initialCapacity = 1024;

/** A set of states, numbered from 0 in the order of their addition. */
export class StateSet {
  /** The length of a state. */
  readonly #width: number;
  /** The states, one after the other. */
  #states: Int32Array;
  /** The number of the state from which each was first reached. */
  #parents = new Int32Array(initialCapacity);
  /** Open addressing with linear probing, at most half full. A bucket holds a state's number plus 1, or 0. */
  #buckets = new Int32Array(2 * initialCapacity);
  #size = 0;

  constructor(width: number) {
    this.#width = width;
    this.#states = new Int32Array(width * initialCapacity);
  }

  /** The number of states. */
  get size(): number {
    return this.#size;
  }

  /** Adds a copy of a state, unless the set has it. Returns whether it is new. */
  add(state: State, parent: number): boolean {
    if (this.#size === this.#parents.length) this.#grow();
    const bucket = this.#bucketOf(state);
    if (this.#buckets[bucket] !== 0) return false;
    this.#states.set(state, this.#size * this.#width);
    this.#parents[this.#size] = parent;
    this.#size += 1;
    this.#buckets[bucket] = this.#size;
    return true;
  }

  /** Returns a state, which must not be changed. */
  at(number: number): State {
    return this.#states.subarray(number * this.#width, (number + 1) * this.#width);
  }

  /** Returns the states on the way from the first one to this one, without the first. */
  pathTo(number: number): State[] {
    const path: State[] = [];
    for (let on = number; on !== 0; on = this.#parents[on]!) path.unshift(this.at(on));
    return path;
  }

  /** Returns the bucket that holds the state, or else the empty one where it belongs. */
  #bucketOf(state: State): number {
    const mask = this.#buckets.length - 1;
    for (let bucket = hashOf(state) & mask;; bucket = (bucket + 1) & mask) {
      const held = this.#buckets[bucket]!;
      if (held === 0 || this.#isAt(held - 1, state)) return bucket;
    }
  }

  #isAt(number: number, state: State): boolean {
    const start = number * this.#width;
    for (let slot = 0; slot < this.#width; slot++) {
      if (this.#states[start + slot] !== state[slot]) return false;
    }
    return true;
  }

  #grow(): void {
    this.#states = doubled(this.#states);
    this.#parents = doubled(this.#parents);
    this.#buckets = new Int32Array(2 * this.#buckets.length);
    for (let number = 0; number < this.#size; number++) this.#buckets[this.#bucketOf(this.at(number))] = number + 1;
  }
}

function doubled(numbers: Int32Array): Int32Array<ArrayBuffer> {
  const larger = new Int32Array(2 * numbers.length);
  larger.set(numbers);
  return larger;
}

/** A multiplicative hash, whose factor is 2^32 divided by the golden ratio. */
function hashOf(state: State): number {
  let hash = 0;
  for (let slot = 0; slot < state.length; slot++) {
    hash = Math.imul(hash ^ state[slot]!, 0x9e3779b1);
    hash ^= hash >>> 15;
  }
  return hash;
}
