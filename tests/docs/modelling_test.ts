/**
 * The page on modelling data shows `examples/bookmarks.ts`, which `deno task check:types` checks. Its block for Zod runs
 * in `tests/ecosystem/schemas_long_test.ts`.
 */
import { assert, assertEquals } from "@std/assert";
import { slow } from "../support/slow.ts";
import { bookmarksPages } from "./guide_blocks.ts";

const root = new URL("../../", import.meta.url);
const read = (path: string): string => Deno.readTextFileSync(new URL(path, root)).replaceAll("\r\n", "\n");
const program = read("examples/bookmarks.ts");

Deno.test("docs/modelling.md: its blocks, with those that continue it, are exactly the example", () => {
  const blocks = [...bookmarksPages().map(read).join("").matchAll(/^```\w+\n([^]*?)^```/gm)].map(([, code]) => code);
  assertEquals(blocks.join("\n"), program.slice(program.indexOf("import ")));
});

slow.test("examples/bookmarks.ts prints what its comments say, and no warning", async () => {
  const expected = [...program.matchAll(/console\.log\(.*; \/\/ (.*\n)/g)].map(([, line]) => line);
  const args = ["run", "--quiet", "-A", "examples/bookmarks.ts"];
  const output = await new Deno.Command(Deno.execPath(), { args, cwd: root, env: { NO_COLOR: "1" } }).output();
  const decoder = new TextDecoder();
  assertEquals(decoder.decode(output.stderr), "");
  assertEquals(decoder.decode(output.stdout), expected.join(""));
  assert(output.success);
});
