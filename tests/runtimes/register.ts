/**
 * Replaces `Deno.test` when the suites are bundled for other runtimes.
 *
 * @module
 */
const tests: { readonly name: string; readonly run: () => Promise<void> }[] = [];

/** Registers a test for {@link runTests}. */
export function register(name: string, run: () => Promise<void>): void {
  tests.push({ name, run });
}

/** The maximum duration of one test, in milliseconds. */
const timeoutMs = 60_000;

/** Runs a test, and rejects if it times out. */
export async function inTime(run: () => Promise<void>): Promise<void> {
  const { promise, reject } = Promise.withResolvers<void>();
  const timer = setTimeout(() => reject(new Error(`the test timed out after ${timeoutMs} ms`)), timeoutMs);
  await Promise.race([(async () => await run())(), promise]).finally(() => clearTimeout(timer));
}

/** Runs all tests sequentially, and returns the number of tests and the failures. */
export async function runTests(): Promise<{ readonly count: number; readonly failures: readonly string[] }> {
  const failures: string[] = [];
  for (const { name, run } of tests) {
    try {
      await inTime(run);
    } catch (error) {
      failures.push(`${name}: ${error instanceof Error ? error.stack : error}`);
    }
  }
  return { count: tests.length, failures };
}
