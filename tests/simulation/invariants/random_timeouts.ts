/**
 * Election timeouts are random (paper section 5.2). This needs its own check: the tie-break between pre-candidates
 * resolves most collisions, so equal timeouts would rarely leave the cluster without a leader. But a node yields only
 * once per term, and after that only the random timeouts separate the candidates.
 *
 * @module
 */
import type { Invariant } from "./invariant.ts";

/**
 * A timeout has at least three possible values, so the probability that this many draws are all equal is below 1e-9.
 */
const draws = 20;

export function randomTimeouts(): Invariant {
  const deadlines: number[] = [];
  return {
    name: "random-timeouts",
    stepped({ state }, before) {
      if (deadlines.length === draws || state.role !== "preCandidate" || before.role === "preCandidate") return null;
      deadlines.push(state.electionDeadlineTicks);
      if (deadlines.length < draws || new Set(deadlines).size > 1) return null;
      return `the first ${draws} campaigns all have a timeout of ${state.electionDeadlineTicks} ticks`;
    },
  };
}
