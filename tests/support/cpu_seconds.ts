/**
 * The recorded CPU times of the long test files and of the gate's other parts, which `deno task build:times` writes.
 *
 * @module
 */

/** Tasks run in the repository's root. */
const table = "tests/support/cpu_seconds.json";

/** Seconds of CPU time, with those of child processes, by a file's path from the repository's root, or a part's name. */
export type CpuSeconds = Readonly<Record<string, number>>;

export function readCpuSeconds(): CpuSeconds {
  return JSON.parse(Deno.readTextFileSync(table));
}

/** Sorts the files, so that two branches rarely add the same line. */
export function writeCpuSeconds(seconds: CpuSeconds): void {
  const sorted = Object.keys(seconds).sort().map((file) => [file, seconds[file]]);
  Deno.writeTextFileSync(table, `${JSON.stringify(Object.fromEntries(sorted), null, 2)}\n`);
}
