/**
 * Lease Promise: a leader lease is safe only if the followers whose replies extend it have promised not to vote or
 * campaign for an election timeout. A follower makes this promise when an AppendEntries has the flag `usesLease`.
 *
 * Once a leader has started its lease, it counts the replies to every later round (broadcast) of heartbeats toward the
 * lease. So every AppendEntries of such a round must make the follower promise. This includes the modified copies of
 * heartbeats that the transport sends on a slow link.
 *
 * @module
 */
import type { NodeView } from "../checks/node_view.ts";
import type { Invariant } from "./invariant.ts";

export function leasePromise(viewOf: (id: string) => NodeView | undefined): Invariant {
  return {
    name: "lease-promise",
    received({ label, state }, message) {
      if (message.type !== "AppendEntries" || message.term !== state.currentTerm) return null;
      const leader = viewOf(message.from);
      if (leader?.state.currentTerm !== message.term || message.to !== state.config.id) return null;
      const afterRound = leader.state.leadership?.lease?.afterRound ?? Infinity;
      if (message.readRound <= afterRound || state.ticksSincePromise === 0) return null;
      return `${label} answers round ${message.readRound} without a promise, and ${leader.label} counts the answer toward its lease`;
    },
  };
}
