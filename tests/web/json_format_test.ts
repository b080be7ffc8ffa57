/** The key browser's formatting of JSON. */
import { assertEquals } from "@std/assert";
import { compactJson, formatJson } from "../../web/keys/json_format.ts";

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
