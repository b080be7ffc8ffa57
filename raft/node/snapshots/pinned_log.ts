/**
 * Bounds the compacted log that a leader keeps for followers that are catching up.
 *
 * @module
 */
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import type { Storage } from "../../storage/storage.ts";
import type { LogQuota } from "../contracts/options.ts";
import { type SnapshotPolicy, thresholdBytes } from "./snapshot_threshold.ts";

const thresholds = defineThresholds("snapshot", {
  /** A cap on {@link LogQuota.maxPinnedBytes}. */
  pinnedBytes: { normal: Infinity, tiny: 4 * 1024 },
});

/** Returns the quota of a node whose program takes the snapshots. It limits only what followers may pin. */
export function unpacedLog(storage: Storage, policy: SnapshotPolicy): LogQuota {
  return {
    bytes: () => Infinity,
    fill: () => {},
    isExceeded: false,
    get maxPinnedBytes(): number {
      return pinBoundBytes(policy, storage.status().snapshotBytes);
    },
  };
}

/** Returns how many bytes of commands followers may pin; `catch_ups.ts` explains the amount. */
export function pinBoundBytes(policy: SnapshotPolicy, snapshotBytes: number): number {
  return Math.min(snapshotBytes + 2 * thresholdBytes(policy, snapshotBytes), thresholds.pinnedBytes);
}
