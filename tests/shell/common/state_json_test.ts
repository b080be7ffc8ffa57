/** Tests the paths and the JSON of `balsa state`. */
import { assertEquals, assertThrows } from "@std/assert";
import { ReplicatedMap } from "../../../mod.ts";
import { CommandFailed, UsageError } from "../../../shell/common/failure.ts";
import { jsonLines, readPath, valueAt } from "../../../shell/common/state_json.ts";

const jsonOf = (value: unknown): string => [...jsonLines(value)].join("\n");

Deno.test("state JSON: plain data is formatted like JSON.stringify", () => {
  const value = JSON.parse('{"a":[1,[],{},[null,{"b":"\\n\\""}]],"__proto__":{"toJSON":true},"":-1.5}');
  assertEquals(jsonOf(value), JSON.stringify(value, null, 2));
});

Deno.test("state JSON: sets, maps, NaN and other non-JSON values are not printed as {} or null, and control characters are escaped", () => {
  const values = [new Set([1]), new Date(0), Uint8Array.of(0, 255), 2n ** 64n, NaN, -Infinity, "\x1b\x9b"];
  const expected = [[1], "1970-01-01T00:00:00.000Z", "00ff", "18446744073709551616", "NaN", "-Infinity", "\x1b\x9b"];
  const json = jsonOf({
    values,
    small: new Map([[1, values]]),
    large: new ReplicatedMap([["a", { values }], ["b", {}]]),
  });
  assertEquals(JSON.parse(json), {
    values: expected,
    small: [[1, expected]],
    large: [["a", { values: expected }], ["b", {}]],
  });
  assertEquals(/\p{Cc}/u.test(json.replaceAll("\n", "")), false);
});

Deno.test("state paths: select properties, items and entries, and reject anything else", () => {
  const map = new Map<unknown, string>([[7, "number"], ["7", "string"]]);
  const state = { list: [{ "a.b": 1 }], map, orders: new ReplicatedMap([[7, { item: "pen" }]]) };
  const found = {
    "": state,
    ".": state,
    '.list[0]["a.b"]': 1,
    "map[7]": "number",
    "map.7": "string",
    "orders.7.item": "pen",
  };
  for (const [path, value] of Object.entries(found)) assertEquals(valueAt(state, readPath(path)), value, path);
  for (const path of ["constructor", "list[1]", "list.00", "orders.size", 'orders["7"]', "map.7.length"]) {
    assertThrows(() => valueAt(state, readPath(`${path}.more`)), CommandFailed, `nothing at ${path}`);
  }
  for (const path of ["a..b", "a.", "a[b]", "a[0", "a[0]b", 'a["\\x"]']) assertThrows(() => readPath(path), UsageError);
});
