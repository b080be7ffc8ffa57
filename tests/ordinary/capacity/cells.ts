/**
 * The cells near and above capacity. Each is compared with its baseline.
 *
 * In the six cells that are `near` capacity, no call may fail, and the median latency has the tolerance of the main
 * matrix. The others offer `2x` or `4x` the capacity of a link, a disk or a processor. Completed calls and `unknown`
 * outcomes may differ by 2 % of the capacity, or by their spread if that is more. The sample omits `4x`.
 *
 * @module
 */
import { acceptedFor, type Baseline } from "../baseline.ts";
import type { Metrics } from "../cells.ts";
import type { Library } from "../cluster.ts";
import { compare, compareWithBaseline, medianOf, violationsOf } from "../rules.ts";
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

/** Runs these cells on one checkout. */
export class CapacityMatrix {
  readonly #library: Library;
  readonly #shift: number;
  readonly #baseline: Baseline;
  readonly #measurements = new Map<string, Metrics>();

  constructor(library: Library, shift: number, baseline: Baseline) {
    this.#library = library;
    this.#shift = shift;
    this.#baseline = baseline;
  }

  /** Describes each violation of a rule. */
  async violations(cell: string): Promise<string[]> {
    const accepted = acceptedFor(this.#baseline, cell);
    const violations = await violationsOf(async (seed) => {
      const metrics = await this.#run(cell, seed);
      return [...compareWithBaseline(metrics, accepted, spreads[cell]), ...compare("healthy", metrics, { failed: 0 })];
    });
    return violations.map(({ name, value, limit }) => `${name} ${value} > ${Math.floor(limit)}`);
  }

  /** Returns the median of three seeds. */
  async median(cell: string): Promise<Metrics> {
    return medianOf([await this.#run(cell, 1), await this.#run(cell, 2), await this.#run(cell, 3)]);
  }

  async #run(cell: string, seed: number): Promise<Metrics> {
    const key = `${cell} ${seed}`;
    const trial = { library: this.#library, seed, shift: this.#shift };
    if (!this.#measurements.has(key)) this.#measurements.set(key, await cells.get(cell)!(trial));
    return this.#measurements.get(key)!;
  }
}
