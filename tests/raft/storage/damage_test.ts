/** Missing files and a sample of all other damage. `damage_long_test.ts` tries many more. */
import { assert, assertEquals } from "@std/assert";
import { buildShape, classify, smallSize, type Verdict } from "./damage.ts";
import { runDamage } from "./damage_run.ts";
import { slow } from "../../support/slow.ts";

Deno.test("a missing file is either detected or harmless", async () => {
  const shape = await buildShape(smallSize);
  const verdicts = new Map<string, Verdict["kind"]>();
  for (const name of shape.files.keys()) {
    const files = new Map(shape.files);
    files.delete(name);
    const verdict = await classify({ ...shape, files }, { what: `without ${name}`, changed: new Map() });
    // The error does not always name the missing file, because a missing segment is detected when a neighbouring
    // segment is read.
    const isRefusal = verdict.kind === "crash" && verdict.error.includes("Cannot open data directory");
    verdicts.set(name, isRefusal ? "refused" : verdict.kind);
  }
  const kinds = [...verdicts.values()];
  assert(kinds.every((kind) => kind === "whole" || kind === "refused"), JSON.stringify([...verdicts]));
  assert(kinds.filter((kind) => kind === "refused").length >= 2, "meta and the newest segment are required");
});

slow.test("a sample of each kind of damage is detected or harmless", async () => {
  for (const { name, cases, violations } of await runDamage(smallSize, { index: 0, count: 37 })) {
    assertEquals([cases > 0, violations], [true, []], name);
  }
});
