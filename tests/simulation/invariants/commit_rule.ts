/**
 * The commit rule for leaders (paper, Figure 2, last line): a leader advances its commit index only to an entry that is
 * from its own term and is durable on a quorum.
 *
 * @module
 */
import type { CommittedLog } from "../checks/committed_log.ts";
import type { NodeView } from "../checks/node_view.ts";
import type { Invariant } from "./invariant.ts";

/** `viewOf` returns the state of a node since its latest start. */
export function commitRule(committed: CommittedLog, viewOf: (id: string) => NodeView | undefined): Invariant {
  return {
    name: "commit-rule",
    stepped({ label, state }, before) {
      const { log, role, currentTerm } = state;
      const index = log.commitIndex;
      if (before.role !== "leader" || role !== "leader" || index <= before.committed.index) return null;
      const term = log.termAt(index) ?? 0;
      if (committed.at(index) !== undefined) return null;
      if (term !== currentTerm) return `${label} leads term ${currentTerm} and commits entry ${index} of term ${term}`;
      // Use the configuration that was active when the step began, because the step may have appended a new one.
      const configuration = log.configurationAt(before.last.index);
      const holds = (member: string): boolean => viewOf(member)?.holdsDurably({ index, term }) === true;
      if (isMajority(configuration.voters, holds) && isMajority(configuration.outgoing, holds)) return null;
      const names = [...configuration.voters, ...configuration.outgoing].filter(holds);
      return `${label} commits entry ${index} of term ${term}, which is durable only on: ` +
        `${names.join(", ") || "no node"}`;
    },
  };
}

/**
 * Whether `holds` is true for a majority of `members`. The core's quorum code is not used, because it is under test.
 * Returns true for an empty list, which is what `outgoing` is outside a joint configuration.
 */
function isMajority(members: readonly string[], holds: (member: string) => boolean): boolean {
  return members.length === 0 || 2 * members.filter(holds).length > members.length;
}
