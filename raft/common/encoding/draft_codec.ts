/**
 * The rounds and drafts of a bootstrap. They have the same encoding on disk and on the wire.
 *
 * @module
 */
import type { Configuration, NodeId } from "../../core/types.ts";
import { configuration, nodeId } from "./entry_codec.ts";
import { type Layout, struct, text, unsigned } from "./layout.ts";

/** An attempt to bootstrap a cluster. Rounds are ordered by number, then by founder. */
export interface Round {
  /** The round number, which starts at 1 and increases with each attempt. */
  readonly number: number;
  /** The member that runs this attempt. */
  readonly founder: NodeId;
}

/** The initial state of a cluster, as proposed by the member that bootstraps it. */
export interface Draft {
  /** The round in which this member stored the draft. */
  readonly round: Round;
  /** The id of the cluster. */
  readonly clusterId: string;
  /** The initial members. */
  readonly configuration: Configuration;
}

export const roundLayout: Layout<Round> = struct({ number: unsigned, founder: nodeId });
export const draftLayout: Layout<Draft> = struct({ round: roundLayout, clusterId: text, configuration });
