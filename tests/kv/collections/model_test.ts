/** The seeded model test; see `model.ts`. */
import { assertEquals } from "@std/assert";
import { slow } from "../../support/slow.ts";
import { runModel } from "./model.ts";

Deno.test("collections: a short run of the model passes", () => runModel(1, 8));

slow.test("collections: the runs of the model pass, and reach each situation", async () => {
  const seen = new Set<string>();
  for (let seed = 2; seed <= 5; seed++) await runModel(seed, 50, seen);
  const writes = ["insert", "put", "update"].flatMap((kind) => [kind, `${kind} in a transaction`]);
  const situations = [...writes, "putJson"].flatMap((kind) => [`${kind}: ok`, `${kind}: taken`]);
  situations.push("transact: planned", "insertMany", "migrate", "prune", "drop", "expiry");
  assertEquals(situations.filter((name) => !seen.has(name)), [], "These never happened");
});
