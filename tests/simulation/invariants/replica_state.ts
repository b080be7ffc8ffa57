/**
 * Replicas that have applied the same entries have the same state and gave the same results.
 *
 * @module
 */
import type { Invariant } from "./invariant.ts";

export function replicaState(): Invariant {
  const states = new Map<number, string>();
  return {
    name: "replica-state",
    executed({ replica, context, result, hashAfter }) {
      const state = `${hashAfter} ${JSON.stringify(result)}`;
      const known = states.get(context.index);
      if (known === undefined) states.set(context.index, state);
      else if (known !== state) {
        return `${replica} has hash and result ${state} after entry ${context.index}, but another replica has ${known}`;
      }
      return null;
    },
  };
}
