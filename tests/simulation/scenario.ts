/**
 * A scenario is a separate simulation that each seed runs after its main fault-injection run. `--focus NAME` runs only
 * that scenario.
 *
 * @module
 */
import type { Simulation } from "../../raft/testing/mod.ts";
import type { Counters } from "./reports/counters.ts";
import type { RunOptions, SeedReport } from "./reports/seed_report.ts";
import { type Violation, violationOf } from "./checks/violation.ts";
import { withForeignFiles } from "./checks/foreign_files.ts";

/** The state and behaviour of a scenario for one seed. */
export interface Scenario {
  readonly simulation: Simulation;
  readonly counters: Counters;
  /** The names of the nodes. */
  readonly names: readonly string[];
  /** The number of calls that were answered so far. */
  readonly answered: number;
  /** Runs the scenario. Throws a `Violation`, or passes one to `simulation.scheduler.fail`. */
  live(): Promise<void>;
}

/** Time after which a scenario is considered hung, in milliseconds of virtual time. */
const scenarioTimeoutMs = 3_600_000;

/** Runs a scenario and disposes of its simulation. Failures of the system under test are returned, never thrown. */
export async function runScenario(seed: number, options: RunOptions, scenario: Scenario): Promise<SeedReport> {
  const startedMs = performance.now();
  const { simulation, counters, names } = scenario;
  let violation: Violation | null = null;
  {
    using _world = simulation;
    using _watch = options.watch?.(simulation, names);
    try {
      await simulation.run(() => withForeignFiles(simulation, () => scenario.live()), { timeoutMs: scenarioTimeoutMs });
    } catch (error) {
      const found = violationOf(error);
      if (options.only?.has(found.check) !== false) {
        violation = found;
        simulation.trace.line(simulation.nowMs, `VIOLATION of ${found.check}: ${found.message}`);
      }
    }
  }
  return {
    seed,
    violation: violation === null ? null : { check: violation.check, message: violation.message },
    traceHash: simulation.trace.hash,
    nodes: names.length,
    simulatedMs: simulation.nowMs,
    realMs: performance.now() - startedMs,
    events: simulation.scheduler.eventsRun,
    answered: scenario.answered,
    recoveryTimeouts: null,
    counts: counters.toRecord(),
    trace: simulation.trace.lines,
  };
}

/** Returns the report of a seed whose run was followed by a scenario. */
export function combined(first: SeedReport, next: SeedReport): SeedReport {
  return {
    ...first,
    violation: next.violation,
    traceHash: `${first.traceHash}-${next.traceHash}`,
    simulatedMs: first.simulatedMs + next.simulatedMs,
    realMs: first.realMs + next.realMs,
    events: first.events + next.events,
    answered: first.answered + next.answered,
    counts: Object.fromEntries(
      Object.entries(first.counts).map(([name, count]) => [name, count + (next.counts[name] ?? 0)]),
    ),
    trace: [...first.trace, ...next.trace],
  };
}
