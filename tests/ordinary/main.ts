/**
 * Runs the matrix of ordinary work. `docs/testing.md` describes it.
 *
 * @module
 */
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { capacityCells, CapacityMatrix, capacitySample } from "./capacity/cells.ts";
import { type Cell, cells, measure, type Metrics, nameOf } from "./cells.ts";
import { loadLibrary } from "./cluster.ts";
import { existsIn, Matrix } from "./matrix.ts";
import { readRecorded, writeRecorded } from "./recorded.ts";
import { sample } from "./sample.ts";

const usage = `deno task test:ordinary [PATTERN]… [flags]

Runs the cells whose name, WORKLOAD/CONDITION/CLIENT/TIMEOUT, matches one of the regular expressions; by default all.
The cells near and above capacity are named capacity/LOAD/SCENARIO.

  --sample        only the cells that CI runs
  --list          print the names instead
  --verbose       also print each cell's metrics, and those of the best release
  --checkout DIR  test another checkout
  --record        record the metrics of the release in --checkout
  --shift N       use another random schedule, to see whether a result is luck`;

function exitWithUsage(problem: string): never {
  console.error(`${problem}\n\n${usage}`);
  Deno.exit(2);
}

function readArguments() {
  const [flag, text] = [{ type: "boolean" }, { type: "string" }] as const;
  const options = { sample: flag, list: flag, verbose: flag, record: flag, help: flag, checkout: text, shift: text };
  try {
    const { values, positionals } = parseArgs({ args: Deno.args, options, allowPositionals: true });
    return { ...values, shift: Number(values.shift ?? 0), pattern: new RegExp(positionals.join("|")) };
  } catch (error) {
    exitWithUsage(String(error));
  }
}

async function record(matrix: Matrix, chosen: readonly Cell[], release: string): Promise<void> {
  const recorded = readRecorded(release);
  for (const cell of chosen) recorded.set(nameOf(cell), await matrix.median(cell));
  const names = new Set(cells.map(nameOf));
  writeRecorded(release, [...recorded].filter(([name]) => names.has(name)));
}

interface Checker<C> {
  violations(cell: C): Promise<string[]>;
  median(cell: C): Promise<Metrics>;
  best(cell: C): Metrics;
}

/** Checks a cell, and prints its violations. */
async function passes<C>(matrix: Checker<C>, cell: C, name: string): Promise<boolean> {
  try {
    const violations = await matrix.violations(cell);
    if (given.verbose) console.log(name, { median: await matrix.median(cell), best: matrix.best(cell) });
    if (violations.length === 0) return true;
    console.log(`FAILED ${name}: ${violations.join("; ")}`);
  } catch (error) {
    console.log(`FAILED ${name}:`, error);
  }
  return false;
}

const given = readArguments();
if (given.record && given.checkout === undefined) exitWithUsage("--record needs the --checkout of a release");
if (!Number.isInteger(given.shift)) exitWithUsage("--shift needs a whole number");
const checkout = resolve(given.checkout ?? ".");
const { version } = JSON.parse(await Deno.readTextFile(join(checkout, "deno.json")));
const chosen = (given.sample ? sample : cells).filter((cell) =>
  given.pattern.test(nameOf(cell)) && existsIn(version, cell)
);
const chosenCapacity = (given.sample ? capacitySample : capacityCells).filter((name) => given.pattern.test(name));
const names = [...chosen.map(nameOf), ...chosenCapacity];
if (names.length === 0) exitWithUsage(`No cell matches ${given.pattern}`);

if (given.help) console.log(usage);
else if (given.list) console.log(names.join("\n"));
else {
  const library = await loadLibrary(checkout);
  const matrix = new Matrix((cell, seed) => measure(library, cell, seed, given.shift));
  const capacity = new CapacityMatrix(library, given.shift);
  if (given.record) {
    await record(matrix, chosen, version);
    for (const name of chosenCapacity) await capacity.record(name, version);
    console.log(`Recorded ${names.length} cells of ${version}`);
  } else {
    let passed = 0;
    for (const cell of chosen) if (await passes(matrix, cell, nameOf(cell))) passed++;
    for (const name of chosenCapacity) if (await passes(capacity, name, name)) passed++;
    console.log(`${passed} of ${names.length} cells passed`);
    if (passed < names.length) Deno.exitCode = 1;
  }
}
