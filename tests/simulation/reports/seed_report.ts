/**
 * The options and the result of running a seed.
 *
 * @module
 */
import type { Simulation } from "../../../raft/testing/mod.ts";
import type { FocusName } from "../plans/focused_plans.ts";

/** How a seed is run. */
export interface RunOptions {
  /** Whether a seed without a {@link focus} runs only its main fault-injection run and skips the scenarios. */
  readonly skipScenarios?: boolean;
  /** Whether the trace is kept as text. */
  readonly record?: boolean;
  /** Duration of the fault phase, averaged over seeds, in milliseconds of virtual time. */
  readonly chaosMs?: number;
  /**
   * Restricts the run to one family of faults or to one scenario (see `focused_plans.ts` and
   * `shards/shard_focuses.ts`). By default, the seed decides whether the run of a single cluster has a focus.
   */
  readonly focus?: FocusName;
  /** Whether every run has non-voters. The scenarios that cannot have any are then skipped. */
  readonly hasNonVoters?: boolean;
  /** The checks whose violations count. All by default. */
  readonly only?: ReadonlySet<string>;
  /** Observes the run from its start until the returned value is disposed of. `names` are the node names. */
  readonly watch?: (simulation: Simulation, names: readonly string[]) => Disposable;
}

/** The result of a seed. */
export interface SeedReport {
  readonly seed: number;
  /** The first violation, or null if all checks passed. */
  readonly violation: { readonly check: string; readonly message: string } | null;
  /** Hash of all events of the run. */
  readonly traceHash: string;
  /** Cluster size. */
  readonly nodes: number;
  /** Duration of the run in virtual time, in milliseconds. */
  readonly simulatedMs: number;
  /** Duration of the run in real time, in milliseconds. */
  readonly realMs: number;
  /** Number of simulation events. */
  readonly events: number;
  /** Number of client calls that were answered. */
  readonly answered: number;
  /** Time from healing to the first successful write, in election timeouts; null if the run did not get that far. */
  readonly recoveryTimeouts: number | null;
  /** See `counters.ts`. */
  readonly counts: Readonly<Record<string, number>>;
  /** The trace as text, if recording was enabled. */
  readonly trace: readonly string[];
}
