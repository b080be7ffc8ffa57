/**
 * Symmetry reduction. Two states that differ only in the names of the nodes have the same future, so the search visits
 * one of them. With three voters, that is one state in six.
 *
 * This relies on the core treating all ids alike. It does compare ids, but only to decide who campaigns first, which
 * the explorer leaves open. `explorer_test.ts` checks that the reduction loses no state.
 *
 * @module
 */
import type { NodeId } from "../../raft/core/types.ts";
import { type Bounds, ids } from "./bounds.ts";
import type { Cluster } from "./cluster.ts";
import { copyOf, type Interner } from "./identity.ts";
import {
  compareStates,
  copyState,
  firstMessageSlot,
  historySlot,
  insertSorted,
  noMessage,
  type State,
} from "./state.ts";

/** Chooses one representative among the renamings of a state. */
export class Symmetry {
  readonly #renamings: readonly Renaming[];
  readonly #least: State;
  readonly #renamed: State;

  /** Uses the renamings that map each set of voters in `bounds` to itself. */
  constructor(cluster: Cluster, { voters, changes = [] }: Bounds) {
    const keepsVoters = (names: readonly NodeId[]): boolean =>
      [voters, ...changes].every((set) => ids.every((id, at) => set.includes(id) === set.includes(names[at]!)));
    const [_unchanged, ...others] = permutationsOf(ids);
    this.#renamings = others.filter(keepsVoters).map((names) => new Renaming(cluster, names));
    this.#least = cluster.initial.slice();
    this.#renamed = cluster.initial.slice();
  }

  /** Returns the least renaming of a state. It is valid until the next call. */
  representativeOf(state: State): State {
    copyState(state, this.#least);
    for (const renaming of this.#renamings) {
      // The first node usually decides, which saves renaming the rest.
      if (renaming.firstNodeOf(state) > this.#least[0]!) continue;
      renaming.apply(state, this.#renamed);
      if (compareStates(this.#renamed, this.#least) < 0) copyState(this.#renamed, this.#least);
    }
    return this.#least;
  }
}

/** One permutation of the nodes' names. */
class Renaming {
  /** For each position, the former position of the node that moves there. */
  readonly #sources: readonly number[];
  readonly #nodes: Renamed<unknown>;
  readonly #histories: Renamed<unknown>;
  readonly #messages: Renamed<unknown>;

  /** `names` are the new names, in the order of the old ones. */
  constructor({ nodes, histories, messages }: Cluster, names: readonly NodeId[]) {
    this.#sources = ids.map((id) => names.indexOf(id));
    this.#nodes = new Renamed(nodes, names);
    this.#histories = new Renamed(histories, names);
    this.#messages = new Renamed(messages, names);
  }

  /** Returns the first node of the renamed state. */
  firstNodeOf(state: State): number {
    return this.#nodes.numberOf(state[this.#sources[0]!]!);
  }

  /** Writes the renamed state to `result`. */
  apply(state: State, result: State): void {
    for (let at = 0; at < ids.length; at++) result[at] = this.#nodes.numberOf(state[this.#sources[at]!]!);
    result[historySlot] = this.#histories.numberOf(state[historySlot]!);
    for (let slot = firstMessageSlot; slot < state.length; slot++) {
      const message = state[slot] === noMessage ? noMessage : this.#messages.numberOf(state[slot]!);
      insertSorted(result, firstMessageSlot, slot, message);
    }
  }
}

/** Renames interned values, each of them once. */
class Renamed<Value> {
  readonly #values: Interner<Value>;
  readonly #names: readonly NodeId[];
  /** By the number of the original; 0 if it has not been renamed yet. It has no holes, which would make it slow. */
  readonly #numbers: number[] = [];

  constructor(values: Interner<Value>, names: readonly NodeId[]) {
    this.#values = values;
    this.#names = names;
  }

  /** Returns the number of the renamed value. */
  numberOf(original: number): number {
    while (this.#numbers.length <= original) this.#numbers.push(0);
    this.#numbers[original] ||= this.#values.numberOf(renamed(this.#values.at(original), this.#names));
    return this.#numbers[original];
  }
}

function renamed<Value>(value: Value, names: readonly NodeId[]): Value {
  return copyOf(value, (part) => {
    if (typeof part === "string") return names[ids.indexOf(part)];
    // A renaming maps each configuration to itself, but would disturb the order of its sorted lists.
    const isConfiguration = typeof part === "object" && part !== null && "outgoing" in part;
    return isConfiguration ? part : undefined;
  });
}

/** Returns all orders of the items, beginning with the given one. */
function permutationsOf<Item>(items: readonly Item[]): Item[][] {
  if (items.length === 0) return [[]];
  return items.flatMap((first, at) => permutationsOf(items.toSpliced(at, 1)).map((rest) => [first, ...rest]));
}
