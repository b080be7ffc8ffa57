/**
 * A quick check that `tools/browser.ts` has a stand-in for everything that the library imports from Node's modules.
 *
 * @module
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { Buffer } from "node:buffer";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { Buffer as StandIn } from "../../tools/browser_buffer.ts";
import { rootPath, scriptFor } from "../../tools/targets.ts";
import { slow } from "../support/slow.ts";

slow.test("the playground bundles for a browser; if not, add the missing import to tools/browser.ts", async () => {
  assertStringIncludes(await scriptFor("web/playground/playground.ts"), "Figure 8 of the paper");
});

Deno.test("the browser's Buffer has every function that the library calls", () => {
  const sources = ["raft", "kv"].flatMap((folder) =>
    readdirSync(join(rootPath, folder), { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map(({ parentPath, name }) => readFileSync(join(parentPath, name), "utf8"))
  );
  const used = sources.join("\n").match(/(?<=\bBuffer\.)\w+/g);
  assertEquals(new Set(Object.keys(StandIn)), new Set(used));
});

Deno.test("the browser's Buffer measures, compares and joins as Node's does", () => {
  const texts = ["", "a", "ab", "b", "5 €", "\u{1f600}"];
  for (const text of texts) assertEquals(StandIn.byteLength(text), Buffer.byteLength(text));
  const arrays = texts.map((text) => Buffer.from(text));
  assertEquals([...StandIn.concat(arrays)], [...Buffer.concat(arrays)]);
  for (const left of arrays) {
    for (const right of arrays) assertEquals(StandIn.compare(left, right), Buffer.compare(left, right));
  }
});
