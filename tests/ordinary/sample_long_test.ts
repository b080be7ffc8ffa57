/** A covering sample of the matrix of ordinary work. `deno task test:ordinary CELL --verbose` examines a failure. */
import { assert, assertEquals } from "@std/assert";
import { fileURLToPath } from "node:url";
import { readBaseline } from "./baseline.ts";
import { CapacityMatrix, capacitySample } from "./capacity/cells.ts";
import { measure, nameOf } from "./cells.ts";
import { loadLibrary } from "./cluster.ts";
import { exceptions } from "./exceptions.ts";
import { Matrix } from "./matrix.ts";
import { sample } from "./sample.ts";

const library = await loadLibrary(fileURLToPath(new URL("../..", import.meta.url)));
const baseline = readBaseline();
const matrix = new Matrix((cell, seed) => measure(library, cell, seed, 0), baseline);

for (const cell of sample) {
  Deno.test(`ordinary: ${nameOf(cell)}`, async () => assertEquals(await matrix.violations(cell), []));
}

for (const exception of exceptions) {
  Deno.test(`ordinary: a cell needs the exception ${exception.cells} ${exception.checks}`, async () => {
    assert(await matrix.needs(exception), "All its cells pass without it: remove it from tests/ordinary/exceptions.ts");
  });
}

const capacity = new CapacityMatrix(library, 0, baseline);
for (const name of capacitySample) {
  Deno.test(`ordinary: ${name}`, async () => assertEquals(await capacity.violations(name), []));
}
