/**
 * The explorer is an explicit-state model checker whose model of Raft is the production core itself. It visits every
 * state that three nodes can reach within some bounds. Read it in this order:
 *
 * 1. `invariants.ts`: what must hold.
 * 2. `bounds.ts`, `scenarios.ts` and `situations.ts`: what may happen, and what must be seen to happen.
 * 3. `node.ts`, `disk.ts` and `network.ts`: the models around the core. `cluster.ts` combines them.
 * 4. `search.ts`: the search.
 * 5. `identity.ts` and `symmetry.ts`: which states count as the same. A mistake here would hide states.
 *
 * @module
 */
import type { Bounds } from "./bounds.ts";
import { Cluster } from "./cluster.ts";
import type { Core } from "./core_copy.ts";
import { type Outcome, type Reduction, search } from "./search.ts";
import { type Situation, situations } from "./situations.ts";
import { Symmetry } from "./symmetry.ts";

/** Bounds, and the situations that must occur within them. */
export interface Scenario extends Bounds {
  readonly mustReach: readonly Situation[];
}

/** Options of {@link explore}. */
export interface ExploreOptions {
  /** Whether to visit only one of the states that differ in the nodes' names. Defaults to true. */
  readonly symmetry?: boolean;
  /** The number of states at which to give up. Defaults to 60 million, which take up to 4 GB. */
  readonly maxStates?: number | undefined;
}

/** The result of a scenario. It has passed only if it is "safe". */
export type Result =
  | Outcome
  /** No state breaks an invariant, but that says too little: the situations in `missed` never occur. */
  | { readonly kind: "vacuous"; readonly states: number; readonly missed: readonly Situation[] };

/** Checks every state of a scenario. */
export function explore(core: Core, scenario: Scenario, options: ExploreOptions = {}): Result {
  const { symmetry = true, maxStates = 60_000_000 } = options;
  const missed = new Set(scenario.mustReach);
  const cluster = new Cluster(core, scenario, (step) => {
    for (const situation of missed) if (situations[situation](step)) missed.delete(situation);
  });
  const renamings = new Symmetry(cluster, scenario);
  const reduction: Reduction = symmetry ? (state) => renamings.representativeOf(state) : (state) => state;
  const outcome = search(cluster, reduction, maxStates);
  if (outcome.kind !== "safe" || missed.size === 0) return outcome;
  return { kind: "vacuous", states: outcome.states, missed: [...missed] };
}
