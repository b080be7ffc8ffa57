/**
 * The limits of sessions and the sequence numbers of earlier cluster versions. These formulas must never change.
 *
 * @module
 */
import {
  clusterScale,
  firstSequence,
  resumedMsOf,
  sequenceAfterLoss,
  type SequenceScale,
  skippedNumbers,
  step,
  withoutOffset,
} from "../rsm/service/sequence.ts";
import { type SessionLimits, sessionLimitsFor } from "../rsm/service/session_table.ts";
import type { ClusterRules } from "./versions.ts";

/** The scale of a cluster's state before version 13. Its offset was only an upper bound. */
const oldScale: SequenceScale = { numbersPerMs: 64, steps: 64, periodMs: 7 * 2 ** 39 };

/** Returns the limits of the sessions of a machine with this quota; null if there are none. */
export function sessionLimitsUnder(rules: ClusterRules, quotaBytes: number | undefined): SessionLimits | null {
  if (!rules.limitsSessions) return null;
  const limits = sessionLimitsFor(quotaBytes);
  return rules.sparesBusySessions ? limits : { softBytes: Infinity, hardBytes: limits.softBytes };
}

/** Returns the sequence number with which a plain state starts. */
export function firstSequenceUnder(rules: ClusterRules, clusterTimeMs: number): number {
  return rules.lossesFollowClock ? firstSequence(clusterTimeMs, clusterScale) : withoutOffset(clusterTimeMs, oldScale);
}

/** Like `sequenceAfterLoss`, for a plain state. Earlier versions add one step to its offset, rounded to whole steps. */
export function sequenceAfterLossUnder(rules: ClusterRules, sequence: number, savedMs: number, nowMs: number): number {
  if (rules.lossesFollowClock) return sequenceAfterLoss(sequence, savedMs, nowMs, clusterScale);
  const steps = 1 + Math.max(0, Math.round((sequence - withoutOffset(savedMs, oldScale)) / step));
  if (rules.boundsLossOffset && steps > oldScale.steps) return sequenceAfterLoss(sequence, savedMs, nowMs, oldScale);
  return Math.max(sequence + skippedNumbers, withoutOffset(resumedMsOf(savedMs, nowMs), oldScale) + steps * step);
}
