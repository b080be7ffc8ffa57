/**
 * `deno task sim:repair-patterns` damages four entries on three nodes. Each of the twelve copies is either intact or
 * damaged, and the task tests all 4,096 patterns. It also tests a sample of these patterns on 50 clusters with varied
 * terms, varied entries and lagging nodes. The nodes must recover every entry that has an intact copy. If a committed
 * entry has no intact copy, a majority of the nodes must refuse to start. Exits with code 1 on any violation.
 *
 * @module
 */
import { printTable } from "../../storage/print_table.ts";
import { addPatterns, type PatternTally } from "./patterns.ts";
import type { PatternAnswer, PatternShare } from "./patterns_worker.ts";

const seeds = 50;
const perSeed = 60;

function checkInWorker(share: PatternShare): Promise<PatternAnswer> {
  const worker = new Worker(new URL("./patterns_worker.ts", import.meta.url), { type: "module" });
  const { promise, resolve, reject } = Promise.withResolvers<PatternAnswer>();
  worker.onmessage = ({ data }) => resolve(data);
  worker.onerror = (event) => reject(new Error(event.message));
  worker.postMessage(share);
  return promise.finally(() => worker.terminate());
}

if (import.meta.main) {
  const started = performance.now();
  const count = Math.max(1, Math.min(8, navigator.hardwareConcurrency));
  const answers = await Promise.all(
    Array.from({ length: count }, (_, index) => checkInWorker({ index, count, seeds, perSeed })),
  );
  const plain = addPatterns(answers.map(([tally]) => tally));
  const varied = addPatterns(answers.map(([, tally]) => tally));
  const row = (name: string, { patterns, repaired, replaced, refused, violations }: PatternTally) =>
    [name, patterns, repaired, replaced, refused, violations.length] as const;
  printTable(
    ["cluster", "patterns", "repaired in place", "repaired, node replaced", "refused, no copy left", "violations"],
    [row("the last four entries", plain), row(`${seeds} seeds, any four entries`, varied)],
  );
  const violations = [...plain.violations, ...varied.violations];
  for (const violation of violations) console.log(`VIOLATION ${violation}`);
  console.log(`${plain.patterns + varied.patterns} patterns in ${((performance.now() - started) / 1000).toFixed(1)} s`);
  if (violations.length > 0) Deno.exit(1);
}
