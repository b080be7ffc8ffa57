/**
 * A node's state is internally consistent, and a valid successor of its previous state; see `core_invariants.ts`.
 *
 * @module
 */
import { checkBasic, checkDelta } from "./core_invariants.ts";
import type { Invariant } from "./invariant.ts";

/** Every state is internally consistent. */
export function nodeState(): Invariant {
  return { name: "node-state", stepped: ({ state }) => checkBasic(state)[0] ?? null };
}

/** Every step is a valid transition. */
export function nodeStep(): Invariant {
  return { name: "node-step", stepped: ({ state }, before) => checkDelta(before, state)[0] ?? null };
}
