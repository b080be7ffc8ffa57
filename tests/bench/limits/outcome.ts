/**
 * The outcome of a trial, and whether it shows that the limit holds.
 *
 * @module
 */
import type { Disturbance } from "./bystander.ts";
import type { Trial } from "./trial.ts";

export interface Outcome extends Disturbance {
  /** Whether the trial's own calls and checks succeeded. */
  readonly hasPassed: boolean;
  /** What the trial has done, or its error. */
  readonly note: string;
  /** NaN if a node no longer answers. */
  readonly elections: number;
  /** The highest resident memory of any node since its start. */
  readonly peakMebibytes: number;
}

/** "harms": other clients have suffered, as the page warns that they do. */
type Verdict = "holds" | "harms" | "FAILS";

/** Pauses and memory depend on the machine, so they are only reported. */
export function verdictOf(outcome: Outcome, { mayStarveOthers }: Pick<Trial, "mayStarveOthers">): Verdict {
  if (!outcome.hasPassed || outcome.elections !== 0) return "FAILS";
  if (outcome.failedCalls === 0 && outcome.lock !== "lost") return "holds";
  return mayStarveOthers ? "harms" : "FAILS";
}
