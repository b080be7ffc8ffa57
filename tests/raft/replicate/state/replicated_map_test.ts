/** A ReplicatedMap in a state behaves like a Map with sorted keys. Commands that throw do not change it. */
import { assert, assertEquals, assertStringIncludes, assertThrows } from "@std/assert";
import { isDeepStrictEqual } from "node:util";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import {
  decodeKey,
  encodeKey,
  ReplicatedMap,
  type ReplicatedRange,
} from "../../../../raft/replicate/state/replicated_map.ts";
import { copyPlain, StateError } from "../../../../raft/replicate/state/copy.ts";
import { PlainState } from "../../../../raft/replicate/state/state.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { randomPlain } from "./random_program.ts";
import { scaled } from "../../../support/scaled.ts";
import { slow } from "../../../support/slow.ts";

type Key = string | number;
type Entries = [Key, unknown][];
/** The common interface of a ReplicatedMap and a Map. */
type EitherMap = Pick<Map<Key, unknown>, "get" | "has" | "size" | "delete" | "clear"> & {
  set(key: Key, value: unknown): unknown;
};

const fewKeys: readonly Key[] = [
  -Infinity,
  -2.5,
  -1,
  0,
  1e-9,
  1,
  2,
  2 ** 40,
  Infinity,
  "",
  "1",
  "\0",
  "a",
  "ab",
  "a\uffff",
  "a\uffffb",
  "b",
  "水",
];

function randomKey(random: SeededRandom, isLarge: boolean): Key {
  return isLarge ? random.integer(5000) - 2500 : random.pick(fewKeys);
}

function compare(left: Key, right: Key): number {
  if (typeof left !== typeof right) return typeof left === "number" ? -1 : 1;
  return left < right ? -1 : left > right ? 1 : 0;
}

function sorted(model: ReadonlyMap<Key, unknown>, range: ReplicatedRange<Key> = {}): Entries {
  const { from, to, prefix, reverse, limit } = range;
  const entries = [...model].filter(([key]) =>
    (from === undefined || compare(key, from) >= 0) && (to === undefined || compare(key, to) < 0) &&
    (prefix === undefined || (typeof key === "string" && key.startsWith(prefix)))
  ).sort(([left], [right]) => compare(left, right));
  return (reverse ? entries.reverse() : entries).slice(0, limit);
}

/**
 * Executes random operations, which are the same for either kind of map. Returns the values that the operations read.
 */
function change(map: EitherMap, random: SeededRandom, steps: number, isLarge: boolean): unknown[] {
  const seen: unknown[] = [];
  for (let step = 0; step < steps; step++) {
    const key = randomKey(random, isLarge);
    const kind = random.integer(isLarge ? 200 : 20);
    if (kind === 0) map.clear();
    else if (kind < 6) seen.push(map.delete(key));
    else if (kind < 9) seen.push(map.get(key), map.has(key), map.size);
    else map.set(key, randomPlain(random, 1));
  }
  return seen;
}

slow.test("replicated map: random commands have the same effect as on a Map, and no effect if they throw", () => {
  for (let seed = 0; seed < scaled(60); seed++) {
    const random = new SeededRandom(`map ${seed}`);
    const isLarge = seed % 4 === 0;
    const state = new PlainState({ map: new ReplicatedMap<Key, unknown>() });
    let model = new Map<Key, unknown>();
    for (let command = 0; command < 12; command++) {
      const message = `seed ${seed}, command ${command}`;
      const steps = random.integer(isLarge ? 2000 : 30);
      const program = (map: EitherMap) => change(map, random.stream(message), steps, isLarge);
      const before = state.encode();
      const seenBefore = state.read(({ map }) => map);
      if (random.chance(0.4)) {
        assertThrows(
          () =>
            state.run(({ map }) => {
              program(map);
              throw new Error("roll back");
            }),
          Error,
          "roll back",
        );
        assertEquals(state.encode(), before, `${message}: the rollback is incomplete`);
        continue;
      }
      const old = sorted(model);
      const next = copyPlain(model, "model");
      assertEquals(state.run(({ map }) => program(map)), copyPlain(program(next), "seen"), message);
      assertEquals(
        copyPlain([...seenBefore], "seen"),
        copyPlain(old, "old"),
        `${message}: a map that was read has changed`,
      );
      model = next;
      const range = { from: randomKey(random, isLarge), to: randomKey(random, isLarge), reverse: random.chance(0.5) };
      const page = { prefix: random.pick(["", "a", "a\uffff", "\uffff", "b"]), limit: random.integer(4) };
      const pages = isLarge ? [] : [page, { ...range, ...page }, { ...range, limit: 2 }];
      for (const one of [{}, range, { reverse: true }, ...pages]) {
        assertEquals(state.read(({ map }) => [...map.entries(one)]), copyPlain(sorted(model, one), "model"), message);
      }
      if (random.chance(0.3)) state.decode(state.encode());
      const same = new PlainState({ map: new ReplicatedMap(model) });
      assertEquals(state.encode(), same.encode(), message);
      assertEquals(state.digest(), same.digest(), message);
    }
  }
});

Deno.test("replicated map: the key encoding preserves order and round-trips", () => {
  const random = new SeededRandom("keys");
  const bits = new DataView(new ArrayBuffer(8));
  const numbers = Array.from({ length: 2000 }, () => {
    for (let at = 0; at < 8; at++) bits.setUint8(at, random.integer(256));
    return random.chance(0.5) ? bits.getFloat64(0) : random.integer(2000) - 1000;
  }).filter((number) => !Number.isNaN(number));
  const keys = [...fewKeys, ...numbers].sort(compare);
  assertEquals(keys.map(encodeKey).sort(), keys.map(encodeKey));
  assertEquals(keys.map((key) => decodeKey(encodeKey(key))), keys.map((key) => key === 0 ? 0 : key));
  for (const key of [NaN, "\ud800", "a".repeat(1001), null, undefined, 1n, {}]) {
    assertThrows(() => encodeKey(key), StateError, "as a key of a ReplicatedMap");
  }
});

Deno.test("replicated map: values are copied, and mutating a returned value throws", () => {
  const state = new PlainState({ orders: new ReplicatedMap([[1, { items: ["tea"] }]]) });
  state.run(({ orders }) => {
    const order = orders.get(1) as { items: string[] };
    assertThrows(() => order.items = [], TypeError);
    assertThrows(() => order.items.push("rice"), TypeError);
    const next = { items: ["salt"] };
    orders.set(1, next);
    next.items.push("lost");
  });
  assertEquals(state.read(({ orders }) => orders.get(1)?.items), ["salt"]);
});

Deno.test("replicated map: bytes that are changed after their command has ended do not change the map", () => {
  const state = new PlainState({ files: new ReplicatedMap<string, Uint8Array>([["a", Uint8Array.of(1)]]) });
  const recorder = { to: new CborWriter(), last: null, maxBytes: () => Infinity };
  let kept!: { files: ReplicatedMap<string, Uint8Array>; bytes: Uint8Array };
  state.run(({ files }) => void (kept = { files, bytes: files.get("a")!.fill(2) }), recorder);
  kept.bytes.fill(3);
  assertEquals([kept.files.get("a"), state.read(({ files }) => files.get("a"))], [Uint8Array.of(2), Uint8Array.of(2)]);
});

Deno.test("replicated map: the callback of update() may mutate the value or return a new value, but not both", () => {
  const orders = new ReplicatedMap<number, { items: string[] }>([[1, { items: ["tea"] }]]);
  assertEquals(orders.update(1, (order) => void order.items.push("rice")), { items: ["tea", "rice"] });
  orders.update(2, ({ items }) => ({ items: [...items, "salt"] }), { items: [] });
  assertThrows(() => orders.update(1, (order) => order.items.push("x") as never), StateError, "both modified");
  assertThrows(() => orders.update(3, () => {}), StateError, "entry 3 of a ReplicatedMap: there is no such entry");
  assertEquals([...orders], [[1, { items: ["tea", "rice"] }], [2, { items: ["salt"] }]]);
  const counts = new ReplicatedMap<string, number>();
  assertEquals([1, 2].map(() => counts.update("a", (count) => count + 1, 0)), [1, 2]);
  assertThrows(() => [...counts.keys({ limit: -1 })], StateError, "limit of a range is -1");
  assertThrows(() => [...counts.keys({ prefix: 1 as never })], StateError, "prefix of a range is a number");
});

Deno.test("replicated map: printing, JSON and comparisons see the entries, and a native clone throws", () => {
  const map = new ReplicatedMap<Key, string>([[1, "tea"], ["1", "rice"]]);
  assertEquals(Deno.inspect({ map }).replaceAll("'", '"'), '{ map: ReplicatedMap(2) { 1 => "tea", "1" => "rice" } }');
  assertEquals(JSON.stringify(map), '[[1,"tea"],["1","rice"]]');
  assertEquals([isDeepStrictEqual(map, map.copy()), isDeepStrictEqual(map, map.copy().set(1, ""))], [true, false]);
  assertThrows(() => structuredClone(map));
  assertEquals(new PlainState({ map }).read((state) => [...structuredClone(state).map]), [...map]);
  const long = new ReplicatedMap(Array.from({ length: 150 }, (_, at) => [at, at]));
  assertStringIncludes(Deno.inspect(long), "and 50 more");
});

Deno.test("replicated map: a command can create, move and remove a map and storing a map in the state copies it", () => {
  interface State {
    maps: Record<string, ReplicatedMap<string, number>>;
  }
  const constant = new ReplicatedMap<string, number>([["a", 1]]);
  const state = new PlainState<State>({ maps: {} });
  state.run(({ maps }) => {
    (maps.first = constant).set("b", 2);
    (maps.second ??= new ReplicatedMap()).set("c", 3);
    maps.third = maps.first;
  });
  assertEquals([...constant], [["a", 1]]);
  state.run(({ maps }) => {
    maps.third?.delete("a");
    delete maps.second;
  });
  state.decode(state.encode());
  const maps = state.read(({ maps }) => maps);
  assertEquals(Object.entries(maps).map(([name, map]) => [name, ...map.keys()]), [["first", "a", "b"], ["third", "b"]]);
  assertEquals(state.entries, 3);
});

Deno.test("replicated map: entries do not count towards the state's entry limit, and a map can only be stored in the state", () => {
  const state = new PlainState({ map: new ReplicatedMap<number, unknown>() });
  state.run(({ map }) => {
    for (let key = 0; key < 20_000; key++) map.set(key, { key });
  });
  assertEquals(state.entries, 1);
  const refused: readonly (readonly [command: (map: ReplicatedMap<number, unknown>) => unknown, message: string])[] = [
    [(map) => map.set(0, map), "can only be in the state"],
    [(map) => map.set(0, () => 1), "value is a function"],
    [(map) => map.set(0, "a".repeat(2 ** 20)), "is the limit"],
  ];
  for (const [command, message] of refused) {
    const error = assertThrows(() => state.run(({ map }) => void command(map)), StateError);
    assertStringIncludes(error.message, message);
  }
  assertThrows(() => state.read(({ map }) => void map.delete(1)), StateError, "Cannot change the state in a read");
  assertEquals(state.read(({ map }) => map.size), 20_000);
});

slow.test("replicated map: a snapshot is a point-in-time copy that is produced in slices of bounded size, and invalid bytes are rejected", () => {
  const state = new PlainState({ map: new ReplicatedMap<number, unknown>(), name: "a" });
  const fill = (value: string) =>
    state.run(({ map }) => {
      for (let key = 0; key < 10_000; key++) map.set(key, value);
    });
  fill("before");
  const expected = state.encode();
  const slices = state.slices();
  fill("after");
  const taken = new Uint8Array(expected.length);
  let length = 0;
  for (const slice of slices) {
    assert(slice.length < 100_000, "a slice is too large");
    taken.set(slice, length);
    length += slice.length;
  }
  assertEquals(taken, expected);
  assertThrows(() => state.decode(expected.subarray(0, -1)));
  assertThrows(() => state.decode(expected.subarray(4)));
  assertEquals(state.read(({ map }) => map.get(5)), "after");
  state.decode(expected);
  assertEquals(state.read(({ map }) => map.get(5)), "before");
});

Deno.test("ReplicatedMap: an encoded value may have exactly a mebibyte", () => {
  const map = new ReplicatedMap<string, string>();
  const headBytes = 5;
  const longest = "x".repeat(1024 * 1024 - headBytes);
  map.set("key", longest);
  assertThrows(() => map.set("key", `${longest}x`), StateError, "has 1048577 bytes");
});
