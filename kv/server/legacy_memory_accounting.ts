/**
 * Migrates the stores and shard groups that release 0.1 wrote (cluster versions 3 to 6), whose quota counts encoded
 * bytes.
 *
 * @module
 */
import type { Clock } from "../../raft/common/ports/clock.ts";
import { RepeatedProposal } from "./quota.ts";

interface MemoryAccountingOptions {
  readonly replica: { readonly clusterTimeMs: number };
  /** Whether this node leads, and the quota does not count memory yet. */
  readonly isDue: () => boolean;
  /** Proposes the command `countMemory`. */
  readonly propose: () => void;
  readonly clock: Clock;
}

/** Returns the task that switches the quota of an upgraded cluster from encoded size to memory use. */
export function memoryAccountingTask({ replica, isDue, propose, clock }: MemoryAccountingOptions): RepeatedProposal {
  return new RepeatedProposal({
    clock,
    isDue,
    propose: () => {
      // A new cluster needs no proposal: it switches when it applies its first entry. Until then, its cluster time is 0.
      const isNew = replica.clusterTimeMs === 0;
      if (!isNew) propose();
    },
  });
}
