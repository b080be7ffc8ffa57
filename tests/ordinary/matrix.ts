/**
 * Applies the rules to the cells of one checkout:
 *
 * - `release`: it does as well as the best release.
 * - `healthy`: no call fails, unless its timeout is 1 s and there is a disturbance.
 * - `recovery`: ten seconds after a disturbance, no call fails, and latency is as before.
 * - `twin`: a ShardClerk does as well as a Clerk.
 *
 * @module
 */
import { type Cell, type Measurement, type Metrics, nameOf } from "./cells.ts";
import { conditions } from "./conditions.ts";
import { cellsWith, type Exception, exceptions } from "./exceptions.ts";
import { readRecorded, releases } from "./recorded.ts";
import { bestOf, type Check, compare, medianOf, violationsOf } from "./rules.ts";
import { workloads } from "./workloads.ts";

/** Whether a release has the calls that a cell makes. */
export function existsIn(release: string, { workload, client }: Cell): boolean {
  return !workloads[workload]!.absentFrom?.[release]?.includes(client);
}

export class Matrix {
  readonly #measure: (cell: Cell, seed: number) => Promise<Measurement>;
  readonly #measurements = new Map<string, Measurement>();
  readonly #recorded: ReadonlyMap<string, ReadonlyMap<string, Metrics>>;

  /** `baselines` are the releases to compare with. */
  constructor(measure: (cell: Cell, seed: number) => Promise<Measurement>, baselines: readonly string[] = releases) {
    this.#recorded = new Map(baselines.map((release) => [release, readRecorded(release)]));
    this.#measure = measure;
  }

  /** Describes each violation of a rule. */
  async violations(cell: Cell): Promise<string[]> {
    const violations = await violationsOf((seed) => this.#checks(cell, seed, exceptions));
    const found = violations.map(({ name, value, limit }) => `${name} ${value} > ${Math.floor(limit)}`);
    return found.length === 0 ? [] : [...found, ...(await this.#run(cell, 1)).failures];
  }

  /** Whether a check would fail without an exception. Runs its cells until one shows that. */
  async needs(exception: Exception): Promise<boolean> {
    const others = exceptions.filter((other) => other !== exception);
    for (const cell of cellsWith(exception)) {
      const violations = await violationsOf((seed) => this.#checks(cell, seed, others));
      if (violations.some(({ name }) => exception.checks.test(name))) return true;
    }
    return false;
  }

  /** Returns the median of three seeds. Omits the third if the others fix the median within 2 % (or 2 ms). */
  async median(cell: Cell): Promise<Metrics> {
    const [first, second] = [(await this.#run(cell, 1)).whole, (await this.#run(cell, 2)).whole];
    const agree = Object.entries(first).every(([metric, value]) =>
      Math.abs(value - second[metric]!) <= Math.max(0.02 * value, metric.startsWith("p99") ? 2 : 0)
    );
    return medianOf(agree ? [first, second] : [first, second, (await this.#run(cell, 3)).whole]);
  }

  /** Returns the metrics of the best release. */
  best(cell: Cell): Metrics {
    return bestOf(
      [...this.#recorded].filter(([release]) => existsIn(release, cell)).map(([release, recorded]) => {
        const metrics = recorded.get(nameOf(cell));
        if (metrics === undefined) throw new Error(`${nameOf(cell)} has no metrics of ${release}: run with --record`);
        return metrics;
      }),
    );
  }

  async #checks(cell: Cell, seed: number, granted: readonly Exception[]): Promise<Check[]> {
    const { disturb, settlesLike } = conditions[cell.condition]!;
    const { whole, before, after } = await this.#run(cell, seed);
    const neighbour = async (change: Partial<Cell>) => (await this.#run({ ...cell, ...change }, seed)).whole;
    const checks = compare("release", whole, this.best(cell));
    if (!disturb || cell.timeout === "default") checks.push(...compare("healthy", whole, { failed: 0 }));
    if (disturb) {
      const settled = settlesLike ? await neighbour({ condition: settlesLike }) : before;
      checks.push(...compare("recovery", after, { ...settled, failed: 0 }));
    }
    if (cell.client === "ShardClerk") checks.push(...compare("twin", whole, await neighbour({ client: "Clerk" })));
    return checks.map((check) => {
      const exception = granted.find(({ cells, checks }) => cells.test(nameOf(cell)) && checks.test(check.name));
      return { ...check, limit: check.limit * (exception?.factor ?? 1) };
    });
  }

  async #run(cell: Cell, seed: number): Promise<Measurement> {
    const key = `${nameOf(cell)} ${seed}`;
    if (!this.#measurements.has(key)) this.#measurements.set(key, await this.#measure(cell, seed));
    return this.#measurements.get(key)!;
  }
}
