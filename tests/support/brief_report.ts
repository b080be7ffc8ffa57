/**
 * Shortens the report of `deno test --parallel` to progress, failures and the summary. Deno's own dot reporter drops
 * what a failed test has logged, and without a terminal it prints a line for each test.
 *
 * @module
 */
import { stripVTControlCharacters } from "node:util";

const testsPerProgressLine = 250;

const resultLine = /^(?<module>.+?_test\.ts) => (?<name>.*) \.\.\. (?<result>ok|ignored|FAILED|cancelled)\b/;
const outputDelimiter = /-{5,} (?:\w+-test )?output (?:end )?-{5,}$/;
const closingLine = /^(?: ERRORS $|(?:ok|FAILED) \| \d+ passed)/;

/** Prints the short form of the report in `lines`. `paths` are the folders that are tested. */
export async function printBriefly(lines: AsyncIterable<string>, paths: readonly string[]): Promise<void> {
  // Deno does not say which module logged a line, so a failure shows all lines since its module's previous result.
  const logged: string[] = [];
  const loggedBefore = new Map<string, number>();
  const closing: string[] = [];
  let passed = 0;
  for await (const line of lines) {
    const text = stripVTControlCharacters(line);
    if (closing.length > 0 || closingLine.test(text)) {
      closing.push(text);
      console.log(line);
      continue;
    }
    const { module, name, result } = resultLine.exec(text)?.groups ?? {};
    if (module === undefined) {
      if (!outputDelimiter.test(text)) logged.push(line);
      continue;
    }
    if (result === "FAILED") console.log([`FAILED ${name}`, ...logged.slice(loggedBefore.get(module))].join("\n"));
    if (result === "ignored") console.log(`ignored ${name}`);
    if (result === "ok" && ++passed % testsPerProgressLine === 0) console.log(`${passed} passed …`);
    loggedBefore.set(module, logged.length);
  }
  // Without a summary, Deno has crashed or has run no tests, as with `--help`.
  if (closing.length === 0) console.log(logged.join("\n"));

  const failures = failuresIn(closing.join("\n"));
  const commands = new Set(failures.map((failure) => commandFor(failure, paths)));
  if (commands.size > 0) console.log(["To repeat:", ...commands].join("\n  "));
}

/** Returns the lines of a report's last section `FAILURES`. An error before it may quote another report. */
export function failuresIn(report: string): string[] {
  return [...report.matchAll(/^ FAILURES \n\n(.*?)\n\n/gms)].at(-1)?.[1]?.split("\n") ?? [];
}

/** Returns the command that repeats a failure, which Deno lists as `TEST[ ... STEP] => FILE:LINE:COLUMN`. */
function commandFor(failure: string, paths: readonly string[]): string {
  const { name, file = "" } = /^(?<name>.*) => (?<file>.+):\d+:\d+$/.exec(failure)?.groups ?? {};
  // If a helper has registered the test, or an error was thrown outside any test, the test file is unknown.
  const where = file.endsWith("_test.ts") ? [file] : paths;
  const filter = name === undefined ? [] : ["--filter", name.replace(/ \.\.\. .*/, "")];
  return `deno task test ${[...where, ...filter].map(quoted).join(" ")}`;
}

function quoted(word: string): string {
  if (/^[\w./-]+$/.test(word)) return word;
  // Double quotes also work in the shells of Windows.
  return /["$`\\!]/.test(word) ? `'${word.replaceAll("'", "'\\''")}'` : `"${word}"`;
}
