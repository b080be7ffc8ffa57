/**
 * Election timeouts are random (paper section 5.2).
 *
 * This needs its own check, because the liveness checks would rarely notice equal timeouts. When two nodes start a
 * pre-vote at the same time, one of them yields to the other, so a leader is usually elected anyway. But a node yields
 * only once per term, and after that only random timeouts prevent repeated split votes.
 *
 * @module
 */
import type { Invariant } from "./invariant.ts";

/**
 * The number of election timeouts to compare. A timeout has at least three possible values, so the probability that
 * this many random timeouts are all equal is below 1e-9.
 */
const draws = 20;

export function randomTimeouts(): Invariant {
  const deadlines: number[] = [];
  return {
    name: "random-timeouts",
    stepped({ state }, before) {
      if (deadlines.length === draws || state.role !== "preCandidate" || before.role === "preCandidate") return null;
      deadlines.push(state.electionTimer.deadlineTicks);
      if (deadlines.length < draws || new Set(deadlines).size > 1) return null;
      return `the first ${draws} campaigns all have a timeout of ${state.electionTimer.deadlineTicks} ticks`;
    },
  };
}
