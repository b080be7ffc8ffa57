/**
 * Runs the memory tests for `deno task test:lab` and `deno task test`: always in real time, each in its own process.
 *
 * @module
 */
import { courseTimeLimitMs } from "../harness/lab_test_case.ts";
import { describePublished, row } from "../table.ts";
import type { MemoryCase } from "./memory_case.ts";
import type { MemoryReport } from "./process.ts";

/** The number of clients in the original tests of MIT 6.5840. */
export const courseClients = 100_000;

/** The outcome of a memory test. */
export interface MemoryRun extends MemoryReport {
  /** The failure message, or null if the test passed. */
  readonly failure: string | null;
}

/** Runs a test with `clients` clients, over TCP if `isReal`. */
export async function runMemoryCase(test: MemoryCase, clients: number, isReal: boolean): Promise<MemoryRun> {
  const child = new Deno.Command(Deno.execPath(), {
    args: [
      "run",
      "-A",
      "--quiet",
      "--no-check",
      "--v8-flags=--expose-gc",
      new URL("./process.ts", import.meta.url).href,
      `${test.suite}/${test.name}`,
      String(clients),
      isReal ? "tcp" : "memory",
    ],
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  const timer = setTimeout(() => child.kill("SIGKILL"), courseTimeLimitMs);
  const { success, stdout, stderr } = await child.output();
  clearTimeout(timer);
  if (!success) {
    const reason = new TextDecoder().decode(stderr).trim() || `the test took more than ${courseTimeLimitMs / 1000} s`;
    return { growthBytes: NaN, operations: 0, seconds: NaN, failure: reason };
  }
  const report: MemoryReport = JSON.parse(new TextDecoder().decode(stdout));
  const limitBytes = test.limitBytes(clients);
  const isWithin = report.growthBytes <= limitBytes;
  return {
    ...report,
    failure: isWithin ? null : `memory grew by ${report.growthBytes} bytes, more than the limit of ${limitBytes}`,
  };
}

/** Runs tests sequentially and prints a line for each. Returns the number of failures. */
export async function runMemoryCases(cases: readonly MemoryCase[], isReal: boolean): Promise<number> {
  let failed = 0;
  if (cases.length > 0) {
    console.log(row("memory", "   passed seconds  growth bytes       limit    ops", "2024 and 2025"));
  }
  for (const test of cases) {
    const { failure, growthBytes, operations, seconds } = await runMemoryCase(test, courseClients, isReal);
    const columns = [
      (failure === null ? "1/1" : "0/1").padStart(9),
      seconds.toFixed(1).padStart(8),
      String(growthBytes).padStart(14),
      String(test.limitBytes(courseClients)).padStart(12),
      String(operations).padStart(7),
    ];
    console.log(row(`${test.suite}/${test.name}`, columns.join(""), describePublished(test, [2024, 2025])));
    if (failure === null) continue;
    console.log(`  ${failure}`);
    failed++;
  }
  return failed;
}
