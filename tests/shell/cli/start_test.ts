/** Tests what `start` and `shards start` print before their nodes run. */
import { assertEquals, assertMatch } from "@std/assert";
import { runProgram } from "../../../shell/program.ts";
import { RecordedOutput } from "../fakes.ts";

for (const words of [["start"], ["shards", "start"]]) {
  Deno.test(`${words.join(" ")} says what it waits for before it starts a node`, async () => {
    await using cleanup = new AsyncDisposableStack();
    // A file cannot become the data directory, so the first step of the start fails.
    const file = await Deno.makeTempFile({ prefix: "balsa-start-" });
    cleanup.defer(() => Deno.remove(file));
    const output = new RecordedOutput();
    assertEquals([await runProgram([...words, "--data", file], output), output.results], [1, []]);
    assertMatch(output.notes.join("\n"), /^Starting \w+ (nodes|servers); waiting for .*\n.*Cannot create the data/);
  });
}
