import { assertEquals, assertStringIncludes } from "@std/assert";
import { runDemo } from "../../../shell/cli/demo.ts";
import { Narrator } from "../../../shell/demo/story.ts";
import { RecordedOutput } from "../fakes.ts";

Deno.test("every claim of the demo holds, and its nodes print no warning", async () => {
  const output = new RecordedOutput();
  const { warn } = console;
  const warnings: unknown[] = [];
  console.warn = (line) => warnings.push(line);
  const exitCode = await runDemo(output).finally(() => console.warn = warn);
  assertEquals(warnings, []);
  const story = output.results.join("\n");
  assertEquals(exitCode, 0, story);
  for (
    const chapter of ["elect", "put, append, get", "keys", "leader fails", "concurrent", "splits", "equal replicas"]
  ) {
    assertStringIncludes(story, chapter);
  }
});

Deno.test("a false claim is counted and highlighted", () => {
  const output = new RecordedOutput();
  const narrator = new Narrator(output);
  narrator.claim(true, "water is wet");
  narrator.claim(false, "the moon is made of cheese");
  assertEquals([narrator.claims, narrator.failed], [2, 1]);
  assertEquals(output.results, ["   ✓ water is wet", "   ✗ FALSE: the moon is made of cheese"]);
});

Deno.test("on a terminal, sentences wrap between words", () => {
  const output = new RecordedOutput(true);
  new Narrator(output).say(`${"word ".repeat(15)}last`);
  assertEquals(output.results, [`  ${" word".repeat(15)}`, "   last"]);
});
