/**
 * The writes of `main.ts`, and the check that none is lost. No key is deleted, so its version is the number of its
 * writes. Its value names that version.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { Clerk } from "../../../mod.ts";

/** A transaction of a heavy load has about this many bytes, and so many are in flight. */
const batchBytes = 256 * 1024;
const batchesInFlight = 8;
/** A prime above any number of keys. Steps of this size visit every key, in a scattered order. */
const stride = 2_654_435_761;
/** The check reads the version of every key, and the values of this many. */
const sampledValues = 2_000;

const keyOf = (at: number): string => `record/${String(at).padStart(9, "0")}`;

function increment(counts: Uint32Array, at: number): void {
  counts[at] = (counts[at] ?? 0) + 1;
}

/** The keys of a run. */
export class Records {
  count = 0;
  readonly #padding: string;
  /** For each key, the number of writes that were sent, and of those that were acknowledged. */
  readonly #sent: Uint32Array;
  readonly #acknowledged: Uint32Array;
  #overwritten = 0;

  constructor(storeBytes: number, valueBytes: number) {
    this.#padding = crypto.getRandomValues(new Uint8Array(16)).toHex().repeat(valueBytes).slice(0, valueBytes - 24);
    this.#sent = new Uint32Array(Math.ceil(storeBytes / valueBytes));
    this.#acknowledged = new Uint32Array(this.#sent.length);
  }

  /** Adds keys until there are `count`. */
  fill(clerk: Clerk, count: number): Promise<void> {
    return this.#writeBatches(clerk, () => this.count < count ? this.count++ : null);
  }

  /** Overwrites scattered keys at full speed while `goesOn`. Returns their number. */
  async overwrite(clerk: Clerk, goesOn: (count: number) => boolean): Promise<number> {
    let count = 0;
    await this.#writeBatches(clerk, () => goesOn(count++) ? this.#nextScattered() : null);
    return count;
  }

  /** Puts at a fixed rate until `end`. Returns the sorted latencies in milliseconds, from when each put was due. */
  async putSteadily(clerk: Clerk, perSecond: number, end: Promise<unknown>): Promise<Float64Array> {
    const latenciesMs: number[] = [];
    const puts: Promise<void>[] = [];
    const startMs = performance.now();
    const dueMsOf = (serial: number): number => startMs + 1000 * serial / perSecond;
    const put = async (dueMs: number): Promise<void> => {
      const at = this.#nextScattered();
      const { key, value } = this.#nextWrite(at);
      await clerk.put(key, value);
      increment(this.#acknowledged, at);
      latenciesMs.push(performance.now() - dueMs);
    };
    const timer = setInterval(() => {
      while (dueMsOf(puts.length) <= performance.now()) puts.push(put(dueMsOf(puts.length)));
    }, 1);
    await end.finally(() => clearInterval(timer));
    await Promise.all(puts);
    return Float64Array.from(latenciesMs).sort();
  }

  /** Throws unless the store has every acknowledged write. Further writes continue from what it has. */
  async verify(clerk: Clerk): Promise<void> {
    let at = 0;
    let cursor: string | null = null;
    do {
      const page = await clerk.keys({ prefix: "record/", limit: 10_000, cursor });
      for (const { key, version } of page.entries) {
        const isPossible = version >= (this.#acknowledged[at] ?? 0) && version <= (this.#sent[at] ?? 0);
        if (key !== keyOf(at) || !isPossible) {
          throw new Error(`Expected ${keyOf(at)} at version ${this.#acknowledged[at]}; found ${key} at ${version}`);
        }
        this.#acknowledged[at] = this.#sent[at] = version;
        at++;
      }
      cursor = page.cursor;
    } while (cursor !== null);
    assertEquals(at, this.count, "keys are missing");
    await Promise.all(Array.from({ length: sampledValues }, async () => {
      const at = Math.floor(Math.random() * this.count);
      assert(await clerk.get(keyOf(at)) === this.#valueOf(at), `${keyOf(at)} has a wrong value`);
    }));
  }

  async #writeBatches(clerk: Clerk, next: () => number | null): Promise<void> {
    const size = Math.max(1, Math.min(1_000, Math.floor(batchBytes / this.#padding.length)));
    await Promise.all(Array.from({ length: batchesInFlight }, async () => {
      while (true) {
        const batch = Array.from({ length: size }, next).filter((at) => at !== null);
        if (batch.length === 0) return;
        await clerk.transaction({ then: batch.map((at) => this.#nextWrite(at)) });
        for (const at of batch) increment(this.#acknowledged, at);
      }
    }));
  }

  #nextScattered(): number {
    this.#overwritten = (this.#overwritten + stride) % this.count;
    return this.#overwritten;
  }

  #nextWrite(at: number) {
    increment(this.#sent, at);
    return { kind: "put", key: keyOf(at), value: this.#valueOf(at) } as const;
  }

  #valueOf(at: number): string {
    return `${at} ${this.#sent[at]}`.padEnd(24) + this.#padding;
  }
}
