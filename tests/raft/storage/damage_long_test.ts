/**
 * A small version of `deno task sim:disk-damage` (bit flips, truncations and damaged sectors in a directory of a few
 * kilobytes), plus cases that the task does not cover.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { buildShape, classify, type Shape, smallSize, withUnacknowledged } from "./damage.ts";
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
