/**
 * Fails a run that has implausibly many events, such as an endless exchange of messages. Otherwise the seed would hang
 * instead of failing.
 *
 * @module
 */
import { Violation } from "./violation.ts";

/**
 * Maximum number of events per second of virtual time. This is far more than a correct run needs: busy runs have about
 * 2,000 events per second.
 */
const maxEventsPerSecond = 100_000;

/** The parts of a simulation that the guard reads. */
export interface Watched {
  /** Virtual time in milliseconds. */
  readonly nowMs: number;
  /** Counts events. */
  readonly scheduler: { readonly eventsRun: number };
}

/** Watches one run. */
export class StormGuard {
  readonly #simulation: Watched;
  readonly #onViolation: (violation: Violation) => void;
  #eventsAtSecond = 0;
  #second = 0;

  /** `onViolation` is called when there is a storm. */
  constructor(simulation: Watched, onViolation: (violation: Violation) => void) {
    this.#simulation = simulation;
    this.#onViolation = onViolation;
  }

  /** Checks the event rate. Call it often. */
  check(): void {
    const { nowMs, scheduler } = this.#simulation;
    const second = Math.floor(nowMs / 1000);
    const events = scheduler.eventsRun - this.#eventsAtSecond;
    if (second !== this.#second) {
      this.#second = second;
      this.#eventsAtSecond = scheduler.eventsRun;
    } else if (events > maxEventsPerSecond) {
      this.#onViolation(
        new Violation("liveness", `event storm: more than ${maxEventsPerSecond} events in second ${second}`),
      );
    }
  }
}
