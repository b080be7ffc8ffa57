/**
 * What a client's channels are for, and how they differ. Each purpose has its own connection, because a node stops
 * reading from one with too many open requests or unread replies.
 *
 * @module
 */
import type { KnownMembers } from "../servers/server_choice.ts";

/** "urgent" carries small calls that must overtake others. Any node answers "polls", unlike "leaderPolls". */
export type Purpose = "calls" | "urgent" | "polls" | "leaderPolls";

/** How the channel for a purpose behaves. */
export interface PurposeRules {
  /** Whether it looks for the leader. If not, it carries only polls, which any node answers. */
  readonly needsLeader: boolean;
  /** Whether it reports why it waits. A channel that only repeats or accompanies calls would report duplicates. */
  readonly reportsWaiting: boolean;
  /** Whether it awaits the result of a search by the "calls" channel, instead of searching at the same time. */
  readonly followsCalls: boolean;
}

/** The rules for each purpose. */
export const purposes: Readonly<Record<Purpose, PurposeRules>> = {
  calls: { needsLeader: true, reportsWaiting: true, followsCalls: false },
  urgent: { needsLeader: true, reportsWaiting: false, followsCalls: false },
  polls: { needsLeader: false, reportsWaiting: true, followsCalls: false },
  leaderPolls: { needsLeader: true, reportsWaiting: false, followsCalls: true },
};

/** The leader has each change first. But polls stay nearby, or spread over all servers unless shards do that. */
export function prefersLeader(rules: PurposeRules, members: KnownMembers): boolean {
  if (rules.needsLeader) return true;
  return members.isComplete && !members.isEmbedded;
}
