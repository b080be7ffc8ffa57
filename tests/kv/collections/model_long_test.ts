/** The model test passes more seeds. */
import { seeds } from "../../support/seeds.ts";
import { runModel } from "./model.ts";

Deno.test("collections: many runs of the model pass", async () => {
  for (const seed of seeds(60)) await runModel(seed, 80);
});
