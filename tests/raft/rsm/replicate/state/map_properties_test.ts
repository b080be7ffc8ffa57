/** A map that is used as an object drops no write silently. */
import { assertEquals, assertThrows } from "@std/assert";
import { ReplicatedMap, StateError } from "../../../../../mod.ts";
import { CborWriter } from "../../../../../raft/common/encoding/cbor_writer.ts";
import { ObjectMachine } from "../../../../../raft/rsm/replicate/object_machine.ts";
import { PlainState } from "../../../../../raft/rsm/replicate/state/state.ts";

type State = { map: object; other?: object };

const targets: Record<string, (state: State) => object> = {
  "stored": (state) => state.map,
  "new": (state) => state.other = new ReplicatedMap(),
  "new and nested": (state) => (state.other = { inner: new ReplicatedMap() }).inner,
  "moved": (state) => {
    state.other = state.map;
    state.map = {};
    return state.other;
  },
};

for (const [name, targetOf] of Object.entries(targets)) {
  Deno.test(`a property of a ${name} ReplicatedMap is rejected`, () => {
    const state = new PlainState<State>({ map: new ReplicatedMap([[1, "a"]]) });
    const before = state.encode();
    const recorder = { to: new CborWriter(), last: null, maxBytes: () => 1000 };
    for (const key of [2, "get", "constructor", "digest", "toJSON"]) {
      const write = () => state.run((state) => Reflect.set(targetOf(state), key, "b"), recorder);
      assertThrows(write, StateError, `Cannot set the property ${key} of state.`);
      assertEquals(state.encode(), before);
    }
    state.run((state) => void targetOf(state), recorder);
  });
}

Deno.test("a property of a map in the initial state is rejected", () => {
  for (const map of [new ReplicatedMap(), new Map(), new Set()]) {
    const start = () => new ObjectMachine({ map }, {});
    start();
    Object.assign(map, { ann: 1 });
    assertThrows(start, StateError, "state.map is a map or set with properties");
  }
});
