import { assertEquals } from "@std/assert";
import { scaled } from "../../support/scaled.ts";
import { freshSeed } from "../../support/seeds.ts";
import { cells, runCell } from "./search.ts";

/** A scaled run takes every 19th cell. A prime shares no period with the table's columns. */
const stride = scaled(cells.length) < cells.length ? 19 : 1;

for (const cell of cells.filter((_, at) => at % stride === 0)) {
  Deno.test(`two clusters: ${cell.name}`, async () => assertEquals(await runCell(cell, freshSeed(1)), []));
}
