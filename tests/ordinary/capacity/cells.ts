/**
 * The cells near and above capacity. Each must do as well as in the best release since 0.5.0. Earlier releases set no
 * limit: 0.2.0 has no flow control, 0.3.0 gains under overload by failing healthy calls, and 0.4.0 collapses there.
 *
 * In the six cells that are `near` capacity, no call may fail, and the median latency has the tolerance of the main
 * matrix. The others offer `2x` or `4x` the capacity of a link, a disk or a processor. Completed calls and `unknown`
 * outcomes may be worse by 2 % of the capacity, or by their spread if that is more. The sample omits `4x`.
 *
 * @module
 */
import type { Metrics } from "../cells.ts";
import type { Library } from "../cluster.ts";
import { readRecorded, releases, releasesBefore } from "../recorded.ts";
import { bestOf, compare, medianOf, violationsOf } from "../rules.ts";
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

/** The names of all cells, and of those of the sample. */
export const capacityCells: readonly string[] = [...cells.keys()];
export const capacitySample: readonly string[] = capacityCells.filter((name) => !name.includes("/4x/"));

/**
 * The metrics that vary by more than 2 % of the capacity from one schedule to another. Each number is the range of the
 * medians with ten or more values of `--shift`, as `--verbose` prints them.
 */
const spreads: Readonly<Record<string, Metrics>> = {
  "capacity/2x/slow-processor": { unused: 22, unknown: 34 },
  "capacity/4x/slow-processor": { unused: 13, unknown: 8 },
};

/** What the order of a Clerk's calls on one key costs, in percent of the capacity. These cells pass without it. */
const costsOfOrder: Readonly<Record<string, Metrics>> = {
  "capacity/2x/narrow-client": { unused: 7, unknown: 13 },
  "capacity/4x/narrow-client": { unused: 15, unknown: 20 },
  "capacity/4x/slow-disks": { unused: 5, unknown: 4 },
  "capacity/4x/distant": { unused: 4, unknown: 4 },
};

/** Whether a release sets limits for these cells. */
export function hasCapacityCells(release: string): boolean {
  return !releasesBefore("0.5.0").includes(release);
}

/** The name of a release's recording of these cells. */
export function capacityFileOf(release: string): string {
  return `${release}_capacity`;
}

/** Runs these cells on one checkout. */
export class CapacityMatrix {
  readonly #library: Library;
  readonly #shift: number;
  readonly #baselines: readonly string[];
  readonly #measurements = new Map<string, Metrics>();

  /** `baselines` are the releases to compare with. */
  constructor(library: Library, shift: number, baselines: readonly string[] = releases) {
    this.#library = library;
    this.#shift = shift;
    this.#baselines = baselines.filter(hasCapacityCells);
  }

  /** Describes each violation of a rule. */
  async violations(cell: string): Promise<string[]> {
    const best = this.best(cell);
    const violations = await violationsOf(async (seed) => {
      const metrics = await this.#run(cell, seed);
      const margins = spreads[cell] ?? costsOfOrder[cell];
      return [...compare("release", metrics, best, margins), ...compare("healthy", metrics, { failed: 0 })];
    });
    return violations.map(({ name, value, limit }) => `${name} ${value} > ${Math.floor(limit)}`);
  }

  /** Returns the median of three seeds. */
  async median(cell: string): Promise<Metrics> {
    return medianOf([await this.#run(cell, 1), await this.#run(cell, 2), await this.#run(cell, 3)]);
  }

  /** Returns the metrics of the best release. */
  best(cell: string): Metrics {
    return bestOf(this.#baselines.map((release) => {
      const metrics = readRecorded(capacityFileOf(release)).get(cell);
      if (metrics === undefined) throw new Error(`${cell} has no metrics of ${release}: run with --record`);
      return metrics;
    }));
  }

  async #run(cell: string, seed: number): Promise<Metrics> {
    const key = `${cell} ${seed}`;
    const trial = { library: this.#library, seed, shift: this.#shift };
    if (!this.#measurements.has(key)) this.#measurements.set(key, await cells.get(cell)!(trial));
    return this.#measurements.get(key)!;
  }
}
