/**
 * Waits for a condition by polling it, in real or in virtual time.
 *
 * @module
 */
import { type Clock, realClock, sleep } from "../../raft/common/ports/clock.ts";

type Condition = () => boolean | Promise<boolean>;

/** Options of {@link until}. */
export interface UntilOptions {
  /** How long to wait; one minute by default. */
  readonly timeoutMs?: number;
  /** The pause between two polls. By default it grows from 1 ms to 10 ms. */
  readonly intervalMs?: number;
  /** The clock to wait on; the real clock by default. Pass `simulation.clock` to wait in virtual time. */
  readonly clock?: Clock;
  /** Returns diagnostics to append to the timeout error. */
  readonly details?: () => string;
}

/**
 * Resolves once `condition` holds, and rejects on timeout. The error message says "waiting for", followed by `what`. If
 * `what` is omitted, the message quotes the source code of the condition instead.
 */
export function until(condition: Condition): Promise<void>;
export function until(what: string, condition: Condition, options?: UntilOptions): Promise<void>;
export async function until(
  what: string | Condition,
  condition?: Condition,
  options: UntilOptions = {},
): Promise<void> {
  const { timeoutMs = 60_000, intervalMs, clock = realClock, details } = options;
  const holds = typeof what === "string" ? condition : what;
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  for (let polls = 1; !(await holds?.()); polls++) {
    if (clock.monotonicMs() > deadlineMs) {
      throw new Error(`Timed out after ${timeoutMs} ms waiting for ${what}${details ? `; ${details()}` : ""}`);
    }
    await sleep(clock, intervalMs ?? Math.min(polls, 10));
  }
}
