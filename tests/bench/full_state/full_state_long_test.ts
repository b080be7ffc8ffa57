/** The cheapest trial of `main.ts`. */
import { runTrial } from "./trial.ts";

Deno.test("an app that fills a heap of 96 MiB is refused, restarts, gains a member and frees space", async () => {
  const moduleUrl = import.meta.resolve("../../../mod.ts");
  console.log(await runTrial({ part: "map", heapMiB: 96, nodes: 1, isSlow: false, valueBytes: 1_000, moduleUrl }));
});
