import { assert, assertEquals } from "@std/assert";
import { OrderedMap, type OrderedMapView } from "../../../../raft/common/containers/ordered_map.ts";
import { seededRandom } from "../../../support/seeded_random.ts";
import { scaled } from "../../../support/scaled.ts";
import { slow } from "../../../support/slow.ts";
import { arrayLeaf } from "../../../../raft/common/containers/leaf.ts";

function sortedPairs(model: Map<string, number>): [string, number][] {
  return [...model].sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0));
}

function assertSame(view: OrderedMapView<number>, model: Map<string, number>, message: string): void {
  assertEquals(view.size, model.size, message);
  assertEquals([...view.range()].map(([key, value]) => [key, value]), sortedPairs(model), message);
}

slow.test("OrderedMap: matches a sorted array under random writes, and its views never change", () => {
  for (let seed = 1; seed <= scaled(60); seed++) {
    const random = seededRandom(seed);
    const map = new OrderedMap<number>();
    const model = new Map<string, number>();
    const views: { view: OrderedMapView<number>; model: Map<string, number> }[] = [];
    const keySpace = seed % 3 === 0 ? 50 : 5000;
    for (let step = 0; step < 2000; step++) {
      const key = `k${Math.floor(random() * keySpace).toString(36)}`;
      if (random() < 0.01) views.push({ view: map.snapshotView(), model: new Map(model) });
      const previous = map.set(key, step);
      assertEquals(previous, model.get(key), `seed ${seed}`);
      model.set(key, step);
      const probe = `k${Math.floor(random() * keySpace).toString(36)}`;
      assertEquals(map.get(probe), model.get(probe), `seed ${seed}`);
    }
    assertSame(map, model, `seed ${seed}`);
    for (const taken of views) assertSame(taken.view, taken.model, `seed ${seed}, view`);
  }
});

slow.test("OrderedMap: a range is half-open, and its bounds need not be existing keys", () => {
  const random = seededRandom(7);
  const map = new OrderedMap<number>();
  const model = new Map<string, number>();
  for (let step = 0; step < 20_000; step++) {
    const key = Math.floor(random() * 1e6).toString(36);
    map.set(key, step);
    model.set(key, step);
  }
  const sorted = sortedPairs(model);
  for (let round = 0; round < 50; round++) {
    const [a, b] = [Math.floor(random() * 1e6).toString(36), Math.floor(random() * 1e6).toString(36)].sort();
    assert(a !== undefined && b !== undefined);
    const expected = sorted.filter(([key]) => key >= a && key < b);
    assertEquals([...map.range(a, b)].map(([key, value]) => [key, value]), expected);
    const first = map.range(a).next();
    assertEquals(first.done ? undefined : first.value[0], sorted.find(([key]) => key >= a)?.[0]);
  }
});

Deno.test("OrderedMap: the end of a range is exclusive", () => {
  const map = new OrderedMap<number>();
  for (const key of ["a", "b", "c"]) map.set(key, 1);
  assertEquals([...map.range("a", "c")].map(([key]) => key), ["a", "b"]);
  assertEquals([...map.range("b", "b")], []);
});

slow.test("OrderedMap: keys stay sorted whether they are inserted in ascending or descending order", () => {
  const ascending = new OrderedMap<number>();
  const descending = new OrderedMap<number>();
  const model = new Map<string, number>();
  for (let n = 0; n < 10_000; n++) {
    const key = String(n).padStart(6, "0");
    ascending.set(key, n);
    model.set(key, n);
  }
  for (let n = 9_999; n >= 0; n--) descending.set(String(n).padStart(6, "0"), n);
  assertSame(ascending, model, "ascending");
  assertSame(descending, model, "descending");
});

Deno.test("OrderedMap: keys are ordered by UTF-16 code units", () => {
  const map = new OrderedMap<number>();
  // U+FF61 sorts after the surrogates of U+1F600 in UTF-16 but before U+1F600 in UTF-8.
  for (const key of ["\uff61", "\u{1f600}", "a", "Z", ""]) map.set(key, 1);
  assertEquals([...map.range()].map(([key]) => key), ["", "Z", "a", "\u{1f600}", "\uff61"]);
});

slow.test("OrderedMap: set() works correctly right after a get() of the same key, and does not affect views", () => {
  const random = seededRandom(21);
  const map = new OrderedMap<number>();
  const model = new Map<string, number>();
  let view = map.snapshotView();
  let viewed = new Map<string, number>();
  for (let round = 0; round < 30_000; round++) {
    const key = `k${Math.floor(random() * 700)}`;
    assertEquals(map.get(key), model.get(key));
    const roll = random();
    const other = `k${Math.floor(random() * 700)}`;
    if (roll < 0.1) {
      map.delete(other);
      model.delete(other);
    } else if (roll < 0.2) {
      map.set(other, -round);
      model.set(other, -round);
    }
    if (roll > 0.99) {
      view = map.snapshotView();
      viewed = new Map(model);
    }
    assertEquals(map.set(key, round), model.get(key));
    model.set(key, round);
    assertEquals(view.get(key), viewed.get(key));
  }
  assertEquals([...map.range()], [...model].sort(([a], [b]) => a < b ? -1 : 1));
});

slow.test("OrderedMap: singlePass() yields the range as it was at the time of the call, despite later writes", () => {
  const random = seededRandom(1);
  const key = (): string => Math.floor(random() * 20_000).toString(36);
  const map = new OrderedMap<number>();
  for (let round = 0; round < 30; round++) {
    const [from, until] = [round % 3 === 0 ? "" : key(), round % 2 === 0 ? undefined : key()];
    const [pass, expected] = [map.singlePass(from, until), [...map.range(from, until)]];
    for (let step = 0; step < 300; step++) map.set(key(), round);
    for (let step = 0; step < 100; step++) map.delete(key());
    assertEquals([pass.size, [...pass].join()], [expected.length, expected.join()]);
  }
});

Deno.test("OrderedMap: nodes are at least half full after insertions in any order", () => {
  const count = 10_000;
  const orders: Record<string, (at: number) => string> = {
    "descending after a full leaf": (at) => at < 64 ? `a${at}` : `b${1e6 - at}`,
    "ascending series": (at) => `${at % 7}/${1e6 + at}`,
    "towards the middle": (at) => String(at % 2 === 0 ? 1e6 + at : 2e6 - at),
  };
  for (const [name, keyOf] of Object.entries(orders)) {
    const map = new OrderedMap<number>();
    for (let at = 0; at < count; at++) map.set(keyOf(at), at);
    assertEquals([map.size, map.nodeCount() <= count / 30], [count, true], `${name}: ${map.nodeCount()} nodes`);
  }
});

Deno.test("OrderedMap: appended leaves make a tree that can be searched, counted and emptied", () => {
  for (const count of [1, 2, 64, 65, 64 * 64 + 1]) {
    const map = new OrderedMap<number>();
    const keys = Array.from({ length: count }, (_, at) => `k${10_000 + at}`);
    let view = map.snapshotView();
    for (const [at, key] of keys.entries()) {
      if (at === count >>> 1) view = map.snapshotView();
      map.appendLeaf((owner) => {
        const leaf = arrayLeaf<number>(owner);
        leaf.insert(0, key, at);
        return leaf;
      });
    }
    assert(keys.every((key, at) => map.get(key) === at && map.count(key) === count - at));
    for (let at = count - 1; at >= 0; at--) assert(map.delete(keys[at]!) === at && map.size === at);
    assertEquals([...view.range()].map(([key]) => key), keys.slice(0, count >>> 1));
  }
});
