/**
 * Applies the rules to the cells of one checkout:
 *
 * - `baseline`: it does as well as its accepted metrics.
 * - `outdated`: it does not do much better, because that gain could be lost unnoticed.
 * - `healthy`: no call fails, unless its timeout is 1 s and there is a disturbance.
 * - `recovery`: ten seconds after a disturbance, no call fails, and latency is as before.
 * - `twin`: a ShardClerk does as well as a Clerk.
 *
 * @module
 */
import { acceptedFor, type Baseline } from "./baseline.ts";
import { type Cell, type Measurement, type Metrics, nameOf } from "./cells.ts";
import { conditions } from "./conditions.ts";
import { cellsWith, type Exception, exceptions } from "./exceptions.ts";
import { type Check, compare, compareWithBaseline, fails, medianOf, violationsOf } from "./rules.ts";

export class Matrix {
  readonly #measure: (cell: Cell, seed: number) => Promise<Measurement>;
  readonly #measurements = new Map<string, Measurement>();
  readonly #baseline: Baseline;

  constructor(measure: (cell: Cell, seed: number) => Promise<Measurement>, baseline: Baseline) {
    this.#baseline = baseline;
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

  /** Returns the median of three seeds. Omits the third if the others agree within 2 % (or 1 ms), and in failures. */
  async median(cell: Cell): Promise<Metrics> {
    const seeds = [(await this.#run(cell, 1)).whole, (await this.#run(cell, 2)).whole];
    const larger = medianOf(seeds);
    const agree = !seeds.flatMap((seed) => compare("agreement", larger, seed, { factor: 1.02, ms: 1 })).some(fails);
    return agree ? larger : medianOf([...seeds, (await this.#run(cell, 3)).whole]);
  }

  async #checks(cell: Cell, seed: number, granted: readonly Exception[]): Promise<Check[]> {
    const { disturb, settlesLike } = conditions[cell.condition]!;
    const { whole, before, after } = await this.#run(cell, seed);
    const neighbour = async (change: Partial<Cell>) => (await this.#run({ ...cell, ...change }, seed)).whole;
    const absolute = compareWithBaseline(whole, acceptedFor(this.#baseline, nameOf(cell)));
    if (!disturb || cell.timeout === "default") absolute.push(...compare("healthy", whole, { failed: 0 }));

    const relative: Check[] = [];
    if (disturb) {
      const settled = settlesLike ? await neighbour({ condition: settlesLike }) : before;
      relative.push(...compare("recovery", after, { ...settled, failed: 0 }));
    }
    if (cell.client === "ShardClerk") relative.push(...compare("twin", whole, await neighbour({ client: "Clerk" })));
    const excepted = relative.map((check) => {
      const exception = granted.find(({ cells, checks }) => cells.test(nameOf(cell)) && checks.test(check.name));
      return { ...check, limit: check.limit * (exception?.factor ?? 1) };
    });
    return [...absolute, ...excepted];
  }

  async #run(cell: Cell, seed: number): Promise<Measurement> {
    const key = `${nameOf(cell)} ${seed}`;
    if (!this.#measurements.has(key)) this.#measurements.set(key, await this.#measure(cell, seed));
    return this.#measurements.get(key)!;
  }
}
