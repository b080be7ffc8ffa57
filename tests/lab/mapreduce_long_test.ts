/** Runs each scenario of the MapReduce suite of MIT 6.5840 once. `deno task test:lab` also checks their time limits. */
import { mapReduceCases } from "./scenarios/mapreduce.ts";

for (const { name, run } of mapReduceCases) Deno.test(`lab: mapreduce ${name}`, async () => void await run());
