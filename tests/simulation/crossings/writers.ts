/**
 * Clients that append to keys and take locks, before and after recoveries. An acknowledged append must be stored once,
 * unless a later disaster loses it. Fencing tokens must increase even then.
 *
 * @module
 */
import type { ClerkErrorCode } from "../../../kv/client/errors.ts";
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import { Ledger, type WriteOutcome } from "../checks/ledger.ts";
import { Violation } from "../checks/violation.ts";
import { lateCodes, tolerating } from "./calls.ts";
import { type AnyClerk, keysInAllShards, type Store } from "./store.ts";

/** The prefix of the keys that the writers change. */
export const busyPrefix = "app/busy/";

export class Writers {
  /** The number of acknowledged appends and granted locks. */
  answered = 0;
  readonly #store: Store;
  readonly #random: SeededRandom;
  readonly #codes: readonly ClerkErrorCode[];
  readonly #highestTokens = new Map<string, number>();
  /** The appends that began after the last disaster. They have keys of their own. */
  #ledger = new Ledger();
  #disasters = 0;
  #requests = 0;

  constructor(store: Store) {
    this.#store = store;
    this.#random = store.simulation.random.stream("writers");
    this.#codes = store.plan.fills === "nothing" ? lateCodes : [...lateCodes, "storeFull"];
  }

  /** Makes one random write. */
  write(clerk: AnyClerk): Promise<void> {
    return this.#random.chance(0.6) ? this.#append(clerk) : this.#lock(clerk);
  }

  /** Allows the appends that have begun so far to be lost. */
  acceptLoss(): void {
    this.#disasters++;
    this.#ledger = new Ledger();
  }

  /** Compares the stored values with the outcomes of the appends. */
  async check(clerk: AnyClerk): Promise<void> {
    const { keys, ended } = this.#ledger;
    for (const key of keys) {
      const problem = this.#ledger.problemOf(key, await clerk.get(key), ended);
      if (problem !== null) throw new Violation("acknowledged-writes", problem);
    }
  }

  #drawKey(): { readonly idempotencyKey?: string } {
    const isKeyed = this.#store.plan.hasIdempotencyKeys && this.#random.chance(0.6);
    return isKeyed ? { idempotencyKey: `request ${this.#requests++}` } : {};
  }

  async #append(clerk: AnyClerk): Promise<void> {
    const ledger = this.#ledger;
    const key = this.#random.pick(keysInAllShards(`${busyPrefix}${this.#disasters}/`));
    const token = ledger.begin(key, "append");
    const options = this.#drawKey();
    const attempts = options.idempotencyKey === undefined ? 1 : 2;
    let outcome: WriteOutcome = "notDone";
    for (let attempt = 0; attempt < attempts; attempt++) {
      const timeoutMs = this.#random.pick([2, 1_000, 5_000]);
      const code = await tolerating(this.#codes, clerk.append(key, ledger.value(token, 0), { ...options, timeoutMs }));
      if (code === undefined) outcome = "done";
      if (code === "unknown" && outcome === "notDone") outcome = "unknown";
    }
    ledger.end(token, outcome);
    if (outcome === "done") this.answered++;
  }

  async #lock(clerk: AnyClerk): Promise<void> {
    const name = this.#random.pick(keysInAllShards("app/lock/"));
    const earlier = this.#highestTokens.get(name) ?? 0;
    const result = await tolerating(
      this.#codes,
      clerk.acquireLock(name, 100, { ...this.#drawKey(), timeoutMs: 5_000 }),
    );
    if (typeof result === "string" || result.kind !== "acquired") return;
    if (result.token <= earlier) {
      throw new Violation("mutual-exclusion", `${name} got the fencing token ${result.token} after ${earlier}`);
    }
    this.#highestTokens.set(name, Math.max(result.token, this.#highestTokens.get(name) ?? 0));
    this.answered++;
  }
}
