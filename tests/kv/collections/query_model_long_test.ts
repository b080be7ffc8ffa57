/** More seeds of `query_model.ts`. */
import { seeds } from "../../support/seeds.ts";
import { runQueries } from "./query_model.ts";

Deno.test("collections: random queries of many seeds equal filtering and sorting all records", async () => {
  for (const seed of seeds(10)) await runQueries(100 + seed, 80, { isTiny: seed % 2 === 0, isSharded: seed % 3 === 0 });
});
