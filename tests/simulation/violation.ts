/**
 * The error that reports a violated property.
 *
 * @module
 */
import { SimulationError } from "../../raft/testing/mod.ts";

/** Names of the checks that are not per-step invariants; see `invariants/` for those. */
export type EndCheckName =
  | "node-failure"
  | "node-start"
  | "damage"
  | "linearizability"
  | "acknowledged-writes"
  | "mutual-exclusion"
  | "watch"
  | "lease"
  | "access"
  | "limits"
  | "connect"
  | "members"
  | "clusters"
  | "liveness"
  | "convergence"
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

/** Converts the error that ended a run to a violation, including an unhandled rejection or a run that hangs. */
export function violationOf(error: unknown): Violation {
  if (error instanceof Violation) return error;
  const text = error instanceof Error ? error.stack ?? error.message : String(error);
  return new Violation(error instanceof SimulationError ? "liveness" : "node-failure", text, { cause: error });
}
