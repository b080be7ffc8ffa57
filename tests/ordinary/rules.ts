/**
 * The rules that a cell must meet, as pure functions of its metrics.
 *
 * @module
 */
import type { Metrics } from "./cells.ts";

/** One comparison of a metric with its limit. */
export interface Check {
  /** The rule and the metric, such as "baseline p99 put". */
  readonly name: string;
  readonly value: number;
  readonly limit: number;
}

/** How far bytes and latency may exceed a reference: by a factor, and latency also by a difference. */
interface Tolerance {
  readonly factor: number;
  readonly ms: number;
}

/** Between two clients, or two periods of a run. */
const related: Tolerance = { factor: 1.25, ms: 20 };
/**
 * Above and below the baseline. The factors multiply to 1.5, so no latency grows by more than half unnoticed, even
 * after it has shrunk. Latencies are rounded to milliseconds.
 */
const above: Tolerance = { factor: 1.25, ms: 1 };
const below: Tolerance = { factor: 1.2, ms: 1 };
/** Under overload, smaller differences in percent of the capacity are ignored. */
const negligiblePercent = 2;

function limitOf(metric: string, reference: number, { factor, ms }: Tolerance, spread = 0): number {
  if (metric === "unused" || metric === "unknown") return reference + Math.max(negligiblePercent, spread);
  if (/^p\d\d /.test(metric)) return Math.max(factor * reference, reference + ms);
  return metric === "bytes" ? factor * reference : reference;
}

/** Compares the metrics that both sides have. `spreads` says how much the metrics of an overload vary by chance. */
export function compare(
  rule: string,
  metrics: Metrics,
  reference: Metrics,
  tolerance = related,
  spreads: Metrics = {},
): Check[] {
  return Object.entries(metrics).filter(([metric]) => metric in reference)
    .map(([metric, value]) => ({
      name: `${rule} ${metric}`,
      value,
      limit: limitOf(metric, reference[metric]!, tolerance, spreads[metric]),
    }));
}

/** The rules `baseline`, which fails after a regression, and `outdated`, which fails after a gain. */
export function compareWithBaseline(metrics: Metrics, accepted: Metrics, spreads: Metrics = {}): Check[] {
  return [
    ...compare("baseline", metrics, accepted, above, spreads),
    ...compare("outdated", accepted, metrics, below, spreads),
  ];
}

/** Whether a check or a violation belongs to one of those two rules. */
export function concernsBaseline(text: string): boolean {
  return /^(?:baseline|outdated) /.test(text);
}

export function fails({ value, limit }: Check): boolean {
  return value > limit;
}

/** The median of each metric; of two values, the larger. */
export function medianOf(seeds: readonly Metrics[]): Metrics {
  const median = (metric: string): number => {
    const values = seeds.flatMap((one) => one[metric] ?? []).sort((a, b) => a - b);
    return values[Math.floor(values.length / 2)]!;
  };
  return Object.fromEntries(seeds.flatMap(Object.keys).map((metric) => [metric, median(metric)]));
}

/** Returns the checks that fail in the median of three seeds. The third seed runs only if the first two disagree. */
export async function violationsOf(checksOf: (seed: number) => Promise<Check[]>): Promise<Check[]> {
  const failing: Check[] = [];
  const byName = () => [...Map.groupBy(failing, ({ name }) => name).values()];
  for (const seed of [1, 2, 3]) {
    if (seed === 3 && byName().every(({ length }) => length === 2)) break;
    failing.push(...(await checksOf(seed)).filter(fails));
  }
  return byName().filter(({ length }) => length >= 2).map((checks) => checks.sort((a, b) => a.value - b.value)[0]!);
}
