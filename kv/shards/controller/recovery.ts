/**
 * The background task that proposes the steps of a controller's recovery. `state.ts` decides what they are.
 *
 * @module
 */
import type { Operation } from "../../operations/mod.ts";
import { ControllerState } from "./state.ts";
import type { Clock, Timer } from "../../../raft/common/ports/clock.ts";

/** Interval between two polls of a {@link ControllerRecovery}, in milliseconds. */
const pollMs = 100;

interface ControllerRecoveryOptions {
  readonly state: ControllerState;
  /** Whether this server leads the controller. */
  readonly isLeader: () => boolean;
  /** Proposes an operation. */
  readonly propose: (operation: Operation, onEnded: () => void) => void;
  readonly clock: Clock;
}

/** Drives the recovery of the controller while this server is its leader. */
export class ControllerRecovery {
  readonly #options: ControllerRecoveryOptions;
  #timer: Timer;
  #isProposing = false;
  /** When this server started querying the groups, in monotonic milliseconds; null while it is not querying. */
  #askingSinceMs: number | null = null;

  /** Starts polling immediately. */
  constructor(options: ControllerRecoveryOptions) {
    this.#options = options;
    this.#timer = options.clock.after(pollMs, () => this.#poll());
  }

  /** Stops polling. */
  close(): void {
    this.#timer.cancel();
  }

  #poll(): void {
    const { clock, isLeader, state, propose } = this.#options;
    this.#timer = clock.after(pollMs, () => this.#poll());
    const nowMs = clock.monotonicMs();
    if (!isLeader() || !state.isAsking) {
      this.#askingSinceMs = null;
      return;
    }
    this.#askingSinceMs ??= nowMs;
    if (this.#isProposing) return;
    const step = state.nextStep(nowMs - this.#askingSinceMs);
    if (step === null) return;
    this.#isProposing = true;
    // The outcome does not matter, because the next poll computes the next step from the state. Repeating a step is
    // safe: each step is either idempotent or conditional on the newest configuration number.
    propose(step, () => {
      this.#isProposing = false;
    });
  }
}
