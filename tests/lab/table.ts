/**
 * The table that `deno task test:lab` prints.
 *
 * @module
 */
import type { LabCase } from "./harness/lab_test_case.ts";
import { type Edition, type PublishedResults, publishedResults } from "./published.ts";
import type { LabRun } from "./run_case.ts";

const editions: readonly Edition[] = [2024, 2025, 2026];
const nameWidth = 70;
/** The width of a row with the course's results. */
const fullWidth = 196;

/** Returns the width of the terminal. A pipe or a file has no limit. */
function outputWidth(): number {
  return Deno.stdout.isTerminal() ? Deno.consoleSize().columns || 80 : Infinity;
}

/** Lays out a row. A narrow terminal gets no published results, and a long name has a line of its own there. */
export function row(name: string, ours: string, published = ""): string {
  const width = outputWidth();
  if (width >= fullWidth) return `${name.padEnd(nameWidth)}${ours}   ${published}`.trimEnd();
  const indent = Math.max(0, Math.min(nameWidth, width - ours.length));
  return name.length <= indent ? name.padEnd(indent) + ours : `${name}\n${" ".repeat(indent)}${ours}`;
}

/** Returns the heading of the table. */
export function heading(): string {
  const columns = ["passed".padStart(9), "seconds".padStart(8), "peers".padStart(6), "RPCs".padStart(7)];
  const more = ["bytes".padStart(9), "ops".padStart(6)];
  const published = editions.map((edition) => `${edition} s/RPCs/bytes/ops`.padEnd(26));
  const note = outputWidth() < fullWidth ? "To see the course's results too, add: | less -S\n" : "";
  return note + row("test", [...columns, ...more].join(""), published.join(""));
}

/** Returns the row of one test: the medians of its runs, next to the results that MIT 6.5840 publishes. */
export function line(test: LabCase, runs: readonly LabRun[]): string {
  const passed = runs.filter(({ failure }) => failure === null).length;
  const median = (of: (run: LabRun) => number): number => {
    const sorted = runs.map(of).sort((left, right) => left - right);
    return sorted[Math.floor(sorted.length / 2)] ?? 0;
  };
  const ours = [
    `${passed}/${runs.length}`.padStart(9),
    median(({ seconds }) => seconds).toFixed(1).padStart(8),
    String(test.peers).padStart(6),
    String(median(({ rpcs }) => rpcs)).padStart(7),
    String(median(({ bytes }) => bytes)).padStart(9),
    String(median(({ operations }) => operations)).padStart(6),
  ];
  const published = publishedResults[test.suite]?.[test.name] ?? {};
  const theirs = editions.map((edition) => describe(published[edition]).padEnd(26));
  return row(`${test.suite}/${test.name}`, ours.join(""), theirs.join(""));
}

/** Formats the published results of a test for the given editions (years) of the course. */
export function describePublished({ suite, name }: Pick<LabCase, "suite" | "name">, of: readonly Edition[]): string {
  const published = publishedResults[suite]?.[name] ?? {};
  return of.map((edition) => describe(published[edition])).join("   ");
}

function describe(metrics: PublishedResults | undefined): string {
  if (metrics === undefined) return "-";
  const { seconds, rpcs, bytes, operations } = metrics;
  return [seconds.toFixed(1), rpcs ?? "-", bytes ?? "-", operations ?? "-"].join("/");
}
