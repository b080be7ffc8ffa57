/**
 * Random arguments for one client's calls. Most arguments are valid: the client's own keys, and values. They include
 * edge cases such as empty strings, strings of the maximum size and characters outside the BMP. A few arguments are
 * invalid strings, or keys that the client's access token does not cover.
 *
 * @module
 */
import { maxKeyBytes, maxValueBytes } from "../../../kv/limits.ts";
import type { Value } from "../../../kv/values.ts";
import { utf8Bytes } from "../../../raft/common/encoding/fields.ts";
import type { SeededRandom } from "../../../raft/testing/mod.ts";

/** The clients' prefixes. No prefix starts with another one, and the prefixes are adjacent in key order. */
export const prefixes: readonly string[] = ["app/", "app0", "team📁", "team📂", "z\ud7ff", "z\uffff"];

const names = [
  "",
  "a",
  "a/b",
  "a/c",
  "b:1",
  "📁",
  "📁x/y",
  "📂z",
  "\uffff",
  "\ud7ff",
  "\u{10ffff}",
  "\0",
  "\ufeff",
  "é€",
];
const strings = ["", "1", "-7", String(2 ** 48), "word", "\ufeff", "📁€\0", '{"a":[1]}', "long ".repeat(500)];
const illFormed = ["\ud83d", "\udcc1", "\udcc1\ud83d"];

/** Why a call with the arguments drawn so far must be refused. */
export type Refusal = "invalid" | "forbidden";

export class Arguments {
  readonly #random: SeededRandom;
  readonly #prefix: string;
  readonly #isRestricted: boolean;
  readonly #keys: readonly string[];
  #refusal: Refusal | null = null;
  /** How many more values may have the maximum size. Such values are slow to simulate. */
  #largestValues: number;

  /** `isRestricted` is true if the client's token covers only `prefix`. */
  constructor(random: SeededRandom, prefix: string, isRestricted: boolean) {
    this.#random = random;
    this.#prefix = prefix;
    this.#isRestricted = isRestricted;
    this.#keys = [...random.shuffle(names).slice(0, 9).map((name) => prefix + name), this.longestKey()];
    this.#largestValues = random.chance(0.05) ? 1 : 0;
  }

  /**
   * Returns why the next call must be refused, or null if it must succeed. Considers the arguments drawn since this
   * method was last called.
   */
  takeRefusal(): Refusal | null {
    const refusal = this.#refusal;
    this.#refusal = null;
    return refusal;
  }

  /**
   * Records that the next call must be refused. "invalid" takes precedence, because the client validates arguments
   * before a server checks the token.
   */
  expectRefusal(refusal: Refusal): void {
    if (this.#refusal !== "invalid") this.#refusal = refusal;
  }

  /** Records that the next call needs a token that is not restricted to a prefix. */
  needsAllKeys(): void {
    if (this.#isRestricted) this.expectRefusal("forbidden");
  }

  /** Returns a valid key of this client. */
  ownKey(): string {
    return this.#random.pick(this.#keys);
  }

  /** Returns this client's key of the maximum size, made mostly of three-byte characters. */
  longestKey(): string {
    const free = maxKeyBytes - utf8Bytes(this.#prefix);
    return this.#prefix + "€".repeat(Math.floor(free / 3)) + "x".repeat(free % 3);
  }

  /** Returns a key, or the name of a lock. */
  key(): string {
    const random = this.#random;
    if (random.chance(0.03)) return random.chance(0.2) ? this.#refused("invalid", "") : this.#invalidKey();
    if (this.#isRestricted && random.chance(0.05)) return this.#refused("forbidden", this.#foreignKey());
    return this.ownKey();
  }

  /** Returns a prefix that selects only this client's keys, or occasionally a prefix that must be refused. */
  prefix(): string {
    const random = this.#random;
    if (random.chance(0.03)) return this.#invalidKey();
    if (this.#isRestricted && random.chance(0.2)) {
      const shorter = [...this.#prefix].slice(0, -1).join("");
      return this.#refused("forbidden", random.pick(["", shorter, this.#foreignKey()]));
    }
    return random.chance(0.6) ? this.#prefix : this.ownKey();
  }

  /** Returns a range bound or a cursor, which may lie outside the client's prefix. */
  bound(): string {
    const random = this.#random;
    if (random.chance(0.02)) return this.#invalidKey();
    return random.chance(0.5) ? this.ownKey() : random.pick(["", "\uffff", this.#prefix, this.#foreignKey()]);
  }

  /** Returns the separator characters by which `Clerk.sizes` groups keys. */
  separators(): string {
    const random = this.#random;
    if (random.chance(0.03)) return this.#refused("invalid", random.pick([...illFormed, "/".repeat(65)]));
    return random.pick(["", "/", "/:", "📁", "📂/", "€", "\u{10ffff}\0", "x".repeat(64)]);
  }

  /** Returns a value that is a string. */
  string(): string {
    const random = this.#random;
    return random.chance(0.02) ? this.#refused("invalid", random.pick(illFormed)) : random.pick(strings);
  }

  /** Returns a string or bytes. */
  value(): Value {
    const random = this.#random;
    if (random.chance(0.002)) return this.#refused("invalid", new Uint8Array(maxValueBytes + 1));
    if (random.chance(0.05) && this.#largestValues-- > 0) {
      return random.chance(0.5) ? "📁".repeat(maxValueBytes / 4) : new Uint8Array(maxValueBytes);
    }
    return random.chance(0.8) ? this.string() : this.bytes();
  }

  /** Returns a few bytes, or none. */
  bytes(): Uint8Array {
    return Uint8Array.from({ length: this.#random.pick([0, 1, 3, 70]) }, () => this.#random.integer(256));
  }

  /** Returns one of the valid numbers, or rarely an invalid one. */
  integer(valid: readonly number[]): number {
    const random = this.#random;
    return random.chance(0.02) ? this.#refused("invalid", random.pick([0.5, NaN, 2 ** 49])) : random.pick(valid);
  }

  #foreignKey(): string {
    return this.#random.pick(prefixes.filter((prefix) => prefix !== this.#prefix)) + this.#random.pick(["", "a"]);
  }

  #invalidKey(): string {
    const tooLong = `${this.longestKey()}x`;
    return this.#refused("invalid", this.#random.pick([tooLong, ...illFormed.map((end) => this.#prefix + end)]));
  }

  #refused<Argument>(refusal: Refusal, argument: Argument): Argument {
    this.expectRefusal(refusal);
    return argument;
  }
}
