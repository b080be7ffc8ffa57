/** A covering sample of the matrix of ordinary work. `deno task test:ordinary CELL --verbose` examines a failure. */
import { assertEquals } from "@std/assert";
import { fileURLToPath } from "node:url";
import { CapacityMatrix, capacitySample } from "./capacity/cells.ts";
import { measure, nameOf } from "./cells.ts";
import { loadLibrary } from "./cluster.ts";
import { Matrix } from "./matrix.ts";
import { sample } from "./sample.ts";

const library = await loadLibrary(fileURLToPath(new URL("../..", import.meta.url)));
const matrix = new Matrix((cell, seed) => measure(library, cell, seed, 0));

for (const cell of sample) {
  Deno.test(`ordinary: ${nameOf(cell)}`, async () => assertEquals(await matrix.violations(cell), []));
}

const capacity = new CapacityMatrix(library, 0);
for (const name of capacitySample) {
  Deno.test(`ordinary: ${name}`, async () => assertEquals(await capacity.violations(name), []));
}
