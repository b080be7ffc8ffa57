/**
 * An open-loop load: calls start at a given rate, whether or not earlier calls have finished. A closed loop would slow
 * down with the cluster, and so hide every backlog.
 *
 * @module
 */
import { ClerkError } from "../../../kv/mod.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";

/**
 * Starts calls at random intervals until it is stopped. A call may fail with a `ClerkError`; any other error fails the
 * run.
 */
export class Load {
  /** The mean rate of calls. It may be changed at any time, and must be above 0. */
  perSecond: number;
  /** Number of calls that have started. */
  offered = 0;
  /** Number of calls that have succeeded. */
  done = 0;
  /** Number of calls that have failed. */
  failed = 0;
  #isStopped = false;

  /** `name` selects the random stream. `call` receives the number of the call, from 0. */
  constructor(simulation: Simulation, name: string, perSecond: number, call: (n: number) => Promise<unknown>) {
    this.perSecond = perSecond;
    const random = simulation.random.stream(`load ${name}`);
    const onError = (error: unknown): void => {
      if (error instanceof ClerkError) this.failed++;
      else simulation.scheduler.fail(error);
    };
    const next = (): void => {
      if (this.#isStopped) return;
      call(this.offered++).then(() => this.done++, onError);
      simulation.scheduler.after(random.between(0, 2_000 / this.perSecond), next);
    };
    simulation.scheduler.after(0, next);
  }

  /** Number of calls that have started and not finished. */
  get inFlight(): number {
    return this.offered - this.done - this.failed;
  }

  /** Starts no further calls. */
  stop(): void {
    this.#isStopped = true;
  }
}
