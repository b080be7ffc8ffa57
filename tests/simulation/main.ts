/**
 * `deno task sim`: the swarm simulation. Each seed runs a cluster of production nodes on simulated machines with its
 * own mix of faults. For each failing seed, the task prints a command that replays it.
 *
 * @module
 */
import { runProgram, UsageError } from "../support/command_line.ts";
import { parseArguments, usage } from "./arguments.ts";
import type { SeedReport } from "./reports/seed_report.ts";
import { runOf, runOptions, swarm } from "./swarm_runner.ts";

/** Prints the report of one seed, and returns the exit code. */
function printReport({ seed, trace, violation, traceHash, simulatedMs, counts }: SeedReport): number {
  for (const line of trace) console.log(line);
  const events = Object.entries(counts).filter(([, count]) => count > 0).map(([name, count]) => `${count} ${name}`);
  console.log(`seed ${seed}: ${(simulatedMs / 1000).toFixed(1)} simulated seconds, trace hash ${traceHash}`);
  console.log(events.join(", "));
  if (violation === null) return 0;
  console.log(`VIOLATION of ${violation.check}: ${violation.message}`);
  return 1;
}

async function main(): Promise<number> {
  const given = parseArguments(Deno.args);
  const options = { ...runOptions(given), record: given.trace };
  if (given.replayFile !== null) {
    // Imported on demand, because this module needs the bundler.
    const { replaySeed } = await import("./reports/trace_replay.ts");
    try {
      await Deno.writeTextFile(given.replayFile, "");
    } catch (error) {
      throw new UsageError(`Cannot write the trace replay: ${error instanceof Error ? error.message : error}`);
    }
    return printReport(await replaySeed(given.seed, options, given.replayFile));
  }
  return given.trace ? printReport(await runOf(given)(given.seed, options)) : await swarm(given);
}

if (import.meta.main) await runProgram(usage, main);
