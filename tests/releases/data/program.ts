/**
 * The `replicate()` program whose state is in the archived data of releases (`VERSION/data.tgz`). This program must never
 * change: `write.ts` ran it to produce that data, and later releases must replay the archived log with the same
 * program.
 *
 * @module
 */
import type { ReplicatedMap } from "../../../mod.ts";

/** A value in the `orders` map. */
interface Order {
  readonly item: string;
  readonly isPaid: boolean;
}

/** Contains one value of each type that a state can hold. */
interface State {
  readonly visits: Map<string, number>;
  readonly tags: Set<string>;
  readonly since: Date;
  big: bigint;
  readonly bytes: Uint8Array;
  readonly nested: { readonly list: unknown[] };
  readonly orders: ReplicatedMap<number, Order>;
}

const commands = {
  visit(state: State, name: string): number {
    state.visits.set(name, (state.visits.get(name) ?? 0) + 1);
    state.tags.add(name);
    state.big += 1n;
    return state.visits.size;
  },
  order(state: State, { number, item }: { number: number; item: string }): void {
    state.orders.set(number, { item, isPaid: number % 2 === 0 });
    state.nested.list.push(number % 7);
  },
};

/**
 * Returns the options for `replicate()`. `Orders` is the `ReplicatedMap` class of the release that runs the program.
 */
export function program(Orders: typeof ReplicatedMap): { state: () => State; commands: typeof commands } {
  return {
    state: () => ({
      visits: new Map(),
      tags: new Set(["a"]),
      since: new Date(0),
      big: 10n ** 20n,
      bytes: new Uint8Array([1, 2, 3]),
      nested: { list: [1, [2, [3]]] },
      orders: new Orders(),
    }),
    commands,
  };
}

interface Counts {
  /** How often each call has run. */
  readonly counts: ReplicatedMap<number, number>;
  calls: number;
  padding: string;
}

/** Returns the program that `write_duplicates.ts` runs. The amount of data that a call changes depends on the state. */
export function countingProgram(
  Counted: typeof ReplicatedMap,
): { state: () => Counts; commands: { add(state: Counts, id: number): void } } {
  return {
    state: () => ({ counts: new Counted(), calls: 0, padding: "" }),
    commands: {
      add(state, id) {
        state.counts.set(id, (state.counts.get(id) ?? 0) + 1);
        state.padding = String(++state.calls).padEnd((state.calls * 7919 % 150 + 1) * 1024, "x");
      },
    },
  };
}
