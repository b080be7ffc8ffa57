/**
 * A property of the system that does not hold.
 *
 * @module
 */
import { SimulationError } from "../../raft/testing/mod.ts";

/** Names of the checks that are not invariants of a step; see `invariants/` for those. */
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

/** Thrown, or passed to the scheduler, when a check has found something. */
export class Violation extends Error {
  override readonly name = "Violation";
  /** The check. */
  readonly check: string;

  /** `check` has found `message`. */
  constructor(check: string, message: string, options?: ErrorOptions) {
    super(message, options);
    this.check = check;
  }
}

/** Returns what has ended a run: a violation, or an unexpected error, such as a promise without a handler or a run that never ends. */
export function violationOf(error: unknown): Violation {
  if (error instanceof Violation) return error;
  const text = error instanceof Error ? error.stack ?? error.message : String(error);
  return new Violation(error instanceof SimulationError ? "liveness" : "node-failure", text, { cause: error });
}
