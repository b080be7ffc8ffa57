/**
 * Knows when each key with a TTL may end in true time, and checks reads against that.
 *
 * @module
 */
import { ClerkError } from "../../../kv/mod.ts";
import type { AnyClerk } from "../queues/store.ts";
import { Violation } from "../checks/violation.ts";

/** The guides allow a jump of one clock to move the end of a TTL by this many milliseconds. */
const toleranceMs = 2_000;

interface Lifetime {
  readonly earliestEndMs: number;
  readonly latestEndMs: number;
}

export class TtlChecker {
  /** The number of calls that were answered. */
  answered = 0;
  readonly #trueMs: () => number;
  readonly #lifetimes = new Map<string, Lifetime>();
  #puts = 0;

  constructor(trueMs: () => number) {
    this.#trueMs = trueMs;
  }

  /** The keys whose put has been acknowledged. */
  get keys(): string[] {
    return [...this.#lifetimes.keys()];
  }

  /** Writes a new key. */
  async put(clerk: AnyClerk, ttlMs: number): Promise<void> {
    const key = `key/${this.#puts++}`;
    const sentMs = this.#trueMs();
    try {
      await clerk.put(key, "value", { ttlMs });
    } catch (error) {
      // A session can expire during a suspend. A put that has been sent twice then has no known outcome.
      if (error instanceof ClerkError && error.code === "unknown") return;
      throw error;
    }
    this.answered++;
    const latestEndMs = this.#trueMs() + ttlMs + toleranceMs;
    this.#lifetimes.set(key, { earliestEndMs: sentMs + ttlMs - toleranceMs, latestEndMs });
  }

  /** Reads a key. A stale read may return an expired key, and its node must have applied the put. */
  async get(clerk: AnyClerk, key: string, consistency: "linearizable" | "stale" = "linearizable"): Promise<void> {
    const { earliestEndMs, latestEndMs } = this.#lifetimes.get(key) as Lifetime;
    const lateMs = this.#trueMs() - latestEndMs;
    const isFound = await clerk.get(key, { consistency }) !== "";
    const earlyMs = earliestEndMs - this.#trueMs();
    this.answered++;
    if (!isFound && earlyMs > 0) {
      throw new Violation(
        "lease",
        `a ${consistency} read misses ${key}, ${Math.round(earlyMs)} ms before its TTL ends`,
      );
    }
    if (isFound && lateMs > 0 && consistency !== "stale") {
      throw new Violation("lease", `a read finds ${key}, ${Math.round(lateMs)} ms after its TTL has ended`);
    }
  }
}
