/** The seeded model test of queries; see `query_model.ts`. */
import { assertEquals } from "@std/assert";
import { slow } from "../../support/slow.ts";
import { features, runQueries } from "./query_model.ts";

Deno.test("collections: a few random queries equal filtering and sorting all records", () => runQueries(1, 4));

slow.test("collections: random queries equal filtering and sorting all records, and use each feature", async () => {
  const seen = new Set<string>();
  await runQueries(2, 60, { isTiny: true, seen });
  await runQueries(3, 60, { seen });
  await runQueries(4, 30, { isTiny: true, isSharded: true, seen });
  assertEquals(features.filter((name) => !seen.has(name)), [], "These never had several pages");
});
