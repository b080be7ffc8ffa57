import { assertEquals } from "@std/assert";
import { OrderedMap } from "../../../../raft/common/containers/ordered_map.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";

Deno.test("OrderedMap: setAll equals single sets, over several levels, and leaves views alone", () => {
  const random = new SeededRandom(1);
  const map = new OrderedMap<number>();
  const model = new OrderedMap<number>();
  for (const [round, length] of [0, 1, 70, 5_000, 3, 600, 5_000, 40].entries()) {
    const start = random.integer(10_000);
    const step = random.pick([1, 7]);
    const keys = Array.from({ length }, (_, at) => String(start + step * at).padStart(6, "0"));
    const view = map.snapshotView();
    const before = [...view.range()].join();
    assertEquals(map.setAll(keys, keys.map(() => round)), keys.map((key) => model.set(key, round)));
    assertEquals([[...map.range()].join(), [...view.range()].join()], [[...model.range()].join(), before]);
    assertEquals(keys.filter((key) => map.get(key) !== round || map.count(key) !== model.count(key)), []);
    for (const key of keys.filter(() => random.chance(0.3))) assertEquals(map.delete(key), model.delete(key));
  }
});

Deno.test("OrderedMap: setAll outdates the search of the last get", () => {
  const map = new OrderedMap<number>();
  assertEquals(map.get("b"), undefined);
  map.setAll(["a", "b"], [1, 2]);
  assertEquals(map.get("b"), 2);
});
