/**
 * `deno task sim:operator` searches an operator's steps for a violation of the invariants in `run_sequence.ts`. It exits
 * with 1 if it finds one.
 *
 * ```text
 * --seeds N      try N longer sequences instead of every sequence of two changes, and shrink those that fail
 * --seed S       start at seed S (default 1)
 * --every N      try only every Nth sequence
 * --old NAMES    run the last release on these nodes, and report only what is worse than with it on all nodes
 * --run TEXT     run one sequence (`sequences.ts`), and print the nodes' states after each step
 * ```
 *
 * @module
 */
import process from "node:process";
import { CommandLine } from "../../support/command_line.ts";
import { importLastRelease } from "../../support/last_release.ts";
import { describeFault, findFaults, findRegressions, shrink } from "./search.ts";
import { allPairs, parseSequence, randomSequence } from "./sequences.ts";

const line = new CommandLine(Deno.args, { options: ["seeds", "seed", "every", "old", "run"], switches: [] });
const text = line.string("run");
const oldNodes = line.string("old")?.split(",");
const seeds = line.integer("seeds", 1);
const firstSeed = line.integer("seed", 0) ?? 1;
const every = line.integer("every", 1) ?? 1;

const searched = seeds === undefined
  ? allPairs()
  : Array.from({ length: seeds }, (_, at) => randomSequence(firstSeed + at));
const sequences = text === undefined ? searched.filter((_, at) => at % every === 0) : [parseSequence(text)];

const faults = oldNodes === undefined
  ? findFaults(sequences, text === undefined ? {} : { log: console.log })
  : findRegressions(sequences, await importLastRelease(), oldNodes);
const shrinks = seeds !== undefined && oldNodes === undefined;
const checks: string[] = [];
for await (const fault of faults) {
  checks.push(fault.violation.check);
  console.log(`${describeFault(shrinks ? await shrink(fault) : fault)}\n`);
}
const counts = [...Map.groupBy(checks, (check) => check)].map(([check, { length }]) => `, ${length} ${check}`);
const { user, system } = process.cpuUsage();
const seconds = Math.round((user + system) / 1e6);
console.log(`${sequences.length} sequences in ${seconds} s of CPU time: ${checks.length} faults${counts.join("")}`);
if (checks.length > 0) Deno.exit(1);
