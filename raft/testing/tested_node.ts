/**
 * What `testMachine` needs of a node, whichever kind of machine it runs.
 *
 * @module
 */
import type { ServiceOptions } from "../rsm/service/server/serving_node.ts";
import type { SeededRandom } from "./seeded_random.ts";

/** Selects how many runs a test has, and which seeds they use. */
export interface MachineTestRuns {
  /** Number of runs, each with different faults; 20 by default. */
  readonly seeds?: number;
  /** The first seed; 1 by default. To repeat a single run, set `firstSeed` to that run's seed and `seeds` to 1. */
  readonly firstSeed?: number;
}

/** A command that a node has executed. */
export interface Applied {
  /**
   * The command's sequence number. It is null if the leader has executed the command speculatively, before the commit.
   * Only the leader does that, so `digest` is then not compared between replicas.
   */
  readonly number: number | null;
  /** The id of the log entry, if the node has replayed the leader's changes. */
  readonly entry?: number | undefined;
  /** Digest of the result and of the state after the command. */
  readonly digest: number;
  /** Returns the command as text. */
  readonly text: () => string;
  /** Checks the invariant. */
  readonly invariantHolds: () => boolean;
  /**
   * The error message if a migration, or a command run by a timer, was refused. Migrations and timers have no caller
   * that could receive the error, so it is reported here.
   */
  readonly refusal?: string | null;
}

/** A node under test. */
export interface TestedNode {
  /** Executes the next command. Rejects with a {@link MachineTestError} if the command is invalid. */
  call(random: SeededRandom): Promise<unknown>;
  /** Resolves when the node has applied all acknowledged commands. */
  caughtUp(): Promise<unknown>;
  /**
   * Returns the due times of the pending timers in ascending order. They are in cluster time, which is the replicated
   * clock of the state machine.
   */
  dueTimes?(): number[];
}

/** Starts a node with a new machine. */
export type StartNode = (options: ServiceOptions, onApplied: (applied: Applied) => void) => Promise<TestedNode>;

/** Thrown when a run fails. The message describes the problem and how to reproduce the run. */
export class MachineTestError extends Error {
  /** The class name, for logs. */
  override readonly name = "MachineTestError";
}
