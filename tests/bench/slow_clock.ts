/**
 * A clock with which a node or a client does more work before a timeout, as it would on a faster machine.
 *
 * @module
 */
import type { Clock } from "../../raft/common/ports/clock.ts";

/** Returns a clock that runs `slowdown` times slower than `real`. */
export function slowClock(real: Clock, slowdown: number): Clock {
  const startMs = real.wallMs();
  return {
    ...real,
    monotonicMs: () => real.monotonicMs() / slowdown,
    wallMs: () => Math.round(startMs + (real.wallMs() - startMs) / slowdown),
    after: (delayMs, callback) => real.after(delayMs * slowdown, callback),
  };
}
