/**
 * The error that reports a violated property.
 *
 * @module
 */
import { SimulationError, TurnBudgetError } from "../../../raft/testing/mod.ts";

/** Names of the checks. The invariants that are checked after each Raft step are not listed; see `invariants/`. */
export type EndCheckName =
  | "node-failure"
  | "node-start"
  | "damage"
  | "foreign-files"
  | "linearizability"
  | "call-order"
  | "acknowledged-writes"
  | "mutual-exclusion"
  | "lock-queue"
  | "jobs"
  | "collections"
  | "watch"
  | "lease"
  | "access"
  | "limits"
  | "connect"
  | "members"
  | "clusters"
  | "liveness"
  | "convergence"
  | "backlog"
  | "cost"
  | "turn-budget"
  | "divergence"
  | "determinism"
  | "harness";

/** Thrown, or passed to the scheduler, when a check fails. */
export class Violation extends Error {
  override readonly name = "Violation";
  /** The name of the check that failed. */
  readonly check: string;

  constructor(check: string, message: string, options?: ErrorOptions) {
    super(message, options);
    this.check = check;
  }
}

/**
 * Converts the error that ended a run to a violation. A hang becomes a "liveness" violation. Any other unexpected
 * error, such as an unhandled rejection, becomes a "node-failure".
 */
export function violationOf(error: unknown): Violation {
  if (error instanceof Violation) return error;
  if (error instanceof TurnBudgetError) return new Violation("turn-budget", error.message, { cause: error });
  const text = error instanceof Error ? error.stack ?? error.message : String(error);
  return new Violation(error instanceof SimulationError ? "liveness" : "node-failure", text, { cause: error });
}
