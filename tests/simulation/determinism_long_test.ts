/** A run depends on its seed and on nothing else, so that a failure can be replayed. */
import { assert, assertEquals } from "@std/assert";
import { runSeed } from "./run_seed.ts";
import { configFlags } from "../support/deno_config.ts";
import { scaled } from "../support/scaled.ts";

Deno.test("the same seed gives the same run, with and without a readable trace", async () => {
  for (const seed of [3, 17].slice(0, scaled(2))) {
    const first = await runSeed(seed, { chaosMs: 20_000 });
    const second = await runSeed(seed, { chaosMs: 20_000, record: true });
    assertEquals(second.traceHash, first.traceHash);
    assertEquals(second.counts, first.counts);
    assertEquals(first.trace, []);
    assert(second.trace.some((line) => /n\d+#\w+#\d+ leader in term \d+/.test(line)), "the trace shows elections");
  }
});

Deno.test("neighbouring seeds give different runs", async () => {
  const hashes = new Set<string>();
  for (const seed of [1, 2, 3]) hashes.add((await runSeed(seed, { chaosMs: 5_000, skipScenarios: true })).traceHash);
  assertEquals(hashes.size, 3);
});

Deno.test("a seed produces the same run regardless of the heap limit", async () => {
  const run = ["run", "--quiet", "-A", ...await configFlags()];
  const flags = ["--seed", "1", "--chaos", "5000", "--workers", "0", "--trace"];
  const traces = await Promise.all([1024, 8192].map(async (mebibytes) => {
    const { success, stdout } = await new Deno.Command(Deno.execPath(), {
      args: [...run, `--v8-flags=--max-old-space-size=${mebibytes}`, "tests/simulation/main.ts", ...flags],
      cwd: new URL("../..", import.meta.url),
    }).output();
    assert(success);
    return new TextDecoder().decode(stdout);
  }));
  assertEquals(traces[0], traces[1]);
});
