import { assertEquals } from "@std/assert";
import { sortedByKey } from "../../../../kv/state/indexing/sort.ts";

Deno.test("sortedByKey: any keys come in the order of a stable sort", () => {
  const units = ["\0", "a", "b", "~", "\x7f", "é", "я", "\uffff"];
  // The digits of a scrambled number choose the characters, and short keys repeat.
  const textOf = (at: number): string =>
    Array.from((Math.imul(at, 0x9e3779b1) >>> 0).toString(8).slice(-1 - at % 9), (digit) => units[+digit]).join("");
  for (const count of [0, 1, 63, 64, 65, 2_048, 20_000]) {
    for (const prefix of ["", "users@i/1/s"]) {
      const items = Array.from({ length: count }, (_, at) => ({ key: prefix + textOf(at).slice(at % 2), at }));
      const expected = items.toSorted((left, right) => Number(left.key > right.key) - Number(left.key < right.key));
      assertEquals(sortedByKey(items), expected);
      assertEquals(sortedByKey(expected), expected);
    }
  }
});
