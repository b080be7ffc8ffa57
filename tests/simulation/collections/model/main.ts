/**
 * `deno run -A tests/simulation/collections/model/main.ts FIRST_SEED [SEEDS]` runs the model test of collections, up to
 * the first seed that fails.
 *
 * @module
 */
import { Counters } from "../../reports/counters.ts";
import { collectionSituations } from "../situations.ts";
import { runModel } from "./model.ts";

const [firstSeed = 1, seeds = 1] = Deno.args.map(Number);
const counters = new Counters();
for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
  const { violation, counts } = await runModel(seed);
  if (violation !== null) {
    console.log(`Seed ${seed} violates ${violation.check}: ${violation.message}`);
    Deno.exit(1);
  }
  counters.addAll(counts);
}
console.log(`${seeds} seeds have passed`);
for (const name of collectionSituations) console.log(`${String(counters.of(name)).padStart(8)}  ${name}`);
