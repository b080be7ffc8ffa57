/**
 * The cells near and above capacity. Each must do as well as in the last release. Earlier releases set no limit: 0.2.0
 * has no flow control, and 0.3.0 gains under overload by failing healthy calls.
 *
 * In the six cells that are `near` capacity, no call may fail, and the median latency has the tolerance of the main
 * matrix. The others offer `2x` or `4x` the capacity of a link, a disk or a processor. Completed calls and `unknown`
 * outcomes may be worse by 2 % of the capacity, and by more with a slow processor. CI omits `4x`.
 *
 * @module
 */
import type { Metrics } from "../cells.ts";
import type { Library } from "../cluster.ts";
import { readRecorded, releases, writeRecorded } from "../recorded.ts";
import { compare, medianOf, violationsOf } from "../rules.ts";
import { measureNearCapacity, measureOverload, type Trial } from "./measure.ts";
import { atCapacity, nearCapacity } from "./scenarios.ts";

const cells = new Map<string, (trial: Trial) => Promise<Metrics>>();
for (const [name, scenario] of Object.entries(nearCapacity)) {
  cells.set(`capacity/near/${name}`, (trial) => measureNearCapacity(trial, scenario));
}
for (const [name, scenario] of Object.entries(atCapacity)) {
  for (const factor of [2, 4]) {
    cells.set(`capacity/${factor}x/${name}`, (trial) => measureOverload(trial, scenario, factor));
  }
}

/** The names of all cells, and of those that CI runs. */
export const capacityCells: readonly string[] = [...cells.keys()];
export const capacitySample: readonly string[] = capacityCells.filter((name) => !name.includes("/4x/"));

/**
 * With a slow processor, the outcome depends on the schedule. Over five values of `--shift`, 0.8.0's own `unknown` at
 * `2x` ranges from 17 to 34, so that spread is the tolerance, in percent of the capacity.
 */
const slowProcessorSlack = 17;

const fileOf = (release: string) => `${release}_capacity`;

/** Runs these cells on one checkout. */
export class CapacityMatrix {
  readonly #library: Library;
  readonly #shift: number;
  readonly #measurements = new Map<string, Metrics>();

  constructor(library: Library, shift: number) {
    this.#library = library;
    this.#shift = shift;
  }

  /** Describes each violation of a rule. */
  async violations(cell: string): Promise<string[]> {
    const slack = cell.endsWith("x/slow-processor") ? slowProcessorSlack : undefined;
    const violations = await violationsOf(async (seed) => {
      const metrics = await this.#run(cell, seed);
      return [...compare("release", metrics, this.best(cell), slack), ...compare("healthy", metrics, { failed: 0 })];
    });
    return violations.map(({ name, value, limit }) => `${name} ${value} > ${Math.floor(limit)}`);
  }

  /** Returns the median of three seeds. */
  async median(cell: string): Promise<Metrics> {
    return medianOf([await this.#run(cell, 1), await this.#run(cell, 2), await this.#run(cell, 3)]);
  }

  /** Returns the metrics of the last release. */
  best(cell: string): Metrics {
    const release = releases.at(-1)!;
    const metrics = readRecorded(fileOf(release)).get(cell);
    if (metrics === undefined) throw new Error(`${cell} has no metrics of ${release}: run with --record`);
    return metrics;
  }

  /** Stores a cell's metrics as those of `release`. */
  async record(cell: string, release: string): Promise<void> {
    const recorded = readRecorded(fileOf(release)).set(cell, await this.median(cell));
    writeRecorded(fileOf(release), [...recorded].filter(([name]) => cells.has(name)));
  }

  async #run(cell: string, seed: number): Promise<Metrics> {
    const key = `${cell} ${seed}`;
    const trial = { library: this.#library, seed, shift: this.#shift };
    if (!this.#measurements.has(key)) this.#measurements.set(key, await cells.get(cell)!(trial));
    return this.#measurements.get(key)!;
  }
}
