/**
 * A small version of `deno task sim:disk-damage` (bit flips, truncations and damaged sectors in a directory of a few
 * kilobytes), plus cases that the task does not cover.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { buildShape, classify, type Shape, smallSize, type Verdict, withUnacknowledged } from "./damage.ts";
import { flipsBeforeTail } from "./damage_kinds.ts";
import { runDamage } from "./damage_run.ts";

Deno.test("all damage to acknowledged data is detected, and a torn tail needs no operator", async () => {
  const shape = await buildShape(smallSize);
  const names = [...shape.files.keys()];
  assert(names.filter((name) => name.startsWith("wal-")).length >= 2, "the log has several segments");
  assert(names.filter((name) => name.endsWith(".snap")).length === 2, "two snapshots are kept");
  // Run only every third case, to keep the test short.
  const tallies = await runDamage(smallSize, { index: 1, count: 3 });
  for (const tally of tallies) {
    console.log(`${tally.name}: ${tally.cases} cases, ${tally.refused} refused, ${tally.dropped} dropped`);
    assertEquals(tally.violations, [], tally.name);
    assertEquals(tally.silent + tally.crashes, 0, tally.name);
    assertEquals(tally.whole + tally.refused + tally.dropped, tally.cases, tally.name);
  }
  const sumOf = (count: "cases" | "refused" | "dropped"): number =>
    tallies.reduce((sum, tally) => sum + tally[count], 0);
  assert(sumOf("cases") > 12_000 && sumOf("refused") > 4_000 && sumOf("dropped") > 500, JSON.stringify(tallies));
});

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

Deno.test("without a sync marker, opening still fails if data before the last batch is damaged", async () => {
  const torn = await withUnacknowledged(await buildShape(smallSize));
  const files = new Map(torn.files);
  files.delete("sync-marker");
  const shape: Shape = { ...torn, files };
  let cases = 0;
  for (const damage of flipsBeforeTail({ ...torn, files })) {
    assertEquals(await classify(shape, damage), { kind: "refused" }, damage.what);
    cases++;
  }
  assertEquals(cases, torn.start * 8);
});
