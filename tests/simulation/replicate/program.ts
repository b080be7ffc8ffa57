/**
 * The program that the scenario "replicate" runs. Its state records every call that took effect, so each earlier state
 * can be computed from the final state.
 *
 * @module
 */
import type { ReadonlyState } from "../../../raft/replicate/state/state_types.ts";
import type { Replicated } from "../../../raft/replicate/replicate.ts";
import { ReplicatedMap } from "../../../raft/replicate/state/replicated_map.ts";
import { withoutSources, withoutStack } from "./determinism.ts";
import type { Plan } from "./plan.ts";

/**
 * One execution of a call: its position among all executions, starting at 1, and a tag. The tag is a value that only
 * the node that ran the call could know, so it reveals a node that runs the call again.
 */
export type Execution = readonly [position: number, tag: string];

/** The state. */
export interface State {
  /** The number of executions. */
  last: number;
  /** The executions of each call, by call name. */
  readonly calls: ReplicatedMap<string, readonly Execution[]>;
  recent: string[];
  places: Record<string, number>;
  text: string;
  readonly padding: string;
}

/** The argument of `add`. */
export interface Addition {
  /** The unique name of the call. */
  readonly name: string;
  /** Whether the call writes a long string, whose length depends on the state. */
  readonly isLarge: boolean;
  /**
   * The error message that the command throws after it has changed the state, or null if the command does not throw.
   */
  readonly error: { readonly unit: string; readonly count: number } | null;
}

/** The commands. */
export type Commands = { add(state: State, addition: Addition): number };

/** A node of the program. */
export type App = Replicated<State, Commands>;

/**
 * Building blocks for strings: empty, ASCII, three bytes in UTF-8, non-BMP, non-BMP at an odd offset, and ill-formed.
 */
export const oddStrings: readonly string[] = ["", "a", "€", "📁", "a📁", "\ud83d", "\udc01x"];

/** Returns the initial state. */
export function initialState({ paddingLength }: Plan): State {
  return { last: 0, calls: new ReplicatedMap(), recent: [], places: {}, text: "", padding: "p".repeat(paddingLength) };
}

/** Executes a call. The reference model also calls this function, with a state that is not replicated. */
export function execute(state: State, { name, isLarge }: Addition, tag: string, { maxTextLength }: Plan): number {
  const position = ++state.last;
  state.calls.set(name, [...state.calls.get(name) ?? [], [position, tag]]);
  state.recent.push(tag + oddStrings[position % oddStrings.length]);
  if (state.recent.length > 10) state.recent = state.recent.filter((_, at) => at !== position % 10 && at !== 3);
  // Remove the key and add it again, so that it moves to the end of the object's property order.
  const key = `k${(position * position + 3 * (position >> 2)) % 11}`;
  const { [key]: _former, ...others } = state.places;
  state.places = { ...others, [key]: position };
  state.text = String(position).padEnd(isLarge ? (position * 7919 % 150 + 1) * maxTextLength / 150 : 0, "x");
  return position;
}

/**
 * Returns the commands of one edition, that is, one revision of the program's code. The commands give
 * different results on different nodes. That is allowed because only the leader runs them.
 */
export function commandsOf(plan: Plan, edition: number, id: string): Commands {
  let count = 0;
  return withoutSources<Commands>({
    add(state, addition) {
      const position = execute(state, addition, `${id} ${edition} ${++count}`, plan);
      const { error } = addition;
      if (error !== null) throw Object.assign(withoutStack(error.unit.repeat(error.count)), { code: error.unit });
      return position;
    },
  });
}

/** A state that a reader has observed. */
export interface Sighting {
  readonly last: number;
  /** A string that differs between different states. */
  readonly fingerprint: string;
}

/** Describes a state. */
export function sightingOf({ last, calls, recent, places, text, padding }: ReadonlyState<State>): Sighting {
  const parts = [calls.size, calls.digest, recent, places, text.slice(0, 8), text.length, padding.length];
  return { last, fingerprint: JSON.stringify(parts) };
}
