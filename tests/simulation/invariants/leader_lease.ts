/**
 * Leader Lease (thesis section 6.4.1): when a leader is elected, no node holds a lease of an earlier term. A node with
 * a lease has every entry that any node has committed, and has applied all these entries when it answers a read. This
 * holds as long as clock drift stays within its bound.
 *
 * @module
 */
import type { CommittedLog } from "../checks/committed_log.ts";
import type { NodeView } from "../checks/node_view.ts";
import type { Invariant } from "./invariant.ts";

/** The invariant's dependencies. */
export interface LeaseContext {
  readonly committed: CommittedLog;
  /** Whether a node holds a lease at this moment. */
  readonly holdsLease: (node: NodeView) => boolean;
  /** The nodes that currently hold a lease. */
  readonly leaseHolders: () => readonly NodeView[];
}

export function leaderLease({ committed, holdsLease, leaseHolders }: LeaseContext): Invariant {
  return {
    name: "leader-lease",
    stepped(node, before) {
      const { label, state } = node;
      if (state.role !== "leader") return null;
      if (before.role === "leader") {
        const { commitIndex } = state.log;
        if (commitIndex >= committed.lastIndex || !holdsLease(node)) return null;
        return `${label} holds a lease with commitIndex ${commitIndex}, while entry ${committed.lastIndex} is committed`;
      }
      const holder = leaseHolders().find((other) => other.state.currentTerm < state.currentTerm);
      if (holder === undefined) return null;
      return `${label} is elected in term ${state.currentTerm} while ${holder.label} holds the lease of term ` +
        `${holder.state.currentTerm}`;
    },
    readByLease({ label, state }) {
      const { lastApplied } = state.log;
      if (lastApplied >= committed.lastIndex) return null;
      return `${label} answers a lease read at index ${lastApplied}, while entry ${committed.lastIndex} is committed`;
    },
  };
}
