/**
 * Finds the test files, for `deno task test` and for a plain `deno test`.
 *
 * @module
 */
import { readdirSync } from "node:fs";
import { basename, resolve } from "node:path";

/** The file names that `deno test` takes for tests, except those of long tests. */
const testFileName = /(?:^|\.|(?<!_long)_)test\.[cm]?[jt]sx?$/;

/**
 * A module to import before a group of test files. Deno reports success after `Deno.exit(0)` outside a test, although
 * the remaining tests of the group are lost.
 */
export const exitGuard = "data:text/javascript,Deno.exit = () => { throw new Error(`A test file called Deno.exit`); }";

/** Whether a file has quick and slow tests. */
export const isTestFile = (path: string): boolean => testFileName.test(basename(path));

/** Returns the absolute paths of the files with quick and slow tests, at any depth. */
export function testFilesIn(folder: string): string[] {
  const files = readdirSync(folder, { recursive: true }).map((path) => resolve(folder, String(path)));
  return files.filter(isTestFile);
}
