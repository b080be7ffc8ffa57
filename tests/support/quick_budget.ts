/**
 * Finds the quick tests that should be marked as slow, for `deno task test --over-budget`. Each test process appends
 * its findings to the file that the runner names in `OVER_BUDGET_FILE`.
 *
 * @module
 */
import process from "node:process";

/** Processor time, with that of the compiler and the garbage collector. It does not grow when the machine is busy. */
const budgetCpuMs = 200;

/** Elapsed time without that, for a test that waits for a timer or a subprocess. It does grow on a busy machine. */
const budgetWaitMs = 1000;

type Body = Deno.TestDefinition["fn"];

interface Finding {
  readonly cpuMs: number;
  readonly elapsedMs: number;
  readonly name: string;
  /** `FILE:LINE` */
  readonly location: string;
}

const file = Deno.env.get("OVER_BUDGET_FILE");

/** Returns a test's body, which is measured if the run asks for that. Call it while the test is registered. */
export function measured(name: string, body: Body): Body {
  if (file === undefined) return body;
  // The outermost call, because a file may register its tests through a function of its own.
  const location = new Error().stack?.match(/tests\/[^\s:]+_test\.ts:\d+/g)?.at(-1) ?? "";
  return async (context) => {
    const startedMs = performance.now();
    const before = process.cpuUsage();
    await body(context);
    const { user, system } = process.cpuUsage(before);
    const cpuMs = (user + system) / 1000;
    const elapsedMs = performance.now() - startedMs;
    if (cpuMs <= budgetCpuMs && elapsedMs - cpuMs <= budgetWaitMs) return;
    const finding: Finding = { cpuMs, elapsedMs, name, location };
    Deno.writeTextFileSync(file, `${JSON.stringify(finding)}\n`, { append: true });
  };
}

/** Calls `runTests`, prints the tests that exceeded their budget, the costliest first, and returns its exit code. */
export async function listingOverBudget(runTests: () => Promise<number>): Promise<number> {
  const path = Deno.makeTempFileSync({ prefix: "balsa-over-budget-" });
  using _removal = { [Symbol.dispose]: () => Deno.removeSync(path) };
  Deno.env.set("OVER_BUDGET_FILE", path);
  const code = await runTests();

  const lines = Deno.readTextFileSync(path).split("\n").filter((line) => line !== "");
  const findings = lines.map((line): Finding => JSON.parse(line)).sort((left, right) => right.cpuMs - left.cpuMs);
  console.log(`Quick tests that compute for over ${budgetCpuMs} ms, or wait for over a second: ${findings.length}`);
  const column = (ms: number): string => `${ms.toFixed().padStart(6)} ms`;
  for (const { cpuMs, elapsedMs, name, location } of findings) {
    console.log(`${column(cpuMs)} CPU ${column(elapsedMs)} elapsed  ${location}  ${name}`);
  }
  return code;
}
