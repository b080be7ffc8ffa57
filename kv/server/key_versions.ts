/**
 * Enables monotonic key versions: a key that is deleted and created again never repeats a version.
 *
 * @module
 */
import type { Clock } from "../../raft/common/ports/clock.ts";
import { RepeatedProposal } from "./quota.ts";

interface KeyVersionsOptions {
  readonly isLeader: () => boolean;
  /** Returns the highest version of any deleted key, or null if no proposal is needed; see `Store.versionToKeep`. */
  readonly due: () => number | null;
  /** Proposes a command that calls `Store.keepVersions` on all replicas. */
  readonly propose: (above: number, onSettled: () => void) => void;
  readonly clock: Clock;
}

/** Returns the leader's task. In a new or just migrated cluster, its proposal precedes every client's write. */
export function keyVersionsTask({ isLeader, due, propose, clock }: KeyVersionsOptions): RepeatedProposal {
  const task: RepeatedProposal = new RepeatedProposal({
    clock,
    isDue: () => isLeader() && due() !== null,
    propose: () => {
      const above = due() ?? 0;
      propose(above, () => {
        // A key with a higher version may have been deleted before the entry was applied.
        if (due() !== above) task.checkAfter(0);
      });
    },
  });
  return task;
}
