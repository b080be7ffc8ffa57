/**
 * The accepted metrics of all cells: `baseline.jsonl`, with a line for each. Only `deno task test:ordinary --accept`
 * writes it, and the commit must say why.
 *
 * @module
 */
import type { Metrics } from "./cells.ts";

/** Metrics by the name of the cell. */
export type Baseline = ReadonlyMap<string, Metrics>;

const file = new URL("baseline.jsonl", import.meta.url);

export function readBaseline(): Map<string, Metrics> {
  const lines = Deno.readTextFileSync(file).split(/\r?\n/).filter((line) => line !== "");
  return new Map(lines.map((line) => JSON.parse(line)));
}

export function writeBaseline(cells: Iterable<readonly [name: string, Metrics]>): void {
  Deno.writeTextFileSync(file, [...cells].map((cell) => `${JSON.stringify(cell)}\n`).sort().join(""));
}

export function acceptedFor(baseline: Baseline, name: string): Metrics {
  const metrics = baseline.get(name);
  if (metrics === undefined) throw new Error(`${name} has no baseline. Run: deno task test:ordinary ${name} --accept`);
  return metrics;
}
