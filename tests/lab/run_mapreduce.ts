/**
 * Runs the MapReduce suite of MIT 6.5840 for `deno task test:lab`: always as processes and in real time, each scenario
 * once.
 *
 * @module
 */
import type { MapReduceCase } from "./scenarios/mapreduce.ts";
import { row } from "./table.ts";

/** Runs scenarios sequentially and prints a line for each. Returns the number of failures. */
export async function runMapReduceCases(cases: readonly MapReduceCase[]): Promise<number> {
  let failed = 0;
  if (cases.length > 0) console.log(row("mapreduce", " seconds   limit  attempts"));
  for (const { name, limitMs, run } of cases) {
    const startedAtMs = performance.now();
    let result: string;
    try {
      result = String((await run()).operations);
      if (performance.now() - startedAtMs > limitMs) throw new Error("the test exceeded its time limit");
    } catch (error) {
      failed++;
      result = `FAILED: ${error instanceof Error ? error.stack ?? error.message : String(error)}`;
    }
    const seconds = ((performance.now() - startedAtMs) / 1000).toFixed(1);
    const limit = (limitMs / 1000).toFixed(0);
    console.log(
      row(`mapreduce/${name}`, seconds.padStart(8) + limit.padStart(8) + result.padStart(10)),
    );
  }
  return failed;
}
