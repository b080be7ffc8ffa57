/**
 * Random numbers from a seed, split into named streams. Each consumer has its own stream. If a code change adds a
 * consumer or draws more numbers from one stream, the other streams stay the same. As a result, a seed that exposed a
 * bug before the change still reproduces that bug.
 *
 * The generator is sfc32 ("small fast counting", Chris Doty-Humphrey, PractRand). It has 128 bits of state and uses
 * only 32-bit operations, so it gives the same numbers on every machine.
 *
 * @module
 */
import { finishMix } from "../common/encoding/checksums.ts";
import type { Random } from "../common/ports/clock.ts";

/** A seeded source of random numbers. */
export class SeededRandom implements Random {
  readonly #path: string;
  #a: number;
  #b: number;
  #c: number;
  #counter = 1;

  /** Creates a generator. Equal seeds give equal sequences, and neighbouring seeds give unrelated sequences. */
  constructor(seed: number | string) {
    this.#path = String(seed);
    this.#a = hashText(this.#path, 0x243f6a88);
    this.#b = hashText(this.#path, 0x85a308d3);
    this.#c = hashText(this.#path, 0x13198a2e);
    for (let round = 0; round < 12; round++) this.uint32();
  }

  /**
   * Returns an independent generator. Its sequence depends only on this generator's seed and on `name`, not on the
   * numbers already drawn.
   */
  stream(name: string): SeededRandom {
    return new SeededRandom(`${this.#path}/${name}`);
  }

  /** Returns a uniform integer in [0, 2^32). */
  uint32(): number {
    const sum = (this.#a + this.#b + this.#counter) | 0;
    this.#counter = (this.#counter + 1) | 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) | 0;
    this.#c = ((this.#c << 21) | (this.#c >>> 11)) + sum | 0;
    return sum >>> 0;
  }

  /** Returns a uniform number in [0, 1), in steps of 2^-32. */
  next(): number {
    return this.uint32() / 0x1_0000_0000;
  }

  /** Returns a uniform integer in [0, bound); 0 if `bound` is 1 or less. */
  integer(bound: number): number {
    return bound <= 1 ? 0 : Math.floor(this.next() * bound);
  }

  /** Returns a uniform number in [minimum, maximum), or `minimum` if the two bounds are equal. */
  between(minimum: number, maximum: number): number {
    return minimum + this.next() * (maximum - minimum);
  }

  /** Returns true with the given probability. If the probability is 0 or 1, no random number is consumed. */
  chance(probability: number): boolean {
    if (probability <= 0) return false;
    if (probability >= 1) return true;
    return this.next() < probability;
  }

  /** Returns a random item. Throws if the array is empty. */
  pick<T>(items: readonly T[]): T {
    const item = items[this.integer(items.length)];
    if (item === undefined) throw new RangeError("Cannot pick from an empty list");
    return item;
  }

  /** Returns the items in random order (Fisher-Yates), as a new array. */
  shuffle<T>(items: readonly T[]): T[] {
    const shuffled = [...items];
    for (let last = shuffled.length - 1; last > 0; last--) {
      const other = this.integer(last + 1);
      const left = shuffled[last];
      const right = shuffled[other];
      if (left === undefined || right === undefined) continue;
      shuffled[last] = right;
      shuffled[other] = left;
    }
    return shuffled;
  }
}

/** FNV-1a with a final avalanche (murmur3), started from `basis`. */
function hashText(text: string, basis: number): number {
  let hash = basis;
  for (let position = 0; position < text.length; position++) {
    hash = Math.imul(hash ^ text.charCodeAt(position), 0x01000193);
  }
  return finishMix(hash);
}
