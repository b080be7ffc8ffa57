/** A map that is used as an object drops no write and misses no entry silently. */
import { assertEquals, assertThrows } from "@std/assert";
import { isDeepStrictEqual } from "node:util";
import { ReplicatedMap, StateError } from "../../../../mod.ts";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import { ObjectMachine } from "../../../../raft/replicate/object_machine.ts";
import { PlainState } from "../../../../raft/replicate/state/state.ts";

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
    for (const key of [2, "get", "constructor", "toJSON"]) {
      const write = () => state.run((state) => Reflect.set(targetOf(state), key, "b"), recorder);
      assertThrows(write, StateError, `Cannot set the property ${key} of state.`);
      assertEquals(state.encode(), before);
    }
    for (const key of ["size", "digest"]) {
      assertThrows(() => state.run((state) => Object.assign(targetOf(state), { [key]: 1 }), recorder), TypeError, key);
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

const listings: Record<string, (map: object) => unknown> = {
  "Object.keys": Object.keys,
  "Object.values": Object.values,
  "Object.entries": Object.entries,
  "a spread": (map) => Object.keys({ ...map }),
  "for…in": (map) => {
    const keys = [];
    for (const key in map) keys.push(key);
    return keys;
  },
};

for (const [name, list] of Object.entries(listings)) {
  Deno.test(`${name} of a ReplicatedMap never gives its internal properties, and misses no entry of the state`, () => {
    const map = new ReplicatedMap([[1, "a"]]);
    const state = new PlainState({ map, empty: new ReplicatedMap() });
    const recorder = { to: new CborWriter(), last: null, maxBytes: () => 1000 };
    assertThrows(() => state.run(({ map }) => list(map), recorder), StateError, "map.values() or [...map]");
    assertThrows(() => state.read(({ map }) => list(map)), StateError, "map.values() or [...map]");
    assertEquals(state.read(({ empty }) => list(empty)), []);
    // Elsewhere, and in commands of old log entries, it is like a Map.
    assertEquals([list(map), list(state.read(({ map }) => map))], [[], []]);
    assertEquals(state.run(({ map }) => list(map)), []);
  });
}

Deno.test("ReplicatedMaps in the state are compared by their entries, as the error advises", () => {
  const state = new PlainState({ a: new ReplicatedMap([[1, { n: 1 }]]), b: new ReplicatedMap([[1, { n: 1 }]]) });
  assertThrows(() => state.read(({ a, b }) => isDeepStrictEqual(a, b)), StateError, "[...map]");
  assertEquals(state.read(({ a, b }) => isDeepStrictEqual([...a], [...b])), true);
});
