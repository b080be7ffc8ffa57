/**
 * `RUNTIME runner.js REPORT FILE…` runs bundled test files, and appends each {@link Outcome} to `REPORT` as a JSON line.
 *
 * @module
 */
import { appendFileSync } from "node:fs";
import process from "node:process";
import { inspect } from "node:util";
import { inTime } from "../register.ts";
import { definitionOf, missing, NeedsDenoError, type Part, registered } from "./deno_stand_in.ts";

/** How a test ended, or a file that could not be loaded. */
export interface Outcome {
  /** `FILE: TEST`. */
  readonly name: string;
  readonly result: "passed" | "failed" | "skipped";
  /** The error, or why the test was skipped. */
  readonly detail: string;
}

const [report = "", ...files] = process.argv.slice(2);

function record(outcome: Outcome): void {
  appendFileSync(report, `${JSON.stringify(outcome)}\n`);
}

const errors: unknown[] = [];
// Without a listener of their own, unhandled rejections arrive here too.
process.on("uncaughtException", (error) => {
  // A test or the simulator that listens too takes care of the error.
  if (process.listenerCount("uncaughtException") === 1) errors.push(error);
});

async function attempt(name: string, run: () => unknown): Promise<Outcome> {
  missing.clear();
  await inTime(async () => void await run()).catch((error) => errors.push(error));
  // Lets the runtime report this test's unhandled rejections.
  await new Promise((resolve) => setImmediate(resolve));
  const thrown = errors.splice(0);
  if (thrown.length === 0) return { name, result: "passed", detail: "" };
  // A shared module that failed to load throws the same error for each file, without running again.
  if (thrown[0] instanceof NeedsDenoError) missing.add(thrown[0].message);
  if (missing.size > 0) return { name, result: "skipped", detail: [...missing][0] ?? "" };
  return { name, result: "failed", detail: thrown.map((error) => inspect(error)).join("\n") };
}

async function step(...parts: Part[]): Promise<boolean> {
  const { fn, ignore } = definitionOf(parts);
  if (!ignore) await fn({ step });
  return !ignore;
}

for (const file of files) {
  const bundle = new URL(`../../../${file.replace(/\.ts$/, ".js")}`, import.meta.url);
  const loading = await attempt(`${file}: (loading)`, () => import(bundle.href));
  if (loading.result !== "passed") record(loading);
  for (const { name: title, fn, ignore } of registered.splice(0)) {
    const name = `${file}: ${title}`;
    record(ignore ? { name, result: "skipped", detail: "its own condition" } : await attempt(name, () => fn({ step })));
  }
}
// A test that calls `process.exit` must not look like a complete run.
console.log("All files have run");
process.exit(0);
