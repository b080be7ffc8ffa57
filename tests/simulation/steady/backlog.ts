/**
 * The invariant of a steady load: below capacity, every backlog shrinks, and then stays small.
 *
 * @module
 */
import type { Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";

/** Work that is waiting to be done. */
export interface Backlog {
  /** What {@link size} counts, such as "overdue keys". */
  readonly name: string;
  /** Returns the current size. */
  size(): number;
  /** The size that the load alone explains. */
  readonly tolerated: number;
  /** The time in which the backlog must shrink to {@link tolerated}, in milliseconds. */
  readonly withinMs: number;
}

const sampleMs = 100;
/**
 * How long a backlog must stay small. One that is small only for a moment, as after each restart of a task, has not
 * drained.
 */
const settledMs = 1_000;

/** Resolves once the backlog has drained and stayed small. Rejects with a violation of "backlog" if it does not. */
export async function drains(simulation: Simulation, backlog: Backlog): Promise<void> {
  const { name, tolerated, withinMs } = backlog;
  const startMs = simulation.nowMs;
  const first = backlog.size();
  for (let largeAtMs = startMs; simulation.nowMs - largeAtMs < settledMs;) {
    await simulation.sleep(sampleMs);
    const size = backlog.size();
    if (size <= tolerated) continue;
    largeAtMs = simulation.nowMs;
    if (largeAtMs - startMs <= withinMs) continue;
    const found = `${first} at first, and ${size} after ${Math.round(largeAtMs - startMs)} ms`;
    throw new Violation("backlog", `${name}: ${found}; at most ${tolerated} are tolerated`);
  }
}
