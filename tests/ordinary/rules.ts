/**
 * The rules that a cell must meet, as pure functions of its metrics.
 *
 * @module
 */
import type { Metrics } from "./cells.ts";

/** One comparison of a metric with its limit. */
export interface Check {
  /** The rule and the metric, such as "release p99 put". */
  readonly name: string;
  readonly value: number;
  readonly limit: number;
}

const tolerance = 1.25;
/** Smaller differences in latency are ignored. */
const negligibleMs = 20;
/** Under overload, so are smaller differences in percent of the capacity. */
const negligiblePercent = 2;

function limitOf(metric: string, reference: number, spread = 0): number {
  if (metric === "unused" || metric === "unknown") return reference + Math.max(negligiblePercent, spread);
  if (/^p\d\d /.test(metric)) return Math.max(tolerance * reference, reference + negligibleMs);
  return metric === "bytes" ? tolerance * reference : reference;
}

/** Compares the metrics that both sides have. `spreads` says how much the metrics of an overload vary by chance. */
export function compare(rule: string, metrics: Metrics, reference: Metrics, spreads: Metrics = {}): Check[] {
  return Object.entries(metrics).filter(([metric]) => metric in reference)
    .map(([metric, value]) => ({
      name: `${rule} ${metric}`,
      value,
      limit: limitOf(metric, reference[metric]!, spreads[metric]),
    }));
}

function combine(all: readonly Metrics[], pick: (ascending: number[]) => number): Metrics {
  const valuesOf = (metric: string) => all.flatMap((one) => one[metric] ?? []).sort((a, b) => a - b);
  return Object.fromEntries(all.flatMap(Object.keys).map((metric) => [metric, pick(valuesOf(metric))]));
}

/** The median of each metric; of two values, the larger. */
export function medianOf(seeds: readonly Metrics[]): Metrics {
  return combine(seeds, (values) => values[Math.floor(values.length / 2)]!);
}

/** The best value of each metric among the releases that fail the fewest calls. Failing calls saves bytes and time. */
export function bestOf(releases: readonly Metrics[]): Metrics {
  const fewest = Math.min(...releases.map(({ failed = 0 }) => failed));
  return combine(releases.filter(({ failed = 0 }) => failed === fewest), (values) => values[0]!);
}

/** Returns the checks that fail in the median of three seeds. The third seed runs only if the first two disagree. */
export async function violationsOf(checksOf: (seed: number) => Promise<Check[]>): Promise<Check[]> {
  const failing: Check[] = [];
  const byName = () => [...Map.groupBy(failing, ({ name }) => name).values()];
  for (const seed of [1, 2, 3]) {
    if (seed === 3 && byName().every(({ length }) => length === 2)) break;
    failing.push(...(await checksOf(seed)).filter(({ value, limit }) => value > limit));
  }
  return byName().filter(({ length }) => length >= 2).map((checks) => checks.sort((a, b) => a.value - b.value)[0]!);
}
