/** The blocks of the page on queries are one program. */
import { assert, assertEquals } from "@std/assert";
import { slow } from "../support/slow.ts";
import { blocksOf } from "./guide_blocks.ts";

const root = new URL("../../", import.meta.url);
const page = Deno.readTextFileSync(new URL("docs/queries.md", root)).replaceAll("\r\n", "\n");
const blocks = blocksOf(page).map(({ text }) => text);

Deno.test("docs/queries.md: its search takes at most ten lines", () => {
  assert(blocks.find((text) => text.includes("function search")).trim().split("\n").length <= 10);
});

slow.test("docs/queries.md: its program prints what its comments say, and no warning", async () => {
  const program = blocks.join("\n");
  const expected = [...program.matchAll(/console\.log\(.*; \/\/ (.*\n)/g)].map(([, line]) => line);
  const args = ["eval", "--quiet", "--ext=ts", program];
  const output = await new Deno.Command(Deno.execPath(), { args, cwd: root, env: { NO_COLOR: "1" } }).output();
  const decoder = new TextDecoder();
  assertEquals(decoder.decode(output.stderr), "");
  assertEquals(decoder.decode(output.stdout), expected.join(""));
  assert(output.success);
});
