/**
 * Runs the matrix of ordinary work. `docs/testing.md` describes it, and `../coverage.md` its rules.
 *
 * @module
 */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { readBaseline, writeBaseline } from "./baseline.ts";
import { capacityCells, CapacityMatrix, capacitySample } from "./capacity/cells.ts";
import { cells, measure, type Metrics, nameOf } from "./cells.ts";
import { loadLibrary } from "./cluster.ts";
import { cellsWith, exceptions } from "./exceptions.ts";
import { Matrix } from "./matrix.ts";
import { concernsBaseline } from "./rules.ts";
import { sample } from "./sample.ts";

const usage = `deno task test:ordinary [PATTERN]… [flags]

Runs the cells whose name, WORKLOAD/CONDITION/CLIENT/TIMEOUT, matches one of the regular expressions; by default all.
The cells near and above capacity are named capacity/LOAD/SCENARIO.

  --sample        only the cells that test:weekly runs
  --list          print the names instead
  --verbose       also print each cell's metrics, and its baseline
  --checkout DIR  test another checkout
  --accept        change the baseline of the cells that are new or differ from it; the commit must say why
  --shift N       use another random schedule, to see whether a result is luck`;

function exitWithUsage(problem: string): never {
  console.error(`${problem}\n\n${usage}`);
  Deno.exit(2);
}

function readArguments() {
  const [flag, text] = [{ type: "boolean" }, { type: "string" }] as const;
  const options = { sample: flag, list: flag, verbose: flag, accept: flag, help: flag, checkout: text, shift: text };
  try {
    const { values, positionals } = parseArgs({ args: Deno.args, options, allowPositionals: true });
    return { ...values, shift: Number(values.shift ?? 0), pattern: new RegExp(positionals.join("|")) };
  } catch (error) {
    exitWithUsage(String(error));
  }
}

interface Checker<C> {
  violations(cell: C): Promise<string[]>;
  median(cell: C): Promise<Metrics>;
}

/** Makes a cell's median its baseline. A cell within the tolerances keeps its own, so that small losses add up. */
async function accept<C>(matrix: Checker<C>, cell: C, name: string): Promise<void> {
  const reasons = baseline.has(name) ? (await matrix.violations(cell)).filter(concernsBaseline) : ["new"];
  if (reasons.length === 0) return;
  baseline.set(name, await matrix.median(cell));
  console.log(`Accepted ${name}: ${reasons.join("; ")}`);
}

/** Checks a cell, and prints its violations. */
async function passes<C>(matrix: Checker<C>, cell: C, name: string): Promise<boolean> {
  try {
    if (given.accept) await accept(matrix, cell, name);
    const violations = await matrix.violations(cell);
    if (given.verbose) console.log(name, { median: await matrix.median(cell), baseline: baseline.get(name) });
    if (violations.length === 0) return true;
    console.log(`FAILED ${name}: ${violations.join("; ")}`);
  } catch (error) {
    console.log(`FAILED ${name}:`, error);
  }
  return false;
}

/** Prints and counts the exceptions that no cell needs, among those whose cells have all passed. */
async function countObsolete(matrix: Matrix, passed: ReadonlySet<string>): Promise<number> {
  let count = 0;
  for (const exception of exceptions) {
    const isDecided = cellsWith(exception).every((cell) => passed.has(nameOf(cell)));
    if (!isDecided || await matrix.needs(exception)) continue;
    console.log(`FAILED: no cell needs the exception ${exception.cells} ${exception.checks}; remove it`);
    count++;
  }
  return count;
}

const given = readArguments();
if (!Number.isInteger(given.shift)) exitWithUsage("--shift needs a whole number");
const isUsualRun = given.checkout === undefined && given.shift === 0;
if (given.accept && !isUsualRun) {
  exitWithUsage("--accept needs this checkout and the usual schedule: omit --checkout and --shift");
}
const chosen = (given.sample ? sample : cells).filter((cell) => given.pattern.test(nameOf(cell)));
const chosenCapacity = (given.sample ? capacitySample : capacityCells).filter((name) => given.pattern.test(name));
const names = [...chosen.map(nameOf), ...chosenCapacity];
if (names.length === 0) exitWithUsage(`No cell matches ${given.pattern}`);
const baseline = readBaseline();

if (given.help) console.log(usage);
else if (given.list) console.log(names.join("\n"));
else {
  const library = await loadLibrary(resolve(given.checkout ?? "."));
  const matrix = new Matrix((cell, seed) => measure(library, cell, seed, given.shift), baseline);
  const capacity = new CapacityMatrix(library, given.shift, baseline);
  const passed = new Set<string>();
  for (const cell of chosen) if (await passes(matrix, cell, nameOf(cell))) passed.add(nameOf(cell));
  for (const name of chosenCapacity) if (await passes(capacity, name, name)) passed.add(name);
  if (given.accept) {
    const existing = new Set([...cells.map(nameOf), ...capacityCells]);
    writeBaseline([...baseline].filter(([name]) => existing.has(name)));
  }
  console.log(`${passed.size} of ${names.length} cells passed`);
  // The exceptions describe this checkout on the usual schedule.
  const obsolete = isUsualRun ? await countObsolete(matrix, passed) : 0;
  if (passed.size < names.length || obsolete > 0) Deno.exitCode = 1;
}
