/**
 * Runs the matrix of ordinary work. `docs/testing.md` describes it, and `../coverage.md` its rules.
 *
 * @module
 */
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { capacityCells, capacityFileOf, CapacityMatrix, capacitySample, hasCapacityCells } from "./capacity/cells.ts";
import { cells, measure, type Metrics, nameOf } from "./cells.ts";
import { loadLibrary } from "./cluster.ts";
import { cellsWith, exceptions } from "./exceptions.ts";
import { existsIn, Matrix } from "./matrix.ts";
import { readRecorded, releases, releasesBefore, writeRecorded } from "./recorded.ts";
import { sample } from "./sample.ts";

const usage = `deno task test:ordinary [PATTERN]… [flags]

Runs the cells whose name, WORKLOAD/CONDITION/CLIENT/TIMEOUT, matches one of the regular expressions; by default all.
The cells near and above capacity are named capacity/LOAD/SCENARIO.

  --sample        only the cells that test:weekly runs
  --list          print the names instead
  --verbose       also print each cell's metrics, and those of the best release
  --checkout DIR  test another checkout
  --record        check the release in --checkout against the earlier ones, and record it even if cells fail
  --replace       let --record overwrite metrics, after a workload or a condition has changed
  --shift N       use another random schedule, to see whether a result is luck`;

function exitWithUsage(problem: string): never {
  console.error(`${problem}\n\n${usage}`);
  Deno.exit(2);
}

function readArguments() {
  const [flag, text] = [{ type: "boolean" }, { type: "string" }] as const;
  const options = {
    sample: flag,
    list: flag,
    verbose: flag,
    record: flag,
    replace: flag,
    help: flag,
    checkout: text,
    shift: text,
  };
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

/** Adds the medians of cells to a recording, and drops the cells that no longer exist. */
async function record<C>(
  matrix: Checker<C>,
  chosen: readonly C[],
  nameOfCell: (cell: C) => string,
  file: string,
): Promise<void> {
  if (chosen.length === 0) return;
  const medians = new Map<string, Metrics>();
  for (const cell of chosen) medians.set(nameOfCell(cell), await matrix.median(cell));
  // Read the file only now, because another process may have recorded other cells meanwhile.
  const recorded = new Map([...readRecorded(file), ...medians]);
  const existing = new Set([...cells.map(nameOf), ...capacityCells]);
  writeRecorded(file, [...recorded].filter(([name]) => existing.has(name)));
}

/** New code that still has the last release's version must not replace that release's metrics. */
function refuseOverwrite(release: string, names: readonly string[]): void {
  const recorded = new Map([...readRecorded(release), ...readRecorded(capacityFileOf(release))]);
  const name = names.find((name) => recorded.has(name));
  if (name === undefined) return;
  exitWithUsage(`${name} is already recorded for ${release}: set the checkout's version, or add --replace`);
}

const given = readArguments();
if (given.record && given.checkout === undefined) exitWithUsage("--record needs the --checkout of a release");
if (!Number.isInteger(given.shift)) exitWithUsage("--shift needs a whole number");
if (given.record && given.shift !== 0) exitWithUsage("--record needs the usual schedule: omit --shift");
const checkout = resolve(given.checkout ?? ".");
const { version } = JSON.parse(await Deno.readTextFile(join(checkout, "deno.json")));
const chosen = (given.sample ? sample : cells).filter((cell) =>
  given.pattern.test(nameOf(cell)) && existsIn(version, cell)
);
const chosenCapacity = (given.sample ? capacitySample : capacityCells).filter((name) =>
  given.pattern.test(name) && hasCapacityCells(version)
);
const names = [...chosen.map(nameOf), ...chosenCapacity];
if (names.length === 0) exitWithUsage(`No cell matches ${given.pattern}`);

if (given.help) console.log(usage);
else if (given.list) console.log(names.join("\n"));
else {
  if (given.record && !given.replace) refuseOverwrite(version, names);
  const library = await loadLibrary(checkout);
  const baselines = given.record ? releasesBefore(version) : releases;
  const matrix = new Matrix((cell, seed) => measure(library, cell, seed, given.shift), baselines);
  const capacity = new CapacityMatrix(library, given.shift, baselines);
  const passed = new Set<string>();
  for (const cell of chosen) if (await passes(matrix, cell, nameOf(cell))) passed.add(nameOf(cell));
  for (const name of chosenCapacity) if (await passes(capacity, name, name)) passed.add(name);
  console.log(`${passed.size} of ${names.length} cells passed`);
  // The exceptions describe the newest code on the usual schedule.
  const isNewest = !releases.slice(0, -1).includes(version);
  const obsolete = isNewest && given.shift === 0 ? await countObsolete(matrix, passed) : 0;
  if (passed.size < names.length || obsolete > 0) Deno.exitCode = 1;
  if (given.record) {
    await record(matrix, chosen, nameOf, version);
    await record(capacity, chosenCapacity, String, capacityFileOf(version));
    console.log(`Recorded ${names.length} cells of ${version}`);
  }
}
