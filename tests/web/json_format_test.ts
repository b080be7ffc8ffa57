/** The key browser's formatting of JSON. */
import { assertEquals } from "@std/assert";
import { compactJson, formatJson, jsonFaultOf, membersOf } from "../../web/keys/json_format.ts";

Deno.test("JSON is laid out as by JSON.stringify", () => {
  const value = { 'a "b", {c}: \\': [1, -2.5e-7, [], {}, [null, { d: " [] " }]], e: true };
  const [compact, formatted] = [JSON.stringify(value), JSON.stringify(value, null, 2)];
  assertEquals([formatJson(compact), compactJson(formatted)], [formatted, compact]);
});

Deno.test("formatting JSON keeps what parsing would lose", () => {
  const text = '{"b":1.0,"2":12345678901234567890,"1":"\\u00e9","b":1e999}';
  assertEquals(compactJson(formatJson(text) ?? ""), text);
});

Deno.test("only a valid object or array of modest depth is formatted", () => {
  for (const text of ["", "1", '"a"', "[]", "{a:1}", "[1,]", "[".repeat(50_000) + "]".repeat(50_000)]) {
    assertEquals(formatJson(text), null);
  }
});

Deno.test("the members of an object keep their text", () => {
  const members = membersOf(' {"a": 12345678901234567890, "b,": {"c": [1, { }], "d": "}"}, "__proto__": [] }');
  assertEquals(
    [...members ?? []],
    [["a", "12345678901234567890"], ["b,", '{"c":[1,{}],"d":"}"}'], ["__proto__", "[]"]],
  );
  assertEquals(["{}", "{ }", "[1]", "{"].map((text) => membersOf(text)?.size), [0, 0, undefined, undefined]);
});

Deno.test("invalid JSON has a position", () => {
  const faults = {
    '{\n  "a": 1,\n}': "3, column 1",
    '{"😀": yes}': "1, column 7",
    "[1 2]": "1, column 4",
    '["a': "1, column 2",
  };
  for (const [text, place] of Object.entries(faults)) assertEquals(jsonFaultOf(text)?.place, `line ${place}`);
});

Deno.test("a fault is found exactly in what JSON.parse rejects", () => {
  const valid = '{"a": [1, -0.5e+3, "\\u00e9\\"", {}, [ ]], "b": {"c": null}}';
  for (let at = 0; at <= valid.length; at++) {
    for (const inserted of ["", ...',:"{}[]0e\\\n\u00a0']) {
      for (const rest of [valid.slice(at), valid.slice(at + 1), ""]) {
        const text = valid.slice(0, at) + inserted + rest;
        assertEquals(jsonFaultOf(text) === null, compactJson(text) !== null, text);
      }
    }
  }
});
