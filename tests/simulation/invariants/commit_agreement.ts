/**
 * All nodes commit the same entry at the same index, even across restarts.
 *
 * @module
 */
import type { CommittedLog } from "../checks/committed_log.ts";
import type { Invariant } from "./invariant.ts";

export function commitAgreement(committed: CommittedLog): Invariant {
  return {
    name: "commit-agreement",
    stepped({ label, state }, before) {
      const { log } = state;
      for (
        let index = Math.max(before.committed.index + 1, log.snapshot.last.index);
        index <= log.commitIndex;
        index++
      ) {
        const known = committed.at(index);
        const term = log.termAt(index);
        if (known === undefined || term === undefined || known.term === term) continue;
        return `${label} commits entry ${index} of term ${term} although a node committed one of term ${known.term} before`;
      }
      return null;
    },
  };
}
