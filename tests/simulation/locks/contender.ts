/**
 * The client programs that contend for the lock in the lock scenario (`locks.ts`).
 *
 * @module
 */
import { Clerk, ClerkError, type HeldLock, Lock } from "../../../kv/mod.ts";
import { coreOf } from "../../../kv/client/core.ts";
import type { CallOptions } from "../../../kv/client/options.ts";
import { poll } from "../../../kv/client/shared_time.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";

/** The lock that all programs contend for. */
export const lockName = "job";

/** What the programs share. */
export interface Contest {
  readonly simulation: Simulation;
  readonly addresses: readonly string[];
  /** Every acquisition so far. */
  readonly holders: { readonly name: string; readonly held: HeldLock }[];
}

/** One run of a program. */
export class Contender {
  readonly name: string;
  readonly clerk: Clerk;
  readonly #contest: Contest;
  readonly #isPolling: boolean;

  /** Starts the process `name`. With `isPolling`, the program polls for the lock instead of joining its queue. */
  constructor(contest: Contest, name: string, isPolling = false) {
    this.name = name;
    this.#contest = contest;
    this.clerk = new Clerk(contest.addresses, contest.simulation.process(name).start());
    this.#isPolling = isPolling;
  }

  /** Acquires the lock, and checks that no other program believes that it holds the lock. */
  async acquire(leaseMs: number, options: CallOptions = {}): Promise<HeldLock> {
    const lock = new Lock(this.clerk, lockName, { leaseMs });
    const polling = { ...options, attempt: "acquire the lock", timeoutReason: "it is held" };
    const held = this.#isPolling
      ? await poll(coreOf(this.clerk), polling, async (limits) => await lock.tryAcquire(limits) ?? undefined)
      : await lock.acquire(options);
    const { holders } = this.#contest;
    const other = holders.find((holder) => holder.held.isHeld);
    if (other !== undefined && held.isHeld) {
      const text = `${this.name} holds token ${held.token}, while ${other.name} holds token ${other.held.token}`;
      throw new Violation("mutual-exclusion", text);
    }
    holders.push({ name: this.name, held });
    return held;
  }

  /** Takes turns with the other programs until the process is killed. */
  async contend(random: SeededRandom): Promise<void> {
    for (;;) {
      await sleep(this.clerk.clock, random.pick([0, 0, 300]));
      try {
        await this.#takeTurn(random);
      } catch (error) {
        if (!(error instanceof ClerkError)) throw error;
      }
    }
  }

  async #takeTurn(random: SeededRandom): Promise<void> {
    const { clock } = this.clerk;
    const cancel = new AbortController();
    if (random.chance(0.15)) clock.after(random.between(0, 1_000), () => cancel.abort());
    const timeoutMs = random.chance(0.15) ? random.between(1, 1_000) : Infinity;
    const held = await this.acquire(random.pick([600, 1_500, 3_000]), { timeoutMs, signal: cancel.signal });
    await sleep(clock, random.pick([0, 100, 400, 1_200]));
    const wasReleased = await held.release();
    if (!(wasReleased && random.chance(0.3))) return;
    if (await this.clerk.transaction({ compare: [{ lock: lockName, token: held.token }] })) {
      throw new Violation("mutual-exclusion", `a transaction accepted token ${held.token} after its release`);
    }
  }
}
