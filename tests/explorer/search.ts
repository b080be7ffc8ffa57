/**
 * Breadth-first search of all reachable states. So the first violation that it finds has a shortest trace.
 *
 * @module
 */
import type { Violation } from "./invariants.ts";
import type { Step } from "./node.ts";
import { compareStates, type State } from "./state.ts";
import { StateSet } from "./state_set.ts";

/** What is searched. */
export interface Model {
  readonly initial: State;
  /** Calls `visit` with each state that one step leads to. That state is valid only during the call. */
  forEachSuccessor(state: State, visit: (next: State, step: Step) => void): void;
  /** Returns the invariant that a state breaks, or null. */
  violationIn(state: State): Violation | null;
}

/** Maps equivalent states to one of them. */
export type Reduction = (state: State) => State;

/** How a search ended, after it had found `states` distinct states. */
export type Outcome =
  /** Every reachable state was visited, and none breaks an invariant. */
  | { readonly kind: "safe"; readonly states: number }
  /** `trace` leads from the initial state to the violation. */
  | { readonly kind: "violated"; readonly states: number; readonly violation: Violation; readonly trace: Step[] }
  /** There are more than `maxStates` states, so nothing is known. */
  | { readonly kind: "unfinished"; readonly states: number };

/** Visits one representative of each reachable state, until one breaks an invariant. */
export function search(model: Model, representativeOf: Reduction, maxStates: number): Outcome {
  // The set is also the queue: the states from `current` on have not been expanded yet.
  const found = new StateSet(model.initial.length);
  let current = 0;
  let firstViolating: number | null = null;
  const visit = (state: State): void => {
    const isNew = found.add(representativeOf(state), current);
    if (isNew && model.violationIn(state) !== null) firstViolating ??= found.size - 1;
  };
  visit(model.initial);
  for (; current < found.size && firstViolating === null; current++) {
    if (found.size > maxStates) return { kind: "unfinished", states: found.size };
    model.forEachSuccessor(found.at(current), visit);
  }
  if (firstViolating === null) return { kind: "safe", states: found.size };
  return { kind: "violated", states: found.size, ...replay(model, representativeOf, found.pathTo(firstViolating)) };
}

/**
 * Finds the steps along a path that ends in a violation. The path consists of representatives, each of which may name
 * the nodes differently. So this walks it again from the initial state, without renaming.
 */
function replay(model: Model, representativeOf: Reduction, path: State[]): { violation: Violation; trace: Step[] } {
  const trace: Step[] = [];
  let state = model.initial;
  for (const goal of path) {
    // A violation's message names nodes, so the last state is not a mere renaming of its representative.
    const isGoal = (next: State): boolean =>
      goal === path.at(-1) ? model.violationIn(next) !== null : compareStates(representativeOf(next), goal) === 0;
    const matches: { next: State; step: Step }[] = [];
    model.forEachSuccessor(state, (next, step) => {
      if (isGoal(next)) matches.push({ next: next.slice(), step });
    });
    const [match] = matches;
    if (match === undefined) throw new Error("Cannot replay a violation: the core is not symmetric; use --no-symmetry");
    trace.push(match.step);
    state = match.next;
  }
  return { violation: model.violationIn(state)!, trace };
}
