/**
 * Lease Promise: a leader counts the answers to all rounds after the start of its lease. So a follower that receives a message of
 * such a round has promised to stay silent, whatever the transport has made of the message on its way.
 *
 * @module
 */
import type { NodeView } from "../node_view.ts";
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
      return `${label} answers round ${message.readRound} without a promise, and ${leader.label} counts it for its lease`;
    },
  };
}
