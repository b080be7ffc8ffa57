/**
 * The options and the result of running a seed.
 *
 * @module
 */
import type { Simulation } from "../../raft/testing/mod.ts";
import type { FocusName } from "./focused_plans.ts";

/** How a seed is run. */
export interface RunOptions {
  /** Whether an unfocused seed runs only its cluster under faults. */
  readonly skipScenarios?: boolean;
  /** Whether the trace is kept as text. */
  readonly record?: boolean;
  /** Duration of the fault phase, averaged over seeds, in milliseconds of virtual time. */
  readonly chaosMs?: number;
  /** The focus of the run. Random by default. */
  readonly focus?: FocusName;
  /** The checks whose violations count. All by default. */
  readonly only?: ReadonlySet<string>;
  /** Observes the run from its start until the returned value is disposed of. `names` are the node names. */
  readonly watch?: (simulation: Simulation, names: readonly string[]) => Disposable;
}

/** The result of a seed. */
export interface SeedReport {
  readonly seed: number;
  /** The first violation; null when everything held. */
  readonly violation: { readonly check: string; readonly message: string } | null;
  /** Hash of all events of the run. */
  readonly traceHash: string;
  /** Cluster size. */
  readonly nodes: number;
  /** Virtual time. */
  readonly simulatedMs: number;
  /** Real time. */
  readonly realMs: number;
  /** Number of simulation events. */
  readonly events: number;
  /** Number of client calls that were answered. */
  readonly answered: number;
  /** Time from the heal to the first write, in election timeouts; null if the run did not get that far. */
  readonly recoveryTimeouts: number | null;
  /** See `counters.ts`. */
  readonly counts: Readonly<Record<string, number>>;
  /** The trace as text, if it was to be recorded. */
  readonly trace: readonly string[];
}
