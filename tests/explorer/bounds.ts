/**
 * The bounds that make a cluster's states finite.
 *
 * @module
 */
import type { NodeId } from "../../raft/core/types.ts";

/** The nodes. All are members from the start: those that are no voters are learners. */
export const ids: readonly NodeId[] = ["a", "b", "c"];

/** What may happen besides elections, replication, heartbeats, and the loss and delay of messages. */
export type Feature =
  /** A node loses power and restarts, any number of times. */
  | "crashes"
  /** A write ends in a step of its own. Otherwise it ends within the step that starts it. */
  | "slow disks"
  /** A message may stay in flight when it is delivered. */
  | "duplicates"
  /** A candidate sends its vote requests again. */
  | "repeated vote requests"
  /** A leader gives up its office, as it does when it hears from no quorum. */
  | "stepping down"
  /** A leader appends a command. */
  | "proposals"
  /** An AppendEntries carries all the entries that are due. Otherwise it carries one, as Figure 8 requires. */
  | "batches"
  /** One node starts one linearizable read, at any moment. */
  | "reads"
  /** A node compacts its log. */
  | "snapshots"
  /** A leader starts or abandons a leadership transfer. */
  | "transfers"
  /** The learners are marked as non-voters. */
  | "non-voters";

/** A cluster and what may happen to it. It starts with one entry, its configuration, at index 1 of term 1. */
export interface Bounds {
  /** The first voters, one letter for each. */
  readonly voters: string;
  /** The sets of voters to which a leader may change. */
  readonly changes?: readonly string[];
  /** The number of terms with elections, after term 1. */
  readonly terms: number;
  /** No proposal or change of voters goes beyond this index. A new leader's no-op may, and the C_new that follows it. */
  readonly maxIndex: number;
  /** The maximum number of messages in flight between two steps. */
  readonly inFlight: number;
  readonly features: readonly Feature[];
}
