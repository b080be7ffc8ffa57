/**
 * Lease Promise: once a leader has started its lease, the replies to every later heartbeat round count toward the
 * lease. A follower that receives a message of such a round must therefore promise not to vote or campaign, even if the
 * transport has rewritten the message.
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
      return `${label} answers round ${message.readRound} without a promise, and ${leader.label} counts the answer toward its lease`;
    },
  };
}
