/** The manual stays short enough to read. */
import { assert } from "@std/assert";
import { globSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("../../", import.meta.url));
const maxWords = 49_000;

Deno.test("the README and the manual stay within their number of words, as wc counts them", () => {
  const pages = globSync(["README.md", "docs/*.md"], { cwd: root }).map((path) => readFileSync(root + path, "utf8"));
  const words = pages.join("\n").match(/\S+/g)?.length ?? 0;
  assert(words > 0, "found no page");
  assert(words <= maxWords, `${words} words exceed ${maxWords}: delete a repetition, or move a detail to the code`);
});
