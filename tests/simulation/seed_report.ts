/**
 * How a seed is run, and what is told of it.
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
  /** How long faults go on, averaged over seeds, in milliseconds of virtual time. */
  readonly chaosMs?: number;
  /** What the run is focused on; drawn unless given. */
  readonly focus?: FocusName;
  /** Checks whose violations count; all unless given. */
  readonly only?: ReadonlySet<string>;
  /** Watches the run from its beginning, until what it returns is disposed of; `names` are those of the nodes. */
  readonly watch?: (simulation: Simulation, names: readonly string[]) => Disposable;
}

/** What became of a seed. */
export interface SeedReport {
  /** The seed. */
  readonly seed: number;
  /** The first violation; null when everything held. */
  readonly violation: { readonly check: string; readonly message: string } | null;
  /** Hash of all that happened. */
  readonly traceHash: string;
  /** Cluster size. */
  readonly nodes: number;
  /** Virtual time. */
  readonly simulatedMs: number;
  /** Real time. */
  readonly realMs: number;
  /** Events of the simulation. */
  readonly events: number;
  /** Calls of clients that were answered. */
  readonly answered: number;
  /** Time from the heal to the first write, in election timeouts; null when it did not come to that. */
  readonly recoveryTimeouts: number | null;
  /** See `counters.ts`. */
  readonly counts: Readonly<Record<string, number>>;
  /** The trace as text, if it was to be recorded. */
  readonly trace: readonly string[];
}
