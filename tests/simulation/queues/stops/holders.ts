/**
 * Checks that the work under a lock never overlaps with other work under that lock. No living instance loses a lease in
 * this scenario, so that holds even for work that ignores its signal: it ends only when it returns, or with its process.
 *
 * @module
 */
import { Violation } from "../../checks/violation.ts";

export class Holders {
  /** The machine whose work is running, by the name of the lock. */
  readonly #machines = new Map<string, string>();

  of(lock: string): string | undefined {
    return this.#machines.get(lock);
  }

  /** Runs `work`, for which `machine` has acquired `lock`. */
  async hold(lock: string, machine: string, work: () => Promise<void>): Promise<void> {
    const other = this.of(lock);
    if (other !== undefined) {
      throw new Violation("mutual-exclusion", `${machine} has acquired ${lock}, while the work of ${other} still runs`);
    }
    this.#machines.set(lock, machine);
    await work();
    this.#machines.delete(lock);
  }

  exited(machine: string): void {
    for (const [lock, holder] of this.#machines) {
      if (holder === machine) this.#machines.delete(lock);
    }
  }
}
