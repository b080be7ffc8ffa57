/** Renaming the unused members of a long record changes neither its entries nor whether it is JSON. */
import { assertEquals } from "@std/assert";
import { entriesOf, indexerOf, parseObject } from "../../../../kv/state/collections/index_keys.ts";
import { parseRecord } from "../../../../kv/state/indexing/parse.ts";
import { by } from "./driver.ts";

const indexes = [by("a"), by("b.c"), by("d[]"), by('"'), by("")].map((one) => indexerOf(one));
const padding = " ".repeat(64 * 1024);

Deno.test("parse: a long record keeps only the names that its indexes use", () => {
  const text = String.raw`{"x":{"\u0079" :1},"\u0061":"z"}`;
  assertEquals(parseRecord(text + padding, indexes), { ".": { ".": 1 }, a: "z" });
});

Deno.test("parse: a long record has the same entries, also after the loss of any character", () => {
  const text = String.raw`{"x\\":"\":","a" :"\\","\u0062":{"y":0,"c":"x"},"d":["e","f"],"\"":1,"":2,"z\n":3}`;
  const entries = (doc: ReturnType<typeof parseObject>) => doc && entriesOf(indexes, "id", doc);
  for (let at = 0; at <= text.length; at++) {
    for (const other of ["", "\n"]) {
      const edited = text.slice(0, at) + other + text.slice(at + 1);
      assertEquals(entries(parseRecord(padding + edited, indexes)), entries(parseObject(edited)), edited);
    }
  }
});
