/**
 * The *snapshot threshold*: the size of the log at which a snapshot is due at the latest.
 *
 * @module
 */
import { defineThresholds } from "../../common/hooks/thresholds.ts";

const thresholds = defineThresholds("snapshot", {
  /** The threshold of a small state, if `maxRaftState` is not set. */
  defaultLogBytes: { normal: 32 * 1024 * 1024, tiny: 1_000 },
});

/** A proportional threshold has this share of the state, so overwriting one byte causes up to four bytes of snapshots. */
export const stateShare = 1 / 4;
/** It also has the state's size, up to this many times its minimum. More would not fit on the disk (`log_pace.ts`). */
const extraFactor = 3;

/** What `MachineOptions.maxRaftState` asks for. */
export interface SnapshotPolicy {
  /** The threshold in bytes, or its minimum if it is proportional; -1 disables snapshots. */
  readonly maxRaftStateBytes: number;
  /**
   * Whether the threshold grows with the state (thesis section 5.1.2). With a fixed one, slow writes rewrite a state of
   * any size for the same amount of log.
   */
  readonly isProportional: boolean;
}

/** Returns the policy for the option `maxRaftState`. Any given value is a fixed threshold. */
export function snapshotPolicyOf(maxRaftState: number | undefined): SnapshotPolicy {
  return { maxRaftStateBytes: maxRaftState ?? thresholds.defaultLogBytes, isProportional: maxRaftState === undefined };
}

/** Returns the threshold in bytes for a state of `stateBytes`. */
export function thresholdBytes({ maxRaftStateBytes, isProportional }: SnapshotPolicy, stateBytes: number): number {
  if (!isProportional) return maxRaftStateBytes;
  const extraBytes = Math.min(stateBytes, extraFactor * maxRaftStateBytes);
  return Math.max(maxRaftStateBytes, stateShare * stateBytes + extraBytes);
}
