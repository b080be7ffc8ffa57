// Moves the field `orders` of a `replicate()` state into a ReplicatedMap. See docs/migrations.md.
import { ReplicatedMap } from "@balsa/balsa";

// Each removes up to 500 entries and returns them. Take fewer if a value can exceed 2 KB.
const take = {
  object: (old) => Object.entries(old).slice(0, 500).filter(([key]) => delete old[key]),
  array: (old) => old.splice(-500).map((value, at) => [old.length + at, value]),
  map: (old) => [...old].slice(0, 500).filter(([key]) => old.delete(key)),
};

export const growth = {
  version: 2, // above the step's number, so that calls wait for the step
  migrations: {
    1(state) {
      const batch = take.object(state.orders); // or take.array, or take.map
      state.moved ??= new ReplicatedMap();
      for (const [key, value] of batch) state.moved.set(key, value);
      if (batch.length > 0) return "more";
      state.orders = state.moved;
      delete state.moved;
    },
  },
};
